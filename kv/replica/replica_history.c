/* A replica's part in comparing histories (consensus/README.md, "Histories"). */
#include "kv/replica/replica_internal.h"

#define NOOP_SIZE_MAX 128u /* bytes, with its record */

static bool propose_noop(struct kv_replica *r, struct slice data, const struct kv_time *t)
{
	struct paxos_event ev = {.kind = PAXOS_EV_PROPOSE, .propose = {PAXOS_NOOP, data, NULL}};
	struct paxos_update up;

	return r->io->log_can_take(r->io_ctx, NOOP_SIZE_MAX) && kv__step(r, &ev, t, &up) == 0;
}

static uint64_t bit_of(uint32_t node)
{
	return 1ull << node % 64;
}

/* A leader that was resumed from an image of its memory holds no election, but loses its connections.
 * A peer that connects again and again without an answer costs no further nonce. */
void kv__history_peer(struct kv_replica *r, uint32_t node, bool up)
{
	r->nonce_due = r->serving && (r->nonce_due || !(r->reconnected & bit_of(node)));
	if (up)
		r->reconnected = r->serving ? r->reconnected | bit_of(node) : 0;
}

static bool propose_nonce(struct kv_replica *r, const struct kv_time *t)
{
	uint8_t bytes[PAXOS_NONCE_SIZE];
	struct slice nonce = paxos_nonce(r->paxos, bytes);

	r->nonce_due = nonce.len > 0 && !propose_noop(r, nonce, t);
	return !r->nonce_due;
}

void kv__history_before_entry(struct kv_replica *r, const struct kv_time *t)
{
	if (r->nonce_due)
		(void)propose_nonce(r, t);
}

static void renew_reign(struct kv_replica *r, const struct kv_time *t)
{
	if (propose_nonce(r, t))
		r->reconnected = 0;
}

/* A discarded copy can cut its log only at the front, so it needs a state beyond @slot. */
static void advance_beyond(struct kv_replica *r, uint64_t slot, const struct kv_time *t)
{
	struct paxos_status s;

	do
		paxos_status(r->paxos, t->mono_ns, &s);
	while (s.last <= slot && s.window_slots < PAXOS_WINDOW_SLOTS_MAX / 2 &&
	       propose_noop(r, (struct slice){0}, t));
}

void kv__history_hear(struct kv_replica *r, const struct paxos_message *m, const struct kv_time *t)
{
	if (!r->serving)
		return;
	if (m->type == PAXOS_ACCEPTED && (r->reconnected & bit_of(m->from)))
		renew_reign(r, t);
	else if (m->type == PAXOS_COMPARE && m->last)
		advance_beyond(r, m->last, t);
}

void kv_replica_compare(struct kv_replica *r, uint32_t node, const struct kv_time *t)
{
	struct paxos_update up;

	(void)kv__step(r, &(struct paxos_event){.kind = PAXOS_EV_COMPARE, .node = node}, t, &up);
}

void kv_replica_set_side(struct kv_replica *r, enum paxos_side side, uint64_t repair_floor)
{
	paxos_set_side(r->paxos, side);
	r->repair_floor = repair_floor;
}
