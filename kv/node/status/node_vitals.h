/* The few figures by which observe/ judges a node. From memory, on the loop, until kv_node_stop(). */
#ifndef PAXFS_KV_NODE_VITALS_H
#define PAXFS_KV_NODE_VITALS_H

#include "kv/node/node.h"
#include "kv/volumes.h"

struct kv_tallies { /* since the start */
	uint64_t syncs, sync_ns;
	uint64_t takeovers; /* of groups whose leader had failed */
	uint64_t lapses;    /* writes that waited until a holder's lease ran out */
	uint64_t evictions; /* leases refused or taken back for lack of room */
	uint64_t no_room;   /* writes refused for a full disk */
	uint64_t damages;   /* failed checksums on disk */
};

struct kv_snap_vitals {
	bool known; /* the node leads meta; else all are 0 */
	uint32_t ready, broken, failing;
	uint64_t bytes;
	uint64_t age_ns; /* of the newest one that is ready */
	bool backup_known, has_backup; /* a new leader must first read the catalog */
	uint64_t backup_age_ns;
};
struct kv_snap_vitals kv_node_snap_vitals(struct kv_node *n);

/* Borrowed; NULL unless the node leads meta, and the store has had a volume. */
const struct kv_volumes *kv_node_volumes(struct kv_node *n);
/* The last sum that the controller has sent to this node. Borrowed; NULL: none yet. */
const struct kv_volumes *kv_node_last_volumes(const struct kv_node *n);

struct kv_vitals {
	struct kv_tallies tallies;
	uint32_t files_damaged;	 /* of the log and the small files: not healed yet */
	uint64_t reserve_used;	 /* bytes of those that were set aside for a full disk */
	uint64_t lapsed_session; /* of the last lapse */
	uint64_t doubt_ns;	 /* of the oldest transaction in doubt */
	uint32_t doubt_group;
	uint32_t conns, conns_max; /* admitted connections; with so many, it refuses clients */
	uint64_t ahead_ns; /* of the store's clock; 0 unless it is far ahead of the nodes' clocks */
};
struct kv_vitals kv_node_vitals(struct kv_node *n);

struct kv_scrub_vitals { /* of the groups that the node leads */
	uint32_t running;
	uint64_t age_ns;	/* the longest time since a complete scrub, or since the first began */
	uint32_t age_group;
	bool overdue;
	uint32_t incomplete;	/* groups that have never had a complete scrub */
	uint32_t complete;	/* the others, */
	uint64_t complete_age_ns; /* and the longest time since theirs */
	uint32_t damaged_node;	/* with a copy that is not repaired; or 0 */
	uint32_t damaged_group;
};
struct kv_scrub_vitals kv_node_scrub_vitals(struct kv_node *n);

struct kv_move_vitals { /* of the node's moves of shards, the one longest without progress */
	uint64_t stall_ns;
	uint32_t shard, source, target;
};
struct kv_move_vitals kv_node_move_vitals(struct kv_node *n);

struct kv_large_place {
	uint32_t place;
	uint64_t bytes; /* an estimate; 0: no place stands out, or another node leads the group */
};
void kv_node_large_places(const struct kv_node *n, struct kv_large_place out[GROUPS_MAX]);

/* The id of a node that runs twice, or 0. @address, of the refused process, is borrowed. */
uint32_t kv_node_clone(const struct kv_node *n, const char **address);

#define KV_BLOCKS_STALL_S 5 /* of one call; a sync of scattered cells takes a hard disk seconds */

struct kv_disks { /* bytes */
	uint64_t data_total, data_free;
	uint64_t blocks_total, blocks_free; /* without --blocks, these and the rest are zero */
	uint64_t blocks_stall_ns;
	bool data_short, data_limits; /* as in struct space_blocks */
	bool blocks_unused;	      /* new blocks go to the engine */
	bool blocks_stale;	      /* the files may be an old copy, and await a scrub */
};
struct kv_disks kv_node_disks(struct kv_node *n);

struct kv_stalls { /* how long each thread has been at its present job */
	uint64_t log_ns, apply_ns, flush_ns;
};
struct kv_stalls kv_node_stalls(struct kv_node *n); /* as exact as its calls are frequent */

#endif
