/* While a node leads the source of a shard's move, a fiber of it drives that move. */
#include <stdio.h>

#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "kv/node/node_internal.h"
#include "kv/node/status/node_vitals.h"

#define STEER_NS    (1 * NS_PER_S) /* then the mover looks whether it is still wanted */
#define SLOWED_BYTES 4096u	   /* commands from this size on wait while the mover catches up */

static const struct kv_shard_move *move_from(const struct node_group *g)
{
	const struct kv_shard_move *move = kv_roster_move_of(&g->node->roster, g->id);

	if (!move || move->source != g->id || g->node->stopping || !kv_replica_serving(g->replica))
		return NULL;
	return move;
}

static enum kv_mover_wish wish(struct kv_mover *m)
{
	const struct node_group *g = container_of(m, struct node_group, mover.run);
	const struct kv_shard_move *move = move_from(g);

	if (!move || move->id != m->id || g->mover.era != g->node->gate.era)
		return KV_MOVER_STOP;
	if (copy_may_give(kv__copy(g), COPY_FOR_SHARD, 0) != 0)
		return KV_MOVER_UNDO;
	/* A move of 0.4.0 or older may still run, and the controller hears of this copy too late. */
	if (kv__copy_is_unconfirmed(g) && g->node->roster.groups[g->id].members.count > 1)
		return KV_MOVER_UNDO;
	return move->stage == KV_SHARD_UNDOING ? KV_MOVER_UNDO : KV_MOVER_GO_ON;
}

/* Clients that the source refuses ask this node for the map, so it takes the answer's at once. */
static int tell_steward(struct node_group *g, enum kv_steer_op op)
{
	struct kv_node *n = g->node;
	const struct kv_roster_node *leader = kv_roster_node(&n->roster, kv__leader_of(n, 0));
	struct kv_steer q = {.op = op, .group = g->id, .move = g->mover.run.id};
	char endpoints[2 * ADDRESS_SIZE_MAX];
	struct kv_steer_route route = {&g->mover.chore.transport, n->env, endpoints,
				       env_mono_ns(n->env) + STEER_NS};
	struct buf answer = BUF_INIT;
	struct kv_papers papers;
	struct msg m;
	int err;

	snprintf(endpoints, sizeof(endpoints), "%s,%s", leader ? leader->address : n->address,
		 n->address);
	memcpy(q.cluster, n->roster.cluster, sizeof(q.cluster));
	FAILPOINT_IF(op == KV_STEER_SWITCHED, move_switch_before);
	FAILPOINT_IF(op == KV_STEER_ENDED, move_end_before);
	err = kv_steer_call(&route, &q, &answer, &m);
	if (!err && kv_papers_decode(buf_slice(&answer), &papers) == 0)
		kv__roster_offer(n, papers.roster);
	buf_release(&answer);
	return err;
}

static int switched(struct kv_mover *m)
{
	return tell_steward(container_of(m, struct node_group, mover.run), KV_STEER_SWITCHED);
}

static void progressed(struct kv_mover *m, size_t copied)
{
	struct node_group *g = container_of(m, struct node_group, mover.run);

	g->mover.progress_ns = env_mono_ns(g->node->env);
	g->node->counts.shard_move_bytes += copied;
}

static void log_end(const struct kv_mover *m, int err)
{
	if (!err)
		log_info("shard %04x has moved from group %u to group %u", m->from, m->source,
			 m->target);
	else if (m->why)
		log_warn("shard %04x stays in group %u: its move to group %u has failed: %s", m->from,
			 m->source, m->target, err_text(m->why));
	else
		log_info("shard %04x stays in group %u: its move to group %u is undone", m->from,
			 m->source, m->target);
}

static void mover_main(struct kv_node *n, struct kv_client *c)
{
	struct node_group *g = NULL;
	int err;

	for (uint32_t i = 0; !g; i++)
		if (n->list[i]->mover.chore.fiber == fiber_self())
			g = n->list[i];
	err = kv_shard_move(c, &g->mover.run);
	if (err && err != ERR_ABORTED)
		return;
	log_end(&g->mover.run, err);
	n->counts.shards_moved += err == 0;
	n->counts.shard_moves_aborted += err != 0;
	while (wish(&g->mover.run) != KV_MOVER_STOP && tell_steward(g, KV_STEER_ENDED) == ERR_TIMEOUT)
		;
}

void kv__movers_tend(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->roster.move_count; i++) {
		uint32_t source = n->roster.moves[i].source;
		struct node_group *g = n->groups[source];
		const struct kv_shard_move *move = g ? move_from(g) : NULL;

		if (g && (!move || move->id != g->mover.run.id))
			g->mover.progress_ns = env_mono_ns(n->env);
		if (!move || g->mover.chore.running)
			continue;
		g->mover.era = n->gate.era;
		g->mover.run = (struct kv_mover){.id = move->id,
						 .from = move->from,
						 .to = move->to,
						 .source = move->source,
						 .target = move->target,
						 .rate = n->cfg.move_rate,
						 .wish = wish,
						 .switched = switched,
						 .progressed = progressed};
		kv__chore_start(n, &g->mover.chore, mover_main);
	}
}

size_t kv__mover_slows(const struct node_group *g)
{
	return g->mover.run.slows ? SLOWED_BYTES : 0;
}

struct kv_move_vitals kv_node_move_vitals(struct kv_node *n)
{
	uint64_t now = env_mono_ns(n->env);
	struct kv_move_vitals v = {0};

	for (uint32_t i = 0; i < n->roster.move_count; i++) {
		const struct kv_shard_move *move = &n->roster.moves[i];
		const struct node_group *g = n->groups[move->source];

		if (g && move_from(g) && move->id == g->mover.run.id &&
		    now - g->mover.progress_ns > v.stall_ns)
			v = (struct kv_move_vitals){now - g->mover.progress_ns, move->from, move->source,
						    move->target};
	}
	return v;
}

void kv__mover_metrics(struct kv_node *n, struct metrics *m)
{
	metrics_put(m, METRIC_shards, NULL, NULL, n->roster.shard_count);
	metrics_put(m, METRIC_shard_moves, NULL, NULL, n->roster.move_count);
	metrics_put(m, METRIC_shard_moves_ended, "done", NULL, n->counts.shards_moved);
	metrics_put(m, METRIC_shard_moves_ended, "aborted", NULL, n->counts.shard_moves_aborted);
	metrics_put(m, METRIC_shard_move_bytes, NULL, NULL, n->counts.shard_move_bytes);
	metrics_put_seconds(m, METRIC_shard_move_stall_seconds, NULL,
			    metric_seconds(kv_node_move_vitals(n).stall_ns));
}
