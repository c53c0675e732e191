/* Two walks side by side, for a diff and for a restore. */
#ifndef PAXFS_FS_TREE_TREE_MERGE_INTERNAL_H
#define PAXFS_FS_TREE_TREE_MERGE_INTERNAL_H

#include "fs/tree/fs_tree_compare.h"
#include "fs/tree/tree_internal.h"

struct tree_state { /* of one name */
	fs_ino ino, parent;
	uint32_t mode, nlink;
	uint64_t size, data_id, data_version;
	int64_t mtime_ns, ctime_ns;
	uint64_t digest; /* of mode, owner, device, target and extended attributes */
};

struct tree_meeting { /* borrowed for the call */
	const char *path; /* below the top */
	uint32_t depth;
	const struct tree_state *old, *new; /* one may be NULL */
	const char *old_link, *new_link;    /* see fs_tree_entry */
};
typedef int tree_meet_fn(void *ctx, const struct tree_meeting *x); /* may block */

struct tree_tops {
	fs_ino old, new;		/* 0: there is no such tree */
	const struct tree_scope *scope; /* NULL: all names */
};

/* Calls @fn for each path that either tree has. */
int tree__merge(const struct fs_tree_pair *p, struct tree_tops tops, tree_meet_fn *fn, void *ctx,
		struct msg *m);

enum tree_verdict { TREE_SAME, TREE_OTHER_ATTRIBUTES, TREE_OTHER_CONTENTS };
/* Entries and times of directories do not count. */
int tree__judge(const struct fs_tree_pair *p, const struct tree_state *old,
		const struct tree_state *new, enum tree_verdict *out);

/* What the first @len bytes of @path lead to from @top. ERR_NOT_FOUND, ERR_NOT_DIR. */
int tree__resolve(struct fs *fs, fs_ino top, const char *path, size_t len, struct fs_attr *out);
char *tree__shown(const char *top, const char *path); /* from the root, which is "."; the caller's */

#endif
