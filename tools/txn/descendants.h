/* Processes that the command has left behind, such as the maintenance that `git commit` detaches.
 * This process must be their subreaper (PR_SET_CHILD_SUBREAPER). */
#ifndef PAXFS_TOOLS_TXN_DESCENDANTS_H
#define PAXFS_TOOLS_TXN_DESCENDANTS_H

#include "tools/txn/transaction.h"

/* Waits until none has its working directory, its program or an open file in the view; at most for
 * `wait_ns`, or until an interrupt. Names them after a second, and when it gives up. */
void descendants_await(const struct transaction *t);

#endif
