/* cache=fsync. `c` claims; `m` is a default mount. Each case begins with `dir` claimed and drained.
 */
#include <stdio.h>

#include "tests/lib/fs_claiming.h"
#include "tests/lib/fs_dice.h"
#include "tests/lib/lock_case.h"
#include "tests/lib/sample.h"
#include "tests/lib/view_case.h"

#define RW (FS_O_READ | FS_O_WRITE)

static struct fsx_mount *c;
static fs_ino dir, file; /* "d", and "d/f" with "old" */
static uint8_t mib[WRITE_SIZE_MAX];

static void touch_twice(fs_ino ino)
{
	for (int i = 0; i < 2; i++)
		CHECK_OK(fs_setattr(c->fs, ino, FS_SET_MTIME_NOW, &(struct fs_attr){0}, NULL));
	CHECK_OK(fs_drain(c->fs));
}

static void set_up(struct fsx_mount *m)
{
	dir = fsc_mkdir(m, ROOT, "d");
	file = fsc_file(m, dir, "f", "old");
	fsx_claims_begin(m->x);
	c = fsx_mount_claiming(m->x);
	fsc_file(c, ROOT, "numbers", "");
	touch_twice(dir);
	CHECK_TRUE(fs_is_claimed(c->fs, dir));
	memset(mib, 'm', sizeof(mib));
}

#define CLAIM_CASE(name)                                                                           \
	static void name##_on(struct fsx_mount *m);                                                \
	FSC_CASE(name)                                                                             \
	{                                                                                          \
		set_up(m);                                                                         \
		name##_on(m);                                                                      \
	}                                                                                          \
	static void name##_on(struct fsx_mount *m)

static bool is_stored(fs_ino ino)
{
	struct fs_key k;

	fs__key_inode(&k, ino);
	return fsx_find(c->x, fs__key_slice(&k)) != NULL;
}

static const char *name_of(unsigned i)
{
	static char name[16];

	(void)snprintf(name, sizeof(name), "n%u", i);
	return name;
}

CLAIM_CASE(changes_return_from_memory_and_share_a_batch)
{
	uint64_t writes = m->x->writes, fetches = fsx_claiming.fetches;
	fs_ino last = 0;

	for (unsigned i = 0; i < 100; i++)
		last = fsc_file(c, dir, name_of(i), "text");
	CHECK_U64_EQ(m->x->writes, writes);
	CHECK_U64_EQ(fsx_claiming.fetches, fetches + 1);
	pass(25 * NS_PER_MS);
	CHECK_U64_EQ(m->x->writes, writes + 1);
	CHECK_TRUE(is_stored(last));
}

CLAIM_CASE(an_unused_claim_ends_and_a_single_change_takes_none)
{
	(void)m;
	fsx_claiming.release_errors = 3;
	pass(1500 * NS_PER_MS);
	CHECK_INT_EQ(fsx_claiming.held, 0);
	CHECK_TRUE(is_stored(fsc_file(c, dir, "a", "")));
	CHECK_FALSE(is_stored(fsc_file(c, dir, "b", "")));
}

/* Milliseconds for which a busy writer writes through after one look by @m. */
static uint64_t pause_after_look(struct fsx_mount *m)
{
	uint64_t from;

	(void)fsc_attr(m, dir);
	for (from = m->x->now_ns; !fs_is_claimed(c->fs, dir); touch_twice(dir))
		pass(5 * NS_PER_MS);
	return (m->x->now_ns - from) / NS_PER_MS;
}

CLAIM_CASE(the_pause_doubles_only_while_others_keep_asking)
{
	for (uint64_t ms = 25; ms < 30000; ms *= 2) {
		uint64_t pause = pause_after_look(m), expected = ms < 10000 ? ms : 10000;

		CHECK_TRUE(pause + 10 > expected && pause < expected + 20);
	}
	for (unsigned i = 0; i < 5; i++) {
		pass(300 * NS_PER_MS);
		CHECK_TRUE(pause_after_look(m) < 45);
	}
	(void)fsc_attr(m, dir);
	pass(NS_PER_S); /* without a claim */
	touch_twice(dir);
	CHECK_TRUE(pause_after_look(m) < 45);
}

