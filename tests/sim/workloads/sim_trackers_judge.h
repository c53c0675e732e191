/* The tree that a watcher builds from a tracker's events alone. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_TRACKERS_JUDGE_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_TRACKERS_JUDGE_H

#include "fs/notify/fs_tracker.h"

struct told_tree {
	const struct fs_tracker_config *cfg;
	/* With `skips_own`, the events omit changes, so the tracker's picture supplies the names. */
	struct fs_tracker *tracker;
	struct told_name *names;
	struct told_inode *inodes;
	bool is_full; /* the tracker has warned that names are missing */
};

void told_clear(struct told_tree *t);
/* A violation unless @e fits the tree. @seen: the event's inode, as read after the event came. */
void told_apply(struct told_tree *t, const struct fs_event *e, const struct fs_attr *seen);
void told_own_change(struct told_tree *t, fs_ino ino); /* the kernel would report that change */
/* Walks the true tree through @fs. False: @why has a difference, or an error. */
bool told_is_true(struct told_tree *t, struct fs *fs, struct msg *why);

#endif
