/* KV_OBSERVE: a node answers a topic from its memory (README.md, "Topics"). Only admins and nodes may
 * ask. The request is a word, which a space and an argument may follow. */
#ifndef PAXFS_OBSERVE_TOPIC_H
#define PAXFS_OBSERVE_TOPIC_H

#include <jansson.h>

#include "kv/layout.h"
#include "kv/node/node.h"
#include "kv/transport.h"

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

struct topic_answer {
	uint32_t node;
	char address[ADDRESS_SIZE_MAX];
	int err; /* ERR_UNSUPPORTED: an older paxfs; ERR_ACCESS; or that of the transport */
	struct buf body;
};

struct topic_answers {
	struct topic_answer *of; /* in the layout's order */
	uint32_t count;
};

struct topic_way { /* all borrowed; the layout only until the call first blocks */
	struct env *env;
	struct kv_transport *transport;
	const struct kv_layout *layout;
	uint64_t wait_ns;
};

/* Asks all nodes at the same time. 0, also if none answers; ERR_INTERRUPTED. Release @out after both. */
int topic_ask(const struct topic_way *w, const char *request, struct topic_answers *out);
void topic_answers_release(struct topic_answers *a);
json_t *topic_parse(struct slice text);		      /* the caller's; NULL: no JSON, or too deep */
json_t *topic_json(const struct topic_answer *a);     /* the caller's; NULL: an error, or no JSON */
json_t *topic_missing(const struct topic_answers *a); /* the caller's: [{node, address, why}] */

#endif
