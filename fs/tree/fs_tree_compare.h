/* Two states of one file system: what differs, and the way back (README.md). The rules of fs_tree.h
 * hold. Paths lead from `root`, which is "", and have no ".", ".." or empty names. */
#ifndef PAXFS_FS_TREE_FS_TREE_COMPARE_H
#define PAXFS_FS_TREE_FS_TREE_COMPARE_H

#include "fs/view/fs_view.h"

enum fs_tree_phase { FS_TREE_COMPARING, FS_TREE_DELETING, FS_TREE_COPYING };

/* Borrows both slices, and does not block. An error ends the query, which returns it. */
typedef int fs_tree_key_fn(void *arg, struct slice key, struct slice value);

struct fs_tree_search {
	uint32_t from, to;    /* places */
	const fs_ino *inodes; /* ascending */
	uint32_t count;
};

/* What the nodes tell about both states. Both calls block, get the pair's ctx, and give ascending
 * keys, each once. After ERR_UNSUPPORTED or ERR_LIMIT, the diff walks all names. */
struct fs_tree_index {
	/* At least the dentries, inodes and extended attributes that differ. Values may be empty. */
	int (*changes)(void *ctx, fs_tree_key_fn *fn, void *arg);
	/* The dentries of `old` that lead to the inodes. Several searches run at once. */
	int (*names)(void *ctx, const struct fs_tree_search *q, fs_tree_key_fn *fn, void *arg);
	uint32_t walk_max; /* entries: a subtree up to this size is cheaper to walk */
};

struct fs_tree_pair {
	struct fs *old;	  /* a snapshot */
	struct fs *new;	  /* a snapshot, a view, or the live tree */
	bool new_is_live; /* it changes meanwhile: an entry that vanishes counts as absent */
	bool forked;	  /* their cluster numbers differ, so data versions may have recurred */
	fs_ino root;	  /* a directory that both have */
	const char *path; /* only this is looked at */

	const struct fs_tree_index *index; /* for a diff; or NULL */

	/* Both may be NULL, and must not block. Changes come in the order of a walk. @done counts
	 * entries, for FS_TREE_COPYING also bytes; @total is 0 while it is not known. */
	fs_view_change_fn *change;
	void (*progress)(void *ctx, enum fs_tree_phase phase, uint64_t done, uint64_t total);
	void *ctx;
};

int fs_tree_old_attr(const struct fs_tree_pair *p, struct fs_attr *a); /* of the path in `old` */

/* Reports the changes that lead from `old` to `new`. ERR_NOT_FOUND: neither has the path. */
int fs_tree_diff(const struct fs_tree_pair *p, struct msg *m);

struct fs_tree_restore {
	const char *to; /* NULL: the path itself. Else ERR_EXISTS unless it is free */
	bool dry_run;
	struct fs_cred cred; /* of missing parents of `to` */
	uint64_t *stripped;  /* gets the count of fs_tree_maker_stripped; may be NULL */
};
/* Makes the path in `new` equal to that in `old`, and reports the changes before it makes them. Only a
 * view makes that atomic: after an error, a part is done. ERR_NOT_FOUND: `old` lacks the path.
 * ERR_NOT_DIR: a parent is something else now. */
int fs_tree_restore(const struct fs_tree_pair *p, const struct fs_tree_restore *how, struct msg *m);

#endif
