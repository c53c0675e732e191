/* A learner, or a replica behind the start of the others' logs, fetches a snapshot: a fiber that calls
 * chunk after chunk, while the apply thread stages the one before. */
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/node/transfer/snapshot_cells.h"
#include "kv/node/transfer/transfer_internal.h"

#define CALL_NS	       (5 * NS_PER_S)
#define BACKOFF_NS_MIN (20 * NS_PER_MS)
#define BACKOFF_NS_MAX (500 * NS_PER_MS)
#define CALL_TRIES     8u
#define FETCH_TRIES    3u
#define PACE_CREDIT_NS (50 * NS_PER_MS) /* of the rate, saved up while calls took their time */
#define REST_NS	       (1 * NS_PER_S) /* after a failure, before the core may ask again */
#define REST_FULL_NS   (6 * NS_PER_S) /* the same if an old source's state did not fit */
#define SILENT_NS      (2 * NS_PER_S) /* of a source: then another one that offers itself is better */
#define LACKS_NS       (3 * NS_PER_S) /* a core that is behind the log says so again within this */
#define NOTICE_NS      (1 * NS_PER_S) /* and so soon after a start */
#define STALL_NS       (20 * NS_PER_S) /* the same for a learner's source or a leader, once it has sent \
					*/

_Static_assert(CALL_NS + BACKOFF_NS_MAX < KV_SNAPSHOT_IDLE_NS, "a lost call restarts no transfer");
_Static_assert(REST_FULL_NS + LACKS_NS < SPACE_LACKS_NS, "a resting member still counts as full");

/* ---- jobs ---- */

static void work_done(void *ctx, int err)
{
	struct snapshot_fetch *f = ctx;

	f->job_out = false;
	f->staged = f->pushed;
	if (err && !f->job_err)
		f->job_err = err;
	if (f->waiting)
		fiber_wake(f->fiber);
}

static void job_done(struct kv_job *job)
{
	struct snapshot_fetch *f = job->ctx;

	if (job->kind == KV_JOB_STATS)
		f->stuck = job->stuck;
	else
		f->rejected |= job->err != 0;
	work_done(f, job->err);
}

/* Jobs always come back: interrupts do not matter here. */
static int await_job(struct snapshot_fetch *f)
{
	int err;

	f->waiting = true;
	while (f->job_out)
		fiber_park();
	f->waiting = false;
	err = f->job_err;
	f->job_err = 0;
	return err;
}

/* Gives a job to the apply thread; waits for the one before. */
static int push_job(struct snapshot_fetch *f, enum kv_job_kind kind, struct slice bytes)
{
	struct kv_job *job;
	int err = await_job(f);

	if (err)
		return err;
	job = kv_job_new(kind, f->group->apply);
	job->owner = f->group->replica;
	job->slot = kind == KV_JOB_PATCH_BEGIN ? f->patch.base : f->applied;
	job->flag = kind == KV_JOB_PATCH_DECIDE ? f->stuck : f->repair;
	job->done = job_done;
	job->ctx = f;
	if (buf_set(&job->bytes, bytes) != 0) {
		kv_job_free(job);
		return ERR_NOMEM;
	}
	f->job_out = true;
	f->pushed = f->bytes;
	kv__cells_stage(f->group->node, job);
	return 0;
}

int kv__fetch_job(struct snapshot_fetch *f, enum kv_job_kind kind)
{
	int err = push_job(f, kind, (struct slice){0});

	return err ? err : await_job(f);
}

/* ---- calls ---- */

static int send_once(struct snapshot_fetch *f, struct buf *reply, struct kv_snapshot_reply *out)
{
	struct kv_node *n = f->group->node;
	struct node_peer *p = kv__peer(n, f->from);
	struct kv_snapshot_request q = {
		.group = f->group->id, .transfer = f->transfer, .chunk = f->chunk};
	struct net_wait w = {.until_ns = env_mono_ns(n->env) + CALL_NS,
			     .quiet_ns = CALL_NS,
			     .deadline_ns = UINT64_MAX};
	struct kv_envelope e;
	struct buf b = BUF_INIT;
	struct slice part;
	int err;

	if (!p || !p->net)
		return ERR_UNREACHABLE;
	if (f->transfer == 0)
		q.patch = f->patch;
	kv_snapshot_request_encode(&b, &q);
	part = buf_slice(&b);
	err = buf_ok(&b) ? net_call_waiting(p->net, KV_SNAPSHOT, &part, 1, &w, reply) : ERR_NOMEM;
	buf_release(&b);
	if (!err)
		err = kv_envelope_decode(buf_slice(reply), &e);
	if (!err && KV_CLUSTER_NUMBER(e.map_version) != KV_CLUSTER_NUMBER(n->roster.version))
		err = ERR_IDENTITY;
	if (!err && e.err == ERR_NOT_LEADER && f->transfer == 0)
		f->from = e.leader;
	if (!err)
		err = e.err == ERR_NOT_LEADER ? ERR_BUSY : e.err;
	if (!err)
		err = kv_snapshot_reply_decode(e.body, out);
	if (!err && (out->chunk != f->chunk || (f->transfer && out->transfer != f->transfer)))
		err = ERR_PROTO;
	return err;
}

