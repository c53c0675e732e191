/* Shared inside kv/roster/rescue*.c only. */
#ifndef PAXFS_KV_RESCUE_INTERNAL_H
#define PAXFS_KV_RESCUE_INTERNAL_H

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/roster/rescue.h"

/* NOLINTBEGIN(bugprone-macro-parentheses): s is the name of a new variable */
#define RESCUE_FOR_EACH(r, s)                                                                      \
	for (struct kv_survivor *s = (r)->survivors; s < (r)->survivors + (r)->survivor_count; s++)
/* NOLINTEND(bugprone-macro-parentheses) */

static inline void rescue__raise(uint64_t *to, uint64_t value)
{
	*to = value > *to ? value : *to;
}

/* Repeats @q while @s is busy. @reply may be NULL. */
int rescue__call(const struct kv_rescue *r, const struct kv_survivor *s, struct kv_rescue_request q,
		 struct buf *reply, struct msg *m);
/* Renews the remains and holdings of @q's group at its heir, and appends to @doubts. */
int rescue__examine_heir(struct kv_rescue *r, struct kv_rescue_request q, struct buf *doubts,
			 struct msg *m);
/* Does the log of @s help to complete that of the group's heir? */
bool rescue__is_witness(const struct kv_rescue *r, const struct kv_survivor *s, uint32_t group);
void rescue__keep_doubts(struct kv_rescue *r, struct slice all); /* those that a loss may affect */
int rescue__roll_call(struct kv_rescue *r, struct msg *m); /* finds roster and survivors anew */
int rescue__take_stock(struct kv_rescue *r, struct msg *m); /* the same, then examines and plans */
void rescue__reshape(const struct kv_rescue *r, struct kv_roster *next); /* as r->places say */

#endif
