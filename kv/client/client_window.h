/* Bounds the large calls that a client has in flight (README.md, "Slow links"). */
#ifndef PAXFS_KV_CLIENT_WINDOW_H
#define PAXFS_KV_CLIENT_WINDOW_H

#include "base/fiber_cond.h"
#include "kv/transport.h"

#define KV_LARGE_CALL_BYTES (64u * 1024u) /* of a request and its expected reply */

struct kv_window { /* zeroed: ready for use */
	STAILQ_HEAD(, kv_window_waiter) waiters;
	uint64_t flying;	/* bytes */
	uint64_t done, done_ns; /* bytes of recent answered calls; they fade from that time on */
	uint64_t fitted_ns;	/* when a call last found space */
	uint64_t ahead;		/* bytes that were pushed for a call that has not begun */
};

static inline bool kv__is_congested(struct kv_transport *t)
{
	return t->is_congested && t->is_congested(t);
}

/* Waits for space, in order of arrival. ERR_TIMEOUT, ERR_INTERRUPTED; after 0 the caller leaves. */
int kv__window_enter(struct kv_window *w, struct env *env, struct kv_transport *t, size_t bytes,
		     uint64_t deadline_ns);
void kv__window_leave(struct kv_window *w, struct env *env, size_t bytes, bool answered);
/* Is a call in flight, none waiting, and space left for @bytes? */
bool kv__window_has_spare(const struct kv_window *w, size_t bytes);

#endif
