/* Reaping and long reads with cache=fsync. `c` claims; `m` is a default mount, which has made the files.
 */
#include <stdio.h>

#include "fs/hold/hold.h"
#include "tests/lib/fs_claiming.h"
#include "tests/lib/lock_case.h"

#define FILES 200u

static struct fsx_mount *c;
static struct claim_limits default_limits;
static fs_ino dir, busy; /* in two places */

static const char *name_of(unsigned i)
{
	static char name[16];

	(void)snprintf(name, sizeof(name), "n%u", i);
	return name;
}

static void claim(fs_ino ino)
{
	for (int i = 0; i < 2; i++)
		CHECK_OK(fs_setattr(c->fs, ino, FS_SET_MTIME_NOW, &(struct fs_attr){0}, NULL));
	CHECK_OK(fs_drain(c->fs));
	CHECK_TRUE(fs_is_claimed(c->fs, ino));
}

static void set_up(struct fsx_mount *m, bool alone)
{
	dir = fsc_mkdir(m, ROOT, "d");
	busy = fsc_mkdir(m, ROOT, "e");
	for (unsigned i = 0; i < FILES; i++)
		fsc_file(m, dir, name_of(i), "old");
	fsx_claims_begin(m->x);
	c = fsx_mount_claiming(m->x);
	default_limits = c->fs->claims->limits;
	c->fs->claims->limits.late_orphans = 0;
	fsc_file(c, ROOT, "numbers", "");
	if (alone)
		fsx_umount(m);
	pass(2 * NS_PER_S);
}

/* As the kernel does it: LOOKUP, UNLINK, FORGET. */
static void remove_file(const char *name)
{
	fs_ino ino;

	c->fs->o.keep_found = true;
	ino = fsc_ino(c, dir, name);
	CHECK_OK(fsc_unlink(c, dir, name));
	fs_uncache(c->fs, ino);
}

static struct fs_stats stats(void)
{
	struct fs_stats s;

	fs_stats_get(c->fs, &s);
	return s;
}

FSC_CASE(a_lone_mount_reaps_in_the_batch_of_the_unlinks)
{
	uint64_t writes, reads;

	set_up(m, true);
	claim(dir);
	writes = c->x->writes;
	reads = c->x->reads;
	for (unsigned i = 0; i < FILES; i++)
		remove_file(name_of(i));
	CHECK_U64_EQ(stats().unreaped, 0);
	CHECK_OK(fs_drain(c->fs));
	CHECK_U64_EQ(c->x->writes, writes + 1);
	CHECK_TRUE(c->x->reads < reads + 10);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_BLOCK) + fsx_count(c->x, FS_KIND_REAP), 0);
}

FSC_CASE(the_first_orphans_of_each_removal_go_a_second_later)
{
	const unsigned late = 30, each = FILES / 2;

	set_up(m, true);
	c->fs->claims->limits.late_orphans = late;
	for (unsigned left = FILES; left > 0;) {
		claim(dir);
		for (unsigned i = 0; i < each; i++)
			remove_file(name_of(--left));
		pass(HOLD_FOUND_NS / 2);
		CHECK_U64_EQ(stats().unreaped, late);
		CHECK_U64_EQ(fsx_count(c->x, FS_KIND_BLOCK), left + late);
		pass(HOLD_FOUND_NS);
		CHECK_U64_EQ(fsx_count(c->x, FS_KIND_BLOCK), left);
		CHECK_U64_EQ(fsx_count(c->x, FS_KIND_REAP), 0);
	}
}

FSC_CASE(young_and_large_files_do_not_wait_for_that_second)
{
	static const uint8_t large[CLAIM_TINY_SIZE + 1];
	struct fs_file *f;

	set_up(m, true);
	c->fs->claims->limits.late_orphans = FILES;
	claim(dir);
	f = fsc_open(c, fsc_ino(c, dir, "n0"), FS_O_WRITE);
	fsc_write(f, 0, slice_of(large, sizeof(large)));
	fs_file_close(f);
	fsc_file(c, dir, "new", "text");
	remove_file("new");
	CHECK_U64_EQ(stats().unreaped, 0);
	remove_file("n0");
	pass(HOLD_FOUND_NS / 2);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_BLOCK), FILES - 1);
}

