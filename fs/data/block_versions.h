/* The versions of a file's blocks, without their data. */
#ifndef PAXFS_FS_DATA_BLOCK_VERSIONS_H
#define PAXFS_FS_DATA_BLOCK_VERSIONS_H

#include "fs/format.h"

typedef bool fs_version_fn(void *ctx, uint64_t block, uint64_t version); /* false: stop */
/* Calls @fn for each block of a file that does not change, in order. */
int fs__block_versions(struct fs *fs, const struct fs_inode *rec, fs_version_fn *fn, void *ctx);

#endif
