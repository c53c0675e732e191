/* Upgrades and crashes of a mount with a mount key, on a real node of a closed store. */
#include <stdio.h>
#include <stdlib.h>

#include "fs/claim/claim.h"
#include "fs/handover/handover_internal.h"
#include "fs/lock/lock_internal.h"
#include "kv/succession.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

#define FILES	4u
#define FOREVER UINT32_MAX
#define RW	(FS_O_READ | FS_O_WRITE)

struct process {
	struct kv_transport *transport;
	struct kv_client *client;
	struct fs *fs;
	struct fs_file *files[FILES];
};

static struct kvf f;
static struct guest ours, theirs, reader, *credential;
static struct process mount, other;
static struct fs_options options;
static struct fs_trail trail;
static struct buf state, saved_files[FILES];
static fs_ino dir, inos[FILES];
static struct msg why;
static const struct fs_cred root;
static const struct fs_lock whole = {FS_LOCK_POSIX, FS_LOCK_EXCLUSIVE, .end = UINT64_MAX, .owner = 7};

/* ---- processes: one dies when its transport lets no more calls out ---- */

static struct kv_transport real;
static uint32_t calls_left;

static int mortal_call(struct kv_transport *t, const char *address, const struct kv_request *q,
		       struct net_wait *w, struct buf *reply)
{
	if (calls_left == 0) {
		(void)fiber_sleep(NS_PER_US);
		return ERR_INTERRUPTED;
	}
	calls_left--;
	return real.call_waiting(t, address, q, w, reply);
}

static void start(struct process *p, struct guest *as, bool session, const struct fs_options *o)
{
	struct kv_client_config cfg = {.endpoints = f.nodes[1].address,
				       .env = loop_env(f.loop),
				       .fibers = loop_fibers(f.loop),
				       .timeout_ns = KVF_DEADLINE_NS,
				       .lease_bytes = 1u << 20,
				       .session = session};
	struct fs_backend b;

	*p = (struct process){0};
	CHECK_OK(kv_transport_net_new(f.loop, &p->transport));
	kv_transport_net_guard(p->transport, &as->guard);
	cfg.transport = p->transport;
	CHECK_OK(kv_client_open(&cfg, &p->client, &why));
	fs_backend_kv(&b, p->client, cfg.env, cfg.fibers);
	b.space = NULL;
	if (p == &other)
		CHECK_OK(fs_format(&b, &root));
	CHECK_OK(fs_open(&b, o, &p->fs, &why));
}

static void start_mount(bool session)
{
	start(&mount, credential, session, &options);
	real = *mount.transport;
	mount.transport->call_waiting = mortal_call;
	calls_left = FOREVER;
}

static void stop(struct process *p)
{
	fs_close(p->fs);
	kv_client_close(p->client);
	kv_transport_net_free(p->transport);
}

static void kill_mount(void)
{
	calls_left = 0;
	mount.fs->o.trail = NULL;
	mount.fs->abandoned = true;
	fs_resume(mount.fs);
	stop(&mount);
}

static void save(void)
{
	CHECK_OK(fs_pause(mount.fs, KVF_DEADLINE_NS, &why));
	buf_reset(&state);
	fs_save(mount.fs, &state);
	for (unsigned i = 0; i < FILES; i++) {
		buf_reset(&saved_files[i]);
		if (mount.files[i])
			fs_file_save(mount.files[i], &saved_files[i]);
	}
}

static void load(void)
{
	kill_mount();
	start_mount(false);
	CHECK_OK(fs_may_take_over(mount.fs, &why));
	CHECK_OK(fs_saved_check(mount.fs, buf_slice(&state), &why));
	for (unsigned i = 0; i < FILES; i++)
		if (saved_files[i].len)
			CHECK_OK(fs_file_load(mount.fs, buf_slice(&saved_files[i]), &mount.files[i]));
	fs_take_over(mount.fs, buf_slice(&state));
}

static void upgrade(void)
{
	save();
	load();
}

