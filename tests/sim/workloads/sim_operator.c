/* Operators: processes that ask the steward for changes, and that set up, move and scrap machines.
 * They wait for no result and know nothing of each other, so many of their requests are refused. */
#include "base/check.h"
#include "base/err.h"
#include "kv/node/node_internal.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/sim_members.h"

#define OPERATORS_MAX 2u
#define FIRST_MACHINE (SIM_CLIENT_MACHINE + 8u)
#define STEER_NS      (2 * NS_PER_S)
#define LOOK_NS	      (50 * NS_PER_MS)

static struct {
	struct sim_machine machine;
	struct sim_client_env env;
	struct sim_proc *proc;
} operators[OPERATORS_MAX];

static uint64_t enabled, gap_ns;
static struct {
	bool due;
	uint32_t group;
} undoing;

int sim_steer(struct sim_client_env *e, const struct kv_steer *q)
{
	struct env *env = loop_env(e->loop);
	struct kv_steer_route route = {e->transport, env, sim_cluster.endpoints,
				       env_mono_ns(env) + STEER_NS};
	const uint32_t *ids = q->members.ids;
	struct buf papers = BUF_INIT;
	struct msg m = {""};
	int err;

	sim_fault_note(SIM_FAULT_STEER);
	err = kv_steer_call(&route, q, &papers, &m);
	sim_trace("request %u (node %u, group %u, number %u, members %u %u %u %u %u): %s", q->op,
		  q->node, q->group, q->number, ids[0], ids[1], ids[2], ids[3], ids[4],
		  err ? m.text : "granted");
	buf_release(&papers);
	return err;
}

static void ask(struct sim_client_env *e, struct kv_steer q, enum sim_fault granted)
{
	if (sim_steer(e, &q) == 0)
		sim_fault_note(granted);
}

/* ---- choices ---- */

static uint32_t some_id(void)
{
	return sim_node_identity(sim_node_any()).id;
}

static struct sim_node *damaged_or_any(void)
{
	struct sim_node *n = sim_node_any();

	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (sim_cluster.nodes[i].damaged)
			n = &sim_cluster.nodes[i];
	return n;
}

static uint32_t some_group(bool moving)
{
	uint32_t count = sim_roster()->group_count, group = (uint32_t)sim_below(count);

	for (uint32_t i = 0; i < count; i++, group = (group + 1) % count)
		if (sim_roster()->groups[group].move == (moving ? KV_MOVE_COPYING : KV_MOVE_STEADY))
			break;
	return group;
}

static uint32_t some_count(void)
{
	if (sim_chance(300000))
		return sim_cluster.cfg.members_min;
	return sim_chance(300000) ? 5 : 3;
}

/* ---- nodes ---- */

static void join(struct sim_client_env *e)
{
	(void)e;
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (sim_cluster.nodes[i].spare && sim_chance(700000))
			sim_node_join(&sim_cluster.nodes[i], 0);
}

/* Takes back or forgets a node that leaves, and scraps the machine of one that is forgotten. */
static void tidy_up(struct sim_client_env *e)
{
	struct kv_roster_node listed = sim_roster()->nodes[sim_below(sim_roster()->node_count)];
	struct sim_node *n = sim_node_of(listed.id);

	if (listed.state == KV_NODE_ACTIVE)
		return;
	if (listed.state != KV_NODE_GONE && sim_chance(400000))
		ask(e, (struct kv_steer){.op = KV_STEER_RESUME, .node = listed.id}, SIM_FAULT_RESUME);
	else if (listed.state != KV_NODE_GONE && sim_nemesis_has_room())
		ask(e, (struct kv_steer){.op = KV_STEER_FORGET, .node = listed.id}, SIM_FAULT_FORGET);
	else if (listed.state == KV_NODE_GONE && n && sim_nemesis_has_room())
		sim_node_scrap(n);
}

static void drain(struct sim_client_env *e)
{
	ask(e, (struct kv_steer){.op = KV_STEER_DRAIN, .node = some_id()}, SIM_FAULT_DRAIN);
}

/* The node is only frozen, and thaws when the operator or the steward has replaced it. */
static void replace(struct sim_client_env *e)
{
	const struct sim_node *n = sim_node_any();

	if (sim_node_all_up() && sim_nemesis_has_room())
		sim_attack_freeze(n->id, sim_between(6 * NS_PER_S, 16 * NS_PER_S));
	if (!sim_cluster.cfg.dead_after_ns || sim_chance(300000))
		ask(e, (struct kv_steer){.op = KV_STEER_REPLACE, .node = sim_node_identity(n).id},
		    SIM_FAULT_REPLACE);
}

static void lose_disk(struct sim_client_env *e)
{
	struct sim_node *n = damaged_or_any();
	uint32_t id = sim_node_identity(n).id;

	if (!sim_roster_may_miss(n))
		return;
	sim_fault_note(SIM_FAULT_DISK_LOST);
	sim_node_scrap(n);
	if (sim_chance(600000)) {
		sim_fault_note(SIM_FAULT_BLANK);
		sim_node_join(n, sim_chance(300000) ? id : 0);
	}
	if (sim_chance(sim_cluster.cfg.dead_after_ns ? 200000 : 700000))
		ask(e, (struct kv_steer){.op = KV_STEER_REPLACE, .node = id}, SIM_FAULT_REPLACE);
}

