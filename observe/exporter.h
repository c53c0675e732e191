/* The metrics of one process: its own, its node's and its mount's. */
#ifndef PAXFS_OBSERVE_EXPORTER_H
#define PAXFS_OBSERVE_EXPORTER_H

#include "base/metric.h"
#include "observe/http.h"

#define EXPORTER_FAILED "cannot serve metrics" /* begins the message; `local up` looks for it */

struct exporter;
struct kv_node;
struct topics;

/* Serves /metrics at @address, "name:port". With NULL it serves only the topic. Not from a fiber. */
int exporter_new(struct loop *l, const char *address, struct exporter **out, struct msg *m);
struct http *exporter_http(struct exporter *e); /* for more routes; NULL without an address */
void exporter_stop(struct exporter *e);		/* as http_close(); before the node stops */
void exporter_free(struct exporter *e);		/* stops it, too; takes NULL */

/* @n runs on the exporter's loop. Adds the topic `metrics` to @t. */
void exporter_add_node(struct exporter *e, struct kv_node *n, struct topics *t);

/* Both on the mount's loop @l, which may have another thread; @fn runs there. Both take a NULL @e. */
typedef void exporter_fn(void *ctx, struct metrics *out);
int exporter_add_mount(struct exporter *e, struct loop *l, exporter_fn *fn, void *ctx);
void exporter_drop_mount(struct exporter *e);

void exporter_add_board(struct exporter *e, exporter_fn *fn, void *ctx); /* on the exporter's loop */

#endif