CLAIM_CASE(the_pause_begins_after_a_slow_release)
{
	fsx_claiming.release_errors = 4;
	CHECK_TRUE(pause_after_look(m) >= 190);
}

CLAIM_CASE(a_wanted_claim_does_not_wait_for_other_places)
{
	fs_ino sub = fsc_mkdir(c, dir, "sub");

	CHECK_OK(fs_drain(c->fs));
	fsx_claiming.hold_batches = true;
	fsc_file(c, sub, "a", "");
	fsc_contents(m, file, "old");
	fsx_claiming.hold_batches = false;
}

CLAIM_CASE(these_calls_drain)
{
	struct fs_file *f = fsc_open(c, file, RW | FS_O_SYNC);
	struct view_case v;

	(void)m;
	CHECK_OK(flock_as(c, file, 1, EX));
	for (unsigned i = 0; i < 7; i++) {
		fs_ino made = fsc_file(c, dir, name_of(i), "");

		CHECK_FALSE(is_stored(made));
		if (i == 0)
			CHECK_OK(fs_fsync(f));
		if (i == 1)
			CHECK_OK(fs_write_how(f, 0, slice_str("x"),
					      &(struct fs_write_how){.through = true}, NULL));
		if (i == 2)
			CHECK_OK(flock_as(c, file, 1, NONE));
		if (i == 3)
			fsc_mkdir(c, ROOT, "through");
		if (i == 4)
			CHECK_OK(fs_fallocate(f, 0, 0, 10, NULL));
		if (i == 5)
			CHECK_OK(fs_copy_range(f, 0, f, 5, 1, NULL, &(uint64_t){0}));
		if (i == 6)
			vc_begin(&v, c);
		CHECK_TRUE(is_stored(made));
	}
	CHECK_OK(fsc_unlink(&v.in, dir, name_of(6))); /* it needs the store's version */
	CHECK_OK(vc_commit(&v));
}

CLAIM_CASE(a_file_in_the_root_is_written_from_memory)
{
	fs_ino ino = fsc_file(c, ROOT, "top", "text");

	CHECK_FALSE(fs_is_claimed(c->fs, ino));
	fsc_write(fsc_open(c, ino, RW), 0, slice_str("n"));
	CHECK_TRUE(fs__claims_queued(c->fs));
	CHECK_FALSE(fs_is_claimed(c->fs, ROOT));
	fsc_contents(m, ino, "next");
}

CLAIM_CASE(a_large_tree_spreads_over_few_places)
{
	(void)m;
	for (unsigned i = 0; i < 2560; i++)
		fsc_mkdir(c, dir, name_of(i));
	CHECK_TRUE(c->fs->stats.claims_taken >= 16 && c->fs->stats.claims_taken <= 20);
}

CLAIM_CASE(a_large_directory_is_fetched_once_and_only_if_that_pays)
{
	const struct claim_place *p = claim__place(c->fs->claims, fs__place(dir));

	(void)m;
	for (unsigned i = 0; i < 4000; i++)
		fsc_file(c, dir, name_of(i), "");
	pass(2 * NS_PER_S);
	touch_twice(dir);
	fsx_claiming.fetches = 0;
	for (unsigned i = 0; i < 4000; i++) {
		CHECK_OK(fsc_lookup(c, dir, name_of(i)));
		CHECK_TRUE(i > 3 || p->fetched < 600);
	}
	CHECK_TRUE(p->fetched < 5000 && fsx_claiming.fetches < 100);
}

static void look_up(void *name)
{
	CHECK_OK(fsc_lookup(c, dir, name));
}

CLAIM_CASE(parallel_lookups_fetch_no_page_twice)
{
	struct fiber_group callers = {0};

	for (unsigned i = 0; i < 500; i++)
		fsc_file(c, dir, name_of(i), "");
	pass(2 * NS_PER_S);
	touch_twice(dir);
	m->x->delay_ns = NS_PER_MS;
	for (unsigned i = 0; i < 32; i++)
		CHECK_OK(fiber_group_start(&callers, m->x->fibers, look_up, "n1"));
	fiber_group_join(&callers);
	CHECK_TRUE(fs_is_claimed(c->fs, dir));
	CHECK_TRUE(claim__place(c->fs->claims, fs__place(dir))->fetched < 1000);
}

