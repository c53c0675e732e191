/* The clean stop: hand leaderships over, let fibers end, answer who waits, flush, close. */
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/status/node_calls.h"
#include "kv/node/node_chain.h"
#include "kv/node/node_file_check.h"
#include "kv/node/node_internal.h"
#include "wal/wal_device.h"

/* Is there anybody to hand over to? */
static bool may_hand_over(const struct node_group *g)
{
	const struct kv_members *members = &g->node->roster.groups[g->id].members;

	for (uint32_t i = 0; i < members->count; i++) {
		struct node_peer *p = kv__peer(g->node, members->ids[i]);

		if (p && p->up)
			return true;
	}
	return false;
}

static bool leads_any(const struct kv_node *n)
{
	for (uint32_t i = 0; i < n->group_count; i++)
		if (kv_replica_serving(n->list[i]->replica) && may_hand_over(n->list[i]))
			return true;
	return false;
}

static void write_peers(struct kv_node *n)
{
	struct buf b = BUF_INIT;
	struct msg m = {""};

	if (!n->has_layout || !n->online) /* what was not read must not be replaced */
		return;
	kv__peers_encode(n, &b);
	if (buf_ok(&b) && kv__dir_write(n, DATADIR_PEERS, buf_slice(&b), &m) != 0)
		log_warn("%s", m.text);
	buf_release(&b);
}

/* Threads first: then nothing else touches replicas, engine and log. */
static void close_all(struct kv_node *n)
{
	CHECK(!n->closed && n->fibers.count == 0);
	kv__mend_drop_votes(n);
	for (uint32_t i = 0; i < n->group_count; i++)
		if (n->list[i]->replica) /* else the start failed halfway */
			kv_replica_fail_calls(n->list[i]->replica, ERR_NOT_LEADER);
	if (n->engine)
		engine_stop_waiting(n->engine);
	kv__cells_stop(n);
	n->closed = true;
	env_timer_cancel(n->env, &n->stop_timer);
	env_timer_cancel(n->env, &n->membership.tend_timer);
	env_timer_cancel(n->env, &n->sessions.look_timer);
	env_timer_cancel(n->env, &n->gate.catch_up);
	env_timer_cancel(n->env, &n->repair.timer);
	env_timer_cancel(n->env, &n->space_timer);
	env_timer_cancel(n->env, &n->log_idle);
	env_timer_cancel(n->env, &n->clock.timer);
	if (n->apply.worker)
		kv__apply_stop(n);
	work_queue_free(n->apply.worker);
	if (cell_store_is_late(n->cells.store))
		cell_store_stop(n->cells.store);
	kv__readers_stop(n);
	work_queue_free(n->back);
	n->apply.worker = n->back = NULL;
	kv__flush_free(n);
	kv__status_free(n);
	kv__source_free(n);
	kv__scrub_free(n);
	kv__file_check_free(n);
	write_peers(n);
	kv__peers_free(n);
	if (n->chain) /* an entry may hold cells */
		kv_chain_drop_entry(n->chain);
	kv__groups_free(n);
	/* After a failed start, the replay has got no late cells. The next one will. */
	if (n->engine && engine_unflushed_bytes(n->engine) > 0 &&
	    (n->online || !cell_store_is_late(n->cells.store)))
		(void)engine_flush(n->engine); /* else the log has it */
	if (n->wal)
		wal_submit(n->wal);
	wal_close(n->wal);
	wal_device_free(n->device);
	loop_async_free(n->wal_async);
	engine_close(n->engine);
	kv__cells_close(n);
	net_listener_free(n->listener);
	kv_chain_free(n->chain);
	n->chain = NULL;
	loop_off_turn(n->loop, &n->turn);
	kv_steward_free(n->membership.steward);
	kv__roster_free(n);
	buf_release(&n->scratch);
	datadir_close(&n->dir);
}

static void finish(struct kv_node *n)
{
	close_all(n);
	log_info("stopped");
	n->stop_done(n->stop_ctx);
}

static void on_timer(struct env_timer *t)
{
	struct kv_node *n = container_of(t, struct kv_node, stop_timer);
	bool late = env_mono_ns(n->env) >= n->stop_deadline_ns;

	if (n->fibers.count > 0)
		return; /* their end looks again */
	if (late || !leads_any(n))
		finish(n);
	else
		env_timer_set(n->env, t, n->stop_deadline_ns);
}

/* May be called from deep inside: only looks later, from the timer. */
void kv__stop_check(struct kv_node *n)
{
	if (n->stopping && !n->closed)
		env_timer_set(n->env, &n->stop_timer, env_mono_ns(n->env));
}

bool kv__fiber_start(struct kv_node *n, fiber_fn *fn, void *arg)
{
	return fiber_group_start(&n->fibers, loop_fibers(n->loop), fn, arg) == 0;
}

static void on_last_fiber(struct fiber_group *g)
{
	kv__stop_check(container_of(g, struct kv_node, fibers));
}

void kv_node_stop(struct kv_node *n, uint64_t hand_over_ns, void (*done)(void *ctx), void *ctx)
{
	struct kv_time t = kv__now(n);

	CHECK(!n->stopping && !n->closed);
	n->stopping = true;
	n->stop_done = done;
	n->stop_ctx = ctx;
	n->stop_deadline_ns = t.mono_ns + hand_over_ns;
	n->stop_timer.fire = on_timer;
	engine_stop_waiting(n->engine);
	kv__fetch_cancel_all(n);
	kv__mend_drop_votes(n);
	n->fibers.on_empty = on_last_fiber;
	fiber_group_interrupt(&n->fibers);
	for (uint32_t i = 0; i < n->group_count; i++) {
		struct node_group *g = n->list[i];

		if (kv_replica_serving(g->replica) && may_hand_over(g))
			kv_replica_hand_over(g->replica, &t);
		kv__touch(g);
	}
	kv__stop_check(n);
}

void kv_node_free(struct kv_node *n)
{
	if (!n)
		return;
	if (!n->closed)
		close_all(n);
	kv__calls_free(n);
	kv__keys_free(n);
	kv__holders_free(n);
	mem_free(n->quotas.last);
	mem_free((char *)n->cfg.listen);
	mem_free((char *)n->cfg.advertise);
	mem_free((char *)n->cfg.dir);
	mem_free((char *)n->cfg.blocks);
	mem_free((char *)n->cfg.join);
	mem_free((char *)n->cfg.label);
	mem_free((char *)n->cfg.machine);
	mem_free(n);
}
