/* The admins, and the blows at their snapshots. Each admin has a few names of his own. */
#include <inttypes.h>

#include "kv/catalog/snap_internal.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/workloads/sim_fs_internal.h"
#include "tests/sim/workloads/sim_snaps_internal.h"

#define ADMINS	   2u
#define NAMES	   4u
#define RETRY_NS   (100 * NS_PER_MS)
#define SESSION_NS (8 * NS_PER_S)
#define HOUR_NS	   (3600 * NS_PER_S)

struct snaps_world snaps;
static struct snaps_admin admins[ADMINS];
static struct {
	bool busy, schedules;
	uint64_t think_ns;
	uint32_t blow_ppm;
} plan;

/* ---- calls ---- */

void snaps__must_be_outage(int err, const char *what)
{
	if (err && !fsim__is_outage(err))
		sim_violation("snapshots: %s: %s", what, err_text(err));
}

void snaps__connect(struct snaps_admin *a)
{
	struct kv_client_config cfg = {.endpoints = sim_cluster.endpoints,
				       .transport = a->env.transport,
				       .env = loop_env(a->env.loop),
				       .fibers = loop_fibers(a->env.loop),
				       .timeout_ns = sim_between(2, 10) * NS_PER_S,
				       .connect_timeout_ns = 5 * NS_PER_S,
				       .session = true,
				       .session_ns = SESSION_NS};
	struct msg m;

	while (kv_client_open(&cfg, &a->kv, &m) != 0)
		fiber_sleep(RETRY_NS);
}

struct snaps_known *snaps__known(const struct kv_snap *s)
{
	struct snaps_known *k;

	for (size_t i = 0; i < snaps.known_count; i++)
		if (snaps.known[i]->snap.id == s->id)
			return snaps.known[i];
	k = mem_must_alloc(sizeof(*k));
	k->snap = *s;
	k->to_ns = sim_now();
	snaps.known = mem_must_realloc(snaps.known,
				       (snaps.known_count + 1) * sizeof(struct snaps_known *));
	snaps.known[snaps.known_count++] = k;
	if (kv_snap_is_scheduled(s))
		sim_fault_note(SIM_FAULT_SNAP_SCHEDULED);
	return k;
}

int snaps__create(struct snaps_admin *a, const char *name, bool temporary, struct snaps_known **out)
{
	struct kv_snap_request q = {.name = name, .temporary = temporary};
	uint64_t begin = sim_now();
	struct msg m = {""};
	struct kv_snap s = {0};
	int err = kv_snap_create(a->kv, &q, &s, &m);

	sim_trace("snapshot %s, %" PRIx64 ": %s", name, s.id, err ? m.text : "taken");
	if (err == ERR_LEVEL || err == ERR_EXISTS)
		return err;
	if (err != ERR_STALE || !sim_rescue_forked)
		snaps__must_be_outage(err, "create");
	if (err) {
		sim_fault_note(SIM_FAULT_SNAP_FAILED);
		return err;
	}
	sim_fault_note(plan.busy ? SIM_FAULT_SNAP_TAKEN : SIM_FAULT_SNAP_CALM);
	*out = snaps__known(&s);
	(*out)->from_ns = begin;
	/* The dead may take one when they return. */
	(*out)->kept = !sim_rescue_forked || KV_CLUSTER_NUMBER(s.id) > 0;
	return 0;
}

int snaps__drop(struct snaps_admin *a, const char *name)
{
	size_t count = snaps.known_count;
	struct msg m = {""};
	int err;

	for (size_t i = 0; i < count; i++)
		snaps.known[i]->kept &= strcmp(snaps.known[i]->snap.name, name) != 0;
	err = kv_snap_drop(a->kv, name, &m);
	sim_trace("snapshot %s: %s", name, err ? m.text : "dropped");
	if (err && err != ERR_NOT_FOUND) {
		snaps__must_be_outage(err, "drop");
		return err;
	}
	for (size_t i = 0; i < count && !sim_rescue_forked; i++) {
		struct snaps_known *k = snaps.known[i];

		k->dropped |= strcmp(k->snap.name, name) == 0;
		if (k->dropped && sim_moments_group_with(k->snap.id))
			sim_violation("snapshot %s is dropped, and group %u has it", k->snap.name,
				      sim_moments_group_with(k->snap.id));
	}
	if (!err)
		sim_fault_note(SIM_FAULT_SNAP_DROPPED);
	return 0;
}

