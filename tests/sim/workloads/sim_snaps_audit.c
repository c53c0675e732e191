/* When the faults are over: the catalog comes to rest and tells the truth, the store takes a snapshot,
 * and dropping all leaves nothing behind. */
#include "kv/changes.h"
#include "kv/node/node_internal.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/workloads/sim_snaps_internal.h"

#define STOP_NS	  (150 * NS_PER_S) /* a snapshot may wait for the large commit of a dead client */
#define SETTLE_NS (100 * NS_PER_S) /* the schedule tries again after a minute */
#define CLEAN_NS  (30 * NS_PER_S)
#define AUDIT_NS  (600 * NS_PER_S)
#define LOOK_NS	  (500 * NS_PER_MS)

static struct snaps_admin auditor;

/* Waits until @complaint returns NULL. */
static void await(const char *(*complaint)(const struct kv_snaps *l), uint64_t ns)
{
	for (uint64_t until = sim_now() + ns;; fiber_sleep(LOOK_NS)) {
		const char *why = "the catalog cannot be read";
		struct kv_snaps l;

		if (snaps__list(&auditor, &l) == 0) {
			why = complaint(&l);
			kv_snaps_release(&l);
		}
		if (!why)
			return;
		if (sim_now() > until)
			sim_violation("snapshots: %s", why);
	}
}

/* ---- the catalog ---- */

static const char *about(const struct kv_snap *s, const char *what)
{
	static char text[KV_SNAP_NAME_MAX + 80];

	snprintf(text, sizeof(text), "%s %s", s->name, what);
	return text;
}

static const char *judge_series(const struct kv_snaps *l, enum kv_snap_kind kind, uint32_t keep)
{
	uint32_t ready = 0, broken = 0;

	for (const struct kv_snap *s = l->items; s < l->items + l->count; s++) {
		if (s->kind == kind && s->state == KV_SNAP_FAILED)
			return about(s, "has failed, and the schedule leaves it so");
		ready += s->kind == kind && s->state == KV_SNAP_READY;
		broken += s->kind == kind && s->state == KV_SNAP_BROKEN;
	}
	if (keep > 0 && ready + broken == 0)
		return "the schedule takes none";
	return keep > 0 && ready > keep ? "the schedule keeps too many" : NULL;
}

static const char *judge_record(const struct kv_snap *s)
{
	struct snaps_content c;
	struct kv_pinned p;
	int err;

	if (s->state == KV_SNAP_PENDING || s->state == KV_SNAP_DROPPING)
		return about(s, "is neither taken nor dropped");
	if (s->kind == KV_SNAP_TEMPORARY)
		return about(s, "outlives its session");
	if (s->state == KV_SNAP_READY && snaps__read_all(&auditor, snaps__known(s)) != 0)
		return about(s, "is ready, and cannot be read");
	if (s->state != KV_SNAP_BROKEN || s->id == 0)
		return NULL;
	kv_pinned_init(&p, auditor.kv, s->id);
	err = snaps__scan(auditor.kv, &p.executor, &c);
	snaps__content_release(&c);
	return err == ERR_STALE ? NULL : about(s, "is broken, and can be read");
}

static uint32_t data_groups_cut(void)
{
	uint32_t cut = 0;

	for (uint32_t group = 1; group < SIM_GROUPS_MAX; group++)
		cut += sim_rescue_load_is_excused(group);
	return cut;
}

/* A group that takes a shard without its history drops its own pins, too. */
static bool loss_may_spread(void)
{
	return data_groups_cut() > 0 && (sim_roster()->reshaped || sim_roster_newest()->reshaped);
}

/* Then a rescue may have lost anything, the level too. */
static bool all_are_cut(void)
{
	return sim_rescue_load_is_excused(0) && data_groups_cut() >= sim_cluster.cfg.groups;
}

/* Only a rescue that has cut a group may lose what that group had. */
static const char *judge_kept(const struct kv_snaps *l, const struct snaps_known *k)
{
	const struct kv_snap *s = snaps__listed(l, k->snap.id);
	bool old = KV_CLUSTER_NUMBER(k->snap.id) == 0, meta_cut = old && sim_rescue_load_is_excused(0);

	if (!s)
		return meta_cut && (all_are_cut() || loss_may_spread()) ? NULL
									: about(&k->snap, "is lost");
	if (!meta_cut && strcmp(s->name, k->snap.name) != 0)
		return about(&k->snap, "has another name");
	if (s->state == KV_SNAP_BROKEN && old && s->group != 0 &&
	    (sim_rescue_load_is_excused(s->group) || loss_may_spread()))
		return NULL;
	return s->state == KV_SNAP_READY ? NULL : about(s, "is not ready, though no part is lost");
}

static const char *judge_catalog(const struct kv_snaps *l)
{
	const char *why = judge_series(l, KV_SNAP_HOURLY, l->schedule.hourly);

	if (!why)
		why = judge_series(l, KV_SNAP_DAILY, l->schedule.daily);
	for (size_t i = 0; !why && i < snaps.known_count; i++)
		if (snaps.known[i]->kept && snaps.known[i]->snap.kind == KV_SNAP_MANUAL)
			why = judge_kept(l, snaps.known[i]);
	for (uint32_t i = l->count; !why && i-- > 0;)
		why = judge_record(&l->items[i]);
	for (uint32_t i = 0; !why && sim_rescue_forked && i < l->count; i++) {
		if (l->items[i].state == KV_SNAP_BROKEN)
			sim_fault_note(SIM_FAULT_SNAP_BROKEN);
		else if (l->items[i].state == KV_SNAP_READY && KV_CLUSTER_NUMBER(l->items[i].id) == 0)
			sim_fault_note(SIM_FAULT_SNAP_RESCUED);
		if (strncmp(l->items[i].name, "found-", 6) == 0)
			sim_fault_note(SIM_FAULT_SNAP_FOUND);
	}
	return why;
}