/* A node that has only its first layout refuses to start elsewhere. */
static bool may_move(const struct sim_node *n)
{
	return n->spare || (sim_node_up(n) && n->kv->membership.roster_saved > KV_ROSTER_MARKED);
}

static void change_address(struct sim_client_env *e)
{
	struct sim_node *a = sim_node_any();
	struct sim_node *b = &sim_cluster.nodes[1 + sim_below(sim_cluster.machines)];

	(void)e;
	if (a == b || !may_move(a) || !may_move(b) || !sim_nemesis_has_room())
		return;
	sim_fault_note(SIM_FAULT_ADDRESS);
	sim_node_swap(a, b);
}

/* ---- groups ---- */

static void members(struct sim_client_env *e)
{
	struct kv_steer q = {.op = KV_STEER_MEMBERS, .group = some_group(sim_chance(100000))};
	uint32_t count = some_count();

	for (unsigned i = 0; i < 4 * SIM_NODES_MAX && q.members.count < count; i++) {
		const struct kv_roster_node *n = kv_roster_node(sim_roster(), some_id());

		if (n && !kv_members_have(&q.members, n->id) &&
		    (n->state == KV_NODE_ACTIVE || sim_chance(100000)))
			q.members.ids[q.members.count++] = n->id;
	}
	if (q.members.count == count)
		ask(e, q, SIM_FAULT_MEMBERS);
}

static void undo(struct sim_client_env *e)
{
	struct kv_steer q = {.op = KV_STEER_MEMBERS,
			     .group = undoing.due ? undoing.group : some_group(true)};
	const struct kv_roster_group *g = &sim_roster()->groups[q.group];

	undoing.due = false;
	q.members = g->members; /* if it comes late, it is a move back */
	if (g->move == KV_MOVE_COPYING && q.members.count >= sim_cluster.cfg.members_min)
		ask(e, q, SIM_FAULT_UNDO);
}

static void lead(struct sim_client_env *e)
{
	uint32_t group = some_group(sim_chance(300000));
	uint32_t node = sim_node_identity(damaged_or_any()).id;

	ask(e, (struct kv_steer){.op = KV_STEER_LEAD, .group = group, .node = node}, SIM_FAULT_LEAD);
}

static void replicas(struct sim_client_env *e)
{
	ask(e, (struct kv_steer){.op = KV_STEER_REPLICAS, .number = some_count()}, SIM_FAULT_REPLICAS);
}

static void balance(struct sim_client_env *e)
{
	(void)sim_steer(e, &(struct kv_steer){.op = KV_STEER_BALANCE, .number = sim_chance(800000)});
}

/* ---- when ---- */

static void (*const tasks[SIM_TASK_COUNT])(struct sim_client_env *e) = {
	[SIM_TASK_JOIN] = join,	      [SIM_TASK_DRAIN] = drain,
	[SIM_TASK_REPLACE] = replace, [SIM_TASK_LOSE] = lose_disk,
	[SIM_TASK_MEMBERS] = members, [SIM_TASK_UNDO] = undo,
	[SIM_TASK_LEAD] = lead,	      [SIM_TASK_REPLICAS] = replicas,
	[SIM_TASK_BALANCE] = balance, [SIM_TASK_ADDRESS] = change_address,
};

static enum sim_task some_task(void)
{
	uint64_t task;

	do
		task = sim_chance(250000) ? SIM_TASK_MEMBERS : sim_below(SIM_TASK_COUNT);
	while (!(enabled >> task & 1));
	return (enum sim_task)task;
}

static void operate(struct sim_client_env *e)
{
	while (sim_roster()->level == 1)
		fiber_sleep(LOOK_NS);
	join(e);
	for (;;) {
		uint64_t at = sim_now() + 1 + sim_below(2 * gap_ns);

		while (sim_now() < at && !undoing.due)
			fiber_sleep(gap_ns < LOOK_NS ? gap_ns : LOOK_NS);
		tasks[undoing.due ? SIM_TASK_UNDO : some_task()](e);
		tidy_up(e);
	}
}

void sim_operator_undo(uint32_t group)
{
	undoing.due = true;
	undoing.group = group;
}

void sim_operator_start(uint64_t set, uint64_t ns)
{
	uint64_t count = sim_between(1, OPERATORS_MAX);

	enabled = set | 1u << SIM_TASK_JOIN;
	gap_ns = ns;
	for (uint32_t i = 0; i < count; i++) {
		sim_machine_init(&operators[i].machine, FIRST_MACHINE + i, NULL);
		operators[i].env.fn = operate;
		operators[i].proc =
			sim_proc_start(i ? "operator 2" : "operator 1", &operators[i].machine,
				       sim_client_main, &operators[i].env);
	}
}

void sim_operator_stop(void)
{
	for (uint32_t i = 0; i < OPERATORS_MAX && operators[i].proc; i++) {
		sim_proc_kill(operators[i].proc);
		operators[i].proc = NULL;
	}
}
