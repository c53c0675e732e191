/* A damaged replica that no other can repair reads its whole state now and then. The fault may have been
 * one of a cable, or the damaged data may be deleted by now: then the replica is sound. */
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/node_internal.h"

#define AGAIN_NS (3600 * NS_PER_S)

struct repair_check { /* one chunk at a time, on the background thread */
	struct work_item work;
	struct node_group *group;
	struct engine_snapshot *reader;
	struct buf chunk;
	bool dropped;
	int err;
};

static void read_chunk(struct work_item *w)
{
	struct repair_check *c = container_of(w, struct repair_check, work);

	if (engine_in_doubt(kv_apply_engine(c->group->apply)))
		c->err = ERR_CORRUPT;
	else if (!c->reader)
		c->err = engine_snapshot_new(kv_apply_engine(c->group->apply), &c->reader);
	if (!c->err)
		c->err = engine_snapshot_next(c->reader, PAXOS_SNAPSHOT_CHUNK, &c->chunk);
}

static void chunk_read(struct work_item *w)
{
	struct repair_check *c = container_of(w, struct repair_check, work);
	struct node_group *g = c->group;
	struct kv_time t = kv__now(g->node);

	c->dropped |= g->node->closed || !kv__repair_stage(g) || kv_replica_refused(g->replica, NULL);
	if (!c->dropped && !c->err && c->chunk.len > 0) {
		work_queue_push(g->node->back, w);
		return;
	}
	if (!c->dropped && !c->err) {
		log_info("group=%u: all of this replica is readable again", g->id);
		kv__mend_forget(g);
		kv_replica_cleared(g->replica, &t);
		kv__repair_soon(g->node);
	}
	g->repair.check = NULL;
	engine_snapshot_free(c->reader);
	buf_release(&c->chunk);
	mem_free(c);
}

void kv__recheck_tend(struct node_group *g, bool resumed)
{
	struct group_repair *x = &g->repair;
	uint64_t now = env_mono_ns(g->node->env);

	if (x->check)
		x->check->dropped |= !resumed;
	if (x->check || !resumed || now < x->check_ns)
		return;
	x->check_ns = now + AGAIN_NS;
	x->check = mem_must_alloc(sizeof(*x->check));
	*x->check = (struct repair_check){.work = {.run = read_chunk, .done = chunk_read}, .group = g};
	work_queue_push(g->node->back, &x->check->work);
}
