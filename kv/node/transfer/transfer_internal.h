/* The two ends of a transfer. Shared inside kv/node/transfer/ only. */
#ifndef PAXFS_KV_TRANSFER_INTERNAL_H
#define PAXFS_KV_TRANSFER_INTERNAL_H

#include "kv/engine/engine_patch.h"
#include "kv/node/node_await.h"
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
	struct work_item work;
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

/* README.md, "Kinds and stages", has the diagram. */
enum transfer_stage {
	TRANSFER_IDLE,
	TRANSFER_ASKING,
	TRANSFER_STAGING,
	TRANSFER_FLUSHING,
	TRANSFER_REPLACING,
	TRANSFER_DECIDING,
	TRANSFER_MOVING,
	TRANSFER_INSTALLED,
	TRANSFER_DROPPING,
	TRANSFER_STAGES,
};

enum transfer_insistence { /* when the receiver repeats the call that opens a transfer */
	ASKS_ONCE,
	ASKS_WHILE_ANSWERED,
	ASKS_ALWAYS,
};

/* The functions run on the fetch's fiber. An error drops the transfer. */
struct transfer_kind {
	enum transfer_insistence insistence;
	int (*begin)(struct snapshot_fetch *f); /* before the first call; may be NULL */
	int (*fits)(struct snapshot_fetch *f, const struct kv_snapshot_reply *offer);
	/* All chunks are staged, and a flush is ordered. After 0, the engine has the new state. */
	int (*finish)(struct snapshot_fetch *f);
};

enum fetch_goal {
	FETCH_CATCH_UP, /* patches or snapshots, until the log reaches the replica */
	FETCH_ONE_PATCH,
	FETCH_REPAIR, /* one snapshot, which replaces a damaged state */
};

enum fetch_cancel {
	FETCH_GOES_ON,
	FETCH_UNWANTED,
	FETCH_GAVE_WAY, /* to another source or group */
	FETCH_KEPT,	/* the old state stays, and no retirement removes the staged chunks */
};

struct snapshot_fetch {
	struct node_group *group;
	uint32_t from;
	struct fiber *fiber;
	enum fetch_goal goal;
	enum fetch_cancel canceled;
	struct node_await job;
	bool unanswered; /* its last call */
	bool stuck;	 /* the state took no entries when the patch began */

	/* Of the running transfer, or else the last one: */
	const struct transfer_kind *kind;
	enum transfer_stage stage;
	enum kv_source_verdict verdict;
	bool rejected; /* this node cannot use what it has got */
	uint64_t flush_ticket;

	struct kv_patch_wish patch;
	uint64_t installed; /* bytes of its earlier transfers */
	uint64_t began_ns;  /* of the running transfer */
	uint64_t heard_ns;  /* when it began, or the last chunk came */
	uint64_t transfer, chunk;
	uint64_t applied; /* the snapshot's slot */
	uint64_t bytes, bytes_total;
	uint64_t pushed, staged; /* of `bytes`: given to the apply thread; and waited for */
};

static inline bool learns(const struct node_group *g, uint32_t node)
{
	return !kv_members_have(&g->node->roster.groups[g->id].members, node);
}

static inline bool is_learner(const struct node_group *g)
{
	return learns(g, g->node->cfg.id);
}

static inline const char *transfer_name(const struct kv_patch_wish *patch)
{
	return patch->least ? "patch" : "snapshot";
}

/* ---- transfer_receive.c: on the fetch's fiber ---- */
/* One transfer from f->from. It ends in TRANSFER_INSTALLED, or with an error in TRANSFER_IDLE. */
int kv__transfer_run(struct snapshot_fetch *f, const struct transfer_kind *kind);
void kv__transfer_enter(struct snapshot_fetch *f, enum transfer_stage stage);
/* Schedules a job of the current stage. No other job may be under way. */
void kv__transfer_push(struct snapshot_fetch *f, enum kv_job_kind kind);
int kv__transfer_job(struct snapshot_fetch *f, enum kv_job_kind kind); /* and waits for it */
int kv__transfer_await_flush(const struct snapshot_fetch *f);
int kv__transfer_note_slot(struct snapshot_fetch *f); /* in the file `installed` */

/* ---- snapshot_kinds.c ---- */
extern const struct transfer_kind kv__snapshot_kind;
extern const struct transfer_kind kv__repair_kind;

/* ---- patch_fetch.c ---- */
bool kv__patch_takes(const struct node_group *g);
enum patch_outcome {
	PATCH_TRIED,	  /* one patch is installed, unless *err says why not */
	PATCH_USE_LOG,	  /* the replica needs no further patch */
	PATCH_TAKE_WHOLE, /* from f->from */
};
enum patch_outcome kv__patch_fetch(struct snapshot_fetch *f, int *err);

/* ---- transfer_pace.c ---- */
bool kv__source_can_patch(const struct node_group *g, uint64_t slot); /* a replica at that slot */
void kv__source_judge(struct snapshot_source *s);		      /* after each chunk */
void kv__source_relent(struct node_group *g, uint32_t peer); /* the log reaches that node */

/* ---- transfer_retain.c ---- */
uint64_t kv__retain_for_transfer(const struct node_group *g); /* bytes of log that it can expect */

#endif