static void restart(void)
{
	start_mount(true);
	for (unsigned i = 0; i < FILES; i++)
		mount.files[i] = fs_file_reopen(mount.fs, inos[i], RW);
}

/* ---- files ---- */

static struct slice name(unsigned i)
{
	return slice_of(&"abcdefgh"[i], 1);
}

/* A new mount has four files open, each with its name as contents. */
static void begin(struct fs_options o)
{
	static unsigned count;
	struct fs_attr a;
	char text[16];

	snprintf(text, sizeof(text), "%u", count++);
	CHECK_OK(fs_mkdir(other.fs, &root, FS_ROOT_INO, slice_str(text), 0755, &a));
	dir = a.ino;
	trail = (struct fs_trail){0};
	options = o;
	options.trail = &trail;
	start_mount(true);
	for (unsigned i = 0; i < FILES && !o.observer; i++) {
		CHECK_OK(fs_create(mount.fs, &root, dir, name(i), S_IFREG, RW, &a, &mount.files[i]));
		CHECK_OK(fs_write(mount.files[i], 0, name(i), NULL));
		inos[i] = a.ino;
	}
}

static int read_file(unsigned i)
{
	struct buf b = BUF_INIT;
	int err = fs_read(mount.files[i], 0, 1, &b);

	CHECK_TRUE(err || slice_eq(buf_slice(&b), name(i)));
	buf_release(&b);
	return err;
}

static void close_file(unsigned i)
{
	fs_file_close(mount.files[i]);
	mount.files[i] = NULL;
}

static int other_locks(unsigned i)
{
	return fs_lock_set(other.fs, inos[i], &whole, NULL);
}

/* No key of the number is left, not even its G record. */
static bool is_reaped(struct kvf *k, void *number)
{
	struct fs_key from, to;
	struct fs_op op;
	bool gone;

	(void)k;
	fs__op_begin(&op, other.fs);
	fs__range_number(&from, &to, *(uint64_t *)number);
	txn_scan(&op.m, fs__key_slice(&from), fs__key_slice(&to), 1);
	CHECK_OK(fs__op_read(&op));
	gone = op.r.reads[0].item_count == 0;
	fs__op_end(&op);
	return gone;
}

static bool is_nonzero(struct kvf *k, void *word)
{
	(void)k;
	return memcmp(word, &(uint64_t){0}, sizeof(void *)) != 0;
}

static bool other_has_finished(struct kvf *k, void *ctx)
{
	(void)k, (void)ctx;
	return !other.fs->holds->listing && !other.fs->holds->finishing;
}

static void orphans_stay_until_closed(unsigned count)
{
	CHECK_TRUE(kvf_wait(&f, other_has_finished, NULL));
	for (unsigned i = 0; i < count; i++) {
		CHECK_OK(read_file(i));
		close_file(i);
	}
	for (unsigned i = 0; i < count; i++)
		CHECK_TRUE(kvf_wait(&f, is_reaped, &inos[i]));
}

/* ---- upgrades ---- */

static void locks_and_numbers_stay(void)
{
	struct fs_attr a;
	uint64_t session;

	begin((struct fs_options){.keep_locks = true});
	session = fs_session(mount.fs);
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(fs_file_lock(mount.files[i], &whole, NULL));
	CHECK_ERR(other_locks(1), ERR_WOULD_BLOCK); /* ends that delegation */
	CHECK_OK(fs_lock_release(mount.fs, inos[2], whole.kind, whole.owner)); /* only in memory */
	upgrade();
	upgrade();
	CHECK_OK(fs_mknod(mount.fs, &root, dir, name(FILES), S_IFREG, 0, &a));
	CHECK_U64_EQ(a.ino, inos[FILES - 1] + 1);
	CHECK_OK(fs_lookup(other.fs, dir, name(FILES), &a));
	CHECK_U64_EQ(fs_session(mount.fs), session);
	CHECK_TRUE(lock__node_find(mount.fs, inos[0])->delegated);
	CHECK_TRUE(fs_locked_here(mount.fs, inos[0]) && !fs_locked_here(mount.fs, inos[2]));
	CHECK_OK(other_locks(2));
	for (unsigned i = 0; i < 2; i++) {
		CHECK_ERR(other_locks(i), ERR_WOULD_BLOCK);
		CHECK_OK(fs_lock_release(mount.fs, inos[i], whole.kind, whole.owner));
		CHECK_OK(other_locks(i));
	}
	stop(&mount);
}

