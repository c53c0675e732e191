/* The life of credentials on a node: the dates of tokens, and the log of all changes. */
#ifndef PAXFS_KV_NODE_PASSES_H
#define PAXFS_KV_NODE_PASSES_H

#include "kv/roster/roster.h"

struct kv_node;
struct node_conn;

uint32_t kv__passes_now_s(struct kv_node *n); /* by the majority's clocks */
/* Dates the tokens that @next adds. ERR_CONDITION: the store cannot keep a @lifetime_s. */
int kv__passes_date(struct kv_node *n, struct kv_access *next, uint32_t lifetime_s, struct msg *m);
void kv__passes_tend(struct kv_node *n); /* the controller revokes expired tokens */

/* Logs how @next differs from the node's credentials. With @asker, @next is only a proposal. */
void kv__passes_log(struct kv_node *n, const struct kv_access *next, const struct node_conn *asker);
void kv__passes_log_secret(const struct kv_node *n, const struct node_conn *to);

#endif