CLAIM_CASE(overwriting_and_deleting_fetch_no_data)
{
	struct fs_file *f = fsc_open(m, file, RW);

	for (uint64_t i = 0; i < 20; i++)
		fsc_write(f, i * sizeof(mib), slice_of(mib, sizeof(mib)));
	fs_file_close(f);
	pass(11 * NS_PER_S);
	touch_twice(file);
	fsx_claiming.fetches = 0;
	f = fsc_open(c, file, RW);
	fsc_write(f, 0, slice_of(mib, sizeof(mib)));
	CHECK_OK(fs_setattr(c->fs, file, FS_SET_SIZE, &(struct fs_attr){.size = 2}, NULL));
	fsc_write(f, 3ull * BLOCK_SIZE, slice_str("end"));
	CHECK_OK(fs_fsync(f));
	CHECK_INT_EQ(fsx_claiming.fetches, 0);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_BLOCK), 2);
}

CLAIM_CASE(a_call_that_exceeds_a_batch_writes_through)
{
	(void)m;
	c->fs->claims->limits.batch_items = 8;
	fsc_write(fsc_open(c, file, RW), 0, slice_of(mib, sizeof(mib)));
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_BLOCK), sizeof(mib) / BLOCK_SIZE);
}

CLAIM_CASE(the_queue_holds_only_the_throughput_of_the_last_second)
{
	struct fs_file *f = fsc_open(c, file, RW);
	unsigned count = 0;

	(void)m;
	c->fs->o.flush_wait_ns = 5 * NS_PER_S;
	for (uint64_t i = 0; i < 3; i++)
		fsc_write(f, i * sizeof(mib), slice_of(mib, sizeof(mib)));
	CHECK_OK(fs_fsync(f));
	fsx_claiming.hold_batches = true;
	while (count < 100 && fs_write(f, 0, slice_of(mib, sizeof(mib)), NULL) == 0)
		count++;
	CHECK_TRUE(count >= 3 && count <= 4);
	fsx_claiming.hold_batches = false;
	CHECK_OK(fs_fsync(f));
	CHECK_TRUE(c->fs->claims->queue.rate < 4 * sizeof(mib));
}

CLAIM_CASE(without_a_store_changes_go_on_until_memory_is_full)
{
	struct fs_file *f = fsc_open(c, file, RW);
	unsigned count = 0;

	(void)m;
	c->fs->o.flush_wait_ns = 5 * NS_PER_S;
	for (unsigned i = 0; i < 16; i++)
		fsc_write(f, 0, slice_of(mib, sizeof(mib)));
	CHECK_OK(fs_fsync(f));
	c->fs->claims->limits.memory_bytes = 8 * sizeof(mib);
	fsx_claiming.hold_batches = true;
	while (count < 100 && fs_write(f, 0, slice_of(mib, sizeof(mib)), NULL) == 0)
		count++;
	CHECK_INT_EQ(count, 8);
	CHECK_ERR(fs_fsync(f), ERR_TIMEOUT);
	fsx_claiming.hold_batches = false;
	CHECK_OK(fs_fsync(f));
	for (uint64_t i = 0; i < 30; i++) {
		fsc_write(f, i * sizeof(mib), slice_of(mib, sizeof(mib)));
		CHECK_TRUE(txn_overlay_bytes(c->fs->claims->overlay) < 9 * sizeof(mib));
		CHECK_TRUE(c->fs->stats.queued_bytes < 4 * sizeof(mib));
	}
}

static void stat_file(void *size)
{
	*(uint64_t *)size = fsc_attr(c, file).size;
}

static void create_file(void *name)
{
	fsc_file(c, dir, name, "");
}

