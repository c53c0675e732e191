/* Puts a view in the place of its mount, for this process and its children. */
#ifndef PAXFS_TOOLS_TXN_ENTER_H
#define PAXFS_TOOLS_TXN_ENTER_H

#include "tools/txn/mount_table.h"

/* For a child that will exec or exit: it leaves descriptors open.
 * Returns an exit code, and tells why not. */
int enter_view(const struct mount_table *t, const char *id, bool quiet);

#endif
