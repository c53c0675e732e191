#include "tests/sim/faults/sim_lease_blows.h"

#include "base/mem.h"
#include "kv/kv.h"
#include "kv/node/node_internal.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/sim_lease.h"
#include "tests/sim/workloads/sim_fs.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_internal.h"
#include "tests/sim/world/sim_net.h"

#define DRIFT_PPM 40000 /* two clocks so far apart stay within the margin of a tenth */

struct target {
	uint32_t group;
	struct sim_node *leader;
	struct sim_proc *holder; /* its lease of the group runs */
};

static uint64_t enabled; /* a bit for each blow */
static struct target last;
static enum { NO_TRAP, TRAP_CANDIDATE, TRAP_RECALL, TRAP_COMMIT } trap;
static uint64_t lose_news_until_ns;

static uint64_t about_a_lease(void)
{
	return sim_between(KV_LEASE_NS / 2, 2 * KV_LEASE_NS);
}

static void freeze(struct sim_proc *p, uint64_t ns)
{
	sim_fault_note(SIM_FAULT_PAUSE);
	sim_proc_pause(p, ns);
}

/* ---- links between a leader and a holder ---- */

static void *link_of(uint32_t from, uint32_t to)
{
	return (void *)(uintptr_t)(from * SIM_MACHINES_MAX + to);
}

static void link_mend(void *link)
{
	uint32_t from = (uintptr_t)link / SIM_MACHINES_MAX, to = (uintptr_t)link % SIM_MACHINES_MAX;

	sim_net_cut(from, to, false);
	sim_net_slow(from, to, 0);
}

static void link_break(void *link)
{
	sim_fault_note(SIM_FAULT_BREAK);
	sim_net_break((uintptr_t)link / SIM_MACHINES_MAX, (uintptr_t)link % SIM_MACHINES_MAX);
	link_mend(link);
}

static void cut(uint32_t from, uint32_t to, uint64_t ns, void (*end)(void *link))
{
	sim_fault_note(SIM_FAULT_ONE_WAY);
	sim_net_cut(from, to, true);
	sim_at(sim_now() + ns, end, link_of(from, to));
}

/* ---- leaders ---- */

static void freeze_leader(const struct target *t)
{
	sim_sights[SIM_SIGHT_FROZEN]++;
	freeze(t->leader->proc, about_a_lease());
}

static void isolate_leader(const struct target *t)
{
	sim_sights[SIM_SIGHT_ISOLATED] += sim_cluster.cfg.nodes > 1;
	sim_attack_cut(t->leader->id, true, sim_chance(700000), 2 * about_a_lease());
}

static void kill_leader(const struct target *t)
{
	sim_sights[SIM_SIGHT_KILLED]++;
	sim_attack_kill(t->leader->id, sim_between(NS_PER_MS, KV_LEASE_NS / 4));
}

/* The leader sleeps until a follower has promised itself a higher ballot. Then that one sleeps, and
 * the leader renews its lease with the others, and grants, until the candidate rejects it. */
static void depose_leader(const struct target *t)
{
	sim_sights[SIM_SIGHT_FROZEN]++;
	freeze(t->leader->proc, 2 * KV_LEASE_NS);
	trap = TRAP_CANDIDATE;
}

void sim_blow_on_candidate(uint32_t group)
{
	if (trap != TRAP_CANDIDATE || group != last.group || !last.leader->proc ||
	    last.leader->proc == sim_self())
		return;
	trap = NO_TRAP;
	freeze(sim_self(), sim_between(10 * NS_PER_MS, KV_LEASE_NS / 2));
	sim_proc_resume(last.leader->proc);
}

static void hand_over_here(struct sim_item *i)
{
	const struct sim_node *n = sim_self()->user;
	struct kv_time now;

	mem_free(i);
	if (sim_cluster_leader(last.group) != n->id)
		return;
	now = kv__now(n->kv);
	kv_replica_hand_over(n->kv->groups[last.group]->replica, &now);
	kv__touch(n->kv->groups[last.group]);
}

static void hand_over_now(void *ctx)
{
	uint32_t leader = sim_cluster_leader(last.group);
	struct sim_item item = {.run = hand_over_here};

	(void)ctx;
	if (enabled && leader)
		sim__loop_post(sim_cluster.nodes[leader].loop, mem_must_dup(&item, sizeof(item)),
			       sim_now());
}

/* The second one mostly goes back to the first leader. A holder may sleep through both. */
static void hand_over_twice(const struct target *t)
{
	hand_over_now(NULL);
	sim_at(sim_now() + KV_LEASE_NS + sim_below(KV_LEASE_NS / 2), hand_over_now, NULL);
	if (sim_chance(500000))
		freeze(t->holder, 3 * KV_LEASE_NS);
}

/* Much time passes between a proposal and its application, and locks are held for long. */
static void slow_disks(const struct target *t)
{
	(void)t;
	sim_fault_note(SIM_FAULT_SLOW_DISK);
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		struct sim_disk_faults *f = sim_disk_faults(sim_cluster.nodes[i].machine.disk);

		f->slow_until_ns = sim_now() + 2 * KV_LEASE_NS;
		f->slow_ns = sim_between(20 * NS_PER_MS, KV_LEASE_NS);
	}
}

/* ---- two-phase commit ---- */

static void stop_partner(const struct target *t)
{
	(void)t;
	trap = TRAP_RECALL;
}

