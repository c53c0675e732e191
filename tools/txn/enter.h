/* Puts a view in the place of its mount, for this process and its children. */
#ifndef PAXFS_TOOLS_TXN_ENTER_H
#define PAXFS_TOOLS_TXN_ENTER_H

#include "tools/txn/inherited.h"
#include "tools/txn/transaction.h"

/* For a child that will exec or exit: it leaves descriptors open.
 * @socket is for inherited_reopen(). Returns an exit code, and tells why not. */
int enter_view(const struct transaction *txn, const struct inherited *files, int socket);

#endif
