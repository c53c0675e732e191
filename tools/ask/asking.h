/* The same call to many nodes at the same time. */
#ifndef PAXFS_TOOLS_ASK_ASKING_H
#define PAXFS_TOOLS_ASK_ASKING_H

#include "kv/transport.h"
#include "net/loop.h"
#include "tools/ask/probe_port.h"

struct asked {
	struct asking *all;
	struct probe *at;
	int err;
	bool silent; /* the handshake took all the time */
	struct buf reply;
	uint64_t map_version; /* that the node has */
};

struct asking { /* the caller sets the first five, and zeroes the rest */
	struct loop *loop;
	struct kv_transport *transport;
	uint8_t type;
	struct slice body;
	uint64_t wait_ns;

	struct probe *probes;
	struct asked *items; /* in the order of the addresses */
	uint32_t count;
};

void asking_add(struct asking *a, const char *addresses); /* comma-separated */
int asking_run(struct asking *a); /* from a fiber, once; at most twice the wait. ERR_INTERRUPTED */
void asking_release(struct asking *a);

void asking_explain(const struct asked *q, char out[64]); /* "connection refused" */

#endif