/* ---- the live store ---- */

uint64_t snaps__live_state(struct kv_client *kv)
{
	struct snaps_content c;
	uint64_t state;

	while (snaps__scan(kv, kv_client_executor(kv), &c) != 0)
		fiber_sleep(LOOK_NS);
	state = c.state;
	snaps__content_release(&c);
	return state;
}

static uint64_t live_state(void)
{
	return snaps__live_state(auditor.kv);
}

/* After a rescue, this is the only judge of a new snapshot's moment. */
static void take_last(void)
{
	uint64_t before = live_state();
	struct snaps_known *k = NULL;
	int err = snaps__create(&auditor, "last", false, &k);

	if (err == ERR_LEVEL && (sim_level_in_force() < KV_LEVEL_LARGE || all_are_cut()))
		return;
	if (err || snaps__read_all(&auditor, k) != 0)
		sim_violation("a store without faults gives no snapshot: %s", err_text(err));
	if (k->content.state != before && live_state() == before)
		sim_violation("a snapshot differs from a store that nobody changes");
}

/* Each ready snapshot with the one before it, and the live store with one of them. */
static const char *judge_queries(const struct kv_snaps *l)
{
	struct snaps_known empty = {0}, live = {.snap = {.name = "live", .id = KV_STATE_LIVE}};
	const struct snaps_known *before = &empty, *any = &empty;
	int err = 0;

	for (const struct kv_snap *s = l->items; !err && s < l->items + l->count; s++) {
		struct snaps_known *k = s->state == KV_SNAP_READY ? snaps__known(s) : NULL;

		if (!k || !k->is_read)
			continue;
		err = snaps__compare(auditor.kv, before, k);
		if (!err && k->digest)
			err = snaps__digest(auditor.kv, k);
		before = k;
		any = sim_chance(400000) ? k : any;
	}
	if (!err)
		err = snaps__scan(auditor.kv, kv_client_executor(auditor.kv), &live.content);
	if (!err)
		err = snaps__compare(auditor.kv, &live, any);
	snaps__content_release(&live.content);
	return err ? "a query fails without faults" : NULL;
}

static const char *drop_all(const struct kv_snaps *l)
{
	struct msg m;

	if (l->schedule.hourly || l->schedule.daily) {
		(void)kv_snaps_schedule(auditor.kv, (struct kv_snap_schedule){0}, &m);
		return "the schedule stays";
	}
	for (uint32_t i = 0, first = (uint32_t)sim_below(l->count); i < l->count; i++)
		(void)snaps__drop(&auditor, l->items[(first + i) % l->count].name);
	return l->count ? "dropped ones stay in the catalog" : sim_snapshot_remains();
}

static bool needs_janitor(const struct kv_access *a)
{
	for (const struct kv_pass *p = a->passes; p < a->passes + a->pass_count; p++)
		if (p->state != KV_PASS_REVOKED && (p->tenancy.writes || kv_pass_may_hold(p)))
			return true;
	return false;
}

/* After the last revocation that its node knows of, the janitor cleans up and leaves. That changes
 * the store. */
static const char *judge_janitor(const struct kv_snaps *)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct kv_node *n = sim_cluster.nodes[i].kv;

		if (n && n->sessions.janitor.running && !needs_janitor(&n->roster.access))
			return "the janitor does not leave";
	}
	return NULL;
}

/* ---- the auditor ---- */

static void audit(struct sim_client_env *e)
{
	(void)e;
	snaps__connect(&auditor);
	await(judge_catalog, SETTLE_NS);
	kv_client_close(auditor.kv);
}

static void clean_up(struct sim_client_env *e)
{
	uint64_t before;

	(void)e;
	snaps__connect(&auditor);
	take_last();
	await(judge_queries, CLEAN_NS);
	if (sim_rescue_forked)
		await(judge_janitor, CLEAN_NS);
	before = live_state();
	await(drop_all, CLEAN_NS);
	if (!sim_rescue_forked)
		(void)sim_moment_of(live_state(), sim_now(), sim_now(), "the store without snapshots");
	else if (live_state() != before)
		sim_violation("dropping snapshots has changed the store");
	kv_client_close(auditor.kv);
}

static bool has_ended(void)
{
	return auditor.proc->dead;
}

static void run(void (*fn)(struct sim_client_env *e))
{
	if (!sim_run_until(snaps__stopped, STOP_NS))
		sim_violation("calls about snapshots do not return");
	if (!auditor.proc)
		sim_machine_init(&auditor.machine, SNAPS_MACHINE, NULL);
	auditor.env = (struct sim_client_env){.fn = fn};
	auditor.proc = sim_proc_start("auditor", &auditor.machine, sim_client_main, &auditor.env);
	if (!sim_run_until(has_ended, AUDIT_NS))
		sim_violation("the audit of snapshots does not end");
}

void sim_snaps_audit(void)
{
	if (snaps.enabled)
		run(audit);
	snaps.models_are_open = false;
}

void sim_snaps_end(bool after_disaster)
{
	if (after_disaster)
		sim_snaps_audit();
	if (snaps.enabled)
		run(clean_up);
}
