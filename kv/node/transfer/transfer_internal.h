/* The two ends of a transfer. Shared inside kv/node/transfer/ only. */
#ifndef PAXFS_KV_TRANSFER_INTERNAL_H
#define PAXFS_KV_TRANSFER_INTERNAL_H

#include "kv/engine/engine_patch.h"
#include "kv/node/node_internal.h"
#include "kv/node/transfer/snapshot_wire.h"

#define SLOWS_NS   (300 * NS_PER_MS) /* writers wait so long for a receiver's next request, */
#define INSTALL_NS (3 * NS_PER_S)    /* and so long while it installs the transfer */

struct transfer_rounds {     /* the successive transfers of one group to one node */
	uint64_t last_bytes; /* of the one before; 0: there was none, or this one is a setback */
	unsigned setbacks;   /* patches that were hardly smaller than the transfer before them */
};

struct snapshot_source {
	TAILQ_ENTRY(snapshot_source) link;
	struct kv_work work;
	struct node_group *group;
	uint32_t peer; /* the node it is for */
	uint64_t transfer;
	struct kv_patch_wish patch;
	struct transfer_rounds rounds;
	uint64_t slot; /* its receiver will need what follows this slot */
	uint64_t used_ns;
	uint64_t gap_ns;    /* between an answer and the last request */
	uint64_t log_bytes; /* of the group, when it began, or had its setback */
	uint64_t unpaced;   /* bytes that it had sent by then */
	uint64_t sent;
	bool accepted; /* its receiver has asked for more than the first chunk */
	bool all_sent;
	bool caught_up;		 /* the log reaches its receiver */
	struct kv_caller caller; /* while busy */
	bool busy;		 /* the background thread has it */
	bool dropped;		 /* to be closed when it comes back */

	/* the background thread's while busy */
	struct engine_snapshot *reader; /* NULL before the first chunk, and after the last */
	struct buf chunk;		/* read last */
	uint64_t chunk_number;
	uint64_t applied;
	uint64_t estimate; /* bytes of a patch */
	int err;
};

struct snapshot_fetch {
	struct node_group *group;
	uint32_t from;
	struct fiber *fiber;
	bool canceled;
	bool repair; /* the state replaces a damaged one */
	bool only_patch;
	bool stuck;	 /* the state took no entries when the patch began */
	bool rejected;	 /* a job of the running transfer has failed */
	bool job_out;	 /* a job of the apply thread is under way */
	bool waiting;	 /* the fiber waits for it */
	bool unanswered; /* its last call */
	bool gave_way;	 /* canceled for another source or group */
	int job_err;

	struct kv_patch_wish patch;
	uint64_t installed; /* bytes of its earlier transfers */
	uint64_t began_ns;  /* of the running transfer */
	uint64_t heard_ns;  /* when it began, or the last chunk came */
	uint64_t transfer, chunk;
	uint64_t applied; /* the snapshot's slot */
	uint64_t bytes, bytes_total;
	uint64_t pushed, staged; /* of `bytes`: given to the apply thread; in the engine */
};

static inline bool learns(const struct node_group *g, uint32_t node)
{
	return !kv_members_have(&g->node->roster.groups[g->id].members, node);
}

static inline const char *transfer_name(const struct kv_patch_wish *patch)
{
	return patch->least ? "patch" : "snapshot";
}

/* ---- snapshot_fetch.c: on the fetch's fiber ---- */
int kv__fetch_job(struct snapshot_fetch *f, enum kv_job_kind kind); /* and waits for it */
int kv__fetch_once(struct snapshot_fetch *f); /* one transfer from f->from, up to its install */

/* ---- patch_fetch.c ---- */
bool kv__patch_trusts(const struct node_group *g); /* its slot says what its state holds */
bool kv__patch_takes(const struct node_group *g);
/* Installs one patch. ERR_EXISTS: it needs no further one. ERR_UNSUPPORTED: it needs a whole copy,
 * and should ask f->from. */
int kv__patch_fetch(struct snapshot_fetch *f);
int kv__patch_finish(struct snapshot_fetch *f); /* the patch is staged, and `installed` written */

/* ---- transfer_pace.c ---- */
bool kv__source_can_patch(const struct node_group *g, uint64_t slot); /* a replica at that slot */
void kv__source_judge(struct snapshot_source *s);		      /* after each chunk */
void kv__source_relent(struct node_group *g, uint32_t peer); /* the log reaches that node */

/* ---- transfer_retain.c ---- */
uint64_t kv__retain_for_transfer(const struct node_group *g); /* bytes of log that it can expect */

#endif
