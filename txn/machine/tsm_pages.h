/* What the driver may know about the pages of a shard move. */
#ifndef PAXFS_TXN_TSM_PAGES_H
#define PAXFS_TXN_TSM_PAGES_H

#include "base/slice.h"

/* If @command is an IMPORT, calls @fn for each block in it, in order, also for a snapshot's old
 * blocks. @stored lies in @command, and the store's put gets this very slice. */
typedef void tsm_import_fn(void *ctx, struct slice stored);
void tsm_command_imports(struct slice command, tsm_import_fn *fn, void *ctx);

#endif