CLAIM_CASE(a_fetch_of_an_earlier_claim_is_discarded)
{
	static char name[] = "a";
	struct fs_file *f;
	uint64_t size = 0;

	c->fs->claims->limits.shared_ns = 0;
	fsx_claiming.hold_fetched = true;
	fsx_start(m->x, stat_file, &size);
	pass(5 * NS_PER_MS);
	f = fsc_open(m, file, RW);
	fsc_write(f, 0, slice_str("longer"));
	fsx_start(m->x, create_file, name);
	pass(5 * NS_PER_MS);
	CHECK_TRUE(fs_is_claimed(c->fs, file));
	fsx_claiming.hold_fetched = false;
	pass(5 * NS_PER_MS);
	CHECK_U64_EQ(size, 6);
}

/* Of 1 MiB, claimed and synced. The overlay has none of its blocks. */
static struct fs_file *open_stored(struct fsx_mount *m)
{
	fsc_write(fsc_open(m, file, RW), 0, slice_of(mib, sizeof(mib)));
	pass(NS_PER_S);
	touch_twice(file);
	fsx_claiming.fetches = 0;
	fsx_claiming.sent_bytes = 0;
	return fsc_open(c, file, RW);
}

/* Writes to `mib`, too. */
static void overwrite(struct fs_file *f, size_t offset, size_t len, int byte)
{
	memset(mib + offset, byte, len);
	fsc_write(f, offset, slice_of(mib + offset, len));
}

static void expect_mib(struct fsx_mount *m, size_t len)
{
	struct buf got = BUF_INIT;

	CHECK_OK(fs_read(fsc_open(m, file, RW), 0, len, &got));
	CHECK_TRUE(slice_eq(buf_slice(&got), slice_of(mib, len)));
	buf_release(&got);
}

CLAIM_CASE(synced_overwrites_fetch_nothing_and_send_only_their_bytes)
{
	struct fs_file *f = open_stored(m);

	for (int known = 0; known < 2; known++) {
		fsx_claiming.fetches = 0;
		fsx_claiming.sent_bytes = 0;
		for (size_t i = 0; i < 50; i++) {
			overwrite(f, i * 20000, 4096, 'a' + known);
			CHECK_OK(fs_fsync(f));
		}
		CHECK_INT_EQ(fsx_claiming.fetches, 0);
		CHECK_U64_EQ(fsx_claiming.sent_bytes / 50 / 512, 4096 / 512);
		expect_mib(known ? m : c, sizeof(mib));
	}
}

static void let_batches_go(void *unused)
{
	(void)unused;
	pass(50 * NS_PER_MS);
	fsx_claiming.hold_batches = false;
}

CLAIM_CASE(a_read_sees_a_blind_patch)
{
	struct fs_file *f = open_stored(m);

	overwrite(f, BLOCK_SIZE, 10, 'a');
	CHECK_INT_EQ(fsx_claiming.fetches, 0);
	expect_mib(c, 100);
	CHECK_TRUE(fs__claims_queued(c->fs)); /* other blocks do not wait for it */
	expect_mib(c, BLOCK_SIZE + 100);
	CHECK_OK(fs_fsync(f));
	fsx_claiming.hold_batches = true;
	overwrite(f, sizeof(mib) - 10, 10, 'b');
	pass(30 * NS_PER_MS); /* its batch is under way */
	fsx_start(m->x, let_batches_go, NULL);
	expect_mib(c, sizeof(mib));
}

static void read_start(void *f)
{
	struct buf got = BUF_INIT;

	CHECK_OK(fs_read(f, 0, 1, &got));
	buf_release(&got);
}

static void write_start(void *f)
{
	overwrite(f, 10, 10, 'a');
}

CLAIM_CASE(a_late_fetch_undoes_no_patch)
{
	struct fs_file *f = open_stored(m);

	fsx_claiming.hold_fetched = true;
	fsx_start(m->x, read_start, f);
	pass(5 * NS_PER_MS);
	fsx_start(m->x, write_start, f);
	pass(5 * NS_PER_MS);
	fsx_claiming.hold_fetched = false;
	pass(5 * NS_PER_MS);
	expect_mib(c, 100);
}

