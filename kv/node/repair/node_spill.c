/* Whole blocks on the first of two disks (../TWO_DISKS.md, "Spilled blocks"). */
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "kv/node/node_await.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_mend.h"

#define YIELD_NS  (15 * NS_PER_S)  /* for an old engine to give up its block files */
#define REST_NS	  (10 * NS_PER_MS) /* between steps */
#define KEPT_PART 16u		   /* of the second disk stays free for writers */

bool kv__spill_must_wait(struct kv_node *n, uint64_t bytes)
{
	uint64_t now_ns = env_mono_ns(n->env);

	if (!n->space.blocks.counts || kv__cells_stats(n).frozen == 0 ||
	    n->space.blocks.balance >= (int64_t)(bytes + SPACE_FLOOR * n->space.segment))
		return false;
	if (!n->repair.spill_ns)
		n->repair.spill_ns = now_ns;
	return now_ns < n->repair.spill_ns + YIELD_NS;
}

static bool may_unspill(const struct node_group *g)
{
	const struct space_ledger *s = &g->node->space;
	uint64_t kept = s->blocks.data_limits ? 0 : s->total / KEPT_PART;

	return !g->node->stopping && g->node->groups[g->id] && s->blocks.counts &&
	       s->blocks.writable > kept + s->segment / 2 && space_takes(s, 0, true) &&
	       !kv_replica_damage(g->replica, NULL) && copy_may_mend(kv__copy(g)) &&
	       !engine_in_doubt(engine_of(g)) && !g->node->repair.broken;
}

static int step(struct node_group *g, struct apply_mend *mend)
{
	struct node_await await = {0};
	struct kv_job *job = kv__await_job(&await, g, KV_JOB_MEND);
	uint32_t before = mend->mended;
	int err;

	job->mend = mend;
	err = kv__await_run(job);
	if (mend->mended == before)
		return err;
	if (before == 0)
		log_info("group=%u: moving blocks to the --blocks disk", g->id);
	kv__flush_note_entry(g->node);
	(void)kv__space_look(g->node, 0);
	return err;
}

static void unspill_group(struct node_group *g)
{
	struct apply_mend mend = {.step = APPLY_MEND_UNSPILL};
	struct kv_time t;
	int err = ERR_BUSY;

	g->node->repair.unspilled[g->id] = true;
	while (may_unspill(g) && (err = step(g, &mend)) == ERR_BUSY)
		(void)fiber_sleep(REST_NS);
	g->node->repair.unspilled[g->id] &= !err;
	t = kv__now(g->node);
	if (err == ERR_CORRUPT && may_unspill(g)) {
		kv_replica_damaged(g->replica, "a block on the --data disk is unreadable", &t);
		kv__touch(g);
	}
	if (mend.mended)
		log_info("group=%u: moved %u blocks to the --blocks disk", g->id, mend.mended);
	apply_mend_release(&mend);
}

static void unspill_main(void *arg)
{
	struct kv_node *n = arg;

	CHECK(n->repair.unspills && n->repair.rounds > 0);
	for (uint32_t i = 0; i < n->group_count; i++)
		if (!n->repair.unspilled[i])
			unspill_group(n->list[i]);
	n->repair.unspills = false;
	n->repair.rounds--;
}

void kv__spill_tend(struct kv_node *n)
{
	bool is_due = false;

	for (uint32_t i = 0; i < n->group_count && !is_due; i++)
		is_due = !n->repair.unspilled[i] && may_unspill(n->list[i]);
	if (!is_due || n->repair.unspills)
		return;
	n->repair.unspills = kv__fiber_start(n, unspill_main, n);
	n->repair.rounds += n->repair.unspills;
}
