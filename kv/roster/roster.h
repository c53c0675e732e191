/* The roster: all that can change about a cluster. It lists the nodes, and for each group its members
 * and the change that is under way. Meta's log decides it; every node has a copy. */
#ifndef PAXFS_KV_ROSTER_H
#define PAXFS_KV_ROSTER_H

#include "base/codec.h"
#include "kv/access/access.h"
#include "kv/features.h"
#include "kv/layout.h"

#define KV_LABEL_SIZE 64u /* "rack=a", NUL included */

#define KV_ROSTER_BORN	 1u /* the version that says what the file `cluster` says */
#define KV_ROSTER_MARKED 2u /* the same, once an upgrade is being finished */

struct kv_members {
	uint32_t count; /* 1, 3 or 5; 0 where there may be none */
	uint32_t ids[GROUP_REPLICAS_MAX];
};
bool kv_members_ok(const struct kv_members *m); /* count, range, no id twice */
bool kv_members_have(const struct kv_members *m, uint32_t node);
bool kv_members_same(const struct kv_members *a, const struct kv_members *b); /* in any order */
void kv_members_encode(struct buf *out, const struct kv_members *m);
void kv_members_decode(struct dec *d, struct kv_members *out); /* none, or ok */

enum kv_node_state {
	KV_NODE_ACTIVE,
	KV_NODE_DRAINING, /* its replicas move away, by an operator's wish */
	KV_NODE_DEAD,	  /* the same, because it is silent; it is active again when it answers */
	KV_NODE_REPLACED, /* the same, because an operator has given it up */
	KV_NODE_GONE,	  /* forgotten; only its id stays taken */
};

struct kv_roster_node {
	uint32_t id;
	enum kv_node_state state;
	uint64_t birth; /* of its data directory; 0: it has not registered yet */
	char address[ADDRESS_SIZE_MAX];
	char label[KV_LABEL_SIZE]; /* nodes with the same one may fail together; "": none */
	struct net_public key;	   /* none until it has registered in a closed store */
};

/*  STEADY --> COPYING -----------> SETTLING --> STEADY
 *                '--> UNDOING --------^                    */
enum kv_move {
	KV_MOVE_STEADY,
	KV_MOVE_COPYING,  /* the nodes of `target` learn the group; then it goes to them */
	KV_MOVE_UNDOING,  /* the epoch is to end with the same members; learners stay until then */
	KV_MOVE_SETTLING, /* the epoch has begun; former members stay until it is on disk */
};

struct kv_roster_group {
	uint64_t epoch;
	struct kv_members members;
	enum kv_move move;
	struct kv_members target; /* COPYING, UNDOING */
	uint64_t since;		  /* the first version that had this target */
	bool pinned;		  /* an operator chose the members: only repairs change them */
	uint32_t leader;	  /* an operator chose it; 0: the balancer does */
	struct kv_members founders; /* of its first epoch; none: `init` made it */
	uint64_t first_epoch;	    /* with founders: its number */
	bool drains;		    /* by an operator's wish, its shards move away and it gets none */
	bool held;		    /* an operator has just changed its shards: the balancer waits */
	bool fills;		    /* it was empty, and still lacks its share of the places */
};

struct kv_shard { /* the places from here to the next shard's, or to KV_PLACES */
	uint32_t from, group;
};

/*  COPYING --> SWITCHED --> gone
 *     '--> UNDOING --> gone, or SWITCHED if the source had given it already  */
enum kv_shard_stage {
	KV_SHARD_COPYING,
	KV_SHARD_UNDOING,  /* the source is to abort it */
	KV_SHARD_SWITCHED, /* the map names the target; the source deletes its copy */
};

struct kv_shard_move { /* of one whole shard; a group takes part in one at a time */
	uint64_t id;   /* the first version that had it */
	uint32_t from, to, source, target;
	enum kv_shard_stage stage;
	uint32_t joins; /* `from` or `to`: this boundary goes at the switch; 0: none */
};