CLAIM_CASE(patches_and_cuts_of_one_batch_keep_their_order)
{
	const size_t len = 4 * (size_t)BLOCK_SIZE;

	for (unsigned round = 0; round < 100; round++) {
		struct fs_file *f;

		memset(mib, 'm', len);
		f = open_stored(m);
		for (int i = 1; i < 12; i++) {
			size_t at = fsx_random(m->x) % len, n = fsx_random(m->x) % 8;

			if (n == 0) {
				CHECK_OK(fs_setattr(c->fs, file, FS_SET_SIZE,
						    &(struct fs_attr){.size = at}, NULL));
				memset(mib + at, 0, len - at);
			} else if (n == 1) {
				CHECK_OK(fs_fsync(f));
			} else {
				overwrite(f, at, n == 2 ? 2 * BLOCK_SIZE : 1000, i);
			}
		}
		overwrite(f, len, 1, 'e');
		expect_mib(c, len);
		expect_mib(m, len);
	}
}

CLAIM_CASE(locks_work_under_a_claim)
{
	struct waiting w;

	CHECK_OK(set(c, file, posix(1, EX, 0, 9)));
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_LOCK), 1);
	start(&w, c, file, posix(2, EX, 0, 9));
	pass(100 * NS_PER_MS);
	touch_twice(file);
	CHECK_OK(set(c, file, posix(1, NONE, 0, 9)));
	pass(20 * NS_PER_MS);
	CHECK_TRUE(w.done && w.err == 0);
	CHECK_ERR(set(m, file, posix(3, EX, 0, 9)), ERR_WOULD_BLOCK);
}

CLAIM_CASE(a_delegation_outlives_the_claim)
{
	(void)m;
	CHECK_OK(flock_as(c, file, 1, EX));
	pass(1500 * NS_PER_MS);
	CHECK_FALSE(fs_is_claimed(c->fs, file));
	CHECK_TRUE(lock__node_find(c->fs, file)->delegated);
	CHECK_OK(flock_as(c, file, 1, NONE));
}

CLAIM_CASE(claims_that_do_not_pay_are_rare)
{
	(void)m;
	for (unsigned i = 0; i < 50; i++) {
		fsc_file(c, dir, "new", "text");
		CHECK_OK(fsc_rename(c, dir, "new", ROOT, name_of(i), 0));
	}
	CHECK_TRUE(c->fs->stats.claims_taken <= 2);
}

CLAIM_CASE(real_time_catches_up_with_a_clock_that_was_ahead)
{
	m->x->stamp = m->x->now_ns + 10 * NS_PER_S;
	for (unsigned i = 0; i < 200; i++) {
		touch_twice(dir);
		pass(100 * NS_PER_MS);
	}
	CHECK_TRUE(m->x->stamp < m->x->now_ns + 2 * NS_PER_S);
}

static int watch_canceled(void *ctx, struct slice key, uint64_t version, uint64_t wait_ns,
			  uint64_t *now)
{
	(void)ctx;
	(void)key;
	(void)wait_ns;
	*now = version;
	return ERR_CANCELED;
}

static uint64_t mtime_now(void)
{
	struct fs_attr a;

	CHECK_OK(fs_setattr(c->fs, dir, FS_SET_MTIME_NOW, &(struct fs_attr){0}, &a));
	return (uint64_t)a.mtime_ns;
}

CLAIM_CASE(times_follow_an_outage_but_no_jump_of_the_clock)
{
	uint64_t before = mtime_now(), hour = 3600 * NS_PER_S;

	fsx_claiming.hold_batches = true;
	pass(8 * NS_PER_S);
	CHECK_TRUE(mtime_now() >= before + 8 * NS_PER_S);
	m->x->now_ns += hour;
	CHECK_TRUE(mtime_now() < before + 11 * NS_PER_S);
	CHECK_TRUE(half_clock_read(&c->fs->store_clock, m->x->now_ns) < before + 11 * NS_PER_S);
	fsx_claiming.hold_batches = false;
	CHECK_OK(fs_drain(c->fs));
	CHECK_TRUE(mtime_now() > before + hour); /* the store has confirmed that hour */
}

static uint64_t corrected_wall_ns(struct env *env)
{
	return env_mono_ns(env) - 100 * NS_PER_S;
}

CLAIM_CASE(times_slow_down_once_the_own_clock_is_set_back)
{
	uint64_t before = mtime_now();

	m->x->env.wall_ns = corrected_wall_ns;
	fsx_claiming.hold_batches = true;
	pass(8 * NS_PER_S);
	CHECK_TRUE(mtime_now() < before + 5 * NS_PER_S);
	fsx_claiming.hold_batches = false;
	CHECK_OK(fs_drain(c->fs));
}

