/* Which store a file of a mount belongs to, and which of its trees (TREE_XATTR). For clients. */
#ifndef PAXFS_MOUNT_MOUNT_TREE_H
#define PAXFS_MOUNT_MOUNT_TREE_H

#include <stdint.h>

#include "mount/mount_row.h"

struct mount_tree {
	char cluster[33];
	bool live, txn; /* neither: a snapshot, or the control directory */
};

/* Asks the mount's process, but not the store. False with errno; a mount of 0.7.0 gives EOPNOTSUPP.
 */
bool mount_tree_of(const char *path, struct mount_tree *out);

/* Is the root of @r "/CONTROL/txn/ID/root", or below it? */
bool mount_row_shows_view(const struct mount_row *r);

/* Does this process run in a transaction on that store: does a view cover one of its mounts, or
 * hold the working directory? A view that has ended counts. @endpoints decide if the mount cannot.
 */
bool mount_tree_in_transaction(const uint8_t *cluster, const char *endpoints);
#define MOUNT_TREE_BYPASS                                                                          \
	"this command would bypass the transaction in which it runs: use the files of the mount, " \
	"or run it before or after `paxfs txn`"

#endif
