/* `paxfs upgrade --file-system`: the step to version 3 (fs/README.md, "Versions"). */
#ifndef PAXFS_TOOLS_COMMANDS_UPGRADE_FS_H
#define PAXFS_TOOLS_COMMANDS_UPGRADE_FS_H

#include "tools/cli/steering.h"

/* @raise_level puts level 8 in force. Both return exit codes, and have told any failure. */
int upgrade_fs(struct steering *s, int (*raise_level)(struct steering *s));

#endif
