/* What commands that use snapshots share. All calls are for fibers. */
#ifndef PAXFS_TOOLS_CLI_SNAPSHOT_USE_H
#define PAXFS_TOOLS_CLI_SNAPSHOT_USE_H

#include "kv/snapshots.h"
#include "tools/cli/cli.h"

/* The one line for an error of kv/snapshots.h, with its message. Returns the exit code. */
int snapshot_failure(struct cli_session *s, int err, const struct msg *m);

#endif