struct kv_roster {
	uint8_t cluster[KV_CLUSTER_ID_SIZE];
	uint64_t version;
	uint32_t level;	   /* 1 or 2; for the level in force, see kv_survey_level */
	uint32_t replicas; /* that each group gets, as soon as there are so many nodes */
	bool balance;	   /* else only repairs and operators move anything */
	bool replicated;   /* a group had several copies before a move or rescue */
	struct kv_roster_node *nodes; /* sorted by id */
	uint32_t node_count;
	struct kv_roster_group *groups; /* by id */
	uint32_t group_count;
	/* Groups or shards have changed since `init`. Only then are founders, drains, shards and moves
	 * encoded. */
	bool reshaped;
	struct kv_shard *shards; /* ascending, from place 0; meta has none */
	struct kv_shard_move *moves;
	uint32_t shard_count, move_count;
	struct { /* the last one; zeros while the cluster number is 0 */
		uint64_t token;
		uint64_t epoch;	  /* a replica of a lower one takes part in nothing */
		uint32_t last_id; /* lost nodes may have the ids up to here */
	} rescue;
	struct kv_access access;
};

void kv_roster_of_birth(struct kv_roster *out, const struct kv_layout *birth);
void kv_roster_copy(struct kv_roster *to, const struct kv_roster *from);
void kv_roster_release(struct kv_roster *r); /* takes a zeroed one */
void kv_roster_encode(struct buf *out, const struct kv_roster *r);
int kv_roster_decode(struct slice in, struct kv_roster *out); /* validates all; ERR_PROTO */
uint64_t kv_roster_version_of(struct slice encoded);	      /* 0: it is none */

struct kv_roster_node *kv_roster_node(const struct kv_roster *r, uint32_t id); /* or NULL */
struct kv_roster_node *kv_roster_add_node(struct kv_roster *r, uint32_t id);   /* a new id */
bool kv_roster_places(const struct kv_roster_group *g, uint32_t node); /* as member or learner */
uint32_t kv_roster_count_places(const struct kv_roster *r, uint32_t node);
bool kv_roster_was_replicated(const struct kv_roster *r); /* has any group ever had several copies? */
/* Begins a change of @group, in the roster that follows version r->version. */
void kv_roster_begin_move(struct kv_roster *r, uint32_t group, const struct kv_members *target);

/* ---- shards: roster_shards.c; all that change something set `reshaped` ---- */

void kv_roster_add_group(struct kv_roster *r, const struct kv_members *founders); /* it gets none */
void kv_roster_deal_shards(struct kv_roster *r); /* as `init` does for so many groups */
uint32_t kv_roster_shard_of(const struct kv_roster *r, uint32_t place); /* an index */
uint32_t kv_roster_shard_end(const struct kv_roster *r, uint32_t index);
uint32_t kv_roster_count_shards(const struct kv_roster *r, uint32_t group);
struct kv_shard_move *kv_roster_move_of(const struct kv_roster *r, uint32_t group); /* or NULL */
struct kv_shard_move *kv_roster_move_at(const struct kv_roster *r, uint32_t place); /* or NULL */
void kv_roster_split(struct kv_roster *r, uint32_t place); /* inside a shard that does not move */
void kv_roster_merge(struct kv_roster *r, uint32_t place); /* between two such shards of one group */
/* Begins the move of shard @index, in the roster that follows version r->version. */
struct kv_shard_move *kv_roster_begin_shard_move(struct kv_roster *r, uint32_t index, uint32_t target);
void kv_roster_switch_shard(struct kv_roster *r, struct kv_shard_move *move);
void kv_roster_end_shard_move(struct kv_roster *r, struct kv_shard_move *move);

/* Makes @l, an earlier layout of the cluster, the one that clients get. It leaves out nodes that are
 * not active and hold nothing. */
void kv_roster_update_layout(const struct kv_roster *r, struct kv_layout *l);

#endif
