/* The other mounts through which a command could reach the live files of its transaction's store.
 */
#ifndef PAXFS_TOOLS_TXN_OTHER_MOUNTS_H
#define PAXFS_TOOLS_TXN_OTHER_MOUNTS_H

#include "tools/txn/mount_table.h"

struct other_mount {
	const struct mount_row *row;
	/* The view's directory `root` stands for `place`, at or below the mount point. Both are
	 * owned, and NULL if the view has none of that mount's files. */
	char *place, *root;
};

struct other_mounts {
	const struct mount_table *table; /* borrowed */
	struct other_mount *all;
	size_t count;
};

/* Asks each visible paxfs mount for its store. Warns of those that the view cannot replace. */
void other_mounts_read(struct other_mounts *o, const struct mount_table *t, bool quiet);
void other_mounts_release(struct other_mounts *o);

/* NULL: @r is none of them. */
const struct other_mount *other_mounts_find(const struct other_mounts *o,
					    const struct mount_row *r);
/* Is that the device of one of them, or of the transaction's own mount? */
bool other_mounts_have(const struct other_mounts *o, dev_t device);

#endif
