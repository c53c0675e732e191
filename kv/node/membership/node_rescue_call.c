/* KV_RESCUE: the requests of kv/roster/rescue_wire.h. */
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_rescue.h"

static_assert(KV_RESCUE_EPOCH_MAX == PAXOS_EPOCH_MAX, "the decoder admits only valid epochs");

static void schedule(struct node_group *g, struct kv_job *job, void (*done)(struct kv_job *job))
{
	job->owner = g->replica;
	job->done = done;
	kv__node_schedule(g->node, job);
}

/* ---- looking ---- */

/* A connection proves nothing: it outlasts a machine that is frozen or switched off. */
static void call_peer(struct node_peer *p)
{
	struct net_conn *c = p->net ? net_peer_conn(p->net) : NULL;

	p->alive = false;
	p->called = c && net_send(c, KV_REPORT, 0, NET_ID_NO_CALL, NULL, 0) == 0;
}

void kv__rescue_hear(struct node_peer *p, struct slice answer)
{
	struct kv_report r = {0};
	struct kv_envelope e;

	if (kv_envelope_decode(answer, &e) != 0)
		return;
	p->called = false;
	p->alive = !e.err && kv_report_decode(e.body, &r) == 0 && r.node == p->id && !r.fenced &&
		   kv_report_fits(&r, &p->node->roster);
	if (p->alive)
		kv__rebuild_hear(p, &r);
	kv_report_release(&r);
}

static void look(struct kv_node *n, const struct kv_rescue_request *q, struct buf *out)
{
	struct kv_look l = {.node = n->cfg.id,
			    .boot = n->boot,
			    .fenced = n->fenced,
			    .halted = kv__is_halted(n),
			    .halt = n->rescue.halt,
			    .roster = buf_slice(&n->roster_bytes),
			    .salvaged = n->rescue.salvaged,
			    /* The command decodes no mark above its own level. */
			    .mark = (uint32_t)u64_min(n->dir.level, q->slot)};

	for (uint32_t i = 0; i < n->peers.count; i++) {
		struct node_peer *p = n->peers.list[i];

		if (!q->halt.dead.has[p->id])
			continue;
		if (q->flag)
			call_peer(p);
		l.listens |= p->called && p->up;
		l.hears = p->alive ? p->id : l.hears;
	}
	memcpy(l.address, n->address, sizeof(l.address));
	kv_look_encode(out, &l);
}

/* The core of a lost state may not have started, and then knows nothing of its log. */
static void add_restored(const struct node_group *g, struct kv_remains *x)
{
	paxos_ballot promise;
	uint64_t slot;

	kv_replica_restored(g->replica, &promise, &slot);
	if (slot > x->last) {
		x->last = slot;
		x->log_start = slot + 1; /* none of it can be read */
	}
	if (paxos_ballot_epoch(promise) > x->epoch)
		x->epoch = paxos_ballot_epoch(promise);
}

static void add_log(const struct node_group *g, struct kv_remains *x)
{
	struct paxos_status s;
	struct paxos_tail tail;

	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	kv_replica_tail(g->replica, &tail);
	x->damaged = !kv__has_only_moved(g) &&
		     (kv_replica_refused(g->replica, NULL) || kv_replica_damage(g->replica, NULL));
	x->sound &= !kv_replica_refused(g->replica, NULL);
	x->epoch = s.epoch;
	for (x->members.count = 0; x->members.count < s.member_count; x->members.count++)
		x->members.ids[x->members.count] = s.members[x->members.count].node;
	x->next.count = tail.next.member_count;
	memcpy(x->next.ids, tail.next.members, sizeof(x->next.ids));
	x->log_start = s.log_start;
	x->commit = s.commit;
	x->last = s.last;
	if (kv__has_only_moved(g) || kv_replica_has_bad_cell(g->replica))
		add_restored(g, x);
	x->chosen = tail.chosen;
	if (tail.clock_ns > x->clock_ns)
		x->clock_ns = tail.clock_ns;
}

struct examination {
	struct kv_caller caller;
	uint64_t slot;
};

