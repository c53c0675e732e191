/* On a slow link, heartbeats and answers wait behind a large message. While its bytes arrive, the
 * timeouts for that node start over. No lease is promised or extended. */
#include "consensus/paxos_private.h"

#define SLOW_NS		(10 * NS_PER_S)
#define SLOW_TRICKLES	3u  /* of one message: fewer may be a pause of either process */

/* A rival would need the same large pages again, and would be interrupted in its turn. */
void paxos__await_candidate(struct paxos *p, paxos_ballot b)
{
	if (b != p->promised || p->leader != 0)
		return;
	CHECK(PAXOS_BALLOT_NODE(b) != p->cfg.self);
	CHECK(p->state != PAXOS_ST_LEADING);
	if (p->state != PAXOS_ST_FOLLOWER)
		paxos__follow(p);
	p->candidate_ns = u64_add(p->now_ns, 2 * p->cfg.timing.suspect_max);
	paxos__retry_election(p, 2 * p->cfg.timing.suspect_max);
}

static void ask_for_time(struct paxos *p, uint64_t until_ns)
{
	CHECK(p->ballot == p->promised);
	p->attempt_ns = p->catch_up_ns = until_ns;
	if (until_ns < u64_add(p->candidate_ns, p->cfg.timing.heartbeat))
		return;
	p->candidate_ns = until_ns;
	PAXOS_FOR_EACH_PEER(p, q) {
		struct paxos_message *m = paxos__send(p, PAXOS_PREVOTE, q->node);

		m->ballot = p->ballot;
		m->more = true;
	}
}

/* If much later messages of other groups have arrived, no heartbeat of this one is waiting. */
static void hear_leader(struct paxos *p, uint64_t send_ns)
{
	const struct paxos_timing *t = &p->cfg.timing;

	CHECK(p->state == PAXOS_ST_FOLLOWER || p->state == PAXOS_ST_PREVOTING);
	if (p->leader_heard_ns == 0 || send_ns > u64_add(p->ack_echo_ns, t->suspect_max))
		return;
	if (p->state == PAXOS_ST_PREVOTING)
		paxos__follow(p);
	if (p->now_ns < p->slow_ns) /* a full link drops packets */
		p->gap_mean_ns = u64_max(p->gap_mean_ns, t->suspect_max / 3);
	paxos__leader_heard(p);
	p->ack_due |= p->now_ns - p->acked_ns >= t->heartbeat;
}

void paxos__trickle(struct paxos *p, uint32_t node, uint64_t send_ns)
{
	struct paxos_peer *q = paxos__peer(p, node);
	uint64_t until_ns = u64_add(p->now_ns, 2 * p->cfg.timing.suspect_max);
	bool follows = p->state == PAXOS_ST_FOLLOWER || p->state == PAXOS_ST_PREVOTING;

	if (!q || p->cfg.dormant || !paxos__is_member(p) || paxos__is_halted(p))
		return;
	CHECK(q->node == node);
	q->trickles = q->trickles_ns == send_ns ? q->trickles + 1 : 0;
	q->trickles_ns = send_ns;
	if (q->trickles >= SLOW_TRICKLES)
		p->slow_ns = u64_add(p->now_ns, SLOW_NS);
	if (follows && p->leader == node)
		hear_leader(p, send_ns);
	if (send_ns > u64_add(q->send_ns, p->cfg.timing.suspect_max))
		return;
	q->heard_ns = p->now_ns;
	if (p->learn_first != 0)
		p->learn_ns = u64_max(p->learn_ns, u64_max(until_ns, follows ? p->slow_ns : 0));
	if (p->state == PAXOS_ST_LEADING) {
		q->ack_ns = q->progress_ns = p->now_ns;
	} else if (p->state == PAXOS_ST_CATCHING_UP ||
		   (p->state == PAXOS_ST_COLLECTING && !q->promised)) {
		q->ask_ns = until_ns;
		ask_for_time(p, until_ns);
	} else if (PAXOS_BALLOT_NODE(p->promised) == node) {
		paxos__await_candidate(p, p->promised);
	}
}
