/* Replicas that are not members of one epoch exchange only chosen entries: a learner and a member, or
 * two of different epochs. Nobody streams to such a replica. It asks for page after page. */
#include "consensus/paxos_private.h"

static void pull(struct paxos *p, uint32_t node)
{
	if (p->now_ns < p->pull.again_ns && p->commit == p->pull.commit)
		return;
	if (p->commit != p->pull.commit)
		p->pull.refusals = 0;
	paxos__send(p, PAXOS_LEARN_REQUEST, node)->first = p->commit + 1;
	if (p->pull.ahead != 0 && p->pull.ahead != node) /* the members may all have retired */
		paxos__send(p, PAXOS_LEARN_REQUEST, p->pull.ahead)->first = p->commit + 1;
	p->pull.ahead = 0;
	p->pull.commit = p->commit;
	p->pull.again_ns = u64_add(p->now_ns, p->cfg.timing.retransmit);
}

/* A learner asks the members in turn. That also tells them of its epoch, if they have missed it. */
void paxos__learner_settle(struct paxos *p)
{
	if (paxos__is_member(p) || p->now_ns < p->pull.again_ns)
		return;
	CHECK(p->state == PAXOS_ST_FOLLOWER);
	pull(p, p->cfg.members[p->pull.turn++ % p->cfg.member_count]);
}

/* A snapshot is expensive: a learner first looks for a member with a longer log. */
static bool others_may_have_it(struct paxos *p, const struct paxos_message *m)
{
	return !paxos__is_member(p) && m->count == 0 && m->log_start > p->commit + 1 &&
	       ++p->pull.refusals < p->cfg.member_count;
}

static int take_or_answer(struct paxos *p, const struct paxos_message *m)
{
	struct paxos_peer sender = {.node = m->from};
	uint64_t sent;

	if (m->type == PAXOS_LEARN)
		return others_may_have_it(p, m) ? 0 : paxos__recv_learn(p, &sender, m);
	if (m->type == PAXOS_LEARN_REQUEST && m->first > 0)
		return paxos__learn_page(p, &sender, m->first, &sent);
	if (m->epoch < p->cfg.epoch) /* "over": it will ask for the entries */
		paxos__send(p, PAXOS_LEARN, m->from);
	else if (m->epoch == p->cfg.epoch)
		p->dropped++;
	return 0;
}

int paxos__recv_foreign(struct paxos *p, const struct paxos_message *m)
{
	uint64_t commit = p->commit;
	int err;

	CHECK(!p->cfg.dormant);
	if (m->epoch == 1 && p->cfg.epoch == 1) { /* it has no learners */
		p->dropped++;
		return 0;
	}
	if (m->epoch > p->cfg.epoch && p->state != PAXOS_ST_FOLLOWER)
		paxos__follow(p);
	err = take_or_answer(p, m);
	if (err != 0)
		return err;
	if (m->epoch > p->cfg.epoch)
		p->pull.ahead = m->from;
	if (m->epoch > p->cfg.epoch && m->type == PAXOS_LEARN_REQUEST)
		p->pull.again_ns = 0; /* news of a STOP: the group may be waiting for this replica */
	if (m->epoch > p->cfg.epoch || (!paxos__is_member(p) && p->commit > commit))
		pull(p, m->from);
	return 0;
}
