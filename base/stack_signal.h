/* The signal by which a node asks its threads for their stacks (stacks.h). The kernel restarts
 * most system calls after it. Hold it back around the others: fallocate(2), and calls into FUSE. */
#ifndef PAXFS_BASE_STACK_SIGNAL_H
#define PAXFS_BASE_STACK_SIGNAL_H

#include <signal.h>

#define STACK_SIGNAL SIGURG /* ignored by default, and by debuggers */

/* For the calling thread. They keep errno, and do not nest. */
void stack_signal_hold(void);
void stack_signal_allow(void);

#endif
