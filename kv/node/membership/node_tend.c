/* The node does what the roster says: it learns the groups that are placed here, keeps log for other
 * learners, and deletes what is placed elsewhere. It looks from a timer, never from within a step. */
#include "base/err.h"
#include "base/logger.h"
#include "kv/node/access/node_passes.h"
#include "kv/node/node_internal.h"

#define SOON_NS (50 * NS_PER_MS)

/* ---- retiring ---- */

static bool is_new_in_target(const struct node_group *g)
{
	const struct kv_roster_group *r = &g->node->roster.groups[g->id];

	return kv_members_have(&r->target, g->node->cfg.id) &&
	       !kv_members_have(&r->members, g->node->cfg.id);
}

bool kv__returns_with_old_state(const struct node_group *g)
{
	return g->membership.predates_move && is_new_in_target(g);
}

/* While an epoch settles, its members may still need the former ones. A learner with the state of an
 * older epoch starts afresh: the members that it knows may all be gone. */
static bool is_obsolete(const struct node_group *g, const struct paxos_status *s)
{
	const struct kv_node *n = g->node;
	const struct kv_roster_group *r = &n->roster.groups[g->id];

	if (r->move == KV_MOVE_SETTLING || s->epoch > r->epoch ||
	    kv_members_have(&r->members, n->cfg.id))
		return false;
	if (kv__returns_with_old_state(g))
		return true;
	return !kv_members_have(&r->target, n->cfg.id) || (n->groups[g->id] && s->epoch < r->epoch);
}

static void retired(struct kv_job *job)
{
	struct node_group *g = job->ctx;
	struct kv_time t = kv__now(g->node);

	g->membership.deleting = false;
	g->flush_ticket = 0;
	if (job->err) {
		log_warn("group=%u: cannot delete its replica yet: %s", g->id, err_text(job->err));
		g->transfer.fetch_after_ns = t.mono_ns + KV_POLL_NS;
		return;
	}
	log_info("group=%u: its replica on this node is deleted", g->id);
	g->membership.has_rubbish = g->membership.retiring = false;
	g->stats = (struct kv_apply_stats){0};
	g->has_estimate = false;
	if (kv_replica_damage(g->replica, NULL) && kv_replica_damage(g->replica, NULL) != KV_LOST)
		kv_replica_cleared(g->replica, &t);
	kv_replica_durable(g->replica, job->applied, &t);
}

static void retire(struct node_group *g, const struct kv_time *t)
{
	struct kv_node *n = g->node;
	struct kv_job *job;

	if (g->transfer.fetch) {
		kv__fetch_cancel(g);
		return;
	}
	n->groups[g->id] = NULL;
	g->membership.predates_move = false;
	g->membership.has_rubbish = g->membership.retiring = true;
	kv_replica_retire(g->replica, t);
	kv__touch(g);
	if (kv__source_close(g) || t->mono_ns < g->transfer.fetch_after_ns)
		return;
	if (!g->flush_ticket) /* the job flushes too, and holds up all groups: leave it little */
		g->flush_ticket = kv__flush_soon(n);
	if (n->flush.done < g->flush_ticket)
		return;
	job = kv_job_new(KV_JOB_RETIRE, g->apply);
	job->owner = g->replica;
	job->done = retired;
	job->ctx = g;
	g->membership.deleting = true;
	kv__node_schedule(n, job);
}

/* ---- learning ---- */

static void learn(struct node_group *g)
{
	struct kv_node *n = g->node;
	const struct kv_members *m = &n->roster.groups[g->id].members;

	/* No turn passes during the pause: its fixed length could lead to one source each time. */
	if (env_mono_ns(n->env) < g->transfer.fetch_after_ns)
		return;
	for (uint32_t i = 0; i < m->count; i++) {
		const struct node_peer *p =
			kv__peer(n, m->ids[g->membership.source_turn++ % m->count]);

		if (p && p->up) {
			kv__fetch_start(n, g, p->id);
			return;
		}
	}
}

/* True: look again soon. */
static bool tend_group(struct node_group *g, const struct kv_time *t)
{
	struct kv_node *n = g->node;
	const struct kv_roster_group *r = &n->roster.groups[g->id];
	bool held = n->groups[g->id] != NULL, placed = kv_roster_places(r, n->cfg.id);
	enum kv_damage damage = kv_replica_damage(g->replica, NULL);
	struct paxos_status s;

	g->membership.predates_move |= held && !is_new_in_target(g);
	if (damage)
		kv__repair_soon(n); /* the group may have been placed here again */
	if ((!damage && kv_replica_refused(g->replica, NULL)) || g->membership.deleting ||
	    kv__is_halted(n))
		return g->membership.deleting;
	dispute_members(&g->repair.copy.dispute, n->cfg.id, &r->members); /* before it may go */
	kv_replica_status(g->replica, t->mono_ns, &s);
	g->membership.no_room &= placed && !s.member;
	if (g->membership.retiring || ((held || g->membership.has_rubbish) && is_obsolete(g, &s))) {
		if (!g->membership.retiring && !copy_may_drop(kv__copy(g)))
			return false;
		if (g->membership.retiring || kv__fork_may_retire(g))
			retire(g, t);
		return true;
	}
	if (damage)
		return false;
	if ((!held || s.epoch < n->roster.rescue.epoch) && placed) {
		learn(g);
		return true;
	}
	if (!held || !placed || r->move == KV_MOVE_STEADY || kv__is_settled(g, &s))
		return false;
	if (s.applied >= s.epoch_slot && !n->flush.running && t->mono_ns >= n->flush.not_before_ns)
		(void)kv__flush_soon(n);
	return true;
}

/* ---- the timer ---- */

static void on_timer(struct env_timer *timer)
{
	struct kv_node *n = container_of(timer, struct kv_node, membership.tend_timer);
	struct kv_time t = kv__now(n);
	uint64_t at, wait = KV_POLL_NS;

	if (n->stopping)
		return;
	if (kv__is_marked(n)) {
		kv__roster_save(n);
		if (kv__forks_tend(n))
			wait = SOON_NS;
		for (uint32_t i = 0; n->roster.level > 1 && i < n->group_count; i++)
			if (tend_group(n->list[i], &t))
				wait = SOON_NS;
		kv__groups_share(n);
		kv__report_measure(n);
		kv__join_start(n);
		kv__passes_tend(n);
		kv__bury_tend(n);
		kv__snapshots_tend(n);
		kv__quotas_tend(n);
		kv__janitor_tend(n);
		kv__movers_tend(n);
		kv__scrub_tend(n);
		kv__spill_tend(n);
	}
	at = kv__steward_tick(n);
	if (kv__is_marked(n) && t.mono_ns + wait < at)
		at = t.mono_ns + wait;
	if (at != UINT64_MAX && !timer->armed)
		env_timer_set(n->env, timer, at);
}

void kv__tend_soon(struct kv_node *n)
{
	if (n->closed || !n->connected)
		return;
	n->membership.tend_timer.fire = on_timer;
	env_timer_set(n->env, &n->membership.tend_timer, env_mono_ns(n->env));
}
