/* `paxfs watch -r`: prints the changes below a directory. */
#ifndef PAXFS_TOOLS_COMMANDS_FILES_WATCH_TREE_H
#define PAXFS_TOOLS_COMMANDS_FILES_WATCH_TREE_H

#include "tools/cli/mounted.h"

struct watch_tree {
	const struct mounted_path *path;
	uint64_t count; /* of lines; 0: no end */
	uint64_t entries_max;
	uint64_t printed;
};

/* From the session's fiber. 0 after `count` lines; ERR_IO if it cannot print; ERR_INVAL for a path
 * with ".."; ERR_LOOP for one through a symlink; ERR_INTERRUPTED; errors of the store. */
int watch_tree_run(struct cli_session *s, struct watch_tree *w);

#endif
