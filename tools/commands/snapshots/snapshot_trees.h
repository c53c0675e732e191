/* What `snapshot diff` and `snapshot restore` share: two open trees, changes, and progress. */
#ifndef PAXFS_TOOLS_COMMANDS_SNAPSHOT_TREES_H
#define PAXFS_TOOLS_COMMANDS_SNAPSHOT_TREES_H

#include <jansson.h>

#include "fs/tree/fs_tree_compare.h"
#include "tools/cli/snapshot_use.h"
#include "tools/commands/snapshots/cmd_snapshot.h"
#include "tools/output/progress_line.h"

struct snapshot_trees { /* must not move */
	struct cli_session *s;
	struct snapshot_tree old, new;
	struct fs_tree_pair pair; /* its ctx is this */
	bool lists;		  /* changes are printed, or with -o json kept in `changes` */
	json_t *changes;
	uint64_t added, modified, deleted;
	struct progress_line line;
	uint64_t next_ns; /* of the next progress */
};

/* @new_name NULL: the live tree, read-only. CLI_OK, or told why not; close them either way. */
int snapshot_trees_open(struct snapshot_trees *t, struct cli_session *s, const char *new_name,
			const struct snapshot_args *a);
void snapshot_trees_close(struct snapshot_trees *t);
/* With @total 0, @done counts entries. */
void snapshot_trees_progress(struct snapshot_trees *t, const char *doing, uint64_t done,
			     uint64_t total);
/* The one line for an error of fs/tree/ below @path. Returns the exit code. */
int snapshot_trees_fail(struct snapshot_trees *t, const char *path, int err, const struct msg *m);

#endif