static void wait_for_lock(void *wait)
{
	struct fs_lock next = whole;

	next.kind = FS_LOCK_FLOCK;
	next.owner++;
	CHECK_ERR(fs_lock_set(mount.fs, inos[0], &next, wait), ERR_INTERRUPTED);
}

static bool has_waiter(struct kvf *, void *)
{
	return lock__node_find(mount.fs, inos[0])->mine.waiters.count > 0;
}

/* The successor runs their calls again, and would wait behind their old entries. */
static void waiters_in_memory_are_not_saved(void)
{
	struct fs_lock first = whole;
	struct fs_lock_wait wait = {0};
	struct fiber_group waiter = {0};

	begin((struct fs_options){.keep_locks = true});
	first.kind = FS_LOCK_FLOCK;
	CHECK_OK(fs_file_lock(mount.files[0], &first, NULL));
	CHECK_OK(fiber_group_start(&waiter, loop_fibers(f.loop), wait_for_lock, &wait));
	CHECK_TRUE(kvf_wait(&f, has_waiter, NULL));
	save();
	fs_lock_interrupt(&wait);
	fiber_group_join(&waiter);
	load();
	CHECK_TRUE(fs_locked_here(mount.fs, inos[0]));
	CHECK_FALSE(has_waiter(&f, NULL));
	stop(&mount);
}

static void orphans_stay(void)
{
	begin((struct fs_options){0});
	CHECK_OK(fs_unlink(mount.fs, dir, name(0)));
	CHECK_OK(fs_unlink(other.fs, dir, name(1)));
	CHECK_TRUE(kvf_wait(&f, other_has_finished, NULL));
	save();
	CHECK_OK(fs_unlink(other.fs, dir, name(2)));
	CHECK_TRUE(kvf_wait(&f, is_nonzero, &other.fs->holds->batches));
	load();
	orphans_stay_until_closed(3);
	stop(&mount);
}

/* The pause stops a fiber that has taken its work off the list. */
static void deletions_go_on(void)
{
	begin((struct fs_options){0});
	CHECK_OK(fs_unlink(mount.fs, dir, name(0)));
	CHECK_OK(fs_unlink(other.fs, dir, name(1)));
	CHECK_TRUE(kvf_wait(&f, other_has_finished, NULL));
	for (unsigned i = 0; i < 2; i++) {
		save();
		close_file(i);
		CHECK_TRUE(kvf_wait(&f, is_nonzero, &mount.fs->handover.duties));
		upgrade();
		CHECK_TRUE(kvf_wait(&f, is_reaped, &inos[i]));
	}
	stop(&mount);
}

static bool is_leased(struct kvf *k, void *ino)
{
	struct fs_attr a;

	(void)k;
	CHECK_OK(fs_getattr(mount.fs, *(fs_ino *)ino, &a));
	return fs_is_leased(mount.fs, a.ino);
}

static void a_pause_is_given_up(void)
{
	struct fs_attr a = {.mode = 0640};

	begin((struct fs_options){0});
	CHECK_TRUE(kvf_wait(&f, is_leased, &inos[0]));
	save();
	CHECK_TRUE(!is_leased(&f, &inos[0]));
	CHECK_OK(fs_setattr(other.fs, inos[0], FS_SET_MODE, &a, NULL));
	fs_resume(mount.fs);
	CHECK_TRUE(kvf_wait(&f, is_leased, &inos[0]));
	CHECK_OK(fs_getattr(mount.fs, inos[0], &a));
	CHECK_U64_EQ(a.mode, S_IFREG | 0640);
	CHECK_OK(fs_write(mount.files[0], 1, name(0), NULL));
	stop(&mount);
}

