/* `paxfs groups discard`: gives up a copy that differs. */
#ifndef PAXFS_TOOLS_GROUPS_DISCARD_H
#define PAXFS_TOOLS_GROUPS_DISCARD_H

#include "tools/cli/steering.h"

int groups_discard(struct steering *s); /* of s->request's group and node; returns an exit code */

#endif
