/* What a node counts for its metrics alone. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_METRICS_H
#define PAXFS_KV_NODE_METRICS_H

#include "base/metric.h"
#include "kv/replica/replica.h"

struct kv_node;
struct node_group;
struct node_peer;

struct node_counts {
	struct metric_histogram apply_times, read_times, write_times;
	uint64_t no_room; /* writes that it has refused */
	uint64_t reigns[PAXOS_CAUSES];
	uint64_t snapshots, snapshot_bytes_in, snapshot_bytes_out;
	uint64_t shards_moved, shard_moves_aborted, shard_move_bytes;
};

struct group_counts {
	uint64_t entries, conflicts, deadlocks;
	uint64_t claims_granted, claims_refused, claims_wanted;
	paxos_ballot reign;   /* the last one that was counted */
	struct tsm_stats tsm; /* after the last job */
	uint64_t oldest_ns;   /* since when tsm.oldest_prepared is the same */
};

struct peer_probe {	  /* of one connection */
	uint64_t repeated_ns; /* when the unanswered probe was last sent */
	uint64_t sent_ns; /* 0: no answer is due */
	uint64_t heard_ns;
	char version[32]; /* "": not known */
	bool has_offset;
	int64_t offset_ns;
};

/* ---- node_metrics.c ---- */
void kv__count_job(struct node_group *g, const struct kv_job *job, uint64_t now_ns);
void kv__count_reign(struct node_group *g, const struct paxos_status *s);

/* ---- node_probe.c ---- */
/* False: the KV_OBSERVE is no probe. */
bool kv__probe_answer(struct kv_node *n, const struct kv_caller *c, struct slice request);
void kv__probe_ask(struct node_peer *p); /* unless it has just asked */
void kv__probe_hear(struct node_peer *p, struct slice answer);
/* The link to node @id is down, or a probe is overdue. It sends one if the last answer is old. */
bool kv__probe_fails(struct kv_node *n, uint32_t id);

#endif
