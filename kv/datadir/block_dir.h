/* A node's directory on the disk of --blocks, and the link that leads to it
 * (kv/node/TWO_DISKS.md). */
#ifndef PAXFS_KV_DATADIR_BLOCK_DIR_H
#define PAXFS_KV_DATADIR_BLOCK_DIR_H

#include "kv/datadir/datadir.h"

struct block_dir {
	char *path; /* owned; NULL: the node has one disk, and `fd` means nothing */
	int fd;	    /* holds the lock */
};

/* Where the link @name in @dir_fd leads; the caller frees it. NULL: --blocks has not made it. */
char *block_dir_of_link(int dir_fd, const char *name);

/* Opens and locks the directory of the node in @data. @parent is --blocks, or NULL. Close @out
 * after errors, too. ERR_AMNESIA: it is missing, or newer than @data. ERR_UNSUPPORTED: it gets no
 * cells. ERR_PERM: @parent needs another owner, as @m says. ERR_IDENTITY, ERR_INVAL, ERR_LOCKED, or
 * the error of a system call. */
int block_dir_open(const struct datadir *data, const char *parent, struct block_dir *out,
		   struct msg *m);
/* Only names that directory in @parent, and checks that the disk suits. Close @out in any case. */
int block_dir_choose(const struct datadir *data, const char *parent, struct block_dir *out,
		     struct msg *m);
/* A copy of @data has started on the files in @blocks since. Both need only `path` and `fd`. */
bool block_dir_is_newer(const struct datadir *blocks, const struct datadir *data);
/* The link no longer leads to the open directory; errno says why.
 * Any thread; it does not wait for that disk. */
bool block_dir_is_gone(const struct block_dir *b, const struct datadir *data);
/* Before datadir_close(). If that will clear @data, this removes the unused directory. */
void block_dir_close(struct block_dir *b, const struct datadir *data);

#endif
