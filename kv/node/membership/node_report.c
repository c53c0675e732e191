/* What this node tells the steward and operators about its replicas. It answers from memory. */
#include <stdio.h>

#include "base/mem.h"
#include "kv/node/membership/node_estimate.h"
#include "kv/engine/engine_patch.h"
#include "kv/node/node_internal.h"

/* ---- measuring ---- */

static void keep_stats(struct kv_job *job)
{
	struct node_group *g = kv_replica_user(job->owner);

	g->has_estimate = true;
	if (!job->err)
		g->stats = job->stats;
}

void kv__estimate_size(struct node_group *g)
{
	struct kv_job *job = kv_job_new(KV_JOB_STATS, g->apply);

	g->estimated_ns = env_mono_ns(g->node->env);
	job->owner = g->replica;
	job->estimates = true;
	job->done = keep_stats;
	kv__node_schedule(g->node, job);
}

uint64_t kv__size_bytes(const struct kv_node *n, const struct engine_size *size)
{
	struct engine_size all = {0};

	for (uint32_t i = 0; size->guessed && i < n->group_count; i++)
		if (n->groups[i])
			engine_size_add(&all, &n->groups[i]->stats.size);
	return all.guessed ? engine_size_bytes(&all, size, &n->membership.engine_stats) : size->bytes;
}

uint64_t kv__group_bytes(const struct node_group *g)
{
	return kv__size_bytes(g->node, &g->stats.size);
}

/* Estimates count names and inodes before compression, and may be too high. All groups fit on this
 * disk, so their sum must not keep them from an equal one. An ample disk changes no estimate. */
double kv__stored_part(const struct kv_node *n)
{
	const struct engine_stats *e = &n->membership.engine_stats;
	const struct kv_account *a = &n->space.own.account;
	uint64_t most = e->disk_bytes + e->unflushed_bytes + a->writable / 2, sum;
	struct engine_size all = {0};

	for (uint32_t i = 0; i < n->group_count; i++) {
		if (!n->groups[i])
			continue;
		all.bytes += n->groups[i]->stats.size.bytes;
		engine_size_add(&all, &n->groups[i]->stats.size);
	}
	sum = engine_size_bytes(&all, &all, e);
	return a->known && e->disk_bytes && sum > most ? (double)most / (double)sum : 1;
}

void kv__report_measure(struct kv_node *n)
{
	uint64_t now = env_mono_ns(n->env), ms = (now - n->membership.measured_ns) / NS_PER_MS;

	if (now - n->membership.measured_ns < KV_POLL_NS / 2)
		return;
	n->membership.measured_ns = now;
	engine_stats_get(n->engine, &n->membership.engine_stats);
	engine_changes_limit(n->engine, engine_changes_budget(n->membership.engine_stats.disk_bytes));
	kv__load_measure(n, ms);
	kv__estimate_round(n, now);
}

/* ---- reporting ---- */

bool kv__is_settled(const struct node_group *g, const struct paxos_status *s)
{
	return engine_durable(kv_apply_engine(g->apply)) >= s->epoch_slot;
}

static enum kv_holding holding(const struct node_group *g)
{
	if (kv_replica_damage(g->replica, NULL) == KV_LOST && !kv__repair_stage(g))
		return g->membership.has_rubbish || g->transfer.fetch ? KV_HOLDS_PART : KV_HOLDS_NOTHING;
	if (kv_replica_refused(g->replica, NULL))
		return KV_HOLDS_DAMAGED;
	if (g->membership.no_room)
		return KV_HOLDS_NO_ROOM;
	if (kv__returns_with_old_state(g))
		return KV_HOLDS_PART;
	if (g->node->groups[g->id])
		return kv__learner_lacks_log(g) ? KV_HOLDS_PART : KV_HOLDS_STATE;
	return g->membership.has_rubbish ? KV_HOLDS_PART : KV_HOLDS_NOTHING;
}

static void fill_group(const struct node_group *g, uint64_t now_ns, struct kv_group_report *out)
{
	struct fetch_progress fetch = kv__fetch_progress(g);
	uint64_t fetch_ms = fetch.elapsed_ns / NS_PER_MS + 1;
	struct paxos_status s;

	kv_replica_status(g->replica, now_ns, &s);
	*out = (struct kv_group_report){.holds = holding(g),
					.repair = kv__repair_stage(g),
					.bytes = kv__group_bytes(g),
					.copied = kv__fetch_copied(g),
					.to_copy = fetch.total - fetch.bytes + kv__mend_rest(g),
					.copy_rate = fetch.bytes * 1000 / fetch_ms,
					.epoch = s.epoch,
					.level = s.level,
					.commit = s.commit,
					.applied = s.applied,
					.members.count = s.member_count,
					.settled = kv__is_settled(g, &s),
					.serving = kv_replica_serving(g->replica)};
	out->to_copy += kv__fetch_excess(g);
	kv__copy_report(g, out);
	kv__fork_report(g, out);
	for (uint32_t i = 0; i < s.member_count; i++) {
		out->members.ids[i] = s.members[i].node;
		out->silent_ns[i] = s.members[i].silent_ns;
	}
}

void kv__report_encode(struct kv_node *n, struct buf *out)
{
	const struct kv_account *account = kv__space_look(n, NS_PER_MS);
	uint64_t now = env_mono_ns(n->env);
	double part = kv__stored_part(n);
	struct kv_report r = {.level = KV_LEVEL,
			      .mark = n->dir.level,
			      .node = n->cfg.id,
			      .first_nodes = n->birth.node_count,
			      .boot = n->boot,
			      .uptime_ns = now - n->started_ns,
			      .roster_version = n->roster.version,
			      .roster_saved = n->membership.roster_saved,
			      .fenced = n->fenced,
			      .rebuilds = n->repair.ready_ns != 0,
			      .group_count = n->group_count};

	memcpy(r.cluster, n->roster.cluster, sizeof(r.cluster));
	r.disk_total = n->space.total;
	r.disk_free = n->space.free;
	r.account = *account;
	snprintf(r.machine, sizeof(r.machine), "%s", n->cfg.machine ? n->cfg.machine : "");
	r.groups = mem_must_alloc(sizeof(*r.groups) * (r.group_count + 1));
	for (uint32_t i = 0; i < r.group_count; i++) {
		fill_group(n->list[i], now, &r.groups[i]);
		r.groups[i].bytes = (uint64_t)((double)r.groups[i].bytes * part);
	}
	kv__load_report(n, now, &r);
	kv_report_encode(out, &r);
	buf_must(out);
	kv_report_release(&r);
}
