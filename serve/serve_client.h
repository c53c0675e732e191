/* A user's side of file calls: finds a node that answers, and cuts large values into parts. */
#ifndef PAXFS_SERVE_CLIENT_H
#define PAXFS_SERVE_CLIENT_H

#include "kv/layout.h"
#include "kv/transport.h"
#include "serve/serve_wire.h"

struct serve_client { /* borrows everything; makes one call at a time */
	struct kv_transport *transport;
	struct env *env;
	const struct kv_layout *layout;
	uint64_t timeout_ns; /* 0: none */
	uint64_t extra_ns;   /* for a change, which may wait for a reservation */
	/* Of at most KV_SNAP_NAME_MAX bytes, for STAT, GET, MGET and LIST; NULL: the live tree.
	 * ERR_STALE: it is not published, or there is none. */
	const char *snapshot;
	struct fs_user user;
	uint32_t groups[SERVE_GROUPS_MAX];
	uint32_t node; /* the one to ask next: any number */
	bool proven;   /* that node has answered the last call */
	bool is_shut_out; /* the last call has failed because the local store is private */
};

/* Sets `user`: the ids, groups and umask of this process, and the protections of this machine. */
void serve_client_identify(struct serve_client *c);

/* As fs_call_run_as(), from a fiber; but FS_GET gives the whole value. A change may have happened after
 * ERR_TIMEOUT, ERR_INTERRUPTED and ERR_OUTCOME; after ERR_UNREACHABLE no node has begun it. */
int serve_call(struct serve_client *c, const struct fs_call *q, struct fs_answer *a);

#endif
