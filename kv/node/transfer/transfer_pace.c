/* How fast writers may go beside a transfer, and how fast a learner copies (README.md, "Pace"). */
#include "base/cover.h"
#include "base/u64.h"
#include "kv/engine/engine_tally.h"
#include "kv/node/membership/node_estimate.h"
#include "kv/node/transfer/transfer_internal.h"

#define LARGE_BYTES  (16u * 1024u) /* of a command; smaller ones are slowed last */
#define SMALL_PART   0.125 /* of the log or the change list: only small commands may use it */
#define WRITERS_PART 0.625 /* of the bytes that a patch sends, after the first setback */
#define SETBACKS_MAX 16u

#define PAGES_NS (1 * NS_PER_S) /* after a page of entries, more may be waiting on that link */

#define RESTORE_SECONDS (20u * 3600u) /* a day, less the time between the copies */
#define SLOW_SYNC_NS	(50 * NS_PER_MS)

/* ---- writers ---- */

void kv__source_judge(struct snapshot_source *s)
{
	struct transfer_rounds *r = &s->rounds;

	if (!s->patch.least || !r->last_bytes ||
	    u64_max(s->estimate, s->sent) <= r->last_bytes / 4 * 3)
		return;
	r->last_bytes = 0;
	r->setbacks += r->setbacks < SETBACKS_MAX;
	s->log_bytes = kv__log_bytes(s->group);
	s->unpaced = s->sent;
}

void kv__source_relent(struct node_group *g, uint32_t peer)
{
	struct snapshot_source *s;

	TAILQ_FOREACH(s, &g->node->transfer.sources, link)
		s->caught_up |= s->group == g && s->peer == peer && s->all_sent;
}

bool kv__source_can_patch(const struct node_group *g, uint64_t slot)
{
	struct engine_group *e = kv_apply_engine(g->apply);

	return engine_has_tally(e) && engine_changes_floor(e) <= slot;
}

/* Nobody waits for a receiver that is silent or full. A slow one is not silent. */
static bool is_awaited(const struct snapshot_source *s, uint64_t now_ns)
{
	const struct node_peer *p = kv__peer(s->group->node, s->peer);
	uint64_t timeout = s->all_sent ? INSTALL_NS : u64_min(SLOWS_NS + s->gap_ns, INSTALL_NS);

	return s->sent > 0 && !s->caught_up && now_ns - s->used_ns < timeout && p && p->up &&
	       !p->credit.account.exhausted;
}

/* The receiver will need either the log or the change list behind its transfer. Writers get a
 * quarter of that at once, and half of it in step with the transfer. Returns the part that they
 * have overdrawn. */
static double overdrawn(const struct snapshot_source *s)
{
	const struct node_group *g = s->group;
	uint64_t total = s->patch.least ? s->estimate
					: u64_max(kv__group_bytes(g), g->transfer.snapshot_bytes);
	double done = s->all_sent ? 1 : (double)s->sent / (double)(total + 1);
	double used = (double)(kv__log_bytes(g) - s->log_bytes) / (double)(g->retain_bytes + 1);

	if (kv__source_can_patch(g, s->slot)) {
		double listed = engine_changes_load(kv_apply_engine(g->apply), s->slot);

		used = listed < used ? listed : used;
	} else if (!learns(g, s->peer) || g->node->roster.groups[g->id].move != KV_MOVE_COPYING) {
		return 0;
	}
	return used - (0.25 + 0.5 * done);
}

/* After a setback, writers log less than the patch sends, so that the next patch is smaller. A
 * small command may change much, so each further setback halves their part. Returns as overdrawn().
 */
static double outrun(const struct snapshot_source *s)
{
	double earned, logged = (double)(kv__log_bytes(s->group) - s->log_bytes);

	if (!s->patch.least || s->rounds.setbacks == 0)
		return 0;
	earned = WRITERS_PART * (double)((s->sent - s->unpaced) >> (s->rounds.setbacks - 1));
	return (logged - earned) / (double)(kv__retain_for_transfer(s->group) + 1) - SMALL_PART;
}