int snaps__list(struct snaps_admin *a, struct kv_snaps *out)
{
	struct msg m;
	int err = kv_snaps_list(a->kv, out, &m);

	snaps__must_be_outage(err, "list");
	for (uint32_t i = 0; !err && i < out->count; i++) {
		if (out->items[i].state == KV_SNAP_READY)
			(void)snaps__known(&out->items[i]);
		if (out->items[i].state == KV_SNAP_BROKEN && !sim_rescue_forked)
			sim_violation("snapshot %s is broken without a rescue", out->items[i].name);
	}
	return err;
}

const struct kv_snap *snaps__listed(const struct kv_snaps *l, uint64_t id)
{
	for (uint32_t i = 0; i < l->count; i++)
		if (l->items[i].id == id)
			return &l->items[i];
	return NULL;
}

/* ---- an admin's day ---- */

static void take_one(struct snaps_admin *a, const char *name)
{
	struct snaps_known *k;
	int err = snaps__create(a, name, sim_chance(200000), &k);

	if (err == ERR_EXISTS)
		(void)snaps__drop(a, name);
	if (!err && sim_chance(500000))
		(void)snaps__read_all(a, k);
}

/* The other state is empty if no second snapshot is at hand. */
static void query(struct snaps_admin *a, struct snaps_known *k)
{
	static const struct snaps_known empty;
	const struct snaps_known *other = &empty;
	int err;

	for (size_t i = 0; i < snaps.known_count; i++)
		if (snaps.known[i] != k && snaps.known[i]->is_read && !snaps.known[i]->dropped &&
		    sim_chance(600000))
			other = snaps.known[i];
	if (sim_chance(200000))
		err = snaps__digest(a->kv, k);
	else if (sim_chance(500000))
		err = snaps__compare(a->kv, k, other);
	else
		err = snaps__compare(a->kv, other, k);
	if (err != ERR_STALE)
		snaps__must_be_outage(err, "query");
}

static void read_one(struct snaps_admin *a)
{
	size_t n = snaps.known_count, recent = n < 10 ? n : 10;
	struct snaps_known *k = n ? snaps.known[n - 1 - sim_below(recent)] : NULL;

	if (k && k->is_read && sim_chance(800000))
		(void)snaps__read_some(a, k);
	else if (k)
		(void)snaps__read_all(a, k);
	if (k && k->is_read)
		query(a, k);
}

static void look_around(struct snaps_admin *a)
{
	struct kv_snaps l;
	struct msg m;

	if (snaps__list(a, &l) != 0)
		return;
	snaps__must_be_outage(kv_snaps_measure(a->kv, &l, &m), "measure");
	kv_snaps_release(&l);
}

static void pass_an_hour(void *ctx)
{
	(void)ctx;
	sim_trace("wall clocks jump by an hour");
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		sim_clock_jump(&sim_cluster.nodes[i].machine.clock, 0, (int64_t)HOUR_NS);
}

static void set_schedule(struct snaps_admin *a)
{
	struct kv_snap_schedule s = {.hourly = (uint32_t)sim_below(3),
				     .daily = (uint32_t)sim_below(2)};
	struct msg m;
	int err = sim_chance(300000) ? kv_snaps_schedule(a->kv, s, &m) : 0;

	if (err != ERR_LEVEL)
		snaps__must_be_outage(err, "schedule");
	if (!err && plan.busy)
		sim_at(sim_now(), pass_an_hour, NULL);
}

static void work(struct sim_client_env *e)
{
	struct snaps_admin *a = container_of(e, struct snaps_admin, env);
	char name[32];

	snaps__connect(a);
	while (plan.busy && !sim_chance(20000)) {
		uint64_t kind = sim_below(10), n = sim_below(NAMES);

		n += sim_rescue_forked && sim_chance(950000) ? NAMES : 0; /* the old ones stay */
		snprintf(name, sizeof(name), "m%u-%" PRIu64, a->machine.id, n);
		if (kind < 4)
			take_one(a, name);
		else if (kind < 8)
			read_one(a);
		else if (kind == 8 || !plan.schedules)
			look_around(a);
		else
			set_schedule(a);
		fiber_sleep(sim_below(plan.think_ns));
	}
	kv_client_close(a->kv);
}