CLAIM_CASE(a_claim_ends_when_another_group_leaps_ahead)
{
	for (unsigned i = 0; i < 2; i++) {
		CHECK_TRUE(fs_is_claimed(c->fs, dir));
		m->x->stamp += 6 * NS_PER_S;
		touch_twice(ROOT);
		pass(10 * NS_PER_MS);
	}
	CHECK_FALSE(fs_is_claimed(c->fs, dir));
}

CLAIM_CASE(changes_write_through_while_their_group_is_far_behind)
{
	pass(2 * NS_PER_S);
	fsx_claiming.lag_ns = 400 * NS_PER_S;
	m->x->stamp = m->x->now_ns + fsx_claiming.lag_ns;
	touch_twice(dir);
	CHECK_TRUE(is_stored(fsc_file(c, dir, "a", "")));
	CHECK_INT_EQ(fsx_claiming.held, 0);
	fsx_claiming.lag_ns = 0;
	pass(NS_PER_S);
	touch_twice(dir);
	CHECK_TRUE(fs_is_claimed(c->fs, dir));
	pass(2 * NS_PER_S);
	m->x->stamp = m->x->now_ns; /* the mount's estimate falls, but not the overlay's stamps */
	touch_twice(file);
	CHECK_FALSE(fs_is_claimed(c->fs, file));
}

CLAIM_CASE(a_canceled_watch_ends_with_its_time)
{
	uint64_t version;

	c->fs->b.keep = watch_canceled;
	CHECK_ERR(fs__watch(c->fs, slice_str("key"), true, 0, 0, &version), ERR_TIMEOUT);
	c->fs->b.keep = m->b.keep;
}

/* ---- failures ---- */

CLAIM_CASE(a_signal_does_not_repeat_a_synced_append)
{
	const struct fs_write_how how = {.append = true, .through = true};
	struct fs_file *f = fsc_open(c, file, RW);

	fsc_contents(c, file, "old");
	fiber_interrupt(fiber_self());
	CHECK_OK(fs_write_how(f, 0, slice_str("er"), &how, NULL));
	CHECK_FALSE(fs__claims_queued(c->fs));
	fsc_contents(m, file, "older");
}

static void expect_read_only(struct fsx_mount *m)
{
	CHECK_ERR(fs_drain(c->fs), ERR_IO);
	CHECK_ERR(fs_drain(c->fs), ERR_IO);
	CHECK_STR_EQ(fsx_claiming.losses, "lost;");
	CHECK_ERR(fsc_lookup(c, dir, "lost"), ERR_NOT_FOUND);
	CHECK_ERR(fsc_unlink(c, dir, "f"), ERR_READ_ONLY);
	CHECK_OK(flock_as(c, file, 1, SH));
	CHECK_ERR(flock_as(c, file, 1, NONE), ERR_IO);
	CHECK_OK(flock_as(c, file, 2, EX)); /* the lock is gone all the same */
	CHECK_ERR(flock_as(c, file, 2, NONE), ERR_IO);
	CHECK_TRUE(fs_flush_last(c->fs, 0) > 0);
	fsx_umount(c);
	pass(60 * NS_PER_S); /* for the clean-up */
	CHECK_INT_EQ(fsc_entries(m, dir), 1);
}

CLAIM_CASE(a_session_that_ends_with_nothing_queued_is_harmless)
{
	fsc_contents(c, file, "old");
	fsx_end_session(c);
	fsc_write(fsc_open(m, file, RW), 0, slice_str("new"));
	fsc_contents(c, file, "new");
	touch_twice(dir);
	CHECK_TRUE(fs_is_claimed(c->fs, dir));
	pass(60 * NS_PER_S);
}

CLAIM_CASE(attributes_from_the_overlay_end_with_the_session)
{
	CHECK_U64_EQ(fsc_attr(c, file).size, 3);
	fsx_end_session(c);
	fsc_write(fsc_open(m, file, RW), 0, slice_str("longer"));
	CHECK_U64_EQ(fsc_attr(c, file).size, 6);
	pass(60 * NS_PER_S);
}

