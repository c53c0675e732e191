/* State transfer (README.md, "Snapshot transfer"). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_TRANSFER_H
#define PAXFS_KV_NODE_TRANSFER_H

#include "base/env.h"
#include "base/limits.h"
#include "base/list.h"
#include "base/slice.h"
#include "base/work_item.h"

#define KV_SNAPSHOT_SOURCES_MAX 4u
#define KV_SNAPSHOT_IDLE_NS	(30 * NS_PER_S)
#define KV_SNAPSHOT_ALONE_NS	(5 * NS_PER_S) /* not asked for so long: gives way to another */
#define KV_SNAPSHOT_FETCHES_MAX 2u

struct kv_caller;
struct kv_job;
struct kv_node;
struct kv_time;
struct node_group;
struct paxos_message;
struct snapshot_fetch;

struct node_transfer {
	TAILQ_HEAD(, snapshot_source) sources;
	uint32_t source_count;
	uint64_t last_id;
	uint64_t move_ns; /* the move rate allows the next chunk then */
	struct {
		uint64_t looked_ns, count, sum_ns;
		bool slow; /* between the last two looks */
	} syncs;	   /* of the log */
	uint64_t paged_ns[NODES_MAX]; /* when each node last sent a large page of chosen entries */
	uint64_t log_pool; /* bytes of log that the groups retain together; 0: each has its own */
	uint64_t patches, patch_bytes_in, patch_bytes_out; /* for the metrics */
};

struct group_transfer {
	uint32_t uncompared; /* the source whose history kv__fork_check_source() awaits; or 0 */
	struct snapshot_fetch *fetch; /* NULL: none */
	uint64_t fetch_after_ns;      /* not before: a fetch has failed */
	uint64_t whole_until_ns;      /* it takes no patch before: it could not use the last one */
	uint64_t lacks_ns;	      /* when it last wanted a fetch; 0: that fetch has succeeded */
	uint64_t retained;	      /* bytes of its log that the next cut leaves */
	struct work_list *held;	      /* takes the group's jobs while a patch moves; else NULL */
	uint64_t snapshot_bytes;      /* of the last one that was sent whole */
	uint64_t excess;	      /* bytes above the estimate, of a copy that did not fit */
	uint64_t excess_until_ns;     /* the node forgets that figure then */
	uint64_t evicted;	      /* the last transfer that ended to free deleted data */
	uint32_t silent;	      /* the source that the last fetch gave up; or 0 */
	bool has_slow_receiver;	      /* it came back for that transfer */
	struct {
		uint64_t slot, until_ns;
	} asked[GROUP_REPLICAS_MAX]; /* each learner's last request, by its index in the target */
};

/* ---- snapshot_source.c ---- */
void kv__source_init(struct kv_node *n);
void kv__source_request(struct kv_node *n, const struct kv_caller *c, struct slice body);
void kv__source_expire(struct kv_node *n, uint64_t now_ns); /* ends abandoned transfers */
void kv__source_free(struct kv_node *n); /* the background thread has ended */
bool kv__source_close(struct node_group *g); /* ends its transfers; true: one is still being read */
void kv__source_asked(struct node_group *g, uint32_t peer, uint64_t slot); /* by a LEARN_REQUEST */

/* ---- transfer_pace.c ---- */
size_t kv__source_slows(struct node_group *g); /* for kv_replica_slow: writers outrun a transfer */
/* Bytes a second at which this learner copies its group, of @group_bytes; 0: no limit. */
uint64_t kv__move_rate(struct node_group *g, uint64_t group_bytes);
void kv__pages_hear(struct kv_node *n, const struct paxos_message *m, size_t bytes);
bool kv__pages_are_coming(struct kv_node *n, const struct paxos_message *m); /* then do not send it */

/* ---- transfer_retain.c ---- */
void kv__retain_by_need(struct kv_node *n); /* just before the logs are cut */

/* ---- patch_fetch.c ---- */
bool kv__patch_holds(struct kv_job *job); /* true: it has taken the job, and schedules it later */

/* ---- snapshot_fetch.c ---- */
struct fetch_progress { /* of a replica's running transfer; all zero if there is none */
	uint64_t bytes;
	uint64_t total; /* as its source expects, and at least `bytes`; 0: no source has answered yet */
	uint64_t elapsed_ns;
};

struct fetch_progress kv__fetch_progress(const struct node_group *g);
uint64_t kv__fetch_excess(const struct node_group *g); /* transfer.excess, while it counts */
uint64_t kv__fetch_copied(const struct node_group *g);
uint64_t kv__fetch_unstaged(const struct node_group *g); /* bytes that wait for the apply thread */
uint64_t kv__fetch_rest(const struct node_group *g); /* bytes that are yet to come, roughly */
void kv__fetch_cancel(struct node_group *g);
void kv__fetch_start(struct kv_node *n, struct node_group *g, uint32_t from);
/* The same, but it takes only a patch. A damaged replica stays damaged. */
void kv__fetch_patch(struct node_group *g, uint32_t from);
bool kv__learner_lacks_log(const struct node_group *g); /* it has a state, but needs more patches */
void kv__adopt_state(struct node_group *g); /* the node holds the group from now on */
void kv__take_state(struct node_group *g, uint64_t slot, const struct kv_time *t); /* the engine's */
void kv__fetch_cancel_all(struct kv_node *n);
/* "" or what the fetch is at. */
void kv__fetch_note(const struct node_group *g, uint64_t behind, char *out, size_t size);

#endif
