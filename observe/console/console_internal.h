/* Shared inside observe/console/ only. All JSON results are the caller's. */
#ifndef PAXFS_OBSERVE_CONSOLE_CONSOLE_INTERNAL_H
#define PAXFS_OBSERVE_CONSOLE_CONSOLE_INTERNAL_H

#include "base/fiber_group.h"
#include "kv/volumes.h"
#include "observe/console/console.h"
#include "observe/health/health.h"
#include "observe/topic.h"

#define CONSOLE_INTERVAL_NS (2 * NS_PER_S)
#define CONSOLE_VOLUMES_MAX 200u

/* ---- console_page.c ---- */
void console__route(struct http *h, http_fn *state, http_fn *history, void *ctx);
void console__answer_json(struct http_call *call, json_t *json); /* takes @json */

struct console_view { /* zero-initialise */
	json_t *common, *slow, *mounts,
		*volumes; /* owned; the last three have names, and may be NULL */
	uint64_t taken_ns;
	struct buf text[2]; /* without and with names, once somebody has asked */
};
void console__answer_view(struct http_call *call, struct console_view *v, uint64_t now_ns);
void console__view_release(struct console_view *v);

/* ---- console_map.c: pure ---- */
json_t *console__nodes(const struct census *c, json_t *const hosts[NODES_MAX]);
json_t *console__groups(const struct census *c);
json_t *console__shards(const struct census *c);
json_t *console__balancer(const struct census *c, const struct kv_answers *decisions);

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
	struct health_elections elections;
	json_t *hosts[NODES_MAX];	       /* the last host name of each node; owned; or NULL */
	json_t *paths;			       /* of volumes, by root; owned; null: not read yet */
	uint64_t paths_read_ns;
	struct fiber_group reader; /* the fiber that fills `paths`, or none; it uses `transport` */
};

/* Asks all nodes, updates the pasts, and fills the JSON of @out. From a fiber, for at most a second. */
void console__round(struct console_way *w, struct console_view *out);

/* ---- console_volumes.c ---- */
/* Lists the volumes near a quota, then the largest. Pure. @all and @paths may be NULL. */
void console__volumes(const struct kv_volumes *all, const json_t *paths, struct console_view *out);
/* Starts w->reader if a view's @volumes have a new one, or if the paths are old. From a fiber. */
void console__read_paths(struct console_way *w, const json_t *volumes);

#endif