CLAIM_CASE(a_session_that_ends_with_changes_makes_it_read_only)
{
	fsc_file(c, dir, "lost", "text");
	fsx_end_session(c);
	expect_read_only(m);
}

CLAIM_CASE(a_file_whose_removal_was_dropped_opens_again)
{
	struct fs_file *f = fsc_open(c, file, RW);

	fsx_claiming.batch_error = ERR_NOSPACE;
	CHECK_OK(fsc_unlink(c, dir, "f"));
	CHECK_ERR(fs_drain(c->fs), ERR_IO);
	fsx_claiming.batch_error = 0;
	fs_file_close(f);
	fsc_contents(c, file, "old");
	pass(60 * NS_PER_S);
	fsc_contents(c, file, "old");
	fsc_contents(m, file, "old");
}

CLAIM_CASE(a_full_store_has_five_seconds)
{
	fsx_claiming.batch_error = ERR_NOSPACE;
	fsc_write(fsc_open(c, file, RW), 0, slice_str("new"));
	pass(4 * NS_PER_S);
	fsx_claiming.batch_error = 0;
	CHECK_OK(fs_drain(c->fs));
	touch_twice(dir);
	CHECK_FALSE(fs_is_claimed(c->fs, dir));
	pass(4 * NS_PER_S);
	touch_twice(dir);
	fsx_claiming.batch_error = ERR_NOSPACE;
	fsc_file(c, dir, "lost", "");
	expect_read_only(m);
}

CLAIM_CASE(a_dropped_truncation_reaps_nothing)
{
	struct fs_file *f = fsc_open(c, file, RW);

	fsc_write(f, STRIPE_SIZE, slice_str("far"));
	CHECK_OK(fs_fsync(f));
	fsx_claiming.batch_error = ERR_OUTCOME;
	fsc_file(c, dir, "lost", "");
	CHECK_OK(fs_setattr(c->fs, file, FS_SET_SIZE, &(struct fs_attr){.size = 0}, NULL));
	pass(5 * NS_PER_S);
	CHECK_U64_EQ(fsc_attr(c, file).size, STRIPE_SIZE + 3);
	expect_read_only(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_BLOCK), 2);
}

CLAIM_CASE(the_end_of_a_mount_gives_up_in_time)
{
	fsx_claiming.hold_batches = true;
	fsc_file(c, dir, "lost", "");
	c->fs->o.flush_wait_ns = NS_PER_S;
	CHECK_INT_EQ(fs_flush_last(c->fs, NS_PER_S), 1);
	expect_read_only(m);
}

/* ---- random calls, against a store without claims ---- */

struct player {
	struct fsx_mount *m;
	struct dice dice;
	int answer;
	uint32_t tree;
};

static void play(void *arg)
{
	struct player *p = arg;

	p->answer = fsc_any_call(p->m->fs, &p->dice);
	if (p->dice.state % 7 == 0)
		pass(p->dice.state % (30 * NS_PER_MS));
	if (p->dice.state % 61 == 0)
		p->tree = fsc_digest(p->m->fs);
}

static void make_directories(void *m)
{
	for (const char *name = "a\0b\0c\0"; *name; name += 2)
		fsc_mkdir(m, fsc_mkdir(m, ROOT, name), name);
}

static struct fsx_mount *mount_with_odd_limits(struct fsx *x)
{
	struct fsx_mount *m = fsx_mount_claiming(x);
	struct claim_limits *l = &m->fs->claims->limits;

	l->shared_ns = fsx_random(x) % (20 * NS_PER_MS);
	l->idle_ns = fsx_random(x) % NS_PER_S;
	l->memory_bytes = 1 + fsx_random(x) % (4 * sizeof(mib));
	l->batch_items = 4 + fsx_random(x) % 40;
	l->few_claims = fsx_random(x) % 8;
	l->place_inodes = 4;
	return m;
}

