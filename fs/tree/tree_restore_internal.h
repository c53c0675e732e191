/* The plan of a restore: tree_plan.c makes it, and tree_restore.c carries it out. */
#ifndef PAXFS_FS_TREE_TREE_RESTORE_INTERNAL_H
#define PAXFS_FS_TREE_TREE_RESTORE_INTERNAL_H

#include "fs/tree/tree_merge_internal.h"

enum tree_action {
	TREE_NOTHING,
	TREE_COPY,   /* with all that is below it */
	TREE_INSIDE, /* the copy of a directory above it makes it */
	TREE_LINK,
	TREE_ADJUST, /* it stays, and gets the old attributes */
};

struct tree_step {
	char *path; /* below the top */
	char *link; /* TREE_LINK: the first name */
	enum tree_action action;
	fs_ino old, new;	     /* 0: there is none */
	uint32_t old_mode, new_mode; /* likewise */
	uint64_t cost;		     /* of a copy, for the progress */
};

struct tree_stamp { /* a directory that gets its old mtime in the end */
	char *path;
	int64_t mtime_ns;
};

struct tree_plan { /* zero-initialise */
	struct tree_step *steps; /* in the order of a walk */
	size_t step_count;
	struct tree_stamp *stamps;
	size_t stamp_count;
	struct buf step_bytes, stamp_bytes;
};

static inline bool tree__step_deletes(const struct tree_step *s)
{
	return s->new && s->action != TREE_ADJUST;
}

/* @plan needs a release after an error, too. */
int tree__plan(struct tree_plan *plan, const struct fs_tree_pair *p, fs_ino old_top, fs_ino new_top,
	       struct msg *m);
const struct tree_step *tree__plan_find(const struct tree_plan *plan, const char *path); /* or NULL */
void tree__plan_release(struct tree_plan *plan);

#endif
