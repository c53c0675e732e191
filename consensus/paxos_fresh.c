/* How old the applied state is at most, by this replica's clock alone (README.md, "Freshness"). */
#include "base/random.h"
#include "consensus/paxos_private.h"

/* Random, so that an answer meant for an earlier process proves nothing to this one. */
static void ask_anew(struct paxos *p)
{
	p->fresh.challenge = (uint32_t)splitmix64(&p->fresh.rng) | 1;
	p->fresh.asked_ns = p->now_ns;
	p->fresh.slot = 0;
}

void paxos__fresh_reset(struct paxos *p)
{
	p->fresh.current_ns = 0;
	ask_anew(p);
}

bool paxos__knows_all_chosen(const struct paxos *p)
{
	return p->serving && paxos__lease_until(p) > p->now_ns;
}

void paxos__fresh_hear(struct paxos *p, const struct paxos_message *m)
{
	CHECK(m->type == PAXOS_ACCEPT);
	if (p->fresh.slot == 0 && m->echo_ns == p->fresh.challenge)
		p->fresh.slot = m->commit;
}

void paxos__fresh_settle(struct paxos *p)
{
	if (p->fresh.slot == 0 && paxos__knows_all_chosen(p)) {
		p->fresh.asked_ns = p->now_ns;
		p->fresh.slot = p->commit;
	}
	if (p->fresh.slot == 0 || p->applied < p->fresh.slot)
		return;
	CHECK(p->fresh.current_ns <= p->fresh.asked_ns);
	p->fresh.current_ns = p->fresh.asked_ns;
	ask_anew(p);
}

/* An eighth more covers a clock that is as slow as leases allow. */
uint64_t paxos_staleness_ns(const struct paxos *p, uint64_t now_ns)
{
	uint64_t age = u64_max(now_ns, p->now_ns) - p->fresh.current_ns;

	return p->fresh.current_ns == 0 ? UINT64_MAX : u64_add(age, age / 8);
}