/* The kernel's requests for rm -rf: GETATTR, LOOKUP, GETATTR, UNLINK, FORGET. */
FSC_CASE(a_short_removal_costs_two_transactions_a_file)
{
	uint64_t requests, writes;

	set_up(m, true);
	c->fs->claims->limits = default_limits;
	claim(dir);
	requests = stats().requests;
	writes = c->x->writes;
	for (unsigned i = 0; i < FILES; i++) {
		int64_t before_ns = fsc_attr(c, dir).mtime_ns;

		remove_file(name_of(i));
		CHECK_TRUE(fsc_attr(c, dir).mtime_ns > before_ns);
	}
	CHECK_OK(fs_drain(c->fs));
	CHECK_U64_EQ(stats().requests - requests, 2 * FILES);
	CHECK_U64_EQ(c->x->writes, writes + 2); /* three keys a file exceed one batch */
}

FSC_CASE(beside_another_mount_only_new_files_go_at_once)
{
	struct fs_file *f;

	set_up(m, false);
	f = fsc_open(m, fsc_ino(m, dir, "n0"), FS_O_READ);
	claim(dir);
	c->fs->holds->others = 0; /* it has not heard of the other mount yet */
	fsc_file(c, dir, "new", "text");
	remove_file("new");
	CHECK_U64_EQ(stats().unreaped, 0);
	for (unsigned i = 0; i < FILES; i++)
		remove_file(name_of(i));
	CHECK_U64_EQ(stats().unreaped, FILES);
	pass(HOLD_FOUND_NS / 2);
	CHECK_U64_EQ(stats().unreaped, 0);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_BLOCK), 1);
	fs_file_close(f);
}

FSC_CASE(each_claim_counts_the_mounts_again)
{
	struct fs_file *f;

	set_up(m, true);
	claim(dir);
	remove_file("n0");
	m = fsx_mount_claiming(c->x);
	f = fsc_open(m, fsc_ino(m, dir, "n1"), FS_O_READ);
	pass(2 * NS_PER_S);
	claim(dir);
	remove_file("n1");
	pass(2 * NS_PER_S);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_BLOCK), FILES - 1);
	fs_file_close(f);
}

FSC_CASE(a_lookup_keeps_an_orphan_that_the_kernel_knows)
{
	fs_ino ino;

	set_up(m, true);
	claim(dir);
	c->fs->o.keep_found = true;
	ino = fsc_ino(c, dir, "n0");
	fs_uncache(c->fs, ino); /* has crossed the answer */
	CHECK_OK(fsc_unlink(c, dir, "n0"));
	pass(HOLD_FOUND_NS / 2);
	CHECK_U64_EQ(stats().unreaped, 1);
	CHECK_U64_EQ(fsc_attr(c, ino).size, 3);
}

FSC_CASE(reaping_in_the_store_does_not_wait_for_the_queue)
{
	set_up(m, true);
	CHECK_OK(fsc_unlink(c, dir, "n0"));
	claim(busy);
	fsx_claiming.hold_batches = true;
	fsc_file(c, busy, "a", "");
	CHECK_U64_EQ(stats().unreaped, 1);
	pass(2 * HOLD_GATHER_NS);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_BLOCK), FILES - 1);
	fsx_claiming.hold_batches = false;
}

static void drop_deletion(struct fsx_mount *m, bool at_once)
{
	fs_ino ino;

	set_up(m, true);
	claim(dir);
	ino = fsc_ino(c, dir, "n0");
	CHECK_OK(fsc_unlink(c, dir, "n0"));
	CHECK_OK(fs_drain(c->fs));
	fsx_claiming.batch_error = ERR_OUTCOME;
	if (at_once)
		fs_uncache(c->fs, ino);
	pass(3 * HOLD_RETRY_NS);
	CHECK_U64_EQ(c->fs->claims->queue.drops, 1);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_BLOCK), FILES - 1);
}

FSC_CASE(a_dropped_deletion_from_the_list_is_repeated)
{
	drop_deletion(m, false);
}

FSC_CASE(a_dropped_deletion_after_a_forget_is_repeated)
{
	drop_deletion(m, true);
}

