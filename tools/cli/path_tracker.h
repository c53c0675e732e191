/* Keeps the key of a path in a mount current while links and directories in the path change. */
#ifndef PAXFS_TOOLS_CLI_PATH_TRACKER_H
#define PAXFS_TOOLS_CLI_PATH_TRACKER_H

#include "tools/cli/mounted.h"

struct path_tracker { /* zero-initialise, and set `path` */
	struct mounted_path *path; /* borrowed; the tracker replaces its key */
	bool dangling;		   /* it leads to no key now */

	/* private */
	struct path_look *look;
	bool warned;
	uint32_t mounts; /* checksum of the mount table when the last look began; 0: none */
};

/* From a fiber; waits about a second at most. While the mount does not answer, the key stays.
 * ERR_IDENTITY: the path now leads to a file outside the store. */
int path_tracker_update(struct path_tracker *t);
/* An update keeps the mount busy. None is needed while this key leads to the same file as the
 * path's key. NULL: only an update can tell. */
const char *path_tracker_shortcut(const struct path_tracker *t);
void path_tracker_release(struct path_tracker *t);

#endif
