/* From a number back to its inode and its path: for file handles, and for mounts of a directory.
 * The rules of fs.h hold. */
#ifndef PAXFS_FS_BY_NUMBER_H
#define PAXFS_FS_BY_NUMBER_H

#include "fs/fs.h"

#define FS_SHORT_MASK ((1ull << VOLUME_SHIFT) - 1) /* the bits of a number below its volume */

/* As fs_getattr, for a number after volume_strip. It needs up to two requests for each volume that
 * has keys in that place. ERR_STALE also if a tenant has made the number ambiguous. */
int fs_getattr_short(struct fs *fs, fs_ino ino, struct fs_attr *a);

/* Replaces @out by the present one of @dir: "/a/b" without a NUL, or nothing for the root. It is
 * not atomic. ERR_STALE: the directory is removed. */
int fs_dir_path(struct fs *fs, fs_ino dir, struct buf *out);
/* From memory, by the last record of @dir that a call has seen: has it another name than @name? */
bool fs_dir_seems_renamed(const struct fs *fs, fs_ino dir, struct slice name);

uint64_t fs_fingerprint(const struct fs *fs, fs_ino ino); /* a hash that differs between stores */

#endif
