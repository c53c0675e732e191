/* Another mount acts between two requests of a call, or a mount ends before its work is done. */
#include "tests/lib/lock_case.h"

typedef int exec_fn(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);

static struct fsx_mount *rival;
static fs_ino dir, file;
static void (*rival_acts)(void);
static struct fiber *caller;
static unsigned requests_left;
static exec_fn *store_exec;

static void count_request(struct fsx *x, const struct txn_mini *next)
{
	(void)next;
	if (fiber_self() != caller || requests_left-- > 0)
		return;
	x->before = NULL;
	x->lag_ns = 0;
	rival_acts();
}

static void overtake(unsigned request, void (*act)(void))
{
	caller = fiber_self();
	requests_left = request;
	rival_acts = act;
	rival->x->before = count_request;
}

/* Runs @race for request 0, 1, ... in new directories, until its call ends before the rival acts.
 */
static void at_each_request(struct fsx_mount *m,
			    void (*race)(struct fsx_mount *m, unsigned request))
{
	unsigned request = 0;

	rival = fsx_mount(m->x);
	for (; !m->x->before; request++) {
		dir = fsc_mkdir(rival, ROOT, (char[]){(char)('a' + request), '\0'});
		file = fsc_file(rival, dir, "f", "text");
		fsc_idle(m);
		race(m, request);
	}
	m->x->before = NULL;
	m->x->lag_ns = 0;
	CHECK_TRUE(request > 2);
	fsc_idle(m);
}

/* The rival makes a file; then the requests of @m go to @exec. */
static void intercept(struct fsx_mount *m, exec_fn *exec)
{
	rival = fsx_mount(m->x);
	dir = ROOT;
	file = fsc_file(rival, dir, "f", "text");
	fsc_idle(m);
	store_exec = m->executor.exec;
	m->executor.exec = exec;
}

static void remove_file(void)
{
	CHECK_OK(fsc_unlink(rival, dir, "f"));
	fsc_idle(rival);
}

static void list_attributes(struct fsx_mount *m, unsigned request)
{
	struct buf names = BUF_INIT;
	int err;

	CHECK_OK(fs_setxattr(rival->fs, file, slice_str("user.x"), slice_str("v"), 0));
	overtake(request, remove_file);
	err = fs_listxattr(m->fs, file, &names);
	CHECK_ERR(err, names.len ? 0 : ERR_STALE);
	buf_release(&names);
}

FSC_CASE(listxattr_shows_no_half_removed_file)
{
	at_each_request(m, list_attributes);
}

static bool removes_after_reply;

static void remove_after_reply(void)
{
	removes_after_reply = true;
}

static int exec_then_remove(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	int err = store_exec(x, m, r);

	if (removes_after_reply && fiber_self() == caller) {
		removes_after_reply = false;
		remove_file();
	}
	return err;
}

static void create_again(struct fsx_mount *m, unsigned request)
{
	const unsigned flags = FS_O_WRITE | FS_O_TRUNC;
	struct fs_file *opened = NULL;
	struct fs_attr a;

	overtake(request, remove_after_reply);
	CHECK_OK(fs_create(m->fs, &fsc_cred, dir, slice_str("f"), 0644, flags, &a, &opened));
	if (opened)
		fs_file_close(opened);
}

FSC_CASE(create_replaces_a_name_that_goes_away)
{
	store_exec = m->executor.exec;
	m->executor.exec = exec_then_remove;
	at_each_request(m, create_again);
}

static unsigned fields;
static bool was_changed;

static void look_and_remove(void)
{
	struct fs_attr a = fsc_attr(rival, file);

	was_changed = a.size == 2 || a.atime_ns == 2;
	remove_file();
}

/* If its stamp is older than the file's ctime, a change reads the inode again after its commit. */
static void set_fields(struct fsx_mount *m, unsigned request)
{
	struct fs_attr a;
	int err;

	was_changed = true;
	m->x->lag_ns = 3600 * NS_PER_S;
	overtake(request, look_and_remove);
	err = fs_setattr(m->fs, file, fields, &(struct fs_attr){.size = 2, .atime_ns = 2}, &a);
	CHECK_ERR(err, was_changed ? 0 : ERR_STALE);
}

FSC_CASE(a_committed_truncate_succeeds)
{
	fields = FS_SET_SIZE;
	at_each_request(m, set_fields);
}

FSC_CASE(a_committed_setattr_succeeds)
{
	fields = FS_SET_ATIME;
	at_each_request(m, set_fields);
}

static void nest_the_other_way(void)
{
	CHECK_OK(fsc_rename(rival, dir, "a", dir, "c", 0));
	CHECK_OK(fsc_rename(rival, dir, "b", fsc_ino(rival, dir, "c"), "b", 0));
}

