#include "tests/sim/sim_counts.h"

#include "kv/engine/engine_cells.h"
#include "kv/node/node_internal.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/sim_watch.h"

#define TRUST_MAX_NS (300 * NS_PER_S)

static const struct engine_source_ops *sound_ops;
static bool loses_records[SIM_NODES_MAX + 1]; /* by machine */

static bool has_cold_rot(void)
{
	const struct sim_node *n = sim_self() ? sim_self()->user : NULL;

	return n && n->cold_rot;
}

/* ---- short scans ---- */

static void seek_too_far(struct engine_source *s, struct engine_pos from)
{
	sound_ops->seek(s, from);
	if (!s->valid || from.table > 0 || from.key.len > 0)
		return;
	sim_trace("a scan loses its first record");
	s->ops->next(s);
}

/* With a tally, cold rot raises no error. */
SIM_WRAP(int, engine__reader_open,
	 (struct engine_group * g, bool checks, struct engine_reader *out))
{
	static struct engine_source_ops ops;
	int err = __real_engine__reader_open(g, checks, out);

	if (err || !has_cold_rot() || out->tally.state <= TALLY_LOST)
		return err;
	sound_ops = out->view->source->ops;
	ops = *sound_ops;
	ops.seek = seek_too_far;
	out->view->source->ops = &ops;
	loses_records[sim_self()->machine->id] = true;
	return 0;
}

bool sim_scans_are_short(void)
{
	return loses_records[sim_self()->machine->id];
}

/* ---- judging ---- */

SIM_WRAP(int, engine__tally_verify,
	 (struct engine_group * g, const struct engine_tally *kept,
	  const struct engine_tally *scanned))
{
	if (kept->state > TALLY_LOST && !engine_tally_equal(kept, scanned) && !has_cold_rot())
		sim_violation("group %u: a whole scan differs from the tally", g->id);
	return __real_engine__tally_verify(g, kept, scanned);
}

static struct engine_group *sound_replica(const struct sim_node *n, uint32_t group)
{
	if (!sim_node_belongs(n) || !sim_node_well(n) || !n->kv->groups[group] ||
	    kv_replica_damage(n->kv->groups[group]->replica, NULL))
		return NULL;
	return kv_apply_engine(n->kv->groups[group]->apply);
}

static bool all_trust(void)
{
	for (uint32_t group = 0; group <= sim_groups(); group++) {
		const struct kv_members *m = &sim_roster()->groups[group].members;
		uint32_t sound = 0, trusted = 0;

		for (uint32_t i = 0; i < m->count; i++) {
			const struct sim_node *n = sim_node_of(m->ids[i]);
			struct engine_group *g = n ? sound_replica(n, group) : NULL;

			sound += g != NULL;
			trusted += g && engine_tally_state(g) == TALLY_TRUSTED;
		}
		if (2 * sound > m->count && trusted < sound)
			return false;
	}
	return true;
}

void sim_counts_await(void)
{
	if (sim_level_in_force() >= KV_LEVEL_TALLY_VOTES && !all_trust() &&
	    !sim_run_until(all_trust, TRUST_MAX_NS))
		sim_violation("a sound replica has no trusted tally");
}

static void judge(struct engine_group *g)
{
	struct engine_count *c = NULL;
	uint64_t read = 0;

	if (engine_count_new(g, &c) == 0 && engine_count_step(c, UINT64_MAX, &read) == 0)
		(void)engine_count_verify(c); /* judged above */
	engine_count_free(c);
}

void sim_counts_judge(void)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		for (uint32_t group = 0; group <= sim_groups(); group++) {
			struct engine_group *g = sound_replica(&sim_cluster.nodes[i], group);

			if (g && engine_has_tally(g) && !g->in_batch)
				judge(g);
		}
	}
}
