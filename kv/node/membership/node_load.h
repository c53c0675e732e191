/* Load and bytes by shard, as leaders measure them for the balancer. */
#ifndef PAXFS_KV_NODE_LOAD_H
#define PAXFS_KV_NODE_LOAD_H

#include "kv/replica/apply.h"
#include "kv/roster/load.h"

struct kv_node;
struct node_group;

struct group_load {
	struct kv_load recent;
	struct kv_heat heat;
	uint32_t span;	     /* its number of places, */
	uint64_t changed_ns; /* since then */
	bool weighs;	     /* a KV_JOB_WEIGH runs */
};

struct node_shard {
	uint32_t from, to, group;
	uint64_t weighed_ns;	 /* 0: never */
	struct kv_weight weight; /* zeros: not known */
};

struct node_load {
	struct kv_traffic traffic;
	uint64_t version;	/* of the roster that these shards are from */
	struct node_shard *shards; /* owned */
	uint32_t shard_count, group_count; /* the node may make a group later than it hears of it */
};

void kv__load_count(struct node_group *g, uint8_t type, struct slice body);
void kv__load_measure(struct kv_node *n, uint64_t ms); /* ends a round of that length */
void kv__load_report(struct kv_node *n, uint64_t now_ns, struct kv_report *r); /* which has its groups */

#endif