static bool worth_asking_again(int err)
{
	return err == ERR_TIMEOUT || err == ERR_CLOSED || err == ERR_UNREACHABLE || err == ERR_BUSY;
}

/* One chunk, asked for again after broken connections. */
static int call(struct snapshot_fetch *f, struct buf *reply, struct kv_snapshot_reply *out)
{
	uint64_t backoff = BACKOFF_NS_MIN;
	int err = 0;

	for (unsigned i = 0; i < CALL_TRIES && !f->canceled; i++) {
		err = send_once(f, reply, out);
		f->unanswered = err == ERR_TIMEOUT || err == ERR_UNREACHABLE;
		if (!worth_asking_again(err) || (f->repair && f->transfer == 0))
			return err;
		if (f->patch.least && f->transfer == 0 && f->unanswered)
			return err; /* the next member may answer */
		(void)fiber_sleep(backoff);
		backoff = backoff * 2 < BACKOFF_NS_MAX ? backoff * 2 : BACKOFF_NS_MAX;
	}
	return f->canceled ? ERR_CANCELED : err;
}

static bool is_learner(const struct node_group *g)
{
	return learns(g, g->node->cfg.id);
}

/* A learner leaves space and bandwidth to the groups that serve. A lagging member is needed at once.
 * A patch stands for log entries, which have no rate either. */
static int pace(struct snapshot_fetch *f, size_t bytes)
{
	struct kv_node *n = f->group->node;
	uint64_t now = env_mono_ns(n->env), rate;

	if (!kv__space_fits(f->group, is_learner(f->group), false, 0))
		return ERR_NOSPACE;
	f->group->membership.no_room = false;
	rate = is_learner(f->group) && !f->patch.least ? kv__move_rate(f->group, f->bytes_total) : 0;
	if (rate == 0)
		return 0;
	if (n->transfer.move_ns + PACE_CREDIT_NS < now)
		n->transfer.move_ns = now - PACE_CREDIT_NS;
	n->transfer.move_ns += bytes * NS_PER_S / rate;
	if (n->transfer.move_ns <= now)
		return 0;
	f->heard_ns = n->transfer.move_ns;
	return fiber_sleep(n->transfer.move_ns - now);
}

/* The last job flushes, and holds up all groups meanwhile. A flush before it leaves it little to do. */
static int finish(struct snapshot_fetch *f)
{
	struct paxos_status s;
	struct kv_node *n = f->group->node;
	int err = await_job(f);
	uint64_t ticket = kv__flush_soon(n), until = env_mono_ns(n->env) + CALL_NS;

	f->bytes_total = f->bytes;
	if (!err && f->repair) /* the engine has checked the whole stream */
		n->repair.copied_ns[f->group->id] = f->heard_ns;
	while (!err && n->flush.begun < ticket && env_mono_ns(n->env) < until)
		err = fiber_sleep(BACKOFF_NS_MIN); /* for the flush that runs */
	if (!err && f->repair) /* entries may have been under way when it began */
		err = kv_replica_may_repair(f->group->replica, f->applied);
	if (err)
		return err;
	kv_replica_status(f->group->replica, 0, &s);
	if (f->repair && f->applied == s.applied) /* all of its log up to there is chosen */
		return push_job(f, KV_JOB_INSTALL_FINISH, (struct slice){0});
	f->job_out = true;
	kv__installed_write(f->group, f->applied, work_done, f); /* behind that flush */
	if (f->patch.least)
		return (err = await_job(f)) != 0 ? err : kv__patch_finish(f);
	return push_job(f, KV_JOB_INSTALL_FINISH, (struct slice){0});
}

/* A repair asks again and again, and touches the engine only when it has a source. */
static int begin_repair(struct snapshot_fetch *f, const struct kv_snapshot_reply *r)
{
	int err = kv__repair_offered(f->group, r->applied, r->bytes_total);

	if (err)
		return err;
	log_info("group=%u: repairing this replica from node %u", f->group->id, f->from);
	return push_job(f, KV_JOB_INSTALL_BEGIN, (struct slice){0});
}

/* The source's reader keeps deleted data on its disk. */
static void give_up(const struct snapshot_fetch *f, uint64_t transfer, struct buf *reply)
{
	struct snapshot_fetch last = {
		.group = f->group, .from = f->from, .transfer = transfer, .chunk = KV_SNAPSHOT_NO_MORE};
	struct kv_snapshot_reply unused;

	(void)send_once(&last, reply, &unused);
}

