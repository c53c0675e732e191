/* Each patched state must have the checksum that its source had at that slot. Patches move in tiny
 * steps here, so that faults strike between the steps; and some seeds have tiny change lists. */
#include "base/mem.h"
#include "kv/engine/engine_internal.h"
#include "kv/engine/engine_patch.h"
#include "kv/replica/apply.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_members.h"

struct state {
	uint32_t group;
	uint64_t slot;
	bool readable;
	uint32_t crc;
};

static struct state *given; /* the sources' states */
static size_t given_count;
static uint64_t decided[NODES_MAX][GROUPS_MAX]; /* by machine: the slot of a patch, or 0 */

static struct state state_of(struct engine_group *g)
{
	struct state s = {.group = g->id, .slot = engine_applied(g)};

	s.readable = engine_checksum(g, &s.crc) == 0;
	return s;
}

static uint64_t *decided_of(const struct engine_group *g)
{
	return &decided[((const struct sim_node *)sim_self()->user)->id][g->id];
}

/* Sources differ at one slot only across a rescue, or by a planted divergence. */
static void check_patched(struct engine_group *g)
{
	struct state own = state_of(g);
	bool unknown = !own.readable;

	for (const struct state *s = given; own.readable && s < given + given_count; s++) {
		if (s->group != own.group || s->slot != own.slot)
			continue;
		unknown |= !s->readable;
		if (s->readable && s->crc == own.crc) {
			sim_tally.feats[SIM_FEAT_PATCHED]++;
			return;
		}
	}
	if (!unknown)
		sim_violation("group %u slot %llu: a patch has led to another state than its source's",
			      own.group, (unsigned long long)own.slot);
}

SIM_WRAP(int, engine_patch_new,
	 (struct engine_group *g, uint64_t from, struct engine_snapshot **out, uint64_t *bytes))
{
	int err = __real_engine_patch_new(g, from, out, bytes);

	if (!err) {
		given = mem_must_realloc(given, (given_count + 1) * sizeof(*given));
		given[given_count++] = state_of(g);
	}
	return err;
}

static void strike(void *ctx)
{
	(void)ctx;
	if (sim_nemesis_has_room())
		sim_nemesis_strike();
}

SIM_WRAP(int, engine_patch_decide, (struct engine_group *g, uint64_t slot))
{
	int err;

	*decided_of(g) = slot;
	err = __real_engine_patch_decide(g, slot);
	if (engine_patch_stage(g) != ENGINE_MOVING)
		*decided_of(g) = 0;
	if (err)
		return err;
	if (sim_chance(100000))
		sim_at(sim_now() + sim_below(5 * NS_PER_MS), strike, NULL);
	else if (sim_chance(200000))
		sim_at(sim_now() + sim_below(5 * NS_PER_MS), sim_nemesis_crash, sim_self()->user);
	sim_step(SIM_STEP_DECIDED, g->id, 0);
	return 0;
}

SIM_WRAP(int, engine_patch_move, (struct engine_group *g, uint64_t budget))
{
	int err;

	if (!sim_thread_is_main()) {
		budget = 1 + (budget >> sim_below(21));
		sim_sleep(sim_below(2 * NS_PER_MS));
	}
	err = __real_engine_patch_move(g, budget);
	if (!err && !sim_thread_is_main()) {
		*decided_of(g) = 0;
		check_patched(g);
	}
	return err;
}

/* The open of the engine has finished the patch, if its decision had reached the disk. */
SIM_WRAP(int, kv_apply_open, (const struct kv_apply_config *cfg, struct kv_apply **out, struct msg *m))
{
	int err = __real_kv_apply_open(cfg, out, m);
	struct engine_group *g;

	if (err)
		return err;
	g = kv_apply_engine(*out);
	if (*decided_of(g) && *decided_of(g) == engine_applied(g)) {
		sim_tally.feats[SIM_FEAT_PATCH_RESUMED]++;
		check_patched(g);
	}
	*decided_of(g) = 0;
	return 0;
}

SIM_WRAP(void, kv_apply_run, (struct kv_job *job, uint64_t now_ns))
{
	__real_kv_apply_run(job, now_ns);
	if (job->kind == KV_JOB_FOUND && !job->err &&
	    engine_changes_floor(kv_apply_engine(job->apply)) != job->applied)
		sim_violation("a change list reaches back beyond a rescue");
}

SIM_WRAP(void, engine_changes_limit, (struct engine *e, uint64_t bytes))
{
	static uint64_t divisor;

	if (!divisor)
		divisor = sim_chance(250000) ? 64u << sim_below(5) : 1;
	__real_engine_changes_limit(e, bytes / divisor);
}
