/* They wait for no result and know nothing of each other, so many of their requests are refused. */
#include "tests/sim/workloads/sim_shards.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/err.h"
#include "kv/client/client_internal.h"
#include "net/loop.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_places.h"

#define OPERATORS_MAX 2u
#define FIRST_MACHINE (SIM_CLIENT_MACHINE + 10u)
#define BORN_MAX      3u /* groups that they add */
#define SHARDS_ENOUGH 24u
#define CALL_NS	      (2 * NS_PER_S)

static struct operator {
	struct sim_machine machine;
	struct sim_client_env env;
	struct sim_proc *proc;
	struct kv_client *kv;
	uint64_t ghost;	      /* a session of its own that it has closed */
	uint32_t leader;      /* of meta, before the session after that began */
	uint32_t place, home; /* it moved the shard of this place last, from that group */
} operators[OPERATORS_MAX];

static struct {
	bool enabled, alone;
	uint64_t gap_ns;
	uint32_t balance_ppm, old_list_ppm;
	uint32_t page_records; /* 0: the default */
} plan;

static bool ask(struct operator *o, struct kv_steer q, enum sim_shard_feat granted)
{
	int err;

	sim_trace("request %u about %04x-%04x", q.op, q.from, q.to);
	err = sim_steer(&o->env, &q);
	sim_tally.shard_feats[granted] += !err;
	return !err;
}

/* ---- choices ---- */

static uint32_t some_place(void)
{
	return sim_chance(850000) ? sim_places_hot() : (uint32_t)sim_below(KV_PLACES);
}

static struct kv_steer about(enum kv_steer_op op, uint32_t place)
{
	const struct kv_roster *r = sim_roster_newest();
	uint32_t i = kv_roster_shard_of(r, place);

	return (struct kv_steer){.op = op,
				 .from = r->shards[i].from,
				 .to = kv_roster_shard_end(r, i),
				 .group = r->shards[i].group};
}

static uint32_t some_group(void)
{
	return 1 + (uint32_t)sim_below(sim_groups());
}

/* ---- shards ---- */

static void merge(struct operator *o)
{
	struct kv_steer q = about(KV_STEER_MERGE, some_place());

	if (q.to < KV_PLACES && (q.from == 0 || sim_chance(500000))) {
		q.number = q.to;
		q.to = about(q.op, q.to).to;
	} else if (q.from > 0) {
		q.number = q.from;
		q.from = about(q.op, q.from - 1).from;
	}
	(void)ask(o, q, SIM_SHARD_FEAT_MERGE);
}

/* Mostly right before or behind a place that is in use. */
static void split(struct operator *o)
{
	uint32_t place = some_place();
	struct kv_steer q = about(KV_STEER_SPLIT, place);

	q.number = place + (uint32_t)sim_below(2);
	if (sim_roster_newest()->shard_count < SHARDS_ENOUGH)
		(void)ask(o, q, SIM_SHARD_FEAT_SPLIT);
	else
		merge(o);
}

static void add_group(struct operator *o)
{
	uint32_t last = sim_groups() + (uint32_t)sim_between(1, 2);

	if (last <= sim_cluster.cfg.groups + BORN_MAX)
		(void)ask(o, (struct kv_steer){.op = KV_STEER_GROUPS, .number = last},
			  SIM_SHARD_FEAT_ADD);
}

/* At once, this undoes the move. */
static void move_back(struct operator *o)
{
	struct kv_steer q = about(KV_STEER_MOVE, o->place);

	q.group = o->home;
	if (q.group)
		(void)ask(o, q, SIM_SHARD_FEAT_BACK);
}

static void move(struct operator *o)
{
	uint32_t place = some_place();
	struct kv_steer q = about(KV_STEER_MOVE, place);

	if (sim_groups() == 1) {
		add_group(o);
		return;
	}
	o->place = place;
	o->home = q.group;
	while (q.group == o->home)
		q.group = some_group();
	if (!ask(o, q, SIM_SHARD_FEAT_MOVE) || !sim_chance(150000))
		return;
	fiber_sleep(sim_below(sim_chance(500000) ? 10 * NS_PER_MS : 200 * NS_PER_MS));
	move_back(o);
}

static void drain(struct operator *o)
{
	struct kv_steer q = {.op = KV_STEER_DRAIN_GROUP, .group = some_group()};

	q.number = !sim_roster_newest()->groups[q.group].drains && sim_chance(400000);
	(void)ask(o, q, SIM_SHARD_FEAT_DRAIN);
}

static void balance(struct operator *o)
{
	struct kv_steer q = {.op = KV_STEER_BALANCE, .number = sim_chance(plan.balance_ppm)};

	(void)sim_steer(&o->env, &q);
}

/* ---- closed sessions ---- */

/* A leader that has heard an operator only under its former session takes that CLOSE for the client's
 * own. Rightly so: the list of a real client has all groups that it has used. */
static bool may_seem_its_own(const struct kv_client *c)
{
	for (const struct operator *o = operators; o < operators + OPERATORS_MAX; o++)
		if (o->kv == c)
			return o->leader != sim_cluster_leader(0);
	return false;
}

