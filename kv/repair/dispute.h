/* What a copy knows about the copies that differ from it, its *rivals* (README.md, "Disputes"). */
#ifndef PAXFS_KV_REPAIR_DISPUTE_H
#define PAXFS_KV_REPAIR_DISPUTE_H

#include "kv/roster/roster.h"
#include "kv/scrub_wire.h"

#define DISPUTE_PARTIES_MAX (3 * GROUP_REPLICAS_MAX) /* members change during a dispute */

enum dispute_evidence { DISPUTE_TALLY = 1, DISPUTE_SCRUB = 2 }; /* bits; stored */

struct dispute_party {
	uint32_t node;
	unsigned differs;   /* the evidence that makes it a rival */
	bool renewed;	    /* it has given up its state since the last record of a scrub */
	bool has_left;	    /* the group, while it was outvoted; it may not know that */
	uint64_t old_scrub; /* notes up to this scrub are about a state that is gone */
};

struct dispute {	   /* begins as zeros */
	unsigned minority; /* the evidence by which it has a rival, and no majority */
	uint64_t scrub;	   /* the last one that noted this copy; a start replays older records */
	uint64_t open_slot; /* of a CHECK about a difference whose verdict it has not seen; or 0 */
	bool renewed;	   /* as in a party, of this copy */
	uint32_t count;
	struct dispute_party parties[DISPUTE_PARTIES_MAX];
};

/* ---- evidence ---- */

void dispute_tally(struct dispute *d, uint32_t node, bool same); /* both at one slot */
void dispute_tally_confirmed(struct dispute *d);		 /* by a majority */
/* The copy on @self differs from one that speaks for @members, and cannot compare itself with each. */
void dispute_all_differ(struct dispute *d, uint32_t self, const struct kv_members *members);
/* The copy on @self has applied @record. Records repeat old notes, so any may come again. */
void dispute_scrub(struct dispute *d, const struct kv_scrub *record, uint32_t self,
		   const struct kv_members *members);
/* A member has applied the CHECK at @slot. @is_open: copies differ, and a verdict will follow. */
void dispute_checked(struct dispute *d, uint64_t slot, bool is_open);
/* The copy on @node is proved damaged, or discarded. */
void dispute_withdrawn(struct dispute *d, uint32_t node);
void dispute_end(struct dispute *d); /* the same, of this copy; or it has no state */
void dispute_members(struct dispute *d, uint32_t self, const struct kv_members *members);

/* ---- questions ---- */

bool dispute_keeps(const struct dispute *d); /* this copy may be the only right one */
bool dispute_has_rival(const struct dispute *d, uint32_t node);
bool dispute_has_outvoted(const struct dispute *d, uint32_t node); /* a former member, too */
uint32_t dispute_first_rival(const struct dispute *d); /* or 0 */
bool dispute_has_history(const struct dispute *d);     /* a restart must not forget it */
bool dispute_ok(const struct dispute *d);

void dispute_encode(struct buf *out, const struct dispute *d);
void dispute_decode(struct dec *in, struct dispute *out); /* leaves @out alone if it fails */

#endif
