/* The client's end of mount/control_protocol.h. */
#ifndef PAXFS_TOOLS_TXN_CHANNEL_H
#define PAXFS_TOOLS_TXN_CHANNEL_H

#include "base/msg.h"
#include "tools/txn/mount_table.h"

struct channel {
	const struct mount_table *mounts; /* borrowed */
	int fd;
	bool cut_short; /* a request has not ended, so no other can follow */
	struct msg why; /* of the last request that failed */
};

/* @fields follows the word @kind; it is borrowed, and may be cut up with channel_field(). Two
 * kinds are not the mount's: "waiting" after any signal, and "stopping" once a commit was asked to.
 */
typedef void channel_record_fn(void *ctx, const char *kind, char *fields);
const char *channel_field(char **fields); /* "" behind the last */

/* Both return 0, or an error with `why`. Close @c in either case. */
int channel_open(struct channel *c, const struct mount_table *t);
/* Sends "@verb @argument", and gives all records but the last to @fn (a commit needs one). Returns
 * the mount's error, ERR_INTERRUPTED after a signal, or ERR_CLOSED if the mount stops answering. In
 * these two cases, a commit returns ERR_OUTCOME; but at the first signal it asks the mount to
 * abort, and waits for the result. */
int channel_ask(struct channel *c, const char *verb, const char *argument, channel_record_fn *fn,
		void *ctx);
void channel_close(struct channel *c);

#endif