/* A client with an old map may know only the groups of `init`. */
SIM_WRAP(int, kv__session_end,
	 (struct kv_client *c, uint64_t id, const uint32_t *groups, uint32_t n, uint64_t deadline_ns))
{
	bool old = plan.enabled && n > sim_cluster.cfg.groups && sim_chance(plan.old_list_ppm);
	int err = __real_kv__session_end(c, id, groups, old ? sim_cluster.cfg.groups : n, deadline_ns);

	if (!err && old && may_seem_its_own(c))
		err = __real_kv__session_end(c, id, groups, n, deadline_ns);
	if (!err)
		sim_places_on_closed(id);
	sim_tally.shard_feats[SIM_SHARD_FEAT_OLD_LIST] += old && !err;
	return err;
}

static int open_client(struct operator *o, struct kv_client **out)
{
	struct kv_client_config cfg = {.endpoints = sim_cluster.endpoints,
				       .transport = o->env.transport,
				       .env = loop_env(o->env.loop),
				       .fibers = loop_fibers(o->env.loop),
				       .timeout_ns = CALL_NS,
				       .connect_timeout_ns = CALL_NS};
	struct msg m;

	return kv_client_open(&cfg, out, &m);
}

static int write_as(struct operator *o, uint64_t session, uint32_t place)
{
	uint8_t key[] = "\0\0\0\0\0\0\0\0\0\0Tghost";
	struct txn_result r;
	struct txn_mini m;
	int err;

	be16_put(key, (uint16_t)place);
	txn_mini_init(&m);
	txn_result_init(&r);
	txn_delete(&m, slice_of(key, sizeof(key)));
	err = kv__exec_as(o->kv, &m, session, kv__deadline(o->kv), &r);
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static void make_ghost(struct operator *o)
{
	uint64_t id;

	if (kv__session_open(o->kv, kv__deadline(o->kv)) != 0)
		return;
	id = kv_client_id(o->kv);
	o->leader = sim_cluster_leader(0);
	kv__session_refused(o->kv, id); /* it is another's session now */
	if (kv__session_open(o->kv, kv__deadline(o->kv)) != 0)
		return;
	if (o->leader != sim_cluster_leader(0))
		o->leader = UINT32_MAX; /* the first one may come back */
	if (kv_client_evict(o->kv, id) == 0)
		o->ghost = id;
}

static void haunt(struct operator *o)
{
	const struct kv_roster *r;

	if (sim_rescue_forked || (!o->kv && open_client(o, &o->kv) != 0))
		return;
	if (!o->ghost || sim_chance(300000))
		make_ghost(o);
	r = sim_roster();
	for (uint32_t i = 0; o->ghost && i < r->shard_count; i++) {
		uint32_t group = r->shards[i].group;
		int err;

		if (group <= sim_cluster.cfg.groups)
			continue;
		err = write_as(o, o->ghost, r->shards[i].from);
		if (!err && !sim_rescue_forked)
			sim_violation("the closed session %" PRIu64 " writes in group %u", o->ghost,
				      group);
		sim_tally.shard_feats[SIM_SHARD_FEAT_GHOST] += err == ERR_SESSION || err == ERR_OUTCOME;
		return;
	}
}

/* ---- pages: small ones, because the shards are small ---- */

SIM_WRAP(void, tsm_config_default, (struct tsm_config *c))
{
	__real_tsm_config_default(c);
	if (plan.page_records)
		c->page_records = plan.page_records;
}

SIM_WRAP(int, tsm_page_decode, (struct slice reply, struct tsm_page *out))
{
	int err = __real_tsm_page_decode(reply, out);

	if (!err && !out->empty && out->backlog != UINT64_MAX)
		sim_tally.shard_feats[SIM_SHARD_FEAT_JOURNAL]++;
	return err;
}

/* ---- when ---- */

static void operate(struct sim_client_env *e)
{
	static void (*const tasks[])(struct operator *o) = {
		move, move, move, move, move, move, move_back, move_back, split, split,
		merge, merge, add_group, drain, balance, haunt};
	struct operator *o = container_of(e, struct operator, env);

	balance(o);
	for (;;) {
		fiber_sleep(1 + sim_below(2 * plan.gap_ns));
		tasks[sim_below(sizeof(tasks) / sizeof(*tasks))](o);
	}
}

void sim_shards_enable(void)
{
	plan.enabled = true;
	plan.page_records = sim_chance(700000) ? 2u << sim_below(5) : 0;
	plan.alone = sim_chance(250000);
	plan.balance_ppm = (uint32_t)sim_below(3) * 500000;
	plan.old_list_ppm = (uint32_t)sim_below(3) * 500000;
}

bool sim_shards_enabled(void)
{
	return plan.enabled;
}

bool sim_shards_alone(void)
{
	return plan.alone;
}

void sim_shards_start(void)
{
	static const uint64_t gaps_ms[] = {50, 150, 400};
	uint64_t count;

	if (!plan.enabled)
		return;
	count = sim_between(1, OPERATORS_MAX);
	plan.gap_ns = gaps_ms[sim_below(3)] * NS_PER_MS;
	sim_shard_traps_set(plan.alone ? 40000 : (uint32_t)sim_below(3) * 15000);
	for (uint32_t i = 0; i < count; i++) {
		struct operator *o = &operators[i];

		*o = (struct operator){.env.fn = operate};
		sim_machine_init(&o->machine, FIRST_MACHINE + i, NULL);
		o->proc = sim_proc_start("sharder", &o->machine, sim_client_main, &o->env);
	}
}

void sim_shards_stop(void)
{
	sim_shard_traps_set(0);
	for (struct operator *o = operators; o < operators + OPERATORS_MAX && o->proc; o++) {
		sim_proc_kill(o->proc);
		o->proc = NULL;
	}
}