static void check_fenced(unsigned i)
{
	struct fs_file *again;

	for (unsigned n = 0; n < 2; n++) {
		CHECK_ERR(read_file(i), ERR_LOCK_LOST);
		CHECK_ERR(fs_write(mount.files[i], 0, name(7), NULL), ERR_LOCK_LOST);
		CHECK_ERR(fs_file_lock(mount.files[i], &whole, NULL), ERR_LOCK_LOST);
		CHECK_ERR(fs_setattr(mount.fs, inos[i], FS_SET_SIZE, &(struct fs_attr){0}, NULL),
			  ERR_LOCK_LOST);
		CHECK_ERR(fs_file_open(mount.fs, inos[i], RW, &again), ERR_LOCK_LOST);
		upgrade();
	}
	close_file(i);
	CHECK_OK(fs_file_open(mount.fs, inos[i], RW, &mount.files[i]));
	CHECK_OK(read_file(i));
}

static void the_session_ends_in_the_pause(void)
{
	begin((struct fs_options){.keep_locks = true});
	CHECK_OK(fs_file_lock(mount.files[0], &whole, NULL));
	save();
	CHECK_OK(kv_client_evict(other.client, fs_session(mount.fs)));
	load();
	CHECK_ERR(fs_file_lock(mount.files[0], &whole, NULL), ERR_LOCK_LOST);
	CHECK_U64_EQ(trail.sessions[0], fs_session(mount.fs));
	CHECK_OK(fs_write(mount.files[1], 1, name(1), NULL));
	check_fenced(0);
	stop(&mount);
}

static void write_into_memory(void)
{
	for (unsigned i = 0; i < 1000 && !trail.unstored; i++)
		CHECK_OK(fs_write(mount.files[3], 0, name(3), NULL));
	CHECK_TRUE(trail.unstored);
}

static void cached_changes_are_stored_or_flagged(struct fs_options o)
{
	begin(o);
	write_into_memory();
	upgrade();
	CHECK_TRUE(!trail.unstored);
	CHECK_OK(read_file(3));
	write_into_memory();
	CHECK_OK(fs_fsync(mount.files[3]));
	CHECK_TRUE(!trail.unstored);
	kill_mount();
	restart();
	CHECK_OK(fs_recover(mount.fs, &why));
	write_into_memory();
	CHECK_ERR(fs_recover(mount.fs, &why), ERR_IO);
	stop(&mount);
}

static void unreported_errors_stay(void)
{
	struct fs_attr a;

	begin((struct fs_options){.cache_close = true});
	CHECK_OK(fs_file_lock(mount.files[2], &whole, NULL));
	CHECK_OK(fs_flush_all(mount.fs));
	CHECK_OK(kv_client_evict(other.client, fs_session(mount.fs)));
	CHECK_OK(fs_write(mount.files[0], 0, name(7), NULL));
	CHECK_OK(fs_write(mount.files[1], 0, name(7), NULL));
	close_file(1);
	upgrade();
	CHECK_ERR(read_file(2), ERR_LOCK_LOST);
	CHECK_OK(read_file(2));
	CHECK_ERR(fs_link(mount.fs, inos[1], dir, name(5), &a), ERR_IO);
	CHECK_ERR(fs_fsync(mount.files[0]), ERR_IO);
	CHECK_ERR(fs_write(mount.files[0], 0, name(7), NULL), ERR_IO);
	CHECK_TRUE(trail.unstored);
	close_file(0);
	CHECK_TRUE(!trail.unstored);
	stop(&mount);
}

