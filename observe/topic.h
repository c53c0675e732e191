/* KV_OBSERVE: a node answers a topic from its memory (README.md, "Topics"). Only admins and nodes may
 * ask. The request is a word, which a space and an argument may follow. */
#ifndef PAXFS_OBSERVE_TOPIC_H
#define PAXFS_OBSERVE_TOPIC_H

#include <jansson.h>

#include "kv/ask.h"
#include "kv/node/node.h"

/* ---- the node's side, on its loop: topic.c ---- */

struct topic {
	const char *word;
	/* Appends JSON or text to @out. Never blocks. The caller gets the result. */
	int (*answer)(void *ctx, struct slice argument, struct buf *out);
	void *ctx;
};

#define TOPICS_MAX 16u

struct topics {
	struct kv_observe_hook hook; /* for kv_node_config */
	struct topic table[TOPICS_MAX];
	uint32_t count;
};

void topics_init(struct topics *t);
void topics_add(struct topics *t, struct topic topic); /* borrows word and ctx */
int topic_put_json(struct buf *out, json_t *json);     /* takes @json; ERR_NOMEM */
int topic_number(struct slice argument, uint32_t *number); /* an empty one leaves it; ERR_INVAL */

/* ---- the caller's side, from a fiber: topic_ask.c ---- */

/* Asks all nodes of @l, which it borrows only until it first blocks. Returns as kv_ask_all(), and @out
 * always needs a release. */
int topic_ask(struct kv_transport *t, const struct kv_layout *l, const char *request, uint64_t wait_ns,
	      struct kv_answers *out);
json_t *topic_parse(struct slice text);		   /* the caller's; NULL: no JSON, or too deep */
json_t *topic_json(const struct kv_answer *a);	   /* the caller's; NULL: an error, or no JSON */
json_t *topic_missing(const struct kv_answers *a); /* the caller's: [{node, address, why}] */

#endif
