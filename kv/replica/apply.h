/* The apply side of one group on this node: its transaction state machine on its part of the engine.
 * Belongs to one thread (the apply thread; in the simulator the caller's). Reads no clock.
 *
 * Everything is asked for by jobs, executed in order; what comes of one is inside it. */
#ifndef PAXFS_KV_APPLY_H
#define PAXFS_KV_APPLY_H

#include "base/list.h"
#include "base/work_item.h"
#include "consensus/paxos.h"
#include "kv/engine/engine.h"
#include "kv/engine/engine_warm.h"
#include "kv/layout.h"
#include "kv/roster/roster.h"
#include "txn/machine/tsm.h"

enum kv_job_kind {
	KV_JOB_ENTRY,	/* entry: a chosen one, the next in order */
	KV_JOB_READ,	/* read, bytes: a part of reads; wishes -> facts */
	KV_JOB_MESSAGE, /* bytes: of another group's state machine */
	KV_JOB_PROPOSED, /* command: one of several groups was proposed */
	KV_JOB_TICK,
	KV_JOB_WATCH,	/* watches, bytes: a key */
	KV_JOB_LEADING, /* leading */
	KV_JOB_INSTALL_BEGIN,
	KV_JOB_INSTALL_CHUNK,  /* bytes */
	KV_JOB_INSTALL_FINISH, /* install -> epoch */
	KV_JOB_PATCH_BEGIN, /* install.slot: the engine's; KV_JOB_INSTALL_CHUNK stages the patch */
	/* install. After a success, only the next two kinds may run. */
	KV_JOB_PATCH_DECIDE,
	KV_JOB_PATCH_MOVE,     /* -> epoch; again after ERR_BUSY and ERR_NOSPACE */
	KV_JOB_PATCH_LEAVE,    /* the node stops: the next start finishes the move */
	KV_JOB_RETIRE,	       /* leaves only a tombstone */
	KV_JOB_CHECKSUM,       /* -> out: applied slot u64 | crc u64 */
	KV_JOB_DESCRIBE,       /* -> out: lines */
	KV_JOB_WAITS,	       /* -> out: tsm_waits */
	KV_JOB_STATS,	       /* estimates -> stats */
	KV_JOB_WEIGH,	       /* weight.from, weight.to -> weight */
	KV_JOB_MEND,	       /* mend */
	KV_JOB_REOPEN,	       /* a failed state goes on from the engine's slot */
	KV_JOB_EXAMINE,	       /* with_inodes -> out, if there is a state: apply_examine */
	KV_JOB_FOUND,	       /* founding -> epoch */
};

enum kv_result_kind {
	KV_RESULT_PROPOSE,
	KV_RESULT_SEND,
	KV_RESULT_REPLY,
	KV_RESULT_READ,
	KV_RESULT_WRITTEN, /* data: a watched key that the job wrote */
};

struct kv_result { /* one output of the state machine; a write that somebody watches for */
	STAILQ_ENTRY(kv_result) link;
	enum kv_result_kind kind;
	uint32_t group; /* SEND */
	bool can_wait;	/* PROPOSE */
	uint64_t space; /* PROPOSE */
	uint64_t client, sequence, token;
	size_t len;
	uint8_t data[];
};

struct kv_apply_stats {
	struct tsm_stats tsm;
	struct engine_size size; /* rough; of the last estimate */
};

struct kv_weight { /* of the places [from, to); rough */
	uint32_t from, to;
	struct engine_size size;
	uint32_t median; /* a split before this place halves them best; TXN_PLACES: none does */
	double below;	 /* the part of the bytes that lies before it */
	uint64_t large_bytes_min; /* given: smaller places are of no interest */
	uint32_t large;		  /* the largest place, if it has about a fifth of the bytes */
	struct engine_size large_size; /* zeros: there is none */
};

struct kv_apply;
struct apply_founding;
struct apply_mend;

struct kv_job_read {
	uint64_t token;
	bool without_gaps, is_leased;
	uint32_t wished;	     /* keys that the job's wishes ask for */
	uint64_t conn;		     /* whose wishes they are */
	struct engine_warmer warmer; /* the driver's: see apply_warm.h */
};

struct kv_job_install {
	uint64_t slot;
	bool over_damage; /* the old state may be stuck; a snapshot replaces it at any slot */
};

