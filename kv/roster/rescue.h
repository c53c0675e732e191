/* The rescue of a cluster that has lost a majority for good (docs/internals/rescue-protocol.md).
 *
 * From a fiber: survey, gather, finish. Each of them blocks; after an error, @m says what to do, and
 * only kv_rescue_free may follow. A new rescue completes one that was given up at any point. */
#ifndef PAXFS_KV_RESCUE_H
#define PAXFS_KV_RESCUE_H

#include "kv/roster/rescue_wire.h"
#include "kv/transport.h"

#define KV_RESCUE_EPOCH_LEAP 1024u
#define KV_RESCUE_INODE_LEAP (1ull << 26) /* st_ino keeps 32 bits over dozens of rescues */
#define KV_RESCUE_NODE_LEAP  16u
#define KV_RESCUE_SLOT_LEAP  (1ull << 30) /* of a salvaged heir; no log has half as many entries */

struct kv_rescue_config {
	struct kv_transport *transport; /* borrowed, as are env and endpoints */
	struct env *env;
	const char *endpoints; /* "host:port,host:port": a survivor, and all that have moved */
	uint64_t timeout_ns;   /* of each request; 0: none */
	bool knocks_twice;     /* on a silent endpoint that is not dead: a stall may just have ended */
	struct kv_id_set dead;
	struct kv_id_set empty; /* groups that may start empty if nobody has them */
};

enum kv_fate {
	KV_FATE_INTACT, /* a majority survives: it loses nothing */
	KV_FATE_CUT,	/* it loses what only the dead have */
	KV_FATE_EMPTY,	/* no survivor has its state */
};

struct kv_rescue_group {
	enum kv_fate fate;
	uint32_t heir;	   /* whose state goes on; 0: every survivor's replica is damaged */
	uint32_t ahead;	   /* after a salvage: whose chosen slots the heir must get; or 0 */
	uint64_t kept;	   /* the last slot that stays */
	uint64_t chosen;   /* the last slot that a survivor knows to have been chosen */
	uint64_t clock_ns; /* wall clock of the last change that stays; 0: there is none */
	uint64_t slot;	   /* the new epoch begins behind it */
	struct kv_members members; /* of that epoch */
	struct kv_holdings holdings; /* of the heir */
};

enum kv_shard_fate {
	KV_SHARD_KEPT,	   /* it shares the fate of its group */
	KV_SHARD_OUTDATED, /* a copy from before a move takes its place */
	KV_SHARD_LOST,	   /* no survivor has a complete copy */
};

struct kv_rescue_place {
	uint32_t group;
	enum kv_shard_fate fate;
};

struct kv_rescue_shard {
	uint32_t from, to, group;
	enum kv_shard_fate fate;
};

struct kv_survivor {
	char address[ADDRESS_SIZE_MAX]; /* at which it answers */
	struct kv_look look;		/* without the roster */
	uint64_t rescued_by;		/* the token in its roster */
	uint32_t group_count;		/* in its roster; it has nothing of later groups */
	struct kv_remains *remains;	/* by group; without doubts and holdings */
};

struct kv_rescue {
	struct kv_rescue_config cfg;
	struct kv_roster roster; /* the newest that a survivor has */
	struct kv_survivor *survivors;
	uint32_t survivor_count;
	struct kv_rescue_group *groups; /* by id */
	struct kv_rescue_place *places; /* NULL: the store has the shards that `init` made */
	uint32_t group_count;		/* with those that only the dead and transactions know */
	bool needed;			/* else gather and finish must not follow */
	bool resumed;			/* an earlier run has not finished */
	bool salvaged;			/* a survivor has given up a block, and halted itself */
	bool repeated;			/* an earlier run has given up all of these dead */
	bool lossless;			/* see kv_rescue_renumber() */
	struct kv_halt halt;
	uint32_t mark; /* the highest of the survivors, and at least KV_LEVEL_FLOOR */
	uint64_t epoch;
	uint64_t inodes;   /* the counter's new value; 0: it stays */
	struct buf doubts; /* kv_doubt, one after the other */
	struct buf silent; /* addresses that are not asked again, each with its NUL */
};

/* Asks all nodes, and changes nothing. *out is the caller's, also after an error. ERR_CONDITION: a dead
 * node answers, or another does not; ERR_NOT_FOUND (ids), ERR_UNREACHABLE, ERR_INTERRUPTED. */
int kv_rescue_survey(const struct kv_rescue_config *cfg, struct kv_rescue **out, struct msg *m);
/* ERR_CONDITION: a group without a state may not, or cannot, start empty. */
int kv_rescue_check(const struct kv_rescue *r, struct msg *m);
/* Halts the survivors, completes the heirs' logs, and finds the doubts. There is no way back. */
int kv_rescue_gather(struct kv_rescue *r, struct msg *m);
/* Founds the new epochs, and lets the survivors serve. */
int kv_rescue_finish(struct kv_rescue *r, struct msg *m);
void kv_rescue_free(struct kv_rescue *r); /* takes NULL */

/* A whole rescue without dead nodes, if the cluster number is below @least, or if such a rescue has
 * left nodes halted. ERR_CONDITION: a node is silent, or a group could lose changes. */
int kv_rescue_renumber(const struct kv_rescue_config *cfg, uint32_t least, struct msg *m);

/* ---- rescue_plan.c: pure ---- */

void kv_rescue_plan(struct kv_rescue *r); /* groups, epoch and needed, from roster and survivors */
void kv_rescue_roster(const struct kv_rescue *r, struct kv_roster *out); /* that follows */
struct kv_survivor *kv_rescue_survivor(const struct kv_rescue *r, uint32_t node); /* or NULL */

/* ---- rescue_shards.c: pure ---- */

void kv_rescue_plan_shards(struct kv_rescue *r); /* places and group_count, from roster and groups */
/* Then: does the map differ from what the groups own, although no move explains that? */
bool kv_rescue_map_is_wrong(const struct kv_rescue *r);
/* The shard of the new map that follows @s, which begins zeroed. False: the end, or no `places`. */
bool kv_rescue_next_shard(const struct kv_rescue *r, struct kv_rescue_shard *s);
void kv_rescue_places_of(const struct kv_rescue *r, uint32_t group, uint8_t out[KV_PLACES_SIZE]);

#endif
