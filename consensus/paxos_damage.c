/* A replica whose state is damaged. Its promise and its log are sound, so it stays an acceptor: two
 * damaged replicas and a sound one are still a majority. It holds the chosen entries back, as far as its
 * backlog allows, and does not lead. */
#include "consensus/paxos_private.h"

void paxos__damaged(struct paxos *p)
{
	p->damaged = true;
	if (p->now_ns >= p->granted_ns) /* else the followers wait for the grants to end */
		paxos__hand_over(p);
	if (p->state != PAXOS_ST_FOLLOWER)
		paxos__follow(p);
	p->election_ns = UINT64_MAX;
}

void paxos__resume(struct paxos *p, uint64_t slot)
{
	CHECK(p->damaged && p->state == PAXOS_ST_FOLLOWER);
	CHECK(slot >= p->applied && slot <= p->emitted);
	p->damaged = false;
	p->emitted = slot;
	if (p->leader_heard_ns > 0)
		paxos__retry_election(p, paxos__suspect_after(p));
	else
		paxos__rearm_election(p);
}

void paxos_restore_damaged(struct paxos *p, const struct paxos_epoch *e)
{
	CHECK(!p->started);
	p->damaged = true;
	p->cfg.dormant = false;
	paxos__epoch_set(p, e);
}
