/* `paxfs scrub --give-up`: accepts the loss of blocks that no member can read. */
#ifndef PAXFS_TOOLS_COMMANDS_SCRUB_GIVE_UP_H
#define PAXFS_TOOLS_COMMANDS_SCRUB_GIVE_UP_H

#include "tools/cli/steering.h"

int scrub_give_up(struct steering *s); /* s->ctx: the kv_id_set of --dead */

#endif
