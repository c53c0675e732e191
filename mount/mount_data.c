/* Operations on the data of files beside reading and writing: fallocate, SEEK_DATA and SEEK_HOLE,
 * copy_file_range. The kernel drops its own pages of what they change; other mounts see another data
 * version. */
#include <errno.h>
#include <linux/falloc.h>
#include <unistd.h>

#include "base/err.h"
#include "base/u64.h"
#include "mount/cache/mount_late.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/mount_fence.h"
#include "mount/mount_calls.h"
#include "mount/views/mount_views.h"

#define WINDOW_GROWTH 8u /* of the part of a hole that SEEK_DATA writes back at a time */

/* False: a mode that there is not here (COLLAPSE_RANGE, INSERT_RANGE, ...). */
static bool falloc_mode(int mode, unsigned *out)
{
	static const struct {
		int kernel;
		unsigned fs;
	} map[] = {
		{FALLOC_FL_KEEP_SIZE, FS_FALLOC_KEEP_SIZE},
		{FALLOC_FL_PUNCH_HOLE, FS_FALLOC_PUNCH_HOLE},
		{FALLOC_FL_ZERO_RANGE, FS_FALLOC_ZERO_RANGE},
	};

	*out = 0;
	for (size_t i = 0; i < sizeof(map) / sizeof(map[0]); i++) {
		*out |= mode & map[i].kernel ? map[i].fs : 0;
		mode &= ~map[i].kernel;
	}
	return mode == 0;
}

/* The kernel raises its size to @end; 0: it does not. */
static void changed(fs_ino ino, uint64_t end, bool copied, const struct fs_writer *w)
{
	struct mount_pages *p = mount__pages_here(ino);
	uint64_t append_min = p->inode->append_min;

	if (mount__view())
		mount__view_changed(mount__view(), ino, w);
	mount__pages_changed(p, end);
	if (copied && !p->mount->features.copy_raises_size)
		p->inode->append_min = append_min;
	(void)mount__pages_refresh(p->mount, p->inode->ino);
}

void mount__fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t offset, off_t length,
		      struct fuse_file_info *fi)
{
	struct mount_caller caller;
	const struct fs_writer *w = mount__writer(&caller, req, NULL);
	unsigned m;
	int err;

	(void)mount__fs_of(req);
	if (offset < 0 || length <= 0) {
		err = ERR_INVAL;
	} else if (!falloc_mode(mode, &m)) {
		err = ERR_UNSUPPORTED;
	} else {
		uint64_t from = (uint64_t)offset, to = from + (uint64_t)length;
		struct mount_range hole = {from, m & ~FS_FALLOC_KEEP_SIZE ? to : from}, stale;
		struct mount_change c;

		err = mount__change_begin(&c, ino);
		if (!err)
			err = mount__fence_spoiled(fuse_req_userdata(req), fi->fh);
		if (!err)
			err = fs_fallocate(mount__file_of(fi), m, from, to - from, w);
		stale = err ? hole : mount__hole_stale(c.pages, hole);
		mount__change_end(&c, stale);
		if (c.pages)
			mount__hole_clear(c.pages, hole, stale);
		changed(ino, err || m & FS_FALLOC_KEEP_SIZE ? 0 : to, false, w);
	}
	mount__reply_err(req, err);
}

/* The kernel holds the inode's lock during LSEEK, and the close of mount__pages_write_back may need
 * that lock. So this drops the pages, which writes dirty ones back, in a transaction each. */
static int write_back_hole(struct mount_pages *p, uint64_t from, uint64_t to)
{
	int err;

	if (from >= p->inode->size_max)
		return 0;
	mount__refresh_mark(p, (struct mount_range){from, to});
	err = mount__pages_refresh(p->mount, p->inode->ino);
	return err ? err : mount__late_wait_for(p);
}

static int seek_data(struct mount_pages *p, uint64_t offset, uint64_t *at)
{
	uint64_t seen = p->changed, clean = offset;
	int found = fs_seek(p->fs, p->ino, offset, false, at);

	for (uint64_t window = BLOCK_SIZE; !found || found == ERR_NO_DATA; window *= WINDOW_GROWTH) {
		uint64_t end = found ? p->inode->size_max : *at;
		int err;

		if (clean >= end)
			break;
		end = u64_min(end, clean + window);
		err = write_back_hole(p, clean, end);
		if (err)
			return err;
		clean = end;
		if (p->changed != seen) {
			seen = p->changed;
			found = fs_seek(p->fs, p->ino, offset, false, at);
		}
	}
	return found;
}

