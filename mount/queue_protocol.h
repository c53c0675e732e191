/* How a command follows the queue of a mount, also after the unmount (README.md, "Unmounting").
 *
 * Each mount listens on an abstract SOCK_SEQPACKET socket, for root and its own user. It answers
 * each packet with a queue_status, and sends a last one when it has ended. */
#ifndef PAXFS_MOUNT_QUEUE_PROTOCOL_H
#define PAXFS_MOUNT_QUEUE_PROTOCOL_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>

/* The socket's name has three numbers: the mount's st_dev; its start on the monotonic clock,
 * because a new mount may reuse the st_dev of an ending one; and what it may queue. */
#define QUEUE_SOCKET "paxfs-mount/%llu/%llu/%u"

#define QUEUES_CALLS 1u /* cache=fsync or cache=close */
#define QUEUES_PAGES 2u /* its kernel writes mapped pages back late */

struct queue_name {
	unsigned long long device, started_ns;
	unsigned queues;
};

/* A serving mount says QUEUE_WRITING_BACK until it has taken the pages that the kernel had queued at
 * the first question. After QUEUE_SERVING, the next question counts as the first. */
enum queue_state { QUEUE_SERVING, QUEUE_ENDING, QUEUE_ENDED, QUEUE_WRITING_BACK };

struct queue_status { /* later versions may append fields */
	uint64_t state;
	uint64_t bytes;			 /* that are not durable yet */
	uint64_t batch_last, batch_done; /* as in fs_stats */
	uint64_t lost;			 /* changes, since the mount began */
	uint64_t stalled_ns;		 /* since an ending mount's queue last shrank */
	uint64_t written_back;		 /* requests with mapped pages, since the server began */
	uint64_t is_settling;		 /* the ending mount still waits for such requests */
};

static inline socklen_t queue_address(const struct queue_name *n, struct sockaddr_un *out)
{
	int len;

	*out = (struct sockaddr_un){.sun_family = AF_UNIX};
	len = snprintf(out->sun_path + 1, sizeof(out->sun_path) - 1, QUEUE_SOCKET, n->device,
		       n->started_ns, n->queues);
	return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
}

#endif
