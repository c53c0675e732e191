/* Follows the queues of the mounts in this network namespace (mount/queue_protocol.h). */
#ifndef PAXFS_TOOLS_CLI_QUEUE_WATCH_H
#define PAXFS_TOOLS_CLI_QUEUE_WATCH_H

#include <sys/types.h>

#include "mount/queue_protocol.h"

struct queue_watch {
	struct queue_name name;
	pid_t pid;		    /* 0: outside this pid namespace */
	struct queue_status status; /* the latest */
	bool died;		    /* the process has ended without a last status */
	bool done;		    /* nothing is left to wait for */

	/* private */
	int fd;
	bool asked, heard, only_pages;
	uint64_t batch, shrank_ns;
	struct queue_watch *next;
};

/* Connects to the mounts that @uid runs. A @device other than 0 selects the newest mount with that
 * st_dev; a @pid other than 0 selects that process, whoever runs it. Returns the caller's list, or
 * NULL. */
struct queue_watch *queue_watch_open(uid_t uid, dev_t device, pid_t pid);
void queue_watch_free(struct queue_watch *list);

struct queue_outcome {
	uint64_t bytes, lost; /* sums of the statuses */
	bool died, stalled;
	bool writes_back; /* a stalled mount has not stored all mapped pages */
};

/* Waits until each ending mount has ended, and each other one has stored its present queue. Gives
 * up on a queue that has not shrunk for @stall_ns (0: never). Shows progress on standard error. */
struct queue_outcome queue_watch_wait(struct queue_watch *list, uint64_t stall_ns);
/* The same, but only until the mounts have taken the mapped pages that their kernel has queued. */
struct queue_outcome queue_watch_wait_for_pages(struct queue_watch *list, uint64_t stall_ns);
/* That wait for all mounts of the caller, so that a snapshot has the pages of ended programs. */
void queue_watch_before_snapshot(void);
/* After a stalled wait: makes the ending mounts drop their queues, and waits for their end. */
struct queue_outcome queue_watch_discard(struct queue_watch *list);

#endif
