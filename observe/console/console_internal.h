/* Shared inside observe/console/ only. All JSON results are the caller's. */
#ifndef PAXFS_OBSERVE_CONSOLE_CONSOLE_INTERNAL_H
#define PAXFS_OBSERVE_CONSOLE_CONSOLE_INTERNAL_H

#include "observe/console/console.h"
#include "observe/health/health.h"
#include "observe/topic.h"

#define CONSOLE_INTERVAL_NS (2 * NS_PER_S)

/* ---- console_page.c ---- */
void console__route(struct http *h, http_fn *state, http_fn *history, void *ctx);
void console__answer_json(struct http_call *call, json_t *json); /* takes @json */

struct console_view { /* zero-initialise */
	json_t *common, *slow, *mounts; /* owned; the last two have names, and may be NULL */
	uint64_t taken_ns;
	struct buf text[2]; /* without and with names, once somebody has asked */
};
void console__answer_view(struct http_call *call, struct console_view *v, uint64_t now_ns);
void console__view_release(struct console_view *v);

/* ---- console_map.c: pure ---- */
json_t *console__nodes(const struct census *c, const struct topic_answers *any);
json_t *console__groups(const struct census *c);
json_t *console__shards(const struct census *c);
json_t *console__balancer(const struct census *c, const struct topic_answers *decisions);

/* ---- console_round.c ---- */
struct console_past { /* a copy of a node's history */
	struct timeline history;
	bool is_live; /* the node answered when it was last asked */
};

struct console_way {
	struct env *env;
	struct kv_node *node;
	struct kv_transport *transport;
	struct console_past *pasts[NODES_MAX]; /* by id; owned; NULL: none yet */
	uint64_t calls, bytes;		       /* of the last round, without histories */
};

/* Asks all nodes, updates the pasts, and fills the JSON of @out. From a fiber, for at most a second. */
void console__round(struct console_way *w, struct console_view *out);

#endif
