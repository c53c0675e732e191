/* A node's part in scrubbing (kv/replica/README.md): it drives the scrubbers of the groups that it
 * leads, and runs the checks of all its replicas. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_SCRUB_H
#define PAXFS_KV_NODE_SCRUB_H

#include "base/env.h"
#include "base/list.h"
#include "base/slice.h"
#include "kv/node/repair/node_tally.h"
#include "kv/scrub_wire.h"

struct kv_caller;
struct kv_job;
struct kv_node;
struct metrics;
struct node_group;

struct node_scrub {
	struct env_timer timer;
	/* NULL before the first check. Not the thread that flushes: on a full disk, a flush waits for
	 * the files that a check holds. */
	struct work_queue *worker;
	struct scrub_check *checks; /* a list, the oldest first; only that one reads */
	bool stepping;		    /* the worker has it */
	uint64_t step_ns;	    /* cfg.scrub_rate allows the next step then */
	uint64_t beat_ns;	    /* when the leaders last heard of these checks */
	uint64_t read_bytes, findings;
	struct node_tally tally;
	uint64_t stale_ns; /* wall clock, when this start found old block files; or 0 */
	bool lost_unsaved; /* the file `lost-keys` */
};

enum stale_stage { STALE_NEW, STALE_ASKED, STALE_SCRUBBING, STALE_CHECKED };

struct group_scrub {
	struct kv_scrubber *scrubber; /* NULL unless the replica leads */
	uint64_t replayed; /* verdicts up to this slot are about an engine that is gone */
	struct group_tally tally;
	bool counts; /* the last CHECK did */
	enum stale_stage stale;
	uint64_t stale_ask_ns; /* of the next request for a scrub */
	struct buf lost;       /* the keys of its lost blocks, in order: enc_bytes */
};

void kv__scrub_load(struct node_group *g); /* before its first job */
void kv__scrub_tend(struct kv_node *n); /* every KV_POLL_NS */
void kv__scrub_soon(struct kv_node *n);
void kv__scrub_send_to(struct node_group *g, uint32_t to, const struct kv_scrub_vote *v);
void kv__scrub_job_done(struct node_group *g, struct kv_job *job); /* may take its check */
void kv__scrub_send(struct node_group *g, const struct kv_scrub_vote *v); /* to its leader */
void kv__scrub_vote(struct kv_node *n, uint32_t from, struct slice body);
void kv__scrub_request(struct kv_node *n, const struct kv_caller *c, struct slice body);
void kv__scrub_free(struct kv_node *n); /* after the threads have ended */

/* ---- node_stale_blocks.c ---- */
void kv__stale_blocks_load(struct kv_node *n);
void kv__stale_blocks_tend(struct kv_node *n);
void kv__stale_blocks_follow(struct node_group *g, const struct kv_scrub *r); /* of each CHECK */

/* ---- node_lost_blocks.c ---- */
void kv__lost_blocks_see(void *found, struct slice key, struct slice value); /* into a struct buf */
/* The keys that a check has @found replace those of its range. */
void kv__lost_blocks_checked(struct node_group *g, const struct kv_scrub_place *from,
			     const struct kv_scrub_place *end, const struct buf *found);
void kv__lost_blocks_load(struct kv_node *n);
void kv__lost_blocks_list(struct kv_node *n, const struct kv_caller *c); /* for KV_SCRUB_LOST */

/* ---- node_scrub_status.c ---- */
void kv__scrub_log(struct node_group *g, const struct kv_scrub *was, const struct kv_scrub *is);
void kv__scrub_metrics(struct kv_node *n, struct metrics *m);

#endif
