/* A channel of libpaxfs that obeys the signals of `paxfs txn`. */
#ifndef PAXFS_TOOLS_TXN_CHANNEL_H
#define PAXFS_TOOLS_TXN_CHANNEL_H

#include "libpaxfs/control_client.h"
#include "tools/txn/mount_table.h"

/* Returns 0, or an error with `why`. Close @c in either case. @t is borrowed.
 *
 * Requests give up after an interrupt. But at the first one, a commit asks the mount to abort,
 * gives the kind "stopping" to its function, and waits for the result. */
int channel_open(struct channel *c, const struct mount_table *t);
/* Another one to the mount of @c, without a text for its failure. @second begins zeroed. */
int channel_open_second(struct channel *second, const struct channel *c);

#endif