static bool is_alive(const struct snaps_admin *a)
{
	return a->proc && !a->proc->dead;
}

static void revive(void *ctx)
{
	for (struct snaps_admin *a = admins; plan.busy && a < admins + ADMINS; a++) {
		if (is_alive(a))
			continue;
		a->env = (struct sim_client_env){.fn = work};
		a->proc = sim_proc_start("snapper", &a->machine, sim_client_main, &a->env);
	}
	if (plan.busy)
		sim_at(sim_now() + NS_PER_S, revive, ctx);
}

/* ---- blows amid a cut ---- */

/* Nobody could tell a damaged node meanwhile that it has forgotten something. */
static void mute(uint32_t group, uint32_t node, uint64_t ns)
{
	sim_nemesis_spare_data();
	sim_traps_mute(group, node, ns);
}

/* @ctx: a group. A frozen or cut-off keeper goes on beside its successor. */
static void blow(void *ctx)
{
	uint32_t leader = sim_cluster_leader(sim_chance(500000) ? (uint32_t)(uintptr_t)ctx : 0);
	struct snaps_admin *a = &admins[sim_below(ADMINS)];
	uint64_t kind = sim_below(6), ns = sim_below(4 * NS_PER_S);

	if (!plan.busy || !leader || !sim_nemesis_has_room())
		return;
	sim_fault_note(SIM_FAULT_SNAP_BLOW);
	if (kind == 0)
		sim_nemesis_strike();
	else if (kind == 1)
		sim_attack_cut(leader, true, true, ns);
	else if (kind == 2 && is_alive(a))
		sim_proc_kill(a->proc);
	else if (kind == 3)
		mute((uint32_t)(uintptr_t)ctx, 0, 2 * ns);
	else
		sim_attack_freeze(leader, ns);
}

void sim_snaps_on_hold(uint32_t group)
{
	if (plan.busy && sim_chance(plan.blow_ppm))
		sim_at(sim_now() + sim_below(NS_PER_MS), blow, (void *)(uintptr_t)group);
}

/* The keeper freezes between its looks at the catalog and at the pins, until it has a successor. */
SIM_WRAP(int, kv__snap_survey, (struct kv_client *c, struct snap_survey *s))
{
	const struct sim_node *n = sim_self()->user;

	if (n && plan.busy && sim_nemesis_has_room() && sim_chance(plan.blow_ppm)) {
		sim_fault_note(SIM_FAULT_SNAP_BLOW);
		sim_attack_freeze(n->id, sim_between(2, 6) * NS_PER_S);
		(void)fiber_sleep(NS_PER_MS);
	}
	return __real_kv__snap_survey(c, s);
}

/* ---- life ---- */

void sim_snaps_enable(const struct sim_load_config *load)
{
	snaps = (struct snaps_world){.enabled = true, .models_are_open = true, .load = *load};
	sim_moments_start();
	for (uint32_t i = 0; i < ADMINS; i++)
		sim_machine_init(&admins[i].machine, SNAPS_MACHINE + 1 + i, NULL);
}

bool sim_snaps_are_enabled(void)
{
	return snaps.enabled;
}

void sim_snaps_start(void)
{
	if (!snaps.enabled)
		return;
	plan.busy = true;
	plan.schedules = sim_chance(400000);
	plan.think_ns = sim_between(100, snaps.models_are_open ? 1500 : 400) * NS_PER_MS;
	plan.blow_ppm = (uint32_t)sim_below(3) * 15000;
	revive(NULL);
	/* A disaster is near. If this node alone survives, it has pins that its catalog lacks. */
	if (!snaps.models_are_open && sim_nemesis_has_room() && sim_chance(500000))
		mute(0, sim_node_identity(sim_node_any()).id, 6 * NS_PER_S);
}

void sim_snaps_stop(void)
{
	plan.busy = false;
}

bool snaps__stopped(void)
{
	for (const struct snaps_admin *a = admins; a < admins + ADMINS; a++)
		if (is_alive(a))
			return false;
	return true;
}
