/* Shared inside kv/roster/steward*.c only. */
#ifndef PAXFS_KV_STEWARD_INTERNAL_H
#define PAXFS_KV_STEWARD_INTERNAL_H

#include "base/check.h"
#include "base/err.h"
#include "kv/roster/steward.h"

struct steward_node {
	struct kv_report report; /* the last one */
	uint64_t heard_ns;	 /* of it; before the first, when the steward met the node */
	uint64_t polled_ns;
	uint64_t copied, copied_ns; /* of all its snapshots; when that changed, or it needed none */
	bool disconnected; /* since its last report */
	bool passed_over; /* by `upgrade --finish --without` */
};

struct steward_group {
	uint64_t maker;	      /* the token of the request that has made it */
	uint64_t end, end_ns; /* the leader's chosen index, a moment ago */
	uint64_t rest_ns, rest_until_ns;
	uint32_t heir; /* who was last to become its leader */
	uint64_t shun_ns, shun_until_ns; /* after failed moves of shards to it */
	uint64_t held_ns;		 /* since when it is held; or 0 */
};

struct kv_steward {
	struct kv_steward_config cfg;
	uint64_t now_ns;
	uint64_t proposed;	/* the version that is on its way through the log */
	uint64_t asked_ns;	/* when an operator last wanted to finish the upgrade */
	uint64_t asking_ns;	/* when that operator began to ask */
	uint32_t handing;	/* the group whose hand-over is awaited, */
	uint64_t handing_until_ns; /* or 0 */
	uint64_t began_ns;
	uint32_t urged; /* an operator has chosen this leader of group 0 in this reign; or 0 */
	struct kv_survey survey;
	struct steward_node nodes[NODES_MAX];
	struct steward_group groups[GROUPS_MAX];
};

/* ---- steward.c ---- */
void steward__note(struct kv_steward *s, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
uint64_t steward__silence(const struct kv_steward *s, uint32_t node);
bool steward__has_overview(const struct kv_steward *s); /* who has not reported is silent */

/* ---- steward_move.c; @next is the roster to be proposed ---- */
const struct kv_group_report *steward__newest(const struct kv_steward *s, uint32_t group); /* or NULL */
void steward__order_change(struct kv_steward *s, uint32_t group, const struct kv_members *to);
void steward__drive(struct kv_steward *s, struct kv_roster *next, uint32_t group);
void steward__plan(struct kv_steward *s, struct kv_roster *next);

/* ---- steward_heir.c: the next leader of group 0 ---- */
bool steward__heir_waits(const struct kv_steward *s, uint32_t node);
void steward__note_heir(struct kv_steward *s, uint32_t node); /* it is ordered to lead */

/* ---- steward_shards.c ---- */
void steward__tend_shards(struct kv_steward *s, struct kv_roster *next);
/* Takes note of @q, which is about to be applied to the roster. */
void steward__hear_progress(struct kv_steward *s, const struct kv_steer *q, uint64_t now_ns);
void steward__renew_holds(struct kv_steward *s, const struct kv_steer *q);

/* ---- steward_finish.c ---- */
int steward__ask_finish(struct kv_steward *s, const struct kv_steer *q, struct msg *m);
void steward__finish(struct kv_steward *s, struct kv_roster *next); /* leaves level 1 */
bool steward__is_asked(const struct kv_steward *s);		    /* an operator waits for a level */
bool steward__lags(const struct kv_steward *s, uint32_t group);	    /* behind its leader's mark */

#endif