static void compare(uint64_t seed)
{
	struct fsx *plain = fsx_new(4, seed), *x = fsx_new(4, seed);
	struct player a = {.m = fsx_mount(plain), .dice = {seed}}, b = {.dice = {seed}};
	struct fsx_mount *mounts[2];

	fsx_claims_begin(x);
	b.m = mounts[0] = mount_with_odd_limits(x);
	mounts[1] = mount_with_odd_limits(x);
	fsx_call(plain, make_directories, a.m);
	fsx_call(x, make_directories, b.m);
	for (unsigned i = 0; i < 600 && a.answer == b.answer && a.tree == b.tree; i++) {
		b.m = fsx_random(x) % 30 ? b.m : mounts[fsx_random(x) % 2];
		fsx_call(plain, play, &a);
		fsx_call(x, play, &b);
	}
	CHECK_ERR(b.answer, a.answer);
	CHECK_U64_EQ(b.tree, a.tree);
	CHECK_TRUE(mounts[0]->fs->stats.batches + mounts[1]->fs->stats.batches > 0);
	fsx_umount_all(x);
	CHECK_INT_EQ(fsx_claiming.held, 0);
	fsx_check(x, false);
	fsx_free(plain);
	fsx_free(x);
}

static void random_calls_get_the_answers_of_a_default_mount(void)
{
	for (uint64_t seed = 1; seed <= sample_of(60); seed++)
		compare(seed);
}

static const struct check_test tests[] = {
	CHECK_TEST(changes_return_from_memory_and_share_a_batch),
	CHECK_TEST(an_unused_claim_ends_and_a_single_change_takes_none),
	CHECK_TEST(the_pause_doubles_only_while_others_keep_asking),
	CHECK_TEST(the_pause_begins_after_a_slow_release),
	CHECK_TEST(a_wanted_claim_does_not_wait_for_other_places),
	CHECK_TEST(these_calls_drain),
	CHECK_TEST(a_file_in_the_root_is_written_from_memory),
	CHECK_TEST(a_large_tree_spreads_over_few_places),
	CHECK_TEST(a_large_directory_is_fetched_once_and_only_if_that_pays),
	CHECK_TEST(parallel_lookups_fetch_no_page_twice),
	CHECK_TEST(overwriting_and_deleting_fetch_no_data),
	CHECK_TEST(a_call_that_exceeds_a_batch_writes_through),
	CHECK_TEST(the_queue_holds_only_the_throughput_of_the_last_second),
	CHECK_TEST(without_a_store_changes_go_on_until_memory_is_full),
	CHECK_TEST(a_fetch_of_an_earlier_claim_is_discarded),
	CHECK_TEST(synced_overwrites_fetch_nothing_and_send_only_their_bytes),
	CHECK_TEST(a_read_sees_a_blind_patch),
	CHECK_TEST(a_late_fetch_undoes_no_patch),
	CHECK_TEST(patches_and_cuts_of_one_batch_keep_their_order),
	CHECK_TEST(locks_work_under_a_claim),
	CHECK_TEST(a_delegation_outlives_the_claim),
	CHECK_TEST(claims_that_do_not_pay_are_rare),
	CHECK_TEST(real_time_catches_up_with_a_clock_that_was_ahead),
	CHECK_TEST(times_follow_an_outage_but_no_jump_of_the_clock),
	CHECK_TEST(times_slow_down_once_the_own_clock_is_set_back),
	CHECK_TEST(a_claim_ends_when_another_group_leaps_ahead),
	CHECK_TEST(changes_write_through_while_their_group_is_far_behind),
	CHECK_TEST(a_canceled_watch_ends_with_its_time),
	CHECK_TEST(a_signal_does_not_repeat_a_synced_append),
	CHECK_TEST(a_session_that_ends_with_nothing_queued_is_harmless),
	CHECK_TEST(attributes_from_the_overlay_end_with_the_session),
	CHECK_TEST(a_session_that_ends_with_changes_makes_it_read_only),
	CHECK_TEST(a_file_whose_removal_was_dropped_opens_again),
	CHECK_TEST(a_full_store_has_five_seconds),
	CHECK_TEST(a_dropped_truncation_reaps_nothing),
	CHECK_TEST(the_end_of_a_mount_gives_up_in_time),
	CHECK_TEST(random_calls_get_the_answers_of_a_default_mount),
};
CHECK_MAIN(tests)