static void a_bad_successor_is_refused(void)
{
	struct fs_file *file;
	struct process p;

	begin((struct fs_options){0});
	CHECK_OK(fs_file_lock(mount.files[0], &whole, NULL));
	save();
	start(&p, &theirs, false, &options);
	CHECK_ERR(fs_may_take_over(p.fs, &why), ERR_ACCESS);
	CHECK_ERR(kv_client_may_continue(p.client, 9), ERR_ACCESS); /* an id without a credential */
	for (size_t n = 0; n < state.len; n++)
		CHECK_ERR(fs_saved_check(p.fs, slice_of(state.data, n), &why), ERR_CORRUPT);
	for (size_t n = 0; n < saved_files[0].len; n++)
		CHECK_ERR(fs_file_load(p.fs, slice_of(saved_files[0].data, n), &file), ERR_CORRUPT);
	state.data[0]++;
	CHECK_ERR(fs_saved_check(p.fs, buf_slice(&state), &why), ERR_UNSUPPORTED);
	state.data[0]--;
	CHECK_OK(fs_file_load(p.fs, buf_slice(&saved_files[0]), &file));
	stop(&p);
	load();
	CHECK_ERR(other_locks(0), ERR_WOULD_BLOCK);
	stop(&mount);
}

static struct slice from_hex(const char *hex)
{
	buf_reset(&state);
	for (; *hex; hex += 2)
		buf_add(&state, &(uint8_t){strtoul((char[]){hex[0], hex[1], 0}, NULL, 16)}, 1);
	return buf_slice(&state);
}

/* 0.5.0 has written these bytes, for another store. Never change them. */
static void version_1_stays_readable(void)
{
	static const char of_mount[] =
		"01cf3fa7b7b7234daf5601cf00005af310898242cf18f602d5979ac0c601c418cf00005af31089824210"
		"cf0000000df8475800000900000103cd2005cd240100c40003cd2401cd240101c40002050500c4000fcf"
		"77850000000020021400c4000fcf77850000000020011400c40000";
	static const char of_file[] =
		"01cf778500000000200303c4800100000000000800000000000000000001000000000000000000000000"
		"0000000100000000000000d806c996d502f618fc7dd796d502f618fc7dd796d502f618d806c996d502f6"
		"180320000000008577020000000000000001000000000000000000000000000000000000000000000000"
		"00000000000000000000000000000000c3c200c30000010702";
	struct fs_file *file;

	CHECK_U64_EQ(SAVED_ATIME, 16);
	CHECK_ERR(fs_saved_check(other.fs, from_hex(of_mount), &why), ERR_STALE);
	CHECK_OK(fs_file_load(other.fs, from_hex(of_file), &file));
	CHECK_U64_EQ(fs_file_ino(file), 0x7785000000002003);
	CHECK_TRUE(file->flags == RW && file->lock_lost && !file->failed && !file->node->fenced);
	CHECK_U64_EQ(file->lockers[0].owner, whole.owner);
	fs_file_close(file);
}

/* ---- crashes ---- */

static bool is_clean(struct kvf *k, void *ctx)
{
	struct fs_fsck_result r;

	(void)k, (void)ctx;
	CHECK_OK(fs_fsck(other.fs, &(struct fs_fsck_options){0}, &r, &why));
	return r.problems == 0;
}

/* A closed file may still have its delegation. */
static void a_crash_leaves_no_lock_record(void)
{
	begin((struct fs_options){.keep_locks = true});
	CHECK_OK(fs_file_lock(mount.files[0], &whole, NULL));
	CHECK_OK(fs_lock_set(mount.fs, dir, &whole, NULL));
	kill_mount();
	restart();
	CHECK_OK(fs_recover(mount.fs, &why));
	CHECK_TRUE(kvf_wait(&f, is_clean, NULL));
	stop(&mount);
}

/* Each successor dies one request later than the last. */
static void crashes_within_the_recovery(void)
{
	unsigned lives = 0;
	int err;

	begin((struct fs_options){.keep_locks = true});
	CHECK_OK(fs_file_lock(mount.files[3], &whole, NULL));
	CHECK_OK(fs_unlink(mount.fs, dir, name(0)));
	CHECK_OK(fs_unlink(other.fs, dir, name(1)));
	CHECK_TRUE(kvf_wait(&f, other_has_finished, NULL));
	do {
		kill_mount();
		if (lives == 0)
			CHECK_OK(fs_unlink(other.fs, dir, name(2)));
		restart();
		calls_left = lives++;
		err = fs_recover(mount.fs, &why);
		kill_mount();
		restart();
		CHECK_OK(fs_recover(mount.fs, &why));
	} while (err);
	CHECK_OK(other_locks(3));
	orphans_stay_until_closed(3);
	fs_file_fence(mount.files[3]);
	check_fenced(3);
	stop(&mount);
}

