/* The part of `paxfs scrub` that asks each node about the tallies of its copies. */
#ifndef PAXFS_TOOLS_COMMANDS_SCRUB_TALLIES_H
#define PAXFS_TOOLS_COMMANDS_SCRUB_TALLIES_H

#include "tools/cli/steering.h"

int scrub_recount(struct steering *s); /* a `run` of struct steering */
/* For --status: prints a line, unless the output is JSON. The caller owns the result. */
json_t *scrub_tallies(struct steering *s);

#endif
