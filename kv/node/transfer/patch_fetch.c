/* The receiver of a patch chooses its source, decides the staged patch, and moves it into the state
 * (README.md, "Patches"). */
#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "kv/engine/engine_tally.h"
#include "kv/node/transfer/transfer_internal.h"

#define WHOLE_NS (5 * NS_PER_S)	   /* without patches, after a try that was of no use */
#define SPACE_NS (100 * NS_PER_MS) /* between tries to move a patch on a full disk */

bool kv__patch_takes(const struct node_group *g)
{
	return copy_may_patch(kv__copy(g)) && engine_has_tally(kv_apply_engine(g->apply));
}

/* ---- deciding and moving ---- */

bool kv__patch_holds(struct kv_job *job)
{
	struct node_group *g = kv_replica_user(job->owner);

	if (!g->transfer.held || job->ctx == &g->transfer.fetch->job)
		return false;
	STAILQ_INSERT_TAIL(g->transfer.held, &job->work, link);
	return true;
}

/* Other groups' jobs run between the steps. A decided patch cannot be canceled. */
static int move(struct snapshot_fetch *f)
{
	struct kv_node *n = f->group->node;
	int err;

	kv__transfer_enter(f, TRANSFER_MOVING);
	do {
		err = kv__transfer_job(f, KV_JOB_PATCH_MOVE);
		f->heard_ns = env_mono_ns(n->env);
		kv__flush_note_entry(n);
		if (err == ERR_NOSPACE && n->stopping)
			return kv__transfer_job(f, KV_JOB_PATCH_LEAVE);
		if (err == ERR_NOSPACE) {
			kv__flush_make_room(n);
			(void)fiber_sleep(SPACE_NS);
		}
	} while (err == ERR_BUSY || err == ERR_NOSPACE);
	return err;
}

static int patch_finish(struct snapshot_fetch *f)
{
	struct work_list held = STAILQ_HEAD_INITIALIZER(held);
	struct node_group *g = f->group;
	struct work_item *w;
	int err = kv__transfer_await_flush(f);

	if (!err)
		err = kv__transfer_note_slot(f);
	if (err)
		return err;
	/* An entry that waits for its cells would advance the slot. */
	if (!kv__patch_takes(g) || g->has_held)
		return ERR_STALE;
	if (!kv__space_fits(g, false, false, engine_patch_unmoved(kv_apply_engine(g->apply)))) {
		f->rejected = true;
		return ERR_NOSPACE;
	}
	g->transfer.held = &held;
	kv__transfer_enter(f, TRANSFER_DECIDING);
	(void)kv__space_look(g->node, 0); /* the account now has the second write */
	err = kv__transfer_job(f, KV_JOB_PATCH_DECIDE);
	if (!err) {
		err = move(f);
	} else if (err == ERR_CONDITION && !is_learner(g) && !kv__copy_concedes(g)) {
		log_error("group=%u: this copy differs from that on node %u, and is kept: see "
			  "`paxfs health`",
			  g->id, f->from);
		dispute_tally(&g->repair.copy.dispute, f->from, false);
		dispute_all_differ(&g->repair.copy.dispute, g->node->cfg.id,
				   &g->node->roster.groups[g->id].members);
		kv__copy_disputed(g);
	}
	g->transfer.held = NULL;
	while ((w = STAILQ_FIRST(&held)) != NULL) {
		STAILQ_REMOVE_HEAD(&held, link);
		kv__node_schedule(g->node, container_of(w, struct kv_job, work));
	}
	g->node->transfer.patches += !err;
	return err;
}

static int patch_fits(struct snapshot_fetch *f, const struct kv_snapshot_reply *offer)
{
	if (!kv__space_fits(f->group, is_learner(f->group), true, offer->bytes_total))
		return ERR_NOSPACE;
	kv__transfer_push(f, KV_JOB_PATCH_BEGIN);
	return 0;
}

static const struct transfer_kind patch_kind = {
	.insistence = ASKS_WHILE_ANSWERED, /* the next member may answer */
	.fits = patch_fits,
	.finish = patch_finish,
};

/* ---- choosing a source ---- */