/* The first try times out. The second one finds the inode deleted, but only in the overlay. */
FSC_CASE(a_second_try_does_not_trust_a_queued_deletion)
{
	uint64_t inodes;

	set_up(m, true);
	claim(dir);
	CHECK_OK(fs_setxattr(c->fs, fsc_ino(c, dir, "n0"), slice_str("user.a"), slice_str("b"), 0));
	CHECK_OK(fsc_unlink(c, dir, "n0"));
	CHECK_OK(fs_drain(c->fs));
	inodes = fsx_count(c->x, FS_KIND_INODE);
	c->fs->o.flush_wait_ns = 3 * NS_PER_S;
	fsx_claiming.hold_batches = true;
	pass(NS_PER_S);
	claim__end_all(c->fs->claims);
	pass(3 * NS_PER_S + HOLD_RETRY_NS);
	fsx_claiming.batch_error = ERR_OUTCOME;
	fsx_claiming.hold_batches = false;
	pass(3 * HOLD_RETRY_NS);
	CHECK_U64_EQ(c->fs->claims->queue.drops, 1);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_INODE), inodes - 1);
}

/* An orphan with an xattr goes in a transaction of its own. */
FSC_CASE(a_mount_that_may_not_reap_keeps_its_batch)
{
	uint64_t records;
	fs_ino ino;

	set_up(m, false);
	ino = fsc_ino(m, dir, "n0");
	CHECK_OK(fs_setxattr(m->fs, ino, slice_str("user.a"), slice_str("b"), 0));
	records = fsx_count(m->x, FS_KIND_QUEUE);
	claim(busy);
	fsx_claiming.batch_error = ERR_OUTCOME;
	fsc_file(c, busy, "dropped", "");
	CHECK_ERR(fs_drain(c->fs), ERR_IO);
	CHECK_OK(fsc_unlink(m, dir, "n0"));
	fsx_umount(m); /* hands the orphan to `c` */
	pass(3 * HOLD_RETRY_NS);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_REAP), 1);
	CHECK_U64_EQ(fsx_count(c->x, FS_KIND_QUEUE), records + 1);
	m = fsx_mount_claiming(c->x);
	fsx_claiming.batch_error = 0;
	fsx_umount(c);
	pass(6 * HOLD_LOOK_NS);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP), 0);
}

FSC_CASE(long_reads_pass_the_overlay_by_and_see_its_changes)
{
	static const uint8_t mib[WRITE_SIZE_MAX];
	struct buf got = BUF_INIT;
	struct fs_file *f;

	set_up(m, true);
	c->fs->o.read_ahead_bytes = 8 * sizeof(mib);
	f = fsc_open(c, fsc_ino(c, dir, "n0"), FS_O_READ | FS_O_WRITE);
	for (unsigned i = 0; i < 8; i++)
		fsc_write(f, i * sizeof(mib), slice_of(mib, sizeof(mib)));
	pass(2 * NS_PER_S);
	claim(dir);
	c->fs->claims->limits.batch_ns = NS_PER_S;
	fsc_write(f, 5 * sizeof(mib), slice_str("x")); /* without a fetch */
	for (uint64_t at = 0; at < 8 * sizeof(mib); at += sizeof(mib) / 8) {
		if (at == 6 * sizeof(mib))
			fsc_write(f, 7 * sizeof(mib), slice_str("x"));
		CHECK_OK(fs_read(f, at, sizeof(mib) / 8, &got));
		CHECK_INT_EQ(got.data[0] == 'x', at == 5 * sizeof(mib) || at == 7 * sizeof(mib));
	}
	CHECK_TRUE(fs_is_claimed(c->fs, dir));
	CHECK_TRUE(stats().claim_bytes < 3 * sizeof(mib));
	buf_release(&got);
	fs_file_close(f);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_lone_mount_reaps_in_the_batch_of_the_unlinks),
	CHECK_TEST(the_first_orphans_of_each_removal_go_a_second_later),
	CHECK_TEST(young_and_large_files_do_not_wait_for_that_second),
	CHECK_TEST(a_short_removal_costs_two_transactions_a_file),
	CHECK_TEST(beside_another_mount_only_new_files_go_at_once),
	CHECK_TEST(each_claim_counts_the_mounts_again),
	CHECK_TEST(a_lookup_keeps_an_orphan_that_the_kernel_knows),
	CHECK_TEST(reaping_in_the_store_does_not_wait_for_the_queue),
	CHECK_TEST(a_dropped_deletion_from_the_list_is_repeated),
	CHECK_TEST(a_dropped_deletion_after_a_forget_is_repeated),
	CHECK_TEST(a_second_try_does_not_trust_a_queued_deletion),
	CHECK_TEST(a_mount_that_may_not_reap_keeps_its_batch),
	CHECK_TEST(long_reads_pass_the_overlay_by_and_see_its_changes),
};
CHECK_MAIN(tests)
