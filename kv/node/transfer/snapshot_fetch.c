/* A *fetch* is a fiber that brings one replica's state up to date, by one or more transfers. This
 * file starts and cancels fetches, and hands each installed state to the replica. */
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/node/transfer/transfer_internal.h"

#define FETCH_TRIES    3u
#define REST_NS	       (1 * NS_PER_S) /* after a failure, before the core may ask again */
#define SILENT_NS      (2 * NS_PER_S) /* of a source: then another one that offers itself is better */
#define LACKS_NS       (3 * NS_PER_S) /* a core that is behind the log says so again within this */
#define NOTICE_NS      (1 * NS_PER_S) /* and so soon after a start */
#define STALL_NS       (20 * NS_PER_S) /* the same for a learner's source or a leader, once it has sent \
					*/
#define UNSEEN_PART    16u /* of a copy that did not fit; at least so much was still to come */
#define EXCESS_NS      (60 * NS_PER_S) /* a low estimate is remembered so long, */
#define EXCESS_COPIES  16u	       /* plus so many times the failed copy's duration */

static_assert(REST_NS + LACKS_NS < SPACE_LACKS_NS, "a resting member still counts as full");

static void log_end(const struct snapshot_fetch *f, int err)
{
	const char *name = transfer_name(&f->patch);

	if (err)
		log_warn("group=%u: %s from node %u: %s", f->group->id, name, f->from, err_text(err));
	else
		log_info("group=%u: %s of slot %llu from node %u installed, %llu bytes", f->group->id,
			 name, (unsigned long long)f->applied, f->from, (unsigned long long)f->bytes);
}

/* Every install ends here, before the replica hears of it. */
void kv__adopt_state(struct node_group *g)
{
	FAILPOINT_IF(is_learner(g), learner_installed);
	g->node->groups[g->id] = g;
	g->membership.has_rubbish = g->membership.retiring = false;
	g->estimated_ns = g->flush_ticket = 0;
	g->space.on_loan = false;
	g->transfer.excess = 0;
	kv__groups_share(g->node);
}

void kv__take_state(struct node_group *g, uint64_t slot, const struct kv_time *t)
{
	kv__adopt_state(g);
	kv_replica_installed(g->replica, slot, t);
}

static void end_install(struct snapshot_fetch *f)
{
	struct node_group *g = f->group;
	struct kv_time t = kv__now(g->node);

	CHECK(f->stage == TRANSFER_INSTALLED);
	kv__transfer_enter(f, TRANSFER_IDLE);
	if (f->patch.least && f->stuck)
		kv_replica_patched(g->replica);
	if (!f->patch.least) /* no verdict is about the new state */
		dispute_checked(&g->repair.copy.dispute, UINT64_MAX, false);
	kv__adopt_state(g);
	if (f->goal == FETCH_REPAIR)
		kv__repair_fetched(g, f->applied, 0);
	else
		kv_replica_installed(g->replica, f->applied, &t);
	kv__touch(g);
	f->installed += f->bytes;
	f->transfer = f->bytes = f->pushed = f->staged = 0;
	f->heard_ns = t.mono_ns;
}

static int fetch_whole(struct snapshot_fetch *f, const struct transfer_kind *kind, unsigned tries)
{
	int err = ERR_CANCELED;

	f->patch = (struct kv_patch_wish){0};
	for (unsigned i = 0; i < tries && err && err != ERR_NOSPACE && !f->canceled; i++)
		err = kv__transfer_run(f, kind);
	f->group->node->counts.snapshots += !err;
	return err;
}

static int repair(struct snapshot_fetch *f)
{
	int err = fetch_whole(f, &kv__repair_kind, 1);

	if (f->transfer)
		log_end(f, err);
	if (err)
		kv__repair_fetched(f->group, f->applied, err);
	else
		end_install(f);
	return err;
}

/* It keeps its place among the node's fetches until the log reaches the replica. */
static int catch_up(struct snapshot_fetch *f)
{
	struct node_group *g = f->group;
	bool fully = f->goal == FETCH_CATCH_UP;

	do {
		int err = 0;
		enum patch_outcome outcome = kv__patch_fetch(f, &err);

		if (outcome == PATCH_USE_LOG)
			break;
		if (outcome == PATCH_TAKE_WHOLE && fully && !kv_replica_damage(g->replica, NULL))
			err = fetch_whole(f, &kv__snapshot_kind, FETCH_TRIES);
		else if (outcome == PATCH_TAKE_WHOLE)
			err = ERR_UNSUPPORTED;
		if (f->transfer || fully)
			log_end(f, err);
		if (err)
			return err;
		end_install(f);
	} while (fully && !f->canceled && kv__patch_takes(g));
	g->transfer.lacks_ns = 0;
	return 0;
}