/* The predecessor stands for its requests that are still on their way. */
static void late_writes_are_refused(void)
{
	struct process late;

	begin((struct fs_options){0});
	CHECK_OK(fs_file_lock(mount.files[0], &whole, NULL));
	late = mount;
	late.fs->o.trail = NULL;
	inos[1] += 500; /* as if it had been deleted */
	restart();
	CHECK_OK(fs_recover(mount.fs, &why));
	CHECK_ERR(fs_write(late.files[0], 0, name(7), NULL), ERR_LOCK_LOST);
	CHECK_OK(read_file(0));
	CHECK_ERR(read_file(1), ERR_STALE);
	CHECK_ERR(fs_write(mount.files[1], 0, name(7), NULL), ERR_STALE);
	stop(&late);
	stop(&mount);
}

static void a_read_only_key_does_both(void)
{
	credential = &reader;
	begin((struct fs_options){.observer = true});
	kill_mount();
	restart();
	CHECK_OK(fs_recover(mount.fs, &why));
	upgrade();
	CHECK_OK(read_file(0));
	CHECK_U64_EQ(mount.fs->epoch, 0);
	stop(&mount);
}

/* ---- the store ---- */

static void (*cases)(void);

static void admit(struct guest *g, enum kv_role role, const char *as)
{
	struct kv_pass pass = {.state = KV_PASS_VALID, .role = role};

	guest_open(g, &f, NULL);
	pass.key = g->key;
	snprintf(pass.name, sizeof(pass.name), "%s", as);
	CHECK_OK(kvf_access(&f, KV_ACCESS_GRANT, &pass));
}

static void story(struct kvf *k)
{
	CHECK_OK(kvf_create(k, 1));
	admit(&ours, KV_ROLE_MOUNT, "ours");
	admit(&theirs, KV_ROLE_ADMIN, "theirs");
	admit(&reader, KV_ROLE_READER, "reader");
	credential = &ours;
	start(&other, &theirs, true, &(struct fs_options){.trail = &(struct fs_trail){0}});
	cases();
	stop(&other);
	guest_close(&ours);
	guest_close(&theirs);
	guest_close(&reader);
	buf_release(&state);
	for (unsigned i = 0; i < FILES; i++)
		buf_release(&saved_files[i]);
}

static void on_a_store(void (*fn)(void))
{
	cases = fn;
	kvf_open(&f, 1, NULL);
	kvf_run(&f, story);
	kvf_close(&f);
}

static void upgrade_cases(void)
{
	locks_and_numbers_stay();
	waiters_in_memory_are_not_saved();
	orphans_stay();
	deletions_go_on();
	a_pause_is_given_up();
	a_bad_successor_is_refused();
	the_session_ends_in_the_pause();
	unreported_errors_stay();
	version_1_stays_readable();
}

static void crash_cases(void)
{
	a_crash_leaves_no_lock_record();
	crashes_within_the_recovery();
	late_writes_are_refused();
	a_read_only_key_does_both();
}

static void cache_cases(void)
{
	cached_changes_are_stored_or_flagged((struct fs_options){.cache_close = true});
	cached_changes_are_stored_or_flagged((struct fs_options){.cache_fsync = true});
}

static void caching_modes(void)
{
	on_a_store(cache_cases);
}

static void upgrades(void)
{
	on_a_store(upgrade_cases);
}

static void crashes(void)
{
	on_a_store(crash_cases);
}

static const struct check_test tests[] = {
	CHECK_TEST(upgrades),
	CHECK_TEST(crashes),
	CHECK_TEST(caching_modes),
};

CHECK_MAIN(tests)