/* Passes over dirty pages in growing steps. A hole that it misses counts as data, as POSIX allows. */
static int seek_hole(struct mount_pages *p, uint64_t offset, uint64_t *at)
{
	for (uint64_t step = BLOCK_SIZE;; step *= 2) {
		uint64_t seen = p->changed;
		struct fs_attr a;
		int err = fs_seek(p->fs, p->ino, offset, true, at);

		if (!err)
			err = write_back_hole(p, *at, *at + BLOCK_SIZE);
		if (err || p->changed == seen)
			return err;
		err = fs_getattr(p->fs, p->ino, &a);
		if (err)
			return err;
		offset = *at + step;
		if (offset >= a.size) {
			*at = a.size;
			return 0;
		}
	}
}

/* A hole in the store is none if a mapping has changed one of its pages. */
static int seek_with_pages(struct fs *fs, fs_ino ino, uint64_t offset, bool hole, uint64_t *at)
{
	struct mount_pages *p = mount__pages_here(ino);
	int err = mount__late_wait_for(p);

	if (err)
		return err;
	if (!mount__pages_may_be_dirty(p))
		return fs_seek(fs, ino, offset, hole, at);
	return hole ? seek_hole(p, offset, at) : seek_data(p, offset, at);
}

void mount__lseek(fuse_req_t req, fuse_ino_t ino, off_t offset, int whence, struct fuse_file_info *fi)
{
	struct fs *fs = mount__fs_of(req);
	uint64_t at;
	int err;

	(void)fi;
	if (whence != SEEK_DATA && whence != SEEK_HOLE) {
		mount__reply_err(req, ERR_INVAL); /* the kernel does the others itself */
		return;
	}
	err = offset < 0 ? ERR_NO_DATA
			 : seek_with_pages(fs, ino, (uint64_t)offset, whence == SEEK_HOLE, &at);
	if (err == ERR_NO_DATA)
		fuse_reply_err(req, ENXIO);
	else if (err)
		mount__reply_err(req, err);
	else
		fuse_reply_lseek(req, (off_t)at);
}

/* The answer counts in 32 bits. Whole stripes: the next call then begins as this one did. */
size_t mount__copy_len(size_t len)
{
	const size_t most = UINT32_MAX / STRIPE_SIZE * STRIPE_SIZE;

	return len < most ? len : most;
}

/* After a copy, the kernel discards its first and last page whole, with the stores of mappings to
 * their other bytes. After EOPNOTSUPP it copies by reads and writes instead. */
static bool shares_a_page(fs_ino ino, struct mount_range r)
{
	const struct mount_pages *p = mount__pages_here(ino);
	uint64_t page = (uint64_t)getpagesize();

	return p && p->mappers > 0 &&
	       ((r.from % page != 0 && r.from / page * page < p->inode->size_max) ||
		(r.to % page != 0 && r.to < p->inode->size_max));
}

void mount__copy_file_range(fuse_req_t req, fuse_ino_t ino_in, off_t off_in,
			    struct fuse_file_info *fi_in, fuse_ino_t ino_out, off_t off_out,
			    struct fuse_file_info *fi_out, size_t len, int flags)
{
	struct mount_caller caller;
	const struct fs_writer *w = mount__writer(&caller, req, NULL);
	struct mount_range to = {(uint64_t)off_out, (uint64_t)off_out + mount__copy_len(len)};
	struct mount_change c;
	uint64_t copied = 0;
	int err = ERR_INVAL;

	(void)ino_in;
	(void)mount__fs_of(req);
	if (shares_a_page(ino_out, to)) {
		err = ERR_UNSUPPORTED;
	} else if (off_in >= 0 && off_out >= 0 && flags == 0) {
		err = mount__change_begin(&c, ino_out);
		if (!err)
			err = mount__fence_spoiled(fuse_req_userdata(req), fi_out->fh);
		if (!err)
			err = fs_copy_range(mount__file_of(fi_in), (uint64_t)off_in,
					    mount__file_of(fi_out), to.from, to.to - to.from, w,
					    &copied);
		mount__change_end(&c, to);
		changed(ino_out, copied ? (uint64_t)off_out + copied : 0, true, w);
	}
	if (err)
		mount__reply_err(req, err);
	else
		fuse_reply_write(req, (size_t)copied);
	mount__call_moved(copied, copied);
}
