/* How the client of kv/ reaches nodes: calls that block the fiber. Real: transport_net.c over
 * net/; the simulator has its own. */
#ifndef PAXFS_KV_TRANSPORT_H
#define PAXFS_KV_TRANSPORT_H

#include "base/buf.h"
#include "base/env.h"
#include "base/fiber.h"

struct kv_push_plan;
struct kv_trust;
struct loop;
struct net_guard;
struct net_wait;
struct net_who;

struct kv_request { /* all borrowed */
	uint8_t type;
	const struct slice *parts;
	unsigned part_count;
	bool urgent; /* on a congested link, it takes a connection without large requests */
	const struct kv_push_plan *push; /* NULL: its blocks travel inside it */
};

struct kv_transport {
	/* Sends a frame of @type to the node at @address, and waits for the answer until
	 * @deadline_ns (mono). 0 and the reply's whole body (an envelope) in @reply; else ERR_TIMEOUT,
	 * ERR_CLOSED (sent; fate unknown), ERR_UNREACHABLE, ERR_REFUSED, ERR_ACCESS, ERR_UNKNOWN_KEY and
	 * ERR_UNTRUSTED (surely not sent), ERR_INTERRUPTED, ERR_BUSY. */
	int (*call)(struct kv_transport *t, const char *address, uint8_t type,
		    const struct slice *parts, unsigned part_count, uint64_t deadline_ns,
		    struct buf *reply);

	/* The same, with a timeout that allows for a slow link (net/net.h). A transport without links
	 * leaves both NULL. Once it has pushed a request, it also takes a KV_PUSH without @w and @reply.
	 * That only sends `push->ahead` (kv/client/pusher.h), and never blocks. */
	int (*call_waiting)(struct kv_transport *t, const char *address, const struct kv_request *q,
			    struct net_wait *w, struct buf *reply);
	bool (*is_congested)(struct kv_transport *t);

	/* Was @address called before, and has no connection now? May be NULL: never. */
	bool (*is_down)(struct kv_transport *t, const char *address);

	/* Set by the user to net_probe(), or NULL. For kv/ask.h. */
	int (*probe)(const char *address, uint64_t deadline_ns, char why[64]);

	/* Hears of each new session of its client. May be NULL. */
	void (*set_session)(struct kv_transport *t, uint64_t client);

	/* Set by the user, or NULL: gets each one-way frame as it arrives, outside of fibers. @body is
	 * borrowed for the call. */
	void (*on_frame)(void *ctx, uint8_t type, struct slice body);
	void *on_frame_ctx;
};

/* Over TCP: connections are made on demand, one per address, and kept. */
int kv_transport_net_new(struct loop *l, struct kv_transport **out);
/* A call to where nobody listens ends at once, with ERR_REFUSED: before the first call. */
void kv_transport_net_fail_fast(struct kv_transport *t);
/* For clients inside a node: all connections obey @g, which is borrowed. Before the first call. */
void kv_transport_net_guard(struct kv_transport *t, struct net_guard *g);
/* For all others: the same with @trust (kv/client/trust.h), unless that is NULL. */
void kv_transport_net_trust(struct kv_transport *t, struct kv_trust *trust);
/* Who was last at @address; zeros: nobody. Borrowed. */
const struct net_who *kv_transport_net_who(struct kv_transport *t, const char *address);
void kv_transport_net_free(struct kv_transport *t); /* takes NULL */

#endif