/* At no moment does b lie in a directory named a. */
static void move_a_into_b(struct fsx_mount *m, unsigned request)
{
	fs_ino b = fsc_mkdir(rival, dir, "b");
	int err;

	(void)fsc_mkdir(rival, dir, "a");
	overtake(request, nest_the_other_way);
	err = fsc_rename(m, dir, "a", b, "a", 0);
	CHECK_ERR(err, m->x->before ? 0 : ERR_NOT_FOUND);
}

FSC_CASE(rename_sees_no_cycle_that_never_was)
{
	at_each_request(m, move_a_into_b);
}

/* The group of the inode votes before the group of the name. */
static int miss_the_inode(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	if (m->mut_count == 0)
		return store_exec(x, m, r);
	x->exec = store_exec;
	remove_file();
	return r->status = ERR_ABSENT_RECORD;
}

FSC_CASE(rename_looks_again_when_the_inode_is_gone)
{
	intercept(m, miss_the_inode);
	CHECK_ERR(fsc_rename(m, dir, "f", dir, "g", 0), ERR_NOT_FOUND);
}

static int refuse_reaping(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	for (uint32_t i = 0; i < m->mut_count; i++)
		if (key_kind(m->muts[i].key) == FS_KIND_BLOCK)
			return r->status = ERR_NOSPACE;
	return store_exec(x, m, r);
}

FSC_CASE(others_reap_what_a_leaving_mount_could_not)
{
	struct fsx_mount *leaver = fsx_mount(m->x);
	fs_ino f = fsc_file(leaver, ROOT, "f", "");
	struct fs_file *opened = fsc_open(leaver, f, FS_O_WRITE);

	for (uint64_t stripe = 0; stripe < 100; stripe++)
		fsc_write(opened, stripe * STRIPE_SIZE, slice_str("x"));
	fs_file_close(opened);
	fsc_idle(m);
	store_exec = leaver->executor.exec;
	leaver->executor.exec = refuse_reaping;
	CHECK_OK(fs_setattr(leaver->fs, f, FS_SET_SIZE, &(struct fs_attr){0}, NULL));
	fsx_umount(leaver);
	CHECK_TRUE(fsx_count(m->x, FS_KIND_BLOCK) > 0);
	fsc_idle(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_BLOCK), 0);
}

FSC_CASE(a_repair_asks_for_sessions_anew)
{
	struct fsx_mount *holder = other(m);
	struct fs_fsck_result r;
	struct msg why;

	CHECK_OK(set(holder, fsc_file(m, ROOT, "f", ""), posix(1, EX, 0, 0)));
	CHECK_OK(fs_fsck(m->fs, &(struct fs_fsck_options){0}, &r, &why));
	end_session(holder);
	pass(NS_PER_MS);
	CHECK_OK(fs_fsck(m->fs, &(struct fs_fsck_options){.repair = true}, &r, &why));
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_LOCK), 0);
}

FSC_CASE(getlk_tells_of_an_own_lock_that_the_record_lacks)
{
	fs_ino f = fsc_file(m, ROOT, "f", "");
	struct fs_key k;

	m->fs->o.keep_locks = false;
	CHECK_OK(set(m, f, posix(1, EX, 0, 0)));
	fs__key_head(&k, fs__place(f), f, FS_KIND_LOCK);
	fsx_delete(m->x, fs__key_slice(&k));
	CHECK_U64_EQ(in_the_way(m, f, posix(2, EX, 0, 0)).owner, 1);
}

static void try_to_lock(void)
{
	(void)set(rival, file, posix(3, EX, 9, 9));
}

static void ask_for_a_free_byte(struct fsx_mount *m, unsigned request)
{
	struct fsx_mount *first = fsx_mount(m->x);

	first->fs->o.keep_locks = rival->fs->o.keep_locks = true;
	CHECK_OK(set(first, file, posix(1, EX, 0, 0)));
	CHECK_OK(set(first, file, posix(1, NONE, 0, 0)));
	overtake(request, try_to_lock);
	CHECK_U64_EQ(in_the_way(m, file, posix(2, EX, 0, 0)).mode, NONE);
}

FSC_CASE(getlk_tells_of_no_delegation_that_was_taken_meanwhile)
{
	at_each_request(m, ask_for_a_free_byte);
}

static const struct check_test tests[] = {
	CHECK_TEST(listxattr_shows_no_half_removed_file),
	CHECK_TEST(create_replaces_a_name_that_goes_away),
	CHECK_TEST(a_committed_truncate_succeeds),
	CHECK_TEST(a_committed_setattr_succeeds),
	CHECK_TEST(rename_sees_no_cycle_that_never_was),
	CHECK_TEST(rename_looks_again_when_the_inode_is_gone),
	CHECK_TEST(others_reap_what_a_leaving_mount_could_not),
	CHECK_TEST(a_repair_asks_for_sessions_anew),
	CHECK_TEST(getlk_tells_of_an_own_lock_that_the_record_lacks),
	CHECK_TEST(getlk_tells_of_no_delegation_that_was_taken_meanwhile),
};

CHECK_MAIN(tests)
