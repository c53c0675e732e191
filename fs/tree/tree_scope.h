/* The names that a diff of two snapshots has to visit (README.md, "The scope of a diff"). */
#ifndef PAXFS_FS_TREE_TREE_SCOPE_H
#define PAXFS_FS_TREE_TREE_SCOPE_H

#include "fs/tree/fs_tree_compare.h"

struct tree_scope;

/* Needs p->index; both tops are directories. *@out is the caller's. It is NULL if only a full walk
 * can give the answer. */
int tree__scope_new(const struct fs_tree_pair *p, fs_ino old_top, fs_ino new_top,
		    struct tree_scope **out);
void tree__scope_free(struct tree_scope *s); /* takes NULL */

bool tree__scope_prunes(const struct tree_scope *s, fs_ino dir); /* takes NULL */
/* Of a pruned directory: calls @fn for each name in scope that @fs has. */
int tree__scope_list(const struct tree_scope *s, struct fs *fs, fs_ino dir, fs_readdir_fn *fn,
		     void *ctx);

#endif