size_t kv__source_slows(struct node_group *g)
{
	bool moves = g->node->roster.groups[g->id].move == KV_MOVE_COPYING;
	const struct snapshot_source *s;
	size_t slowed = 0;
	uint64_t now;

	if (!moves && TAILQ_EMPTY(&g->node->transfer.sources))
		return 0;
	now = env_mono_ns(g->node->env);
	TAILQ_FOREACH(s, &g->node->transfer.sources, link) {
		double kept, sent;

		if (s->group != g || !is_awaited(s, now))
			continue;
		kept = overdrawn(s);
		sent = outrun(s);
		if (kept > SMALL_PART || sent > SMALL_PART)
			return 1;
		if (kept > 0 || sent > 0)
			slowed = LARGE_BYTES;
	}
	for (uint32_t i = 0; moves && i < GROUP_REPLICAS_MAX; i++) {
		uint64_t slot = g->transfer.asked[i].slot;

		if (now < g->transfer.asked[i].until_ns && !kv__source_can_patch(g, slot - 1) &&
		    kv_replica_bytes_from(g->replica, slot) > g->retain_bytes / 2) {
			COVER_IF(lagging_learner_slows_writers, !slowed);
			return LARGE_BYTES;
		}
	}
	return slowed;
}

/* ---- catching up by the log ---- */

void kv__pages_hear(struct kv_node *n, const struct paxos_message *m, size_t bytes)
{
	if (m->type == PAXOS_LEARN && bytes >= PAXOS_PAGE_BYTES / 2)
		n->transfer.paged_ns[m->from] = env_mono_ns(n->env);
	else if (m->type == PAXOS_LEARN && m->count == 0 && m->more)
		n->transfer.paged_ns[m->from] = 0; /* it cannot read the entry; others may */
}

/* A group's pages wait behind those of the leader's other groups, and its core takes them for lost.
 * Each request would bring them once more. The leader sees real losses in the answers to
 * heartbeats. */
bool kv__pages_are_coming(struct kv_node *n, const struct paxos_message *m)
{
	struct paxos_status s;
	uint64_t now;

	if (m->type != PAXOS_LEARN_REQUEST || n->roster.groups[m->group].move != KV_MOVE_STEADY)
		return false;
	now = env_mono_ns(n->env);
	kv_replica_status(n->list[m->group]->replica, now, &s);
	return s.member && s.role == PAXOS_FOLLOWER &&
	       s.epoch == n->roster.groups[m->group].epoch &&
	       space_is_recent(n->transfer.paged_ns[s.leader], now, PAGES_NS);
}

/* ---- the move rate ---- */

static bool lacks_a_copy(const struct kv_roster *r, const struct kv_roster_group *g)
{
	for (uint32_t i = 0; i < g->members.count; i++) {
		const struct kv_roster_node *node = kv_roster_node(r, g->members.ids[i]);

		if (!node || (node->state != KV_NODE_ACTIVE && node->state != KV_NODE_DRAINING))
			return true;
	}
	return g->members.count < r->replicas;
}

static bool syncs_are_slow(struct kv_node *n)
{
	struct node_transfer *t = &n->transfer;
	uint64_t now = env_mono_ns(n->env), count;
	struct wal_stats wal;

	if (space_is_recent(t->syncs.looked_ns, now, NS_PER_S))
		return t->syncs.slow;
	wal_stats_get(n->wal, &wal);
	count = metric_count(&wal.sync_times);
	t->syncs.slow =
		wal.sync_times.sum_ns - t->syncs.sum_ns > (count - t->syncs.count) * SLOW_SYNC_NS;
	t->syncs.looked_ns = now;
	t->syncs.count = count;
	t->syncs.sum_ns = wal.sync_times.sum_ns;
	return t->syncs.slow;
}

/* The node does not know the sizes of the groups that are yet to come. So each group that it has or
 * may get receives an equal part of the day. */
uint64_t kv__move_rate(struct node_group *g, uint64_t group_bytes)
{
	struct kv_node *n = g->node;
	const struct kv_roster *r = &n->roster;
	uint64_t groups = 0, rate;

	if (n->cfg.fixed_move_rate || n->cfg.move_rate == 0 || !lacks_a_copy(r, &r->groups[g->id]))
		return n->cfg.move_rate;
	for (uint32_t i = 0; i < r->group_count; i++)
		groups += kv_roster_places(&r->groups[i], n->cfg.id) ||
			  lacks_a_copy(r, &r->groups[i]);
	rate = group_bytes / RESTORE_SECONDS * groups;
	return u64_max(n->cfg.move_rate, syncs_are_slow(n) ? rate / 2 : rate);
}
