/* What a rescue (rescue-protocol.md) needs of the state machine, beside ordinary commands. */
#include "base/u64.h"
#include "txn/machine/tsm_internal.h"

uint64_t tsm_clock(const struct tsm *t)
{
	return t->last;
}

void tsm_clock_leap(struct tsm *t, uint64_t ns)
{
	CHECK(t->in_entry);
	txn__stamp_raise(t, t->last + ns);
}

void tsm_unfinished(const struct tsm *t, tsm_unfinished_fn *fn, void *ctx)
{
	CHECK(!t->in_entry);
	for (const struct coord *c = t->coords; c; c = c->hh.next) {
		struct tsm_unfinished u = {c->id.client, c->id.sequence,
					   .committed = c->state == COORD_COMMITTED};

		for (uint32_t i = 1; !c->lock_only && i < c->part_count; i++) {
			u.other = c->parts[i].group;
			if (c->parts[i].writes || c->stages) /* a lost vote aborts that one */
				fn(ctx, &u);
		}
	}
	for (const struct tx *tx = t->txs; tx; tx = tx->hh.next)
		if (tx->role == TX_PARTICIPANT && tx->writes)
			fn(ctx, &(struct tsm_unfinished){tx->id.client, tx->id.sequence, tx->coordinator,
							 false});
	for (const struct share *s = t->shares; s; s = s->hh.next)
		if (s->state != SHARE_ABORTED)
			fn(ctx, &(struct tsm_unfinished){s->id.client, s->id.sequence, TSM_LARGE_GROUP,
							 s->state == SHARE_COMMITTED});
	for (const struct outcome *o = t->outcomes; o; o = o->hh.next)
		fn(ctx, &(struct tsm_unfinished){o->id.client, o->id.sequence, o->coordinator, true});
}

uint32_t tsm_groups_needed(const struct tsm *t)
{
	uint64_t last = 0;

	for (const struct coord *c = t->coords; c; c = c->hh.next)
		for (uint32_t i = 0; i < c->part_count; i++)
			last = u64_max(last, c->parts[i].group);
	for (const struct tx *tx = t->txs; tx; tx = tx->hh.next)
		last = u64_max(last, tx->coordinator);
	for (const struct outcome *o = t->outcomes; o; o = o->hh.next)
		last = u64_max(last, o->coordinator);
	return (uint32_t)u64_min(last + 1, GROUPS_MAX);
}
