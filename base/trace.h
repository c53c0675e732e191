/* Where calls wait (observe/recording/README.md). A tracer belongs to one loop. It knows the calls
 * that run, and keeps a record of the last slow ones. Nothing here allocates. */
#ifndef PAXFS_BASE_TRACE_H
#define PAXFS_BASE_TRACE_H

#include "base/codec.h"
#include "base/env.h"
#include "base/list.h"

#define TRACE_SLOW_NS	 NS_PER_S	  /* the default */
#define TRACE_TICK_NS	 (50 * NS_PER_MS) /* while calls run */
#define TRACE_QUICK_NS	 (10 * NS_PER_MS) /* nodes do not explain quicker requests */
#define TRACE_STUCK_NS	 (5 * NS_PER_S)	  /* a call that is slow for so long is logged before its end */
#define TRACE_WAITS_MAX	 8u		  /* of a call; a further place replaces the shortest */
#define TRACE_KEPT	 128u
#define TRACE_PATH_SIZE	 256u
#define TRACE_WORD_SIZE	 20u
#define TRACE_FRAME_BITS 16u /* of a frame's id count the call's frames; the others are its id */

enum trace_where { /* the numbers travel on the wire */
	TRACE_MOUNT,
	TRACE_NODE,
	TRACE_KERNEL,
	TRACE_NETWORK,
	TRACE_REQUESTS,
	TRACE_QUEUE,
	TRACE_CONFLICT,
	TRACE_FILE_LOCK,
	TRACE_TRANSACTION_LOCK,
	TRACE_LEASE,
	TRACE_DISK,
	TRACE_FOLLOWERS,
	TRACE_OTHER_GROUP,
	TRACE_NO_LEADER,
	TRACE_NO_MAJORITY,
	TRACE_CLAIM,
	TRACE_RESERVATION,
	TRACE_WHERES,
};

#define TRACE_GROUP(id) ((uint32_t)(id) + 1u)

struct trace_place { /* 0 in the last four: does not apply, or is not known */
	enum trace_where where;
	uint32_t node;
	uint32_t group; /* TRACE_GROUP() */
	uint32_t pid;
	uint64_t holder; /* a session */
};

struct trace_wait {
	struct trace_place place;
	uint64_t ns;
};
void trace_wait_encode(struct buf *out, const struct trace_wait *w);
void trace_wait_decode(struct dec *d, struct trace_wait *out);

struct trace_span { /* a fiber waits for something; lives on its stack */
	TAILQ_ENTRY(trace_span) link;
	struct trace *trace; /* NULL: the fiber has none */
	struct fiber *fiber;
	struct trace_place place, told;
	uint64_t begin_ns, told_until_ns; /* a node's word counts instead of `place` until then */
};

struct trace {
	TAILQ_ENTRY(trace) link;
	struct tracer *tracer;
	uint64_t id;
	const char *call; /* static */
	uint32_t group;	  /* TRACE_GROUP(), or 0 */
	void (*path)(struct trace *t, char out[TRACE_PATH_SIZE]); /* may be NULL */
	struct trace_place place;	/* while it has no span */
	TAILQ_HEAD(, trace_span) spans; /* the oldest counts */
	uint64_t begin_ns, charged_ns;
	uint32_t frames, wait_count;
	bool logged;
	struct trace_wait waits[TRACE_WAITS_MAX];
};

struct trace_record {
	uint64_t id, begin_ns, ns;
	uint32_t group, wait_count;
	bool running;
	char call[TRACE_WORD_SIZE], path[TRACE_PATH_SIZE];
	struct trace_wait waits[TRACE_WAITS_MAX]; /* the longest first */
};

struct tracer {
	struct env *env;
	uint64_t slow_ns, last_id;
	struct trace_place self;		   /* gets the time in which the loop stands still */
	void (*log)(const struct trace_record *r); /* once for each slow call; may be NULL */
	void (*sample)(void *ctx);		   /* at each tick; may be NULL */
	void *sample_ctx;
	struct env_timer tick;
	TAILQ_HEAD(, trace) running;
	uint64_t slow_total; /* that have ended */
	struct trace_record kept[TRACE_KEPT];
};

void tracer_init(struct tracer *tr, struct env *env, uint64_t slow_ns); /* @tr is zeroed */
void tracer_release(struct tracer *tr);
/* Fills @out with up to @running_max slow calls that run, the oldest first, and then up to TRACE_KEPT
 * that have ended, the last first. Returns how many. */
uint32_t tracer_records(struct tracer *tr, uint32_t running_max, struct trace_record *out);
uint64_t tracer_new_id(struct tracer *tr);

void trace_begin(struct trace *t, struct tracer *tr, uint64_t id, const char *call);
uint64_t trace_end(struct trace *t); /* -> its duration */
/* Adds the time since the last charge to the present place. Returns the larger part of that time. */
struct trace_wait trace_charge(struct trace *t, uint64_t now_ns);

/* ---- the trace of a fiber (fiber_set_trace); these do nothing where it has none ---- */

void trace_enter(struct trace_span *s, struct trace_place place);
void trace_move(struct trace_span *s, struct trace_place place);
void trace_leave(struct trace_span *s);
uint64_t trace_frame_id(struct fiber *f);	     /* a new one, with the top bit set; or 0 */
void trace_hear(struct fiber *f, struct slice note); /* an encoded wait of the request that @f awaits */

#endif
