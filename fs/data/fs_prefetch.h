/* Prefetching: background fibers bring the small files of a directory into the block cache
 * (PREFETCH.md). Nothing here decides whether a block is true. */
#ifndef PAXFS_FS_PREFETCH_H
#define PAXFS_FS_PREFETCH_H

#include "fs/fs_internal.h"

#define FS_PREFETCH_SIZE_MAX (2ull * BLOCK_SIZE) /* of a small file */
#define FS_PREFETCH_WAIT_NS  (150 * NS_PER_MS)	 /* from the start of a batch */
#define FS_PREFETCH_IDLE_NS  (2 * NS_PER_S)	 /* without a read; then a tour starts anew */

static inline bool fs__is_small_file(const struct fs_inode *rec)
{
	return rec->type == FS_T_FILE && rec->size > 0 && rec->size <= FS_PREFETCH_SIZE_MAX;
}

void fs__prefetch_note_lookup(struct fs *fs, const struct fs_name *n, const struct fs_inode *rec);
void fs__prefetch_forget(struct fs *fs, fs_ino ino); /* the kernel has dropped the inode */

/* These two need fs->prefetch. The first waits for a batch that may bring @ino: ERR_INTERRUPTED. */
int fs__prefetch_await(struct fs *fs, fs_ino ino);
/* A small file is read, with @hit from the cache. May start a batch; never waits. */
void fs__prefetch_note_read(const struct fs_file *f, uint64_t offset, size_t len, bool hit);

#endif