void sim_blow_on_recall(uint32_t partner)
{
	uint32_t leader = trap == TRAP_RECALL ? sim_cluster_leader(partner) : 0;

	if (!leader || leader == sim_self()->machine->id || !sim_nemesis_has_room())
		return;
	trap = NO_TRAP;
	sim_sights[SIM_SIGHT_PARTNER_DOWN]++;
	if (sim_chance(300000))
		sim_attack_kill(leader, about_a_lease());
	else
		freeze(sim_cluster.nodes[leader].proc, about_a_lease());
}

static void lose_reply(const struct target *t)
{
	(void)t;
	trap = TRAP_COMMIT;
}

void sim_blow_on_commit(uint64_t client, uint32_t group)
{
	uint32_t here = sim_self()->machine->id;

	if (trap != TRAP_COMMIT || sim_cluster_leader(group) != here)
		return;
	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h)) {
		if (kv_client_id(h->client) != client || !sim_lease_is_out(group))
			continue;
		trap = NO_TRAP;
		sim_sights[SIM_SIGHT_REPLY_LOST]++;
		cut(here, h->proc->machine->id, about_a_lease() / 2, link_break);
	}
}

/* ---- holders ---- */

static void freeze_holder(const struct target *t)
{
	sim_sights[SIM_SIGHT_HOLDER_AWAY]++;
	freeze(t->holder, about_a_lease());
	if (sim_chance(20000))
		sim_fs_kill_one();
}

static void cut_holder(const struct target *t)
{
	uint32_t ends[2] = {t->leader->id, t->holder->machine->id};
	bool acks = sim_chance(300000);

	sim_sights[SIM_SIGHT_HOLDER_AWAY]++;
	cut(ends[acks], ends[!acks], about_a_lease(), sim_chance(500000) ? link_mend : link_break);
}

static void disconnect_holder(const struct target *t)
{
	sim_sights[SIM_SIGHT_HOLDER_AWAY]++;
	link_break(link_of(t->leader->id, t->holder->machine->id));
}

static void delay_news(const struct target *t)
{
	uint32_t from = t->leader->id, to = t->holder->machine->id;

	sim_fault_note(SIM_FAULT_SLOW_LINK);
	sim_net_slow(from, to, sim_between(10 * NS_PER_MS, KV_LEASE_NS + KV_LEASE_NS / 2));
	sim_at(sim_now() + about_a_lease(), link_mend, link_of(from, to));
}

static void lose_news(const struct target *t)
{
	(void)t;
	lose_news_until_ns = sim_now() + about_a_lease();
}

SIM_WRAP(void, kv__send_news, (void *ctx, uint64_t id, struct slice news))
{
	if (sim_now() < lose_news_until_ns && sim_chance(400000))
		sim_sights[SIM_SIGHT_NEWS_LOST] += sim_lease_any_out();
	else
		__real_kv__send_news(ctx, id, news);
}

/* ---- clocks ---- */

static int64_t some_jump(void)
{
	return (int64_t)sim_below(20 * NS_PER_S) - (int64_t)(10 * NS_PER_S);
}

/* A holder's monotonic clock may jump, as after a suspend. The rates are the worst allowed. */
static void jump_clocks(const struct target *t)
{
	struct sim_clock *leader = &t->leader->machine.clock, *holder = &t->holder->machine->clock;
	int64_t mono = (int64_t)sim_below(KV_LEASE_NS);

	sim_sights[SIM_SIGHT_CLOCK]++;
	sim_fault_note(SIM_FAULT_CLOCK_JUMP);
	sim_clock_jump(leader, 0, some_jump());
	sim_clock_jump(holder, mono, some_jump());
	sim_clock_set_rate(leader, DRIFT_PPM);
	sim_clock_set_rate(holder, -DRIFT_PPM);
}

/* ---- which ---- */

#define BLOW(fn)                                                                                   \
	{                                                                                          \
#fn, fn                                                                            \
	}

static const struct {
	const char *name;
	void (*strike)(const struct target *t);
} blows[] = {
	BLOW(freeze_leader),   BLOW(isolate_leader), BLOW(kill_leader),	      BLOW(depose_leader),
	BLOW(hand_over_twice), BLOW(slow_disks),     BLOW(stop_partner),      BLOW(lose_reply),
	BLOW(freeze_holder),   BLOW(cut_holder),     BLOW(disconnect_holder), BLOW(delay_news),
	BLOW(lose_news),       BLOW(jump_clocks),
};

static struct sim_proc *some_holder(uint32_t group)
{
	struct sim_proc *p = NULL;
	uint64_t n = 0;

	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (sim_holder_holds(h, group) && sim_below(++n) == 0)
			p = h->proc;
	return p;
}

void sim_blow(uint32_t group)
{
	uint64_t i = sim_below(sizeof(blows) / sizeof(blows[0]));
	uint32_t leader = sim_cluster_leader(group);
	struct sim_proc *holder = some_holder(group);

	if (!(enabled >> i & 1) || !leader || !holder || !sim_nemesis_has_room())
		return;
	last = (struct target){group, &sim_cluster.nodes[leader], holder};
	sim_trace("blow: %s; group %u, node %u, %s", blows[i].name, group, leader, holder->name);
	blows[i].strike(&last);
}

void sim_blow_stall(void)
{
	if (!enabled || !sim_nemesis_has_room())
		return;
	stop_partner(NULL);
	if (sim_chance(300000))
		slow_disks(NULL);
}

void sim_blows_start(void)
{
	enabled = sim_random();
	enabled |= sim_random();
}

void sim_blows_stop(void)
{
	enabled = 0;
	trap = NO_TRAP;
}
