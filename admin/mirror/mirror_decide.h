/* The state machine of a standby (README.md). It asks no store: the caller brings the facts. */
#ifndef PAXFS_ADMIN_MIRROR_DECIDE_H
#define PAXFS_ADMIN_MIRROR_DECIDE_H

#include "kv/site.h"

enum mirror_phase {	  /* kv_site.phase: what the live keys are. These numbers are stored. */
	MIRROR_IDLE,	  /* those of the latest step; none before the first */
	MIRROR_COPYING,	  /* `next` below the cursor; from there on, each is `base` or `next` */
	MIRROR_COMPARING, /* `next` below the cursor; from there on, anything */
	MIRROR_TORN,	  /* anything */
	MIRROR_OWN,	  /* those of its time as a source, until the cluster number rises */
};

enum mirror_base {
	MIRROR_BASE_KEPT,
	MIRROR_BASE_DROPPED,   /* the source remembers it, or the standby has distrusted it before */
	MIRROR_BASE_FORGOTTEN, /* the source may have gone back in time */
};

struct mirror_facts {
	/* Of the standby. */
	uint32_t number;   /* of its cluster */
	bool went_back;	   /* its record has become older, or it has stray keys */
	bool lacks_latest; /* the record names no latest step, or some group lacks that */

	/* Of the source. */
	enum mirror_base base;
	bool lacks_next;	/* or an earlier commit has made `next` a base */
	uint32_t source_number; /* of its cluster, in the snapshot for a new step */

	/* Of this program. */
	bool repairs; /* it trusts no common snapshot */
	bool copied;  /* it has written all keys of `next` */
};

enum mirror_action {
	MIRROR_WAIT,	 /* the record belongs to a promotion, or to a newer version */
	MIRROR_RENUMBER, /* raise the standby's cluster number */
	MIRROR_ABANDON,	 /* enter TORN */
	MIRROR_DISTRUST, /* keep the latest step, and ask for a new cluster number */
	MIRROR_UNDO,
	MIRROR_COPY,
	MIRROR_COMPARE,
	MIRROR_COMMIT,
};

static inline bool mirror_has_had_step(const struct kv_site *s)
{
	return s->latest_id || s->base.time_ns;
}

static inline bool mirror_is_under_way(const struct kv_site *s)
{
	return s->phase == MIRROR_COPYING || s->phase == MIRROR_COMPARING;
}

/* A rescue or an old disk image may have set back any group. Then the phase says nothing. */
bool mirror_doubts_phase(const struct kv_site *s, const struct mirror_facts *f);
enum mirror_action mirror_decide(const struct kv_site *s, const struct mirror_facts *f);

bool mirror_may_enter(const struct kv_site *s, enum mirror_phase phase);
/* Each change of the phase goes through here. The caller stores @s. */
void mirror_enter(struct kv_site *s, enum mirror_phase phase);

#endif
