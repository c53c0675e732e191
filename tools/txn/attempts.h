/* The forms of `paxfs txn` that run a program. @t has its mounts and an open channel. Both return
 * the exit status, and have told what there is to tell. */
#ifndef PAXFS_TOOLS_TXN_ATTEMPTS_H
#define PAXFS_TOOLS_TXN_ATTEMPTS_H

#include "tools/txn/transaction.h"

int attempts_run(struct transaction *t, char *const *argv, unsigned retries, bool dry_run);
int attempts_shell(struct transaction *t, bool dry_run);

#endif
