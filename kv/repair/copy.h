/* The health of one copy of a group (README.md): what heals it, what it may give, and whether it may
 * go. Pure: the node fills in the facts, passes the time, and carries out the actions. */
#ifndef PAXFS_KV_REPAIR_COPY_H
#define PAXFS_KV_REPAIR_COPY_H

#include "base/env.h"
#include "kv/repair/dispute.h"

#define COPY_TICK_NS	       (100 * NS_PER_MS)
#define COPY_ALONE_NS	       (2 * NS_PER_S)  /* without a source: then the copy serves again */
#define COPY_PAUSE_NS_MAX      (60 * NS_PER_S) /* between transfers that do not help */
#define COPY_MEND_PAUSE_NS_MAX (8 * NS_PER_S)  /* between rounds of mends that do not help */
#define COPY_LOG_NS	       (3 * NS_PER_S)  /* for the earlier copy to catch up by the log */
#define COPY_HOPE_NS	       (6 * NS_PER_S)  /* for a patch, or for a peer's answer */

enum copy_condition {
	COPY_SOUND,
	COPY_UNREADABLE, /* a part fails its checksum or its tally */
	COPY_DISCARDED,	 /* an operator has given it up */
	COPY_LOST,	 /* its state does not open, or its log does not continue the state */
	COPY_FENCED,	 /* it takes part in nothing, and no repair helps */
	COPY_FORKED,	 /* it has another history than its group */
	COPY_CONDITIONS
};

struct copy_facts { /* their owners are the replica, the engine and the node */
	enum copy_condition condition;
	bool held;	/* the node has a state of the group */
	bool member;	/* not a learner, and not a former member */
	bool only_copy; /* the only member */
	bool stopped;	/* it neither applies nor serves */
	bool stuck;	/* an entry has failed, so it cannot resume */
	bool halted;	/* for a rescue */
	bool salvaged;	/* it is halted because it gives up blocks that other copies may have */
	bool outdated;	/* its state is from before a rescue */
	bool leaving;	/* the node stops, or deletes this copy */
	bool fetching;	/* a transfer to it runs */
	bool mending;	/* a round of mends runs */
	bool doubtful;	/* it has failed its tally, or no majority has confirmed a changed one */
	bool bad_keys;	/* the engine has named damaged values */
	bool unnamed;	/* the engine has other damage */
	uint64_t applied;
};

enum copy_stage {
	COPY_SEEKING, /* it needs no source, or looks for one */
	COPY_COPYING, /* it has accepted a source, and stays stopped */
	COPY_ALONE,   /* no source has answered for a while */
	COPY_STAGES
};

struct copy_mends {
	uint64_t peers;		    /* of the last round */
	uint64_t next_ns, pause_ns; /* of the next round */
	uint64_t stalled_ns;	    /* since when rounds mend nothing; or 0 */
	uint64_t patched_from;	    /* the slot at the last try of a patch, plus 1; or 0 */
	bool may_copy;		    /* a whole copy has the next turn */
};

struct copy { /* begins as zeros */
	struct copy_facts is;
	struct dispute dispute;

	/* Only copy_step writes the rest. */
	enum copy_stage stage;
	bool no_room;	    /* sound data was offered, and did not fit */
	uint64_t source_ns; /* when a source was last heard of, or the damage noted */
	uint64_t next_ns, pause_ns; /* of the next request for a whole copy */
	uint64_t lag_slot;	    /* sources that lag have offered all slots below this one */
	struct copy_mends mends;
};

enum copy_event_kind {
	COPY_CHANGED,	    /* the condition is another one */
	COPY_TICK,	    /* every COPY_TICK_NS while it is damaged, and again after COPY_RESUME */
	COPY_KEY_FOUND,	    /* a scrub has met a bad key */
	COPY_KEY_MENDED,    /* a peer's value has replaced a bad one */
	COPY_KEYS_SOUND,    /* no bad key is left */
	COPY_ROUND_FAILED,  /* bad keys are left after a round of mends */
	COPY_PATCH_PUT_OFF, /* the node could not begin the COPY_PATCH */
	COPY_NO_ROOM,	    /* a peer's value does not fit on the disk */
	COPY_OFFERED,	    /* a source has a whole state; COPY_WAIT refuses it */
	COPY_FETCHED,	    /* the transfer after a COPY_WHOLE has ended */
	COPY_ENGINE_BROKEN, /* the node wants to rebuild its engine */
	COPY_EVENTS
};

struct copy_event {
	enum copy_event_kind kind;
	union {
		uint64_t peers; /* TICK: changes with the set of connected replicas */
		struct {
			bool asked;  /* it had a peer */
			bool mended; /* some keys */
			bool hopes;  /* a later round may do better */
			bool behind; /* a peer at a higher slot has changed a bad key */
		} round;
		struct {
			uint64_t slot;
			bool lags; /* the source must first catch up from this copy's log */
		} offer;
		int err;	 /* FETCHED */
		bool was_copied; /* ENGINE_BROKEN: a peer has lately sent a whole state */
	};
};

enum copy_action {
	COPY_WAIT,
	COPY_MEND,    /* begin a round of mends */
	COPY_PATCH,   /* fetch a patch from the later peer */
	COPY_WHOLE,   /* ask the next member for its state; after an offer, stop for that state */
	COPY_REBUILD, /* this copy does not hold the rebuild up */
	COPY_RESUME,  /* apply and serve again, still damaged */
};

/* Audits the result. @now_ns is monotonic. */
enum copy_action copy_step(struct copy *c, const struct copy_event *e, uint64_t now_ns);

enum copy_purpose {
	COPY_FOR_MEND,
	COPY_FOR_PATCH,
	COPY_FOR_WHOLE,
	COPY_FOR_LEARNER_PATCH,
	COPY_FOR_LEARNER_WHOLE,
	COPY_FOR_SHARD, /* its records move to another group, and all members delete theirs */
	COPY_PURPOSES
};

/* May it be a source for node @to (0: for nobody in particular)? 0; ERR_AMNESIA: it is unfit;
 * ERR_CORRUPT: its data would settle a dispute. */
int copy_may_give(const struct copy *c, enum copy_purpose purpose, uint32_t to);
/* May its state be deleted or overwritten? Otherwise the copy is *kept* for an operator. */
bool copy_may_drop(const struct copy *c);
/* It has given up its state. Does it tell the members that it is no longer their rival? */
bool copy_withdraws(const struct copy *c);
bool copy_may_patch(const struct copy *c);   /* as the receiver */
bool copy_may_mend(const struct copy *c);    /* may a round go on? */
bool copy_wants_mends(const struct copy *c); /* it may, and a round can help */
bool copy_is_damaged(const struct copy *c);  /* in a way that a repair can heal */

/* The invariant that @c or its last @action breaks; or NULL. */
const char *copy_audit(const struct copy *c, enum copy_action action);

#endif
