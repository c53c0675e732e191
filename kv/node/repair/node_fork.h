/* Drives kv/repair/fork.h with the verdicts of the consensus core. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_FORK_H
#define PAXFS_KV_NODE_FORK_H

#include "consensus/paxos.h"
#include "kv/repair/fork.h"
#include "kv/roster/report.h"

struct kv_node;
struct node_group;

struct node_forks {
	uint64_t number; /* the cluster number that all stages belong to */
	bool unsaved;
};

int kv__forks_load(struct kv_node *n, struct msg *m); /* after the replicas have started */
bool kv__forks_tend(struct kv_node *n);		      /* true: look again soon */
void kv__fork_meet(struct node_group *g, const struct paxos_message *m, enum paxos_verdict v);
/* False: no member is known to have this copy's history, or too few have answered. It asks them. */
bool kv__fork_may_retire(struct node_group *g);
/* On a fiber: may the state of @node replace this one? ERR_CANCELED: it has another history. */
int kv__fork_check_source(struct node_group *g, uint32_t node);
void kv__fork_report(const struct node_group *g, struct kv_group_report *out); /* amends @out */

#endif