/* The planner must hear that the estimate was too low, or it would order the same copy again. */
static void note_excess(const struct snapshot_fetch *f)
{
	uint64_t now = env_mono_ns(f->group->node->env), least = f->bytes + f->bytes / UNSEEN_PART;

	if (f->patch.least || least <= f->bytes_total)
		return;
	f->group->transfer.excess = least - f->bytes_total;
	f->group->transfer.excess_until_ns = now + EXCESS_NS + EXCESS_COPIES * (now - f->began_ns);
}

uint64_t kv__fetch_excess(const struct node_group *g)
{
	return env_mono_ns(g->node->env) < g->transfer.excess_until_ns ? g->transfer.excess : 0;
}

static void fetch_main(void *arg)
{
	struct snapshot_fetch *f = arg;
	struct node_group *g = f->group;
	struct kv_node *n = g->node;
	int err;

	f->fiber = fiber_self();
	err = f->goal == FETCH_REPAIR ? repair(f) : catch_up(f);
	CHECK(f->stage == TRANSFER_IDLE);
	CHECK(!f->job.pending);
	g->membership.no_room = err == ERR_NOSPACE && is_learner(g);
	if (g->membership.no_room)
		note_excess(f);
	if (err && !f->canceled && f->goal == FETCH_CATCH_UP)
		g->transfer.fetch_after_ns = env_mono_ns(n->env) + REST_NS;
	g->transfer.silent = err && f->canceled == FETCH_GAVE_WAY ? f->from : 0;
	g->transfer.fetch = NULL;
	mem_free(f);
	kv__touch(g);
}

static void cancel(struct snapshot_fetch *f, enum fetch_cancel why)
{
	if (!f->canceled)
		f->canceled = why;
	if (f->fiber)
		fiber_interrupt(f->fiber);
}

/* The core, which asks again and again while it is behind, knows another source by now. One that is gone
 * would be asked for minutes. */
static void reconsider(struct snapshot_fetch *f, uint32_t from)
{
	struct kv_node *n = f->group->node;
	const struct node_peer *p = kv__peer(n, f->from);
	bool leads = f->from == kv_replica_leader(f->group->replica, env_mono_ns(n->env));
	uint64_t patience = (is_learner(f->group) || leads) && f->bytes > 0 ? STALL_NS : SILENT_NS;

	if (f->from == from || f->canceled)
		return;
	if (!p || !p->up || env_mono_ns(n->env) >= f->heard_ns + patience)
		cancel(f, FETCH_GAVE_WAY);
}

/* A member does not wait for learners. Their copies take minutes, and its group may need it for a
 * majority. */
static bool counts_against(const struct snapshot_fetch *f, const struct node_group *g)
{
	return f && (is_learner(g) || !is_learner(f->group));
}

static bool must_wait(const struct kv_node *n, const struct node_group *g)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < n->group_count; i++)
		count += counts_against(n->list[i]->transfer.fetch, g);
	return count >= KV_SNAPSHOT_FETCHES_MAX;
}

/* Group @g waits to fetch from node @from. This cancels fetches from other nodes that do not answer.
 * A group that has caught up by the log never cancels its own fetch.
 * Each group that gives way pauses, so that @g can start when it asks again. */
static void make_room(struct kv_node *n, const struct node_group *g, uint32_t from)
{
	for (uint32_t i = 0; i < n->group_count; i++) {
		struct snapshot_fetch *f = n->list[i]->transfer.fetch;

		if (!counts_against(f, g) || !f->unanswered || f->canceled)
			continue;
		reconsider(f, from);
		if (f->canceled)
			f->group->transfer.fetch_after_ns = env_mono_ns(n->env) + SILENT_NS;
	}
}

