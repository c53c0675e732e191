/* The upgrade of an old store, beside the loads and faults. Its nodes restart, and so mark their
 * directories. Then an operator finishes the upgrade. */
#include "base/fiber.h"
#include "kv/roster/steward.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/workloads/sim_door.h"

#define PAUSE_MAX_NS (4 * NS_PER_S) /* before the restart, and before the finish */
#define LEAVE_MAX_NS (40 * NS_PER_S)
#define LOOK_NS	     (50 * NS_PER_MS)

static struct sim_proc *upgrader;

static void await_room(void)
{
	while (!sim_nemesis_has_room())
		fiber_sleep(LOOK_NS);
}

/* All nodes at once, or only one: the greetings of that one must then mark the others. */
static void restart(void)
{
	uint32_t only = sim_chance(500000) ? sim_node_any()->id : 0;

	await_room();
	sim_trace("the upgrade begins at level %u", sim_level_in_force());
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (!only || i == only)
			sim_attack_kill(i, sim_below(NS_PER_S));
}

/* A start marks no directory of an unfinished store, so a node can come back unmarked. */
static void miss_the_upgrade(void)
{
	await_room();
	sim_attack_kill(sim_node_any()->id, sim_below(PAUSE_MAX_NS));
}

static void finish(struct sim_client_env *e, bool is_hasty)
{
	struct kv_steer q = {KV_STEER_FINISH, .number = KV_LEVEL};
	const struct kv_roster *r = sim_roster();

	for (uint32_t i = 0; is_hasty && i < r->node_count && q.without_count < KV_WITHOUT_MAX; i++) {
		const struct sim_node *n = sim_node_of(r->nodes[i].id);

		if (!n || !sim_node_up(n))
			q.without[q.without_count++] = r->nodes[i].id;
	}
	if (sim_steer(e, &q) == 0 && sim_level_in_force() < KV_LEVEL)
		sim_violation("the upgrade is called finished at level %u", sim_level_in_force());
}

static void upgrade(struct sim_client_env *e)
{
	uint32_t hasty_ppm = sim_chance(600000) ? 800000 : 0; /* of attempts: with --without */

	fiber_sleep(sim_below(PAUSE_MAX_NS));
	restart();
	fiber_sleep(sim_below(PAUSE_MAX_NS));
	if (sim_cluster.cfg.is_unfinished)
		miss_the_upgrade();
	while (sim_level_in_force() < KV_LEVEL) {
		finish(e, sim_chance(hasty_ppm));
		fiber_sleep(sim_below(4 * LOOK_NS));
	}
}

static void on_end(struct sim_proc *p, const char *why)
{
	(void)p, (void)why;
	upgrader = NULL;
}

void sim_upgrade_start(void)
{
	static struct sim_machine machine;
	static struct sim_client_env env = {.fn = upgrade};

	if (sim_cluster.cfg.level == KV_LEVEL)
		return;
	sim_machine_init(&machine, SIM_ADMIN_MACHINE, NULL);
	upgrader = sim_proc_start("upgrader", &machine, sim_client_main, &env);
	upgrader->on_exit = on_end;
}

void sim_upgrade_stop(void)
{
	if (upgrader)
		sim_proc_kill(upgrader);
	upgrader = NULL;
}

static bool is_not_half_done(void)
{
	for (uint32_t i = 1; sim_roster()->level == 1 && i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		if (sim_node_up(n) && !n->damaged && sim_node_identity(n).level > 1)
			return false;
	}
	return true;
}

/* Rule 18. Above level 1, a group may wait for the end of a move. */
void sim_upgrade_await(void)
{
	if (!sim_run_until(is_not_half_done, LEAVE_MAX_NS))
		sim_violation("a quorum is healed and a node is marked, but the store stays at level 1");
}
