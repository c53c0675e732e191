/* A replica during a rescue (rescue-protocol.md). While halted, it hears no message and has no timer.
 * The rescue reads its log, as phase 1 would, and then dictates which entries count as chosen. */
#include "consensus/paxos_private.h"

bool paxos__is_halted(const struct paxos *p)
{
	return p->cfg.epoch < p->halted_below;
}

void paxos__halt(struct paxos *p, uint64_t below)
{
	bool was_halted = paxos__is_halted(p);

	p->halted_below = below;
	if (!was_halted && !paxos__is_halted(p))
		return;
	p->leader = 0;
	p->leader_commit = p->handed = 0;
	p->promise_held.due = false;
	paxos__follow(p);
}

void paxos__halted_settle(struct paxos *p)
{
	CHECK(p->state == PAXOS_ST_FOLLOWER);
	CHECK(!p->stopped);
	paxos__advance_match(p);
	paxos__emit_committed(p);
	paxos__window_trim(p);
}

int paxos__dictate(struct paxos *p, struct paxos_entry *e)
{
	if (!paxos__is_halted(p) || p->cfg.dormant || e->slot != p->commit + 1 ||
	    paxos_ballot_epoch(e->ballot) != p->cfg.epoch)
		return ERR_INVAL;
	if (p->commit > p->applied && paxos__backlog_full(p))
		return ERR_BUSY;
	paxos__learn_entry(p, e);
	paxos__epoch_settle(p);
	paxos__follow(p); /* even if a STOP names it as founder */
	CHECK(p->commit == e->slot);
	return 0;
}

int paxos_read_entry(struct paxos *p, uint64_t slot, struct paxos_entry **out)
{
	if (slot < p->log_start || slot > p->window.last)
		return ERR_NOT_FOUND;
	return paxos__load_entry(p, slot, out);
}

void paxos_tail(struct paxos *p, struct paxos_tail *out)
{
	*out = (struct paxos_tail){.chosen = u64_max(p->commit, p->leader_commit)};
	for (uint64_t slot = p->commit + 1; slot <= p->window.last; slot++) {
		const struct paxos_entry *e = paxos__slot(p, slot)->entry;

		out->clock_ns = u64_max(out->clock_ns, e->clock_ns);
		if (paxos_entry_stops(e, p->cfg.epoch, &out->next))
			break;
	}
}
