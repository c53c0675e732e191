/* `paxfs scrub` and the logs and small files of the nodes. From the command's fiber. */
#ifndef PAXFS_TOOLS_SCRUB_FILES_H
#define PAXFS_TOOLS_SCRUB_FILES_H

#include "tools/cli/steering.h"

struct scrub_files {
	uint32_t running;	     /* nodes */
	uint32_t rewritten, damaged; /* files */
};

void scrub_files_begin(struct steering *s);
steering_look_fn scrub_files_look; /* until no node that answers checks its files */
/* Prints the findings, and returns them as an array that the caller owns. */
json_t *scrub_files_list(struct steering *s, struct scrub_files *sum);

#endif