static void start(struct node_group *g, uint32_t from, enum fetch_goal goal)
{
	struct kv_node *n = g->node;
	struct snapshot_fetch *f;

	g->transfer.lacks_ns = env_mono_ns(n->env);
	if (g->transfer.fetch)
		reconsider(g->transfer.fetch, from);
	if (g->transfer.fetch || n->stopping || env_mono_ns(n->env) < g->transfer.fetch_after_ns ||
	    !kv__peer(n, from) || !kv_roster_places(&n->roster.groups[g->id], n->cfg.id))
		return; /* the core asks again */
	if (!copy_may_drop(kv__copy(g)))
		return;
	if (must_wait(n, g)) {
		make_room(n, g, from);
		return;
	}
	g->space.on_loan &= space_is_recent(g->space.lacks_ns, env_mono_ns(n->env), SPACE_LACKS_NS);
	f = mem_must_alloc(sizeof(*f));
	f->group = g;
	f->from = from;
	f->goal = goal;
	f->heard_ns = env_mono_ns(n->env);
	if (!kv__fiber_start(n, fetch_main, f)) {
		mem_free(f);
		return;
	}
	g->transfer.fetch = f;
	if (goal != FETCH_CATCH_UP)
		return;
	g->membership.has_rubbish = !n->groups[g->id];
	if (g->membership.has_rubbish)
		log_info("group=%u: placed on this node; fetching a snapshot", g->id);
	else
		log_info("group=%u: behind the log of node %u; catching up", g->id, from);
}

void kv__fetch_start(struct kv_node *n, struct node_group *g, uint32_t from)
{
	CHECK(g->node == n);
	start(g, from, kv_replica_damage(g->replica, NULL) ? FETCH_REPAIR : FETCH_CATCH_UP);
}

void kv__fetch_patch(struct node_group *g, uint32_t from)
{
	start(g, from, FETCH_ONE_PATCH);
}

bool kv__learner_lacks_log(const struct node_group *g)
{
	const struct kv_node *n = g->node;
	uint64_t now = env_mono_ns(n->env);
	struct paxos_status s;

	if (n->roster.groups[g->id].move != KV_MOVE_COPYING || !is_learner(g))
		return false;
	kv_replica_status(g->replica, now, &s);
	return !s.member && (g->transfer.fetch || now - n->started_ns < NOTICE_NS ||
			     space_is_recent(g->transfer.lacks_ns, now, LACKS_NS));
}

struct fetch_progress kv__fetch_progress(const struct node_group *g)
{
	const struct snapshot_fetch *f = g->transfer.fetch;

	if (!f || !f->transfer)
		return (struct fetch_progress){0};
	return (struct fetch_progress){.bytes = f->bytes,
				       .total = u64_max(f->bytes, f->bytes_total),
				       .elapsed_ns = env_mono_ns(g->node->env) - f->began_ns};
}

uint64_t kv__fetch_copied(const struct node_group *g)
{
	return g->transfer.fetch ? g->transfer.fetch->installed + g->transfer.fetch->bytes : 0;
}

uint64_t kv__fetch_unstaged(const struct node_group *g)
{
	const struct snapshot_fetch *f = g->transfer.fetch;

	if (!f)
		return 0;
	if (g->transfer.held)
		return engine_patch_unmoved(kv_apply_engine(g->apply));
	return f->bytes - (f->job.pending ? f->staged : f->pushed);
}

uint64_t kv__fetch_rest(const struct node_group *g)
{
	const struct snapshot_fetch *f = g->transfer.fetch;

	return f && f->transfer && f->bytes_total > f->bytes ? f->bytes_total - f->bytes : 0;
}

void kv__fetch_cancel(struct node_group *g)
{
	if (g->transfer.fetch)
		cancel(g->transfer.fetch, copy_may_drop(kv__copy(g)) ? FETCH_UNWANTED : FETCH_KEPT);
}

void kv__fetch_cancel_all(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->group_count; i++)
		kv__fetch_cancel(n->list[i]);
}

void kv__fetch_note(const struct node_group *g, uint64_t behind, char *out, size_t size)
{
	const struct snapshot_fetch *f = g->transfer.fetch;

	if (!f)
		return;
	if (f->bytes_total == 0 || f->bytes >= f->bytes_total)
		snprintf(out, size,
			 "behind by %llu slots, catching up by %s from node %u, "
			 "%llu KiB so far",
			 (unsigned long long)behind, transfer_name(&f->patch), f->from,
			 (unsigned long long)(f->bytes / 1024));
	else
		snprintf(out, size, "behind by %llu slots, catching up by %s from node %u, "
			 "%llu %%", (unsigned long long)behind, transfer_name(&f->patch), f->from,
			 (unsigned long long)(100 * f->bytes / f->bytes_total));
}
