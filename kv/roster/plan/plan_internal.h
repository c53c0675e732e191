/* The planner's picture of a cluster. balancing.md has the rules, and why they come to rest.
 */
#ifndef PAXFS_KV_PLAN_INTERNAL_H
#define PAXFS_KV_PLAN_INTERNAL_H

#include "kv/roster/plan/plan.h"

#define PLAN_TRANSFERS_MAX                                                                         \
	2u /* a node that sends or receives so many snapshots begins no other                      \
	    */

#define PLAN_LARGE	(16.0 * 1024 * PLAN_MIB) /* a replica of this size moves in minutes */
#define PLAN_NOISE	1.5  /* 1.2 / 0.8: each measured load or size may be off by a fifth */
#define PLAN_RELIEF_MIN 0.05 /* of a load or size: less is not worth a step */
#define PLAN_MIB	1048576.0

enum plan_measure { PLAN_LOAD, PLAN_BYTES, PLAN_MEASURES };

enum plan_health {		 /* of a member, from best to worst */
		   PLAN_FIT,	 /* it may become leader */
		   PLAN_YOUNG,	 /* its node has just started */
		   PLAN_BEHIND,	 /* it votes, but does not keep up */
		   PLAN_SILENT,	 /* it may come back */
		   PLAN_LEAVING, /* it votes, but has to go */
		   PLAN_LOST,	 /* it does not vote, and has to go */
};

struct plan_disk { /* after the moves under way */
	double free; /* bytes that are certain; may be negative */
	double pace; /* bytes that it gets for each byte that is written to the store */
};

struct plan_node {
	uint32_t id;
	enum kv_node_state state;
	bool usable;	/* active, answering and not fenced */
	uint32_t domain[KV_DOMAINS]; /* index of the first node with that name; else its own */
	double weight;
	uint32_t transfers;
	double room;	/* bytes that it can take, beside the copies under way */
	double vacated; /* bytes of the replicas that are leaving it */
	double doubt;	/* bytes by which `room` may be off when it is nearly 0 */
	double kept;	/* bytes of `room` that the balancer leaves to repairs */
	bool full;	/* or down in a group for lack of space: it takes nothing */
	struct plan_disk *disk; /* the `own_disk` of the first node on its file system */

	/* counted by plan__tally() */
	struct plan_disk own_disk;
	uint32_t replicas; /* after the moves under way */
	bool has_meta;
	uint32_t leads;	   /* calm data groups */
	uint32_t may_lead; /* other data groups of which it is a member */
	double load;	   /* calls a second to the groups that it leads */
};

struct plan_group {
	uint32_t id;
	struct kv_members members; /* after the move under way */
	enum plan_health health[GROUP_REPLICAS_MAX];
	uint32_t leader; /* 0: none */
	uint32_t wish;	 /* the leader that an operator chose */
	bool pinned;
	bool calm; /* steady, with a leader, and not resting: it may take a step */
	uint64_t bytes;
	double load;

	/* of data groups; as in the roster and the leader's report */
	bool drains, held, fills, shunned, hot, stable;
	bool measured;		   /* its leader knows the load of each of its shards */
	bool trades;		   /* a shard moves from or to it */
	uint32_t span, shards;	   /* its places, and its shards */
	double has[PLAN_MEASURES]; /* their sums */
};

struct plan_shard {
	uint32_t from, to;
	uint32_t group; /* after the move under way */
	double has[PLAN_MEASURES];
	struct kv_median median[PLAN_MEASURES];
};

struct plan {
	const struct kv_roster *roster;
	const struct kv_survey *survey;
	struct plan_node *nodes, *nodes_end;
	struct plan_group *groups, *groups_end;
	struct plan_shard *shards, *shards_end;
	uint32_t share;			   /* the mean span of the groups that do not drain */
	double mean_load;		   /* likewise */
	double large;			   /* bytes above which a group gives a part away */
	double ample;			   /* a disk with this reach is not short of space */
	struct plan_node *node[NODES_MAX]; /* by id */
	bool silence;			   /* an active node does not answer */
	bool skips_waits;		   /* all tallies count as confirmed */
	uint32_t dead;			   /* the dead node that moves under way replace; or 0 */
};

/* plan_picture.c. The picture borrows @r and @s. */
struct plan *plan__new(const struct kv_roster *r, const struct kv_survey *s);
void plan__free(struct plan *p);
void plan__tally(struct plan *p);
void plan__skip_waits(
	struct plan *p); /* as if moves, rests and young nodes' first seconds were over */
void plan__set_members(struct plan *p, struct plan_group *g, const struct kv_members *to);
enum plan_health plan__health(const struct plan_group *g,
			      uint32_t node); /* FIT if it is no member */
