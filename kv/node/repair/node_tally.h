/* A node counts its replicas, and compares their tallies with the other members' (README.md,
 * "Tallies"). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_TALLY_H
#define PAXFS_KV_NODE_TALLY_H

#include "base/env.h"
#include "kv/scrub_wire.h"

struct kv_node;
struct node_group;
struct paxos_message;

struct node_tally {
	struct tally_count *count; /* that runs; NULL: none */
	bool unflushed;		   /* a count has ended since the last flush that it asked for */
};

struct tally_backoff {
	uint64_t next_ns, pause_ns;
};

struct tally_vote {
	uint32_t node;
	struct kv_scrub_id id;
	uint64_t digest;
};

struct group_tally {
	enum kv_recount recount;
	bool differed; /* the running recount has found the replica damaged */
	struct tally_backoff counts, requests;
	struct tally_vote own, votes[GROUP_REPLICAS_MAX]; /* the last ones, by a member's index */
	uint64_t era;					  /* of `own` */
	bool verified; /* a count has checked this kept copy against its own tally */
	bool requested; /* a member has asked this leader for a comparison */
	uint32_t scrubbed_tallies; /* the votes that this node had when they last began a scrub */
	uint32_t answered[GROUP_REPLICAS_MAX]; /* members, by index, since this copy has left them */
};

void kv__tally_tend(struct kv_node *n); /* every KV_POLL_NS at least */
/* The replica has applied the CHECK @id. @tally: from apply_scrub_check. Returns its vote. */
struct kv_scrub_vote kv__tally_checked(struct node_group *g, struct kv_scrub_id id,
				       struct slice tally);
void kv__tally_vote(struct node_group *g, uint32_t from, const struct kv_scrub_vote *v);
void kv__tally_withdraw(struct node_group *g); /* its votes, and so the disputes about it */
void kv__tally_meet(struct node_group *g, const struct paxos_message *m); /* before the core does */
bool kv__tally_may_retire(const struct node_group *g); /* a majority has had its chance to object */
void kv__tally_request(struct kv_node *n, bool recount, struct buf *answer);
void kv__tally_free(struct kv_node *n); /* after the threads have ended */

#endif