static int fetch_chunks(struct snapshot_fetch *f, struct buf *reply)
{
	struct kv_snapshot_reply r = {0};
	int err = f->repair || f->patch.least ? 0 : push_job(f, KV_JOB_INSTALL_BEGIN, (struct slice){0});

	while (!err) {
		err = call(f, reply, &r);
		if (!err)
			f->group->space.lacks_slot = f->repair ? 0 : r.applied;
		if (!err && f->transfer == 0 && !f->patch.least)
			kv__space_offered(f->group, r.bytes_total);
		if (!err && f->repair && f->transfer == 0)
			err = begin_repair(f, &r);
		else if (!err && f->transfer == 0 &&
			 !kv__space_fits(f->group, is_learner(f->group), true, r.bytes_total))
			err = ERR_NOSPACE;
		else if (!err && f->transfer == 0 && f->patch.least)
			err = push_job(f, KV_JOB_PATCH_BEGIN, (struct slice){0});
		if (err)
			break;
		f->heard_ns = env_mono_ns(f->group->node->env);
		f->transfer = r.transfer;
		f->applied = r.applied;
		f->bytes_total = r.bytes_total;
		f->bytes += r.data.len;
		f->group->node->counts.snapshot_bytes_in += r.data.len;
		f->group->node->transfer.patch_bytes_in += f->patch.least ? r.data.len : 0;
		f->chunk++;
		if (r.data.len == 0)
			return finish(f);
		FAILPOINT_IF(f->chunk > 1 && is_learner(f->group), learner_chunk);
		kv__flush_note_entry(f->group->node);
		err = pace(f, r.data.len);
		if (!err)
			err = push_job(f, KV_JOB_INSTALL_CHUNK, r.data);
	}
	if ((err == ERR_NOSPACE || (f->patch.least && f->rejected)) && r.transfer)
		give_up(f, r.transfer, reply);
	if (err == ERR_STALE && kv_replica_has_bad_cell(f->group->replica))
		give_up(f, KV_SNAPSHOT_ADVANCE, reply);
	return err;
}

int kv__fetch_once(struct snapshot_fetch *f)
{
	struct buf reply = BUF_INIT;
	int err, job_err;

	f->rejected = false;
	f->transfer = f->chunk = f->bytes = f->pushed = f->staged = 0;
	f->began_ns = env_mono_ns(f->group->node->env);
	err = fetch_chunks(f, &reply);
	job_err = await_job(f);
	/* There may be no next transfer, and a new beginning removes what is staged. */
	if ((err || job_err) && f->transfer && (!f->canceled || f->gave_way) &&
	    push_job(f, KV_JOB_INSTALL_BEGIN, (struct slice){0}) == 0)
		(void)await_job(f);
	buf_release(&reply);
	return err ? err : job_err;
}

/* ---- the fiber ---- */

static void log_end(const struct snapshot_fetch *f, int err)
{
	const char *name = transfer_name(&f->patch);

	if (err)
		log_warn("group=%u: %s from node %u: %s", f->group->id, name, f->from, err_text(err));
	else
		log_info("group=%u: %s of slot %llu from node %u installed, %llu bytes", f->group->id,
			 name, (unsigned long long)f->applied, f->from, (unsigned long long)f->bytes);
}

void kv__take_state(struct node_group *g, uint64_t slot, const struct kv_time *t)
{
	FAILPOINT_IF(is_learner(g), learner_installed);
	g->node->groups[g->id] = g;
	g->membership.has_rubbish = g->membership.retiring = false;
	g->estimated_ns = g->flush_ticket = 0;
	g->space.on_loan = false;
	kv__groups_share(g->node);
	kv_replica_installed(g->replica, slot, t);
}

static int fetch_whole(struct snapshot_fetch *f)
{
	int err = ERR_CANCELED;

	f->patch = (struct kv_patch_wish){0};
	for (unsigned i = 0; i < (f->repair ? 1 : FETCH_TRIES) && err && !f->canceled; i++)
		if ((err = kv__fetch_once(f)) == ERR_NOSPACE)
			break;
	f->group->node->counts.snapshots += !err;
	return err;
}

