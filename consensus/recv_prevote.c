#include "consensus/paxos_private.h"

/* The candidate would serve only after it has applied its backlog. This replica refuses it for a
 * limited time, because it may be unable to reach a majority itself. */
static bool refuses_lag(struct paxos *p, const struct paxos_message *m)
{
	CHECK(!p->damaged);
	if (u64_add(m->applied, PAXOS_LAG_SLOTS) >= p->applied)
		return false;
	if (p->choosy_ns == 0)
		p->choosy_ns = u64_add(p->now_ns, p->cfg.timing.suspect_max);
	CHECK(p->choosy_ns > 0);
	return p->now_ns < p->choosy_ns;
}

/* Would it be promised now? 0, or when to ask again. */
static uint64_t objection(struct paxos *p, const struct paxos_message *m)
{
	uint64_t bar = paxos__lease_bar(p, m->from, 0);
	uint64_t alive;

	if (bar == 0 && p->leader != m->from && paxos__leader_alive(p, &alive))
		bar = alive;
	if (bar == 0 && p->leader == 0 && p->now_ns < p->candidate_ns &&
	    PAXOS_BALLOT_NODE(p->promised) != m->from)
		bar = p->candidate_ns - p->now_ns;
	if (bar != 0 || p->now_ns < p->stand_back_ns || p->damaged)
		return bar;
	/* It would have to fetch a snapshot while nobody leads; this replica can lead at once. */
	if (m->commit + 1 < p->log_start)
		return p->cfg.timing.suspect_max;
	return refuses_lag(p, m) ? p->cfg.timing.retransmit : 0;
}

int paxos__recv_prevote(struct paxos *p, struct paxos_peer *q, const struct paxos_message *m)
{
	uint64_t span = objection(p, m);
	struct paxos_message *r = paxos__send(p, PAXOS_PREVOTE_REPLY, q->node);

	CHECK(q->node == m->from);
	CHECK(PAXOS_BALLOT_NODE(m->ballot) == m->from);
	r->ballot = m->ballot;
	r->promised = p->promised;
	r->ok = m->ballot >= p->promised && span == 0;
	r->span_ns = span;
	return 0;
}