struct sources {
	uint32_t count;
	uint32_t ids[GROUP_REPLICAS_MAX + 2];
};

static void add_source(const struct snapshot_fetch *f, struct sources *s, uint32_t id)
{
	const struct node_peer *p = id ? kv__peer(f->group->node, id) : NULL;

	for (uint32_t i = 0; i < s->count; i++)
		if (s->ids[i] == id)
			return;
	if (p && p->up && (id == f->from || id != f->group->transfer.silent))
		s->ids[s->count++] = id;
}

/* The leader comes first, because it alone can slow the writers. */
static struct sources list_sources(const struct snapshot_fetch *f)
{
	struct kv_node *n = f->group->node;
	const struct kv_members *m = &n->roster.groups[f->group->id].members;
	struct sources s = {0};

	if (f->goal == FETCH_CATCH_UP)
		add_source(f, &s, kv_replica_leader(f->group->replica, env_mono_ns(n->env)));
	add_source(f, &s, f->from);
	for (uint32_t i = 0; i < m->count; i++)
		add_source(f, &s, m->ids[i]);
	return s;
}

static void pause_patches(struct node_group *g)
{
	g->transfer.whole_until_ns = env_mono_ns(g->node->env) + WHOLE_NS;
}

/* The fault is the receiver's, so another source would not help. A whole copy may: it needs nothing
 * of the old state, and is written only once. */
static enum patch_outcome give_up_patch(struct snapshot_fetch *f, int err)
{
	struct node_group *g = f->group;

	if (err == ERR_STALE || err == ERR_CANCELED)
		return PATCH_TRIED;
	if (f->rejected) {
		log_warn("group=%u: cannot use the patch from node %u: %s", g->id, f->from,
			 err_text(err));
		pause_patches(g);
	}
	return PATCH_TAKE_WHOLE;
}

/* A source that is busy, or has lost the transfer, may give a patch at the next try. */
static enum patch_outcome ask_sources(struct snapshot_fetch *f, int *err)
{
	struct sources s = list_sources(f);
	uint32_t whole_from = 0;

	*err = ERR_UNREACHABLE;
	for (uint32_t i = 0; i < s.count && !f->canceled;) {
		f->from = s.ids[i];
		f->heard_ns = env_mono_ns(f->group->node->env);
		*err = kv__transfer_run(f, &patch_kind);
		if (*err && f->canceled == FETCH_GAVE_WAY && whole_from)
			pause_patches(f->group); /* further silent members must not hold it up */
		if (f->verdict == KV_SOURCE_USE_LOG)
			return PATCH_USE_LOG;
		if (f->canceled || !*err || *err == ERR_BUSY)
			return PATCH_TRIED;
		if (f->rejected || *err == ERR_NOSPACE)
			return give_up_patch(f, *err);
		if (f->transfer && *err != ERR_CORRUPT && *err != ERR_IO)
			return PATCH_TRIED;
		if (!whole_from && f->verdict == KV_SOURCE_ONLY_WHOLE)
			whole_from = f->from;
		i += f->patch.of_anyone ||
		     f->from == s.ids[i]; /* else it has only named its leader */
		f->patch.of_anyone = true;
		f->patch.unless_log = false;
	}
	if (!whole_from)
		return PATCH_TRIED;
	f->from = whole_from;
	return PATCH_TAKE_WHOLE;
}

enum patch_outcome kv__patch_fetch(struct snapshot_fetch *f, int *err)
{
	struct node_group *g = f->group;
	struct paxos_status s;
	uint64_t base;

	if (!kv__patch_takes(g) ||
	    (!f->installed && env_mono_ns(g->node->env) < g->transfer.whole_until_ns))
		return PATCH_TAKE_WHOLE;
	/* After any job, the engine has all earlier entries. */
	(void)kv__await_run(kv__await_job(&f->job, g, KV_JOB_STATS));
	f->stuck = f->job.stuck;
	base = engine_applied(kv_apply_engine(g->apply));
	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	f->patch = (struct kv_patch_wish){.least = u64_max(base + 1, s.applied),
					  .base = base,
					  .unless_log = f->installed > 0};
	return ask_sources(f, err);
}