static int verdict(const struct kv_job *job, const struct examination *e, bool has_state)
{
	if (job->fatal || job->err || !has_state)
		return job->fatal ? 0 : job->err;
	return job->applied < e->slot ? ERR_BUSY : 0;
}

static void examined(struct kv_job *job)
{
	const struct examination *e = job->ctx;
	struct node_group *g = kv_replica_user(job->owner);
	struct kv_node *n = g->node;
	struct kv_time t = kv__now(n);
	struct kv_remains x = {0};
	struct buf b = BUF_INIT;

	(void)kv_remains_decode(buf_slice(&job->out), &x); /* none without a state */
	/* A state that was about to be deleted may be the last one. A node that closes has given its
	 * founding up, and that state may not be on disk. */
	if (x.sound && kv__is_halted(n) && !n->closed && !n->groups[g->id] &&
	    !g->membership.deleting && !g->transfer.fetch && !g->founding &&
	    !kv_replica_refused(g->replica, NULL))
		kv__take_state(g, job->applied, &t);
	add_log(g, &x);
	kv_remains_encode(&b, &x);
	buf_must(&b);
	n->job_calls--;
	kv__answer(n, &e->caller, verdict(job, e, x.sound), 0, buf_slice(&b));
	buf_release(&b);
	mem_free(job->ctx);
}

static int examine(struct node_group *g, const struct kv_caller *c, const struct kv_rescue_request *q)
{
	const struct examination e = {*c, q->slot};
	struct kv_job *job;

	for (uint32_t i = 0; i < g->fork.rivals.count; i++)
		if (!q->halt.dead.has[g->fork.rivals.ids[i]])
			return ERR_IDENTITY; /* the rescue would mix two histories */
	if (g->node->job_calls >= KV_JOB_CALLS_MAX)
		return ERR_BUSY;
	g->node->job_calls++;
	job = kv_job_new(KV_JOB_EXAMINE, g->apply);
	job->with_inodes = q->flag;
	job->ctx = mem_must_dup(&e, sizeof(e));
	schedule(g, job, examined);
	return 0;
}

/* ---- founding: as for a snapshot, the file `installed`, the job, a flush, and then the core ---- */

static void founded(struct kv_job *job)
{
	struct node_group *g = kv_replica_user(job->owner);

	mem_free(job->ctx);
	if (job->err || g->node->closed)
		g->founding = 0;
	else
		g->flush_ticket = kv__flush_soon(g->node);
}

static void noted(void *ctx, int err)
{
	struct kv_job *job = ctx;
	struct node_group *g = kv_replica_user(job->owner);

	if (!err && !g->node->closed) {
		schedule(g, job, founded);
		return;
	}
	job->err = ERR_IO;
	founded(job);
	kv_job_free(job);
}

/* No promise of the new epoch may reach the log before its state is on disk. */
void kv__rescue_flushed(struct node_group *g, const struct kv_time *t)
{
	if (!g->founding || !g->flush_ticket || g->node->flush.done < g->flush_ticket)
		return;
	log_warn("group=%u: a rescue begins a new epoch behind slot %llu", g->id,
		 (unsigned long long)g->founding);
	if (kv_replica_damage(g->replica, NULL) == KV_LOST) {
		kv__adopt_state(g); /* it may not have been a member */
		kv__repair_fetched(g, g->founding, 0);
	} else {
		kv__take_state(g, g->founding, t);
	}
	g->founding = g->flush_ticket = 0;
}

