/* From one set of members to the next (Lamport, Malkhi and Zhou, "Stoppable Paxos", 2008).
 *
 *   serving --paxos__change--> changing --grants are over--> stopping --chosen--> next epoch
 *                              grants nothing                serves nothing
 *
 * Every replica enters the next epoch in the step in which it learns that the STOP is chosen. */
#include <string.h>

#include "consensus/paxos_private.h"

/* ---- members ---- */

bool paxos__is_member(const struct paxos *p)
{
	return p->me != PAXOS_NO_MEMBER && !p->cfg.dormant;
}

static paxos_ballot first_ballot(const struct paxos *p, uint32_t node)
{
	CHECK(p->cfg.epoch > 1);
	return PAXOS_BALLOT(p->cfg.epoch << PAXOS_EPOCH_SHIFT, node);
}

void paxos__seat_members(struct paxos *p)
{
	CHECK(paxos__members_ok(p->cfg.members, p->cfg.member_count));
	memset(p->peers, 0, sizeof(p->peers));
	p->me = PAXOS_NO_MEMBER;
	p->quorum = p->cfg.member_count / 2 + 1;
	p->learn_source = 0;
	for (uint32_t i = 0; i < p->cfg.member_count; i++) {
		p->peers[i].node = p->cfg.members[i];
		if (p->cfg.members[i] == p->cfg.self)
			p->me = i;
	}
	CHECK(p->quorum * 2 > p->cfg.member_count);
	if (p->cfg.epoch > 1) /* elections begin behind the founder's round */
		paxos__note_round(p, first_ballot(p, p->cfg.self));
}

/* ---- entering ---- */

void paxos__epoch_set(struct paxos *p, const struct paxos_epoch *e)
{
	p->cfg.epoch = e->number;
	p->cfg.epoch_slot = e->slot;
	p->cfg.level = e->level;
	p->cfg.member_count = e->member_count;
	memcpy(p->cfg.members, e->members, sizeof(p->cfg.members));
	paxos__seat_members(p);
}

void paxos__epoch_switch(struct paxos *p, const struct paxos_epoch *e)
{
	uint64_t last = p->commit;

	CHECK(p->state == PAXOS_ST_FOLLOWER);
	CHECK(e->number > p->cfg.epoch && e->slot <= p->commit);
	p->stopped = false;
	paxos__epoch_set(p, e);
	while (last < p->window.last &&
	       paxos_ballot_epoch(paxos__slot(p, last + 1)->entry->ballot) >= e->number)
		last++;
	paxos__window_end(p, last);
	/* Nobody relies on a lease of that epoch any more. The silence after a start stays. */
	p->lease_ballot = p->handed = 0;
	p->leader = 0;
	p->stand_back_ns = 0;
}

/* Who is still in the old epoch asks back for the STOP; a founder sends again what came too early. */
static void announce(struct paxos *p, const struct paxos_config *old)
{
	PAXOS_FOR_EACH_PEER(p, q)
		paxos__send(p, PAXOS_LEARN_REQUEST, q->node)->first = p->commit + 1;
	for (uint32_t i = 0; i < old->member_count; i++) {
		if (old->members[i] != p->cfg.self && paxos__peer(p, old->members[i]) == NULL)
			paxos__send(p, PAXOS_LEARN_REQUEST, old->members[i])->first = p->commit + 1;
	}
}

static void enter(struct paxos *p, const struct paxos_epoch *e)
{
	struct paxos_config old = p->cfg;

	paxos__follow(p);
	paxos__epoch_switch(p, e);
	CHECK(p->window.last == p->commit);
	paxos__raise_promise(p, first_ballot(p, e->founder));
	paxos__rearm_election(p);
	p->cause = PAXOS_CAUSE_MEMBERS;
	announce(p, &old);
}

/* Nothing was accepted below the first round of an epoch, so its owner needs no phase 1. */
bool paxos__is_founding(const struct paxos *p)
{
	return p->cfg.epoch > 1 && p->ballot == first_ballot(p, p->cfg.self);
}

void paxos__epoch_settle(struct paxos *p)
{
	if (!p->stopped)
		return;
	CHECK(p->commit == p->next.slot);
	enter(p, &p->next);
	if (p->next.founder != p->cfg.self || p->next.founder_boot != p->boot)
		return;
	if (p->damaged)
		return;
	p->ballot = p->promised;
	p->state = PAXOS_ST_PROMISING;
	CHECK(paxos__is_founding(p));
}

/* ---- ending ---- */

int paxos__change(struct paxos *p, const struct paxos_epoch *next)
{
	if (!paxos__epoch_ok(next))
		return ERR_INVAL;
	if (!p->serving || next->number != p->cfg.epoch + 1)
		return ERR_NOT_LEADER;
	CHECK(p->state == PAXOS_ST_LEADING && !p->stopping);
	p->next = *next;
	p->changing = true;
	return 0;
}

/* A group of one member leads at once after a restart, while grants of the last process may run. */
static uint64_t grants_end_ns(const struct paxos *p)
{
	return u64_max(p->granted_ns, p->silent_ns);
}

void paxos__change_settle(struct paxos *p)
{
	struct buf data = BUF_INIT;

	if (!p->changing || p->now_ns < grants_end_ns(p))
		return;
	CHECK(p->state == PAXOS_ST_LEADING && !p->stopping);
	p->next.slot = p->window.last + 1;
	paxos_epoch_encode(&p->next, &data);
	/* Not beside a proposal of the driver, who is told one slot a step. */
	if (buf_ok(&data) && p->out.proposed_slot == 0 &&
	    paxos__propose(p, PAXOS_STOP, buf_slice(&data), NULL) == 0) {
		p->changing = p->serving = false;
		p->stopping = true;
	}
	buf_release(&data);
}

uint64_t paxos__change_deadline(const struct paxos *p)
{
	if (!p->changing)
		return UINT64_MAX;
	if (p->now_ns < grants_end_ns(p))
		return grants_end_ns(p);
	return u64_add(p->now_ns, p->cfg.timing.retransmit); /* it lacks memory, or room */
}

/* ---- without a state ---- */

/* Promise and accepted entries stay, so a replica that comes back has forgotten nothing. */
void paxos__retire(struct paxos *p)
{
	p->cfg.dormant = true;
	p->leader = 0;
	p->handed = 0;
	p->promise_held.due = false;
	paxos__follow(p);
	CHECK(p->election_ns == UINT64_MAX);
}

void paxos__on_new_state(struct paxos *p, const struct paxos_event *ev)
{
	const struct paxos_epoch *e = ev->epoch;
	uint64_t slot = ev->slot;
	bool wakes = p->cfg.dormant;

	CHECK(!wakes || slot >= p->applied);
	p->cfg.dormant = false;
	paxos__on_snapshot_installed(p, slot);
	if (ev->history != NULL && slot == p->applied)
		paxos_restore_history(p, buf_slice(ev->history), slot);
	if (p->damaged && e != NULL && e->number == p->cfg.epoch) { /* it may have had to guess */
		p->cfg.epoch_slot = e->slot;
		p->cfg.level = e->level;
		if (p->history.side == PAXOS_DISCARDED) { /* its own epoch may have had other members */
			p->leader = 0;
			paxos__epoch_set(p, e);
			paxos__follow(p);
		}
	}
	if (e != NULL && e->number > p->cfg.epoch)
		enter(p, e);
	else if (wakes)
		paxos__rearm_election(p);
}
