/* Phase 1 for each slot, as in Paxos without a stable leader (cfg.prepare_each). It exists to
 * measure what the stable leader saves: for each slot a PREPARE, a promise on a majority's disks,
 * and a PROMISE. Safety does not rest on it: the reign's own phase 1 covers all slots, so these
 * promises have nothing to report.
 *
 * One slot is in phase 1 at a time, beside phase 2 of the slots before it. */
#include "consensus/paxos_private.h"

static bool under_way(const struct paxos *p)
{
	return p->state == PAXOS_ST_LEADING && p->each_slot.ballot == p->ballot &&
	       p->each_slot.slot == p->window.last + 1;
}

void paxos__each_slot_begin(struct paxos *p)
{
	CHECK(p->cfg.prepare_each);
	if (p->state != PAXOS_ST_LEADING || under_way(p))
		return;
	p->each_slot.ballot = p->ballot;
	p->each_slot.slot = p->window.last + 1;
	p->each_slot.seq = paxos__persist_promise(p, p->ballot);
	PAXOS_FOR_EACH_PEER(p, q) {
		q->promised = false;
		q->promise_next = p->each_slot.slot;
		paxos__prepare_ask(p, q);
	}
	CHECK(under_way(p));
}

/* A repeated PREPARE writes no second record: on a slow disk the answer would never leave. */
void paxos__each_slot_promise(struct paxos *p, const struct paxos_message *m)
{
	CHECK(m->ballot == p->promised);
	if (!p->cfg.prepare_each ||
	    (p->each_slot.ballot == m->ballot && p->each_slot.slot >= m->first))
		return;
	p->each_slot.ballot = m->ballot;
	p->each_slot.slot = m->first;
	p->each_slot.seq = paxos__persist_promise(p, m->ballot);
}

void paxos__each_slot_promised(struct paxos *p, struct paxos_peer *q, const struct paxos_message *m)
{
	CHECK(q->node == m->from);
	if (under_way(p) && m->ballot == p->ballot && m->page == p->each_slot.slot)
		q->promised = true;
}

/* Heartbeats give the ticks: a lost PREPARE needs no deadline of its own. */
void paxos__each_slot_tick(struct paxos *p)
{
	if (!under_way(p))
		return;
	PAXOS_FOR_EACH_PEER(p, q) {
		if (!q->promised && q->ask_ns <= p->now_ns)
			paxos__prepare_ask(p, q);
	}
}

bool paxos_slot_prepared(const struct paxos *p)
{
	uint32_t promises = p->each_slot.seq <= p->persisted;

	if (!p->cfg.prepare_each)
		return true;
	if (!under_way(p))
		return false;
	PAXOS_FOR_EACH_PEER_CONST(p, q)
		promises += q->promised;
	CHECK(promises <= p->cfg.member_count);
	return promises >= p->quorum;
}
