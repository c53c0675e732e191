/* The cache of calling threads. Reads and writes look at their callers often, so the files in /proc
 * stay open. All of this runs on the loop: a thread that waits for its answer is not in exec. */
#ifndef PAXFS_MOUNT_MOUNT_THREADS_H
#define PAXFS_MOUNT_MOUNT_THREADS_H

#include "base/proc.h"
#include "mount/mount_internal.h"

/* Gives the thread up to @wait_ns to go to sleep. ERR_NOT_FOUND: it has not, or /proc does not show
 * its call. ERR_INTERRUPTED. */
int mount__thread_call(struct mount *mt, pid_t thread, uint64_t wait_ns, struct proc_call *out);
/* The thread's finished reads and writes, plus 1; 0: unknown. The second parses the file `io`. */
uint64_t mount__thread_calls(struct mount *mt, pid_t thread);
uint64_t mount__calls_in(const char *text);
/* Has @thread a budget for an optional look? The second charges it the time since @began_ns. */
bool mount__thread_affords(struct mount *mt, pid_t thread);
void mount__thread_pay(struct mount *mt, pid_t thread, uint64_t began_ns);
void mount__threads_release(struct mount *mt);

#define MOUNT_QUICK_LOOKS 4u		   /* at a caller that has not gone to sleep yet */
#define MOUNT_LOOK_NS	  (50 * NS_PER_US) /* between later looks */
#define MOUNT_SLEEP_NS	  (10 * NS_PER_S)  /* for a caller or a look that gets no processor */

#endif