/* It keeps its place among the node's fetches until the log reaches the replica. */
static int catch_up(struct snapshot_fetch *f)
{
	struct node_group *g = f->group;

	do {
		int err = kv__patch_fetch(f);
		struct kv_time t;

		if (err == ERR_EXISTS)
			break;
		if (err == ERR_UNSUPPORTED && !f->only_patch && !kv_replica_damage(g->replica, NULL))
			err = fetch_whole(f);
		if (f->transfer || !f->only_patch)
			log_end(f, err);
		if (err)
			return err;
		t = kv__now(g->node);
		if (f->patch.least && f->stuck)
			kv_replica_patched(g->replica);
		kv__take_state(g, f->applied, &t);
		kv__touch(g);
		f->installed += f->bytes;
		f->transfer = f->bytes = f->pushed = f->staged = 0;
		f->heard_ns = t.mono_ns;
	} while (!f->only_patch && !f->canceled && kv__patch_takes(g));
	return 0;
}

/* For each offer, a source below level 4 may read all of the group's data, and applies no entry
 * meanwhile. A full member that asked every two seconds could stall it. */
static uint64_t rest_after(const struct node_group *g, int err)
{
	bool full = err == ERR_NOSPACE && !is_learner(g);

	return full && !kv__has(g->node, KV_FEATURE_QUICK_RETRIES) ? REST_FULL_NS : REST_NS;
}

static void fetch_main(void *arg)
{
	struct snapshot_fetch *f = arg;
	struct node_group *g = f->group;
	struct kv_node *n = g->node;
	struct kv_time t;
	int err;

	f->fiber = fiber_self();
	err = f->repair ? fetch_whole(f) : catch_up(f);
	if (f->repair && f->transfer)
		log_end(f, err);
	t = kv__now(n);
	g->membership.no_room = err == ERR_NOSPACE && is_learner(g);
	if (f->repair)
		kv__repair_fetched(g, f->applied, err);
	else if (!err)
		g->transfer.lacks_ns = 0;
	else if (!f->canceled && !f->only_patch)
		g->transfer.fetch_after_ns = t.mono_ns + rest_after(g, err);
	g->transfer.silent = err && f->gave_way ? f->from : 0;
	g->transfer.fetch = NULL;
	n->transfer.fetch_count--;
	mem_free(f);
	kv__touch(g);
	kv__stop_check(n);
}

static void cancel(struct snapshot_fetch *f)
{
	f->canceled = true;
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
	f->gave_way = !p || !p->up || env_mono_ns(n->env) >= f->heard_ns + patience;
	if (f->gave_way)
		cancel(f);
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
		if (f->gave_way)
			f->group->transfer.fetch_after_ns = env_mono_ns(n->env) + SILENT_NS;
	}
}

static void start(struct node_group *g, uint32_t from, bool only_patch)
{
	struct kv_node *n = g->node;
	struct snapshot_fetch *f;

	g->transfer.lacks_ns = env_mono_ns(n->env);
	if (g->transfer.fetch)
		reconsider(g->transfer.fetch, from);
	if (g->transfer.fetch || n->stopping || env_mono_ns(n->env) < g->transfer.fetch_after_ns ||
	    !kv__peer(n, from) || !kv_roster_places(&n->roster.groups[g->id], n->cfg.id))
		return; /* the core asks again */
	if (must_wait(n, g)) {
		make_room(n, g, from);
		return;
	}
	g->space.on_loan &= space_is_recent(g->space.lacks_ns, env_mono_ns(n->env), SPACE_LACKS_NS);
	f = mem_must_alloc(sizeof(*f));
	f->group = g;
	f->from = from;
	f->only_patch = only_patch;
	f->repair = !only_patch && kv_replica_damage(g->replica, NULL) != KV_SOUND;
	f->heard_ns = env_mono_ns(n->env);
	if (fiber_start(loop_fibers(n->loop), fetch_main, f) != 0) {
		mem_free(f);
		return;
	}
	g->transfer.fetch = f;
	n->transfer.fetch_count++;
	if (f->repair || only_patch)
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
	start(g, from, false);
}

void kv__fetch_patch(struct node_group *g, uint32_t from)
{
	start(g, from, true);
}

bool kv__learner_lacks_log(const struct node_group *g)
{
	const struct kv_node *n = g->node;
	uint64_t now = env_mono_ns(n->env);
	struct paxos_status s;

	if (!kv__has(n, KV_FEATURE_EARLY_COPIES) || n->roster.groups[g->id].move != KV_MOVE_COPYING ||
	    !is_learner(g))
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
	if (g->transfer.held)
		return engine_patch_unmoved(kv_apply_engine(g->apply));
	return g->transfer.fetch ? g->transfer.fetch->bytes - g->transfer.fetch->staged : 0;
}

uint64_t kv__fetch_rest(const struct node_group *g)
{
	const struct snapshot_fetch *f = g->transfer.fetch;

	return f && f->transfer && f->bytes_total > f->bytes ? f->bytes_total - f->bytes : 0;
}

void kv__fetch_cancel(struct node_group *g)
{
	if (g->transfer.fetch)
		cancel(g->transfer.fetch);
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
