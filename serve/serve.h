/* A node's side of file calls (README.md). Everything runs on the node's loop. */
#ifndef PAXFS_SERVE_SERVE_H
#define PAXFS_SERVE_SERVE_H

#include "kv/node/node.h"
#include "net/guard.h"

struct serve;

/* Opens nothing before the first call. */
struct serve *serve_new(struct loop *l);
struct kv_file_hook *serve_hook(struct serve *s); /* for kv_node_config; lives as long as @s */

/* Asks @admits, on the loop, before each call of a user of this machine who has no key. */
void serve_screen_users(struct serve *s, bool (*admits)(void *ctx, const struct net_who *who),
			void *ctx);

/* Before kv_node_stop: refuses new calls, and ends the others and its session within about a second.
 * Then the loop calls @done. */
void serve_stop(struct serve *s, void (*done)(void *ctx), void *ctx);
void serve_free(struct serve *s); /* after kv_node_free; takes NULL */

#endif
