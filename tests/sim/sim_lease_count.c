/* Counts the dangerous moments inside nodes and clients, whichever fault brought them about. */
#include "consensus/paxos_private.h"
#include "kv/client/client_internal.h"
#include "kv/lease/lessor_internal.h"
#include "tests/sim/faults/sim_lease_blows.h"
#include "tests/sim/sim_lease.h"
#include "tests/sim/workloads/sim_fs.h"
#include "txn/machine/tsm_internal.h"

#define LONG_NS (100 * NS_PER_MS)

uint64_t sim_sights[SIM_SIGHT_COUNT];

static struct {
	uint32_t leader;  /* the last one */
	uint64_t deposed; /* a ballot that ended with leases out, until its node is asked to vote */
} groups[GROUPS_MAX];

const char *sim_sight_text(enum sim_sight s)
{
	static const char *const texts[] = {
#define X(name, text) text,
		SIM_SIGHTS(X)
#undef X
	};

	return texts[s];
}

/* ---- reigns ---- */

static bool has_leases_out(uint32_t group, uint64_t ballot)
{
	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (h->groups[group].tenure.ballot == ballot && sim_holder_holds(h, group))
			return true;
	return false;
}

/* No lease outlasts the reign in between, but a holder's memory does. */
static bool is_remembered(uint32_t group, uint32_t node)
{
	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (PAXOS_BALLOT_NODE(h->groups[group].tenure.ballot) == node)
			return true;
	return false;
}

static void reign_begins(const struct paxos *p)
{
	uint32_t group = p->cfg.group, self = p->cfg.self;

	sim_sights[SIM_SIGHT_ALONE] += p->cfg.member_count == 1 && sim_lease_is_out(group);
	sim_sights[SIM_SIGHT_REELECTED] +=
		groups[group].leader != self && is_remembered(group, self);
	groups[group].leader = self;
	sim_lease_on_reign(p);
}

static bool asks_for_vote(const struct paxos_event *ev)
{
	return ev->kind == PAXOS_EV_MESSAGE &&
	       (ev->message->type == PAXOS_PREPARE || ev->message->type == PAXOS_PREVOTE);
}

void sim_sight_step(const struct paxos *p, const struct paxos_event *ev, uint64_t led)
{
	uint32_t group = p->cfg.group;
	uint64_t *deposed = &groups[group].deposed;
	bool leads = p->state == PAXOS_ST_LEADING;

	if (leads && !led)
		reign_begins(p);
	if (led && ev->kind == PAXOS_EV_HAND_OVER && p->cfg.member_count > 1)
		sim_sights[SIM_SIGHT_HAND_OVER] += has_leases_out(group, led);
	if (led && !leads && has_leases_out(group, led)) {
		sim_sights[SIM_SIGHT_DEPOSED]++;
		*deposed = led;
	}
	if (PAXOS_BALLOT_NODE(*deposed) == p->cfg.self && asks_for_vote(ev)) {
		sim_sights[SIM_SIGHT_VOTE_ASKED] += has_leases_out(group, *deposed);
		*deposed = 0;
	}
	if (p->state == PAXOS_ST_PROMISING)
		sim_blow_on_candidate(group);
}

/* ---- commands at the leader ---- */

static bool is_on_its_way(const struct kv_lessor *l, const struct grant *g)
{
	struct kv_tenure tenure = {l->cfg.ballot, g->holder->id};

	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (kv_tenure_cmp(h->groups[l->cfg.group].tenure, tenure) == 0)
			return g->told > h->groups[l->cfg.group].seen;
	return false;
}

static void count_crossing(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	bool crosses = false;
	uint64_t object;

	(void)client;
	for (uint32_t i = 0; i < count; i++) {
		if (!kv_lease_key(muts[i].key, &object))
			continue;
		for (struct grant *g = lessor__first(ctx, object); g; g = lessor__next(g))
			crosses |= is_on_its_way(ctx, g);
	}
	sim_sights[SIM_SIGHT_CROSSING] += crosses;
}

SIM_WRAP(bool, kv_lessor_admit,
	 (struct kv_lessor *l, struct kv_lessor_write *w, struct slice command, uint64_t conn,
	  const struct kv_leased *q, uint64_t now_ns))
{
	struct command c;

	if (__real_kv_lessor_admit(l, w, command, conn, q, now_ns))
		return true;
	CHECK(txn__command_decode(command, &c) == 0);
	sim_sights[SIM_SIGHT_RECALL]++;
	tsm_command_mutations(command, count_crossing, l);
	sim_fs_on_recall(c.id.client, c.id.sequence);
	if (c.kind == CMD_PREPARE)
		sim_blow_on_recall(c.coordinator);
	else if (c.part_count > 1)
		sim_blow_on_recall(c.parts[1].group);
	return false;
}

SIM_WRAP(void, kv_lessor_settle, (struct kv_lessor *l, struct kv_lessor_write *w, uint64_t slot))
{
	uint64_t now = sim_clock_mono(&sim_self()->machine->clock);

	if (slot && w->bars.len && now - w->since_ns >= LONG_NS)
		sim_sights[SIM_SIGHT_LONG_AT_LEADER] += sim_lease_is_out(l->cfg.group);
	__real_kv_lessor_settle(l, w, slot);
}

SIM_WRAP(void, kv_lessor_grant,
	 (struct kv_lessor *l, uint64_t conn, struct slice facts, uint64_t slot, uint64_t now_ns))
{
	__real_kv_lessor_grant(l, conn, facts, slot, now_ns);
	sim_sights[SIM_SIGHT_TABLE_FULL] += l->held_count + l->leaving_count >= lessor__limit(l);
}

/* ---- commands in the replicated queue: this one has got its locks ---- */

static void note_leasable(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	uint64_t object;

	(void)client;
	for (uint32_t i = 0; i < count; i++)
		*(bool *)ctx |= kv_lease_key(muts[i].key, &object);
}

static bool was_out_within(uint32_t group, uint64_t ns)
{
	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (h->groups[group].seen &&
		    h->groups[group].until_ns + ns > sim_clock_mono(&h->proc->machine->clock))
			return true;
	return false;
}

SIM_WRAP(void, txn__single_run, (struct tsm *t, struct tx *tx))
{
	uint64_t waited = tx->since_ns ? t->now_ns - tx->since_ns : 0;
	bool counts = false;

	if (t->leading && was_out_within(t->cfg.group, waited))
		tsm_command_mutations(tx->command.bytes, note_leasable, &counts);
	sim_sights[SIM_SIGHT_RELEASED] += counts;
	sim_sights[SIM_SIGHT_LONG_IN_LINE] += counts && waited >= LONG_NS;
	__real_txn__single_run(t, tx);
}

/* ---- reads of a holder ---- */

SIM_WRAP(int, kv__read,
	 (struct kv_client *c, const struct txn_mini *m, struct txn_part *parts, uint32_t n,
	  uint64_t deadline_ns, bool *starved, struct txn_result *r))
{
	int err = __real_kv__read(c, m, parts, n, deadline_ns, starved, r);
	uint64_t object;

	if (err || *starved || r->status || !c->leasing || m->read_count == 0)
		return err;
	sim_lease_check_versions(m, r);
	if (m->reads[0].kind == TXN_GET && kv_lease_key(m->reads[0].key, &object) &&
	    !sim_lease_is_true(m->reads[0].key, &r->reads[0].value))
		sim_sights[SIM_SIGHT_OVERTAKEN] += sim_lease_is_out(parts[0].group);
	return 0;
}