static int found(struct node_group *g, const struct kv_rescue_request *q)
{
	struct kv_node *n = g->node;
	struct apply_founding f = {.epoch = {.number = q->epoch,
					     .slot = q->slot,
					     .member_count = q->members.count,
					     .founder = q->members.ids[0],
					     .level = q->bytes.len ? KV_LEVEL_SHARDS : KV_LEVEL_ROSTER},
				   .floor = n->rescue.halt.number * KV_IDS_PER_NUMBER,
				   .inodes = q->inodes,
				   .birth = q->flag ? &n->birth : NULL,
				   .has_places = q->bytes.len > 0};
	struct paxos_status s;
	struct kv_job *job;

	kv_replica_status(g->replica, env_mono_ns(n->env), &s);
	if (kv_replica_refused(g->replica, NULL) &&
	    (!kv__has_only_moved(g) || kv_replica_may_repair(g->replica, q->slot) != 0))
		return ERR_CORRUPT;
	if (s.epoch == q->epoch && s.epoch_slot == q->slot)
		return 0;
	if (q->epoch <= s.epoch || q->slot <= s.last || !kv_members_have(&q->members, n->cfg.id) ||
	    (n->groups[g->id] ? q->flag || s.commit != q->kept : !q->flag))
		return ERR_INVAL;
	if (n->rescue.salvaged.has[g->id] && q->members.count > 1)
		return ERR_INVAL; /* a salvaged copy differs from any other */
	if (!q->flag && s.applied < s.commit)
		return ERR_BUSY;
	/* All founders have applied the same STOPs. The steward raises a level that was cut off. */
	if (s.level > f.epoch.level)
		f.epoch.level = s.level;
	memcpy(f.epoch.members, q->members.ids, sizeof(f.epoch.members));
	if (f.has_places)
		memcpy(f.places, q->bytes.p, sizeof(f.places));
	g->founding = q->slot;
	g->flush_ticket = 0;
	job = kv_job_new(KV_JOB_FOUND, g->apply);
	job->founding = job->ctx = mem_must_dup(&f, sizeof(f));
	job->owner = g->replica;
	kv__installed_write(g, q->slot, noted, job);
	return ERR_BUSY;
}

/* ---- requests ---- */

static int release(struct kv_node *n, struct slice roster)
{
	kv__roster_offer(n, roster);
	if (n->roster.rescue.token != n->rescue.halt.token)
		return ERR_INVAL;
	return kv__is_halted(n) ? ERR_BUSY : 0;
}

static int obey(struct node_group *g, const struct kv_rescue_request *q, struct buf *out)
{
	struct kv_node *n = g->node;
	struct kv_time t = kv__now(n);
	struct msg m;

	if (n->fenced || n->stopping || q->boot != n->boot)
		return ERR_STALE;
	if (kv__roster_mark(n, q->mark, &m) != 0) {
		log_error("%s", m.text);
		return ERR_IO;
	}
	if (q->op == KV_RESCUE_HALT)
		return kv__rescue_halt(n, &q->halt);
	if (q->halt.token != n->rescue.halt.token)
		return ERR_STALE;
	if (q->op == KV_RESCUE_RELEASE)
		return release(n, q->bytes);
	if (n->roster.rescue.token == n->rescue.halt.token) /* that run is over */
		return ERR_STALE;
	if (g->founding || g->transfer.fetch || g->membership.deleting)
		return ERR_BUSY;
	kv__touch(g);
	if (q->op == KV_RESCUE_READ)
		return kv_replica_relics(g->replica, q->slot, out);
	if (q->op == KV_RESCUE_DICTATE)
		return kv_replica_dictate(g->replica, q->slot, q->bytes, &t);
	return found(g, q);
}

void kv__rescue_call(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct kv_rescue_request q;
	struct buf out = BUF_INIT;
	int err = n->has_layout ? kv_rescue_request_decode(body, &q) : ERR_NOT_READY;

	if (!err && q.group >= n->group_count)
		err = q.group < n->roster.group_count ? ERR_BUSY : ERR_NO_GROUP;
	/* A rescue carries entries from node to node, so its command must speak their level. */
	if (!err && q.op != KV_RESCUE_LOOK && q.op < KV_RESCUE_FOUND && kv__lacks_mark(n, q.mark))
		err = ERR_UNSUPPORTED;
	if (!err && q.op == KV_RESCUE_EXAMINE && (err = examine(n->list[q.group], c, &q)) == 0)
		return;
	if (!err && q.op == KV_RESCUE_LOOK)
		look(n, &q, &out);
	else if (!err)
		err = obey(n->list[q.group], &q, &out);
	kv__answer(n, c, buf_ok(&out) ? err : ERR_NOMEM, 0, buf_slice(&out));
	buf_release(&out);
}
