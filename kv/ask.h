/* Questions to nodes by address, without a client: to one node, or to many at the same time. */
#ifndef PAXFS_KV_ASK_H
#define PAXFS_KV_ASK_H

#include "kv/layout.h"
#include "kv/transport.h"
#include "kv/wire.h"

#define KV_WHY_FROZEN "accepts connections, but does not answer"

struct kv_question { /* all borrowed */
	struct kv_transport *transport;
	uint8_t type;
	struct slice body, more; /* @more follows the body in the same frame */
	/* Tries the port first, if the transport can. That tells a frozen node from an absent one, and
	 * spares the wait for a closed port. The time of the probe is added to the deadline. */
	bool probes;
};

struct kv_answer { /* zero-initialise */
	uint32_t node; /* as the caller has set it */
	char address[ADDRESS_SIZE_MAX];
	int err;	      /* the transport's or the node's */
	char why[64];	      /* with @err, for people: "connection refused" */
	bool listens, frozen; /* a probe has found the port open; and then no answer came */
	struct kv_envelope e; /* zeros unless the node has answered; the body points into @frame */
	struct buf frame;
};

struct kv_answers { /* zero-initialise */
	struct kv_answer *of;
	uint32_t count;
	bool heard; /* some node has answered, if only with an error */
	uint64_t asked_ns, answered_ns; /* the latter of the last answer without an error */
};

/* Returns a->err. @a needs a release after an error too, and may be used again without one. */
int kv_ask(const struct kv_question *q, const char *address, uint64_t deadline_ns, struct kv_answer *a);
int kv_answer_fail(struct kv_answer *a, int err); /* sets @err, which may be 0, and its words */
void kv_answer_release(struct kv_answer *a);	  /* wipes the frame, which may hold a secret */

void kv_answers_add(struct kv_answers *all, uint32_t node, const char *address);
void kv_answers_add_list(struct kv_answers *all, const char *addresses); /* comma-separated */
void kv_answers_add_layout(struct kv_answers *all, const struct kv_layout *l);
/* Asks all that were added, from a fiber. 0, also if none answers; ERR_INTERRUPTED. */
int kv_ask_all(const struct kv_question *q, uint64_t wait_ns, struct kv_answers *all);
void kv_answers_release(struct kv_answers *all);

#endif
