/* The leader's side of scrubbing, for one group (README.md, "Scrubbing"): it says which CHECK to log
 * next, and judges the votes. Deterministic: time and members are arguments. */
#ifndef PAXFS_KV_SCRUBBER_H
#define PAXFS_KV_SCRUBBER_H

#include "base/env.h"
#include "consensus/paxos.h"
#include "kv/scrub_wire.h"

#define KV_SCRUB_BEAT_NS    (1 * NS_PER_S)   /* a replica that is still busy says so this often */
#define KV_SCRUB_SILENCE_NS (10 * NS_PER_S)  /* then a member has missed the check */
#define KV_SCRUB_PAUSE_NS   (1 * NS_PER_S)   /* from a check that a member missed to the next */
#define KV_SCRUB_TRIES	    4u		     /* of a range, for missing members or fickle findings */
#define KV_SCRUB_REPAIR_NS  (600 * NS_PER_S) /* a scrub waits so long for a repair */
#define KV_SCRUB_RESTART_NS (60 * NS_PER_S) /* and so long if it is away, or fails again */
#define KV_SCRUB_SOONER	    7u /* a scrub that left something open is repeated so many times sooner */

static_assert(KV_SCRUB_SILENCE_NS >= 4 * KV_SCRUB_BEAT_NS, "a lost beat is no silence");

struct kv_scrubber_voter {
	uint32_t node;
	uint64_t heard_ns; /* 0: not in this check */
	struct kv_scrub_vote vote;
	bool accused; /* by the check before, of the same range */
};

enum kv_scrubber_step {
	KV_SCRUBBER_IDLE,    /* no command is under way */
	KV_SCRUBBER_LOGGING, /* it is not applied here yet */
	KV_SCRUBBER_VOTING,
};

struct kv_scrubber {
	struct kv_scrub record; /* as applied */
	struct kv_scrub_command next; /* that is under way */
	enum kv_scrubber_step step;
	uint64_t step_ns;      /* when that began */
	uint64_t not_before_ns;
	uint64_t awaited_ns;   /* since when a repair is awaited */
	uint64_t seen_ns;      /* when that replica last seemed to be at it */
	uint64_t wanted;       /* the number of a scrub that was asked for */
	uint64_t narrowed;     /* bytes of a range, while that is less than usual; else 0 */
	uint32_t tries;	       /* of this range */
	bool compares;	       /* the driver sets it: a CHECK is due, even without a scrub */
	uint32_t voter_count;
	struct kv_scrubber_voter voters[GROUP_REPLICAS_MAX];
};

struct kv_scrubber_facts {
	uint64_t mono_ns, wall_ns;
	const struct paxos_status *status; /* of the replica, which serves */
	uint64_t interval_ns;		   /* 0: no scrub begins by itself */
	uint64_t range_bytes;		   /* above 0 */
	bool may_check;			   /* it is this group's turn */
};

/* For one reign; mem_free() it at the end. @stored: the last CHECK that was applied, or no bytes. */
struct kv_scrubber *kv_scrubber_new(struct slice stored, uint64_t now_ns);

void kv_scrubber_request(struct kv_scrubber *s, uint64_t number); /* begins that scrub, if it is next */
void kv_scrubber_applied(struct kv_scrubber *s, const struct kv_scrub_command *c, uint64_t now_ns);
void kv_scrubber_vote(struct kv_scrubber *s, uint32_t node, const struct kv_scrub_vote *v,
		      uint64_t now_ns);

/* The command to propose now, until the next call; or NULL. Call it after each of the above, and
 * every KV_SCRUB_BEAT_NS at least. */
const struct kv_scrub_command *kv_scrubber_tick(struct kv_scrubber *s,
						const struct kv_scrubber_facts *f);

bool kv_scrub_awaits_repair(const struct kv_scrub *r);

#endif
