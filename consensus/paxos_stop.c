/* The content of a STOP: number, slot, level, founder, its boot, the members. */
#include "consensus/paxos_private.h"

uint64_t paxos_ballot_epoch(paxos_ballot b)
{
	return u64_max(PAXOS_BALLOT_ROUND(b) >> PAXOS_EPOCH_SHIFT, 1);
}

bool paxos__members_ok(const uint32_t *members, uint32_t count)
{
	if (count != 1 && count != 3 && count != 5)
		return false;
	for (uint32_t i = 0; i < count; i++) {
		if (members[i] == 0 || members[i] >= NODES_MAX)
			return false;
		for (uint32_t j = 0; j < i; j++) {
			if (members[i] == members[j])
				return false;
		}
	}
	return true;
}

bool paxos__epoch_ok(const struct paxos_epoch *e)
{
	bool has_founder = false;

	if (e->number == 0 || e->number > PAXOS_EPOCH_MAX ||
	    !paxos__members_ok(e->members, e->member_count))
		return false;
	for (uint32_t i = 0; i < e->member_count; i++)
		has_founder = has_founder || e->members[i] == e->founder;
	return has_founder;
}

void paxos_epoch_encode(const struct paxos_epoch *e, struct buf *out)
{
	CHECK(paxos__epoch_ok(e));
	enc_u64(out, e->number);
	enc_u64(out, e->slot);
	enc_u64(out, e->level);
	enc_u64(out, e->founder);
	enc_u64(out, e->founder_boot);
	enc_u64(out, e->member_count);
	for (uint32_t i = 0; i < e->member_count; i++)
		enc_u64(out, e->members[i]);
}

int paxos_epoch_decode(struct slice in, struct paxos_epoch *out)
{
	struct paxos_epoch e = {0};
	struct dec d;

	dec_init(&d, in);
	e.number = dec_u64(&d);
	e.slot = dec_u64_max(&d, PAXOS_SLOT_MAX);
	e.level = dec_u32(&d);
	e.founder = dec_u32(&d);
	e.founder_boot = dec_u64(&d);
	e.member_count = dec_count(&d, GROUP_REPLICAS_MAX);
	for (uint32_t i = 0; i < e.member_count; i++)
		e.members[i] = dec_u32(&d);
	if (dec_end(&d) != 0 || !paxos__epoch_ok(&e))
		return ERR_PROTO;
	*out = e;
	return 0;
}

bool paxos_entry_stops(const struct paxos_entry *e, uint64_t number, struct paxos_epoch *next)
{
	struct paxos_epoch named;

	if (e->kind != PAXOS_STOP || paxos_epoch_decode(slice_of(e->data, e->len), &named) != 0)
		return false;
	if (named.number != number + 1 || named.slot != e->slot)
		return false;
	*next = named;
	return true;
}