struct kv_job {
	struct work_item work; /* the driver's */
	bool leave_open;       /* the driver's: see kv_apply_commit */
	bool takes_gaps;       /* the driver's: it fills `gaps`, and calls kv_replica_filled */
	bool surveys;	       /* ENTRY, MESSAGE: `facts` gets the keys that it writes or decides */
	enum kv_job_kind kind;
	struct kv_apply *apply; /* borrowed */
	void *owner;		/* the replica, for the driver */
	void (*done)(struct kv_job *job); /* may be NULL; called by kv_replica_done, on the loop */
	void *ctx;			  /* of done */

	struct buf bytes;
	struct buf wishes; /* kv/lease_wire.h */
	union {		   /* only the member that enum kv_job_kind names is valid */
		struct {
			struct paxos_entry *entry;  /* a reference */
			bool hints;		    /* `written` gets its inodes and names */
			struct engine_check *check; /* of the range in `scrub`; or NULL */
			uint64_t apply_ns;	    /* the driver's: how long the entry took */
		};
		struct kv_job_read read;
		struct counted_slice command;
		bool watches; /* the key's writes are results from now on, or no more */
		bool leading;
		struct kv_job_install install;
		bool estimates; /* keys and bytes too */
		struct kv_weight weight;
		struct apply_mend *mend; /* borrowed */
		bool with_inodes;
		const struct apply_founding *founding; /* borrowed */
	};

	int err;
	bool fatal; /* the state is damaged (ERR_CORRUPT, ERR_IO): the replica must stop */
	bool stuck; /* with `fatal`: no further entry can be applied to this state */
	bool unreadable; /* it has met damage that the state machine has not */
	bool waiters; /* somebody waits for locks in this group */
	STAILQ_HEAD(, kv_result) results;
	struct work_list gaps; /* of a read: struct kv_gaps */
	uint64_t applied;     /* the slot applied when the job was done */
	uint64_t deadline_ns; /* next tick of the state machine */
	uint64_t clock_ns;    /* the group's largest stamp; 0 after a fatal job */
	struct buf out, facts;
	struct buf written; /* keys, as by enc_bytes; an empty one: the group has given up places */
	struct buf roster; /* of meta, if the job may have changed it */
	struct buf scrub;  /* the entry's CHECK command; of KV_JOB_LEADING: the one applied last */
	struct buf history; /* of the state, if kv_job_shows_state() */
	struct paxos_epoch epoch;
	struct kv_apply_stats stats; /* `tsm`: after every job that is not fatal */
};

struct kv_job *kv_job_new(enum kv_job_kind kind, struct kv_apply *a);
void kv_job_free(struct kv_job *job); /* takes NULL */
bool kv_job_shows_state(const struct kv_job *job); /* the replica may go on from that state */

struct kv_apply_config {
	uint32_t group;
	struct engine *engine;		/* borrowed */
	const struct kv_layout *layout; /* of birth, for the initial state; borrowed during the call */
	const struct kv_roster_group *born; /* likewise, for a group that `layout` lacks */
	bool foreign;			/* this node was not born a member: it gets no initial state */
	struct tsm_config tsm;		/* group and store are filled in */
};

/* Opens the group's part of the engine, writes its initial state if it has none, opens the state
 * machine. ERR_NOMEM, ERR_IO with a message. So has a damaged state, which opens: kv_apply_failed. */
int kv_apply_open(const struct kv_apply_config *cfg, struct kv_apply **out, struct msg *m);
void kv_apply_close(struct kv_apply *a); /* takes NULL */

/* Executes one job. */
void kv_apply_run(struct kv_job *job, uint64_t now_ns);

/* An entry with leave_open leaves its writes in the engine's open batch, where later entries and
 * reads see them. This commits the batch, if there is one. The driver calls it before a flush, a
 * checksum, an install and the close. */
void kv_apply_commit(struct kv_apply *a);

uint64_t kv_apply_applied(const struct kv_apply *a); /* the apply thread only, or when it is idle */
int kv_apply_failed(const struct kv_apply *a); /* the same; non-zero: only an install helps */
/* The same: the epoch of the state. False: there is no state, or only a tombstone. */
bool kv_apply_epoch(const struct kv_apply *a, struct paxos_epoch *out);
struct slice kv_apply_history(const struct kv_apply *a); /* the same; dies with the next job */
struct engine_group *kv_apply_engine(struct kv_apply *a); /* for what engine.h allows elsewhere */

/* The state of a group before slot 1: the same bytes on every member (apply_format.c). Inside a
 * batch. */
void kv_apply_format(struct engine_group *g, const struct kv_layout *l, uint32_t group);

#endif
