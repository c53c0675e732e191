/* The files with blocks that a scrub could not repair. */
#ifndef PAXFS_TOOLS_COMMANDS_SCRUB_PATHS_H
#define PAXFS_TOOLS_COMMANDS_SCRUB_PATHS_H

#include "tools/cli/steering.h"

/* Lists the files with blocks that no answering member can read, of the groups in @damaged. Prints
 * them unless the output is JSON. The caller owns the result; NULL: no such block is known. */
json_t *scrub_paths(struct steering *s, const bool damaged[GROUPS_MAX]);

#endif