bool plan__votes(enum plan_health h);
double plan__room_needed(double bytes);
uint32_t plan__group_count(const struct plan *p);
/* Why the replica of @g on @node has to go. */
const char *plan__trouble(const struct plan *p, const struct plan_group *g, uint32_t node);

/* plan_map.c */
void plan__draw_map(struct plan *p);
void plan__change_map(struct plan *p, const struct kv_step *step); /* moves p->groups, p->shards */
struct plan_shard *plan__shard_at(const struct plan *p, uint32_t place);
struct plan_shard plan__part(const struct plan_shard *s, uint32_t place, bool upper); /* of a split */

/* plan_shards.c: a member of @g that has no room for so many more bytes; 0: none */
uint32_t plan__lacks_room(const struct plan *p, const struct plan_group *g, double bytes);

/* plan_repair.c: sets `kept` for the repairs that cannot begin yet */
void plan__keep_room(struct plan *p);

/* plan_birth.c. False: too few nodes answer and have room. */
bool plan__choose_founders(const struct plan *p, struct kv_members *out);

/* plan_space.c */
void plan__tally_disks(struct plan *p);
/* May a replica of @g move so for the sake of balance? Not if a disk then fills sooner than before. */
bool plan__keeps_reach(const struct plan *p, const struct plan_group *g, const struct plan_node *from,
		       const struct plan_node *to);
/* The id of @n as the new member at index @at of @m, or of a node that the replica would soon go to. */
uint32_t plan__prefer_space(const struct plan *p, const struct plan_group *g,
			    const struct kv_members *m, uint32_t at, const struct plan_node *n);

/* plan_apart.c */
#define PLAN_CLASHES_MAX (GROUP_REPLICAS_MAX * GROUP_REPLICAS_MAX) /* exclusive */
void plan__draw_domains(struct plan *p);
struct slice plan__domain_name(const struct plan *p, const struct plan_node *n, enum kv_domain d);
/* How many of @m, bar the one at index @at, have the machine or the label of @n. */
uint32_t plan__sharers(const struct plan *p, const struct kv_members *m, uint32_t at,
		       const struct plan_node *n, enum kv_domain d);
/* Both in one number. One sharer of the machine outweighs all sharers of the label. */
uint32_t plan__clashes(const struct plan *p, const struct kv_members *m, uint32_t at,
		       const struct plan_node *n);

/* plan_place.c */
bool plan__is_busy(const struct plan_node *n);
bool plan__may_spread(const struct plan *p, const struct plan_group *g);
bool plan__can_join(const struct plan *p, const struct plan_group *g, const struct kv_members *m,
		    const struct plan_node *n);
bool plan__may_take(const struct plan *p, const struct plan_group *g, const struct plan_node *n);
bool plan__has_room(const struct plan *p, const struct plan_group *g, const struct plan_node *n);
bool plan__has_bare_room(const struct plan *p, const struct plan_group *g, const struct plan_node *n);
bool plan__has_room_for(const struct plan *p, const struct plan_group *g, const struct plan_node *n,
			double bytes);
double
plan__fullness(const struct plan_node *n); /* by how much its last replica adds to imbalance */
/* The best new member for index @at of @m, which may be m->count; 0: there is none. */
uint32_t plan__choose(const struct plan *p, const struct plan_group *g, const struct kv_members *m,
		      uint32_t at);
/* The same for a repair. A missing copy needs no margin of free space, if no node has one. */
uint32_t plan__choose_for_repair(const struct plan *p, const struct plan_group *g,
				 const struct kv_members *m, uint32_t at);
/* Does a kept copy forbid the members @to? */
bool plan__risks_kept_copy(const struct plan *p, const struct plan_group *g,
			   const struct kv_members *to);
/* Fills all of @out but `why`. False: this change cannot begin now. */
bool plan__change(const struct plan *p, const struct plan_group *g, const struct kv_members *to,
		  struct kv_step *out);

/* The rules, by rank. Each returns whether it has put a step into @out. */
bool plan__repair_leaders(const struct plan *p, struct kv_step *out);
bool plan__repair_members(const struct plan *p, struct kv_step *out);
bool plan__drain_groups(const struct plan *p, struct kv_step *out);
bool plan__balance_space(const struct plan *p, struct kv_step *out);
bool plan__balance_leaders(const struct plan *p, struct kv_step *out);
bool plan__balance_replicas(const struct plan *p, struct kv_step *out);
bool plan__balance_shards(const struct plan *p, struct kv_step *out);

/* Sets step->why, and returns true. */
bool plan__because(struct kv_step *step, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));

#endif
