/* Deleting a live tree (README.md, "Emptying"). The rules of fs_tree.h hold. */
#ifndef PAXFS_FS_TREE_FS_TREE_EMPTY_H
#define PAXFS_FS_TREE_FS_TREE_EMPTY_H

#include "fs/fs.h"

/* Deletes everything below the directory @top. After an error, another call deletes the rest.
 * @progress, which may be NULL, hears how many names are gone.
 *
 * ERR_NOT_EMPTY: somebody adds or moves files meanwhile. ERR_CROSS_VOLUME: the tree holds the root
 * of another volume, which stays. */
int fs_tree_empty(struct fs *fs, fs_ino top, void (*progress)(void *ctx, uint64_t deleted),
		  void *ctx);

#endif
