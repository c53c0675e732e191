#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/engine/engine_mend.h"
#include "kv/engine/engine_tally.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_scrub.h"
#include "kv/replica/scrubber.h"

#define STEP_BYTES_MAX	(1u << 20)  /* that are read without a pause */
#define STEPS_PER_S	8u	    /* at least, at a low rate */
#define RANGE_BYTES_MAX (64u << 20) /* the engine deletes no files while it checks a range */
#define RANGE_S		2u	    /* of the rate make a range, at most */
#define FIRST_NS	(3600 * NS_PER_S) /* after a node's start, before a group's first scrub */
#define TICK_NS		(250 * NS_PER_MS) /* while anything runs */

struct scrub_check {
	struct work_item work;
	struct scrub_check *next;
	struct node_group *group;
	struct engine_check *check;
	bool stale; /* nobody waits for its vote */
	bool begun; /* it has files open, and only the thread frees it */
	uint64_t budget, read; /* of a step; budget 0 ends the check */
	struct kv_scrub_place from;
	struct kv_scrub_vote vote;
	struct buf lost; /* the keys of its lost blocks */
};

static void on_timer(struct env_timer *t)
{
	kv__scrub_tend(container_of(t, struct kv_node, scrub.timer));
}

static void tend_at(struct kv_node *n, uint64_t at_ns)
{
	struct env_timer *t = &n->scrub.timer;

	t->fire = on_timer;
	if (!n->closed && (!t->armed || at_ns < t->at_ns))
		env_timer_set(n->env, t, at_ns);
}

void kv__scrub_soon(struct kv_node *n)
{
	tend_at(n, env_mono_ns(n->env));
}

static uint64_t share_of_rate(const struct kv_node *n, uint64_t bytes, uint64_t most)
{
	if (n->cfg.scrub_rate == 0 || bytes > most)
		return most;
	return bytes > 0 ? bytes : 1;
}

/* ---- the checks of this node's replicas ---- */

static bool takes_part(const struct node_group *g)
{
	return g->node->groups[g->id] && !kv_replica_refused(g->replica, NULL);
}

static void take_vote(struct kv_node *n, uint32_t from, const struct kv_scrub_vote *v)
{
	struct node_group *g = n->groups[v->group];

	if (g)
		kv__tally_vote(g, from, v);
	if (!g || !g->scrub.scrubber)
		return;
	if (v->kind == KV_VOTE_COMPARE && v->bytes > 0 && !g->scrub.scrubber->record.running)
		kv_scrubber_request(g->scrub.scrubber, g->scrub.scrubber->record.number + 1);
	if (v->kind >= KV_VOTE_TALLY)
		return;
	kv_scrubber_vote(g->scrub.scrubber, from, v, env_mono_ns(n->env));
	if (v->kind != KV_VOTE_BUSY)
		tend_at(n, env_mono_ns(n->env));
}

void kv__scrub_vote(struct kv_node *n, uint32_t from, struct slice body)
{
	struct kv_scrub_vote v;

	if (kv_scrub_vote_decode(body, &v) == 0)
		take_vote(n, from, &v);
}

void kv__scrub_send_to(struct node_group *g, uint32_t to, const struct kv_scrub_vote *v)
{
	struct kv_node *n = g->node;
	struct buf b = BUF_INIT;
	bool withdraws = v->kind == KV_VOTE_TALLY && !v->tally;
	struct slice part;

	if (n->closed || (!takes_part(g) && !withdraws))
		return;
	if (to == n->cfg.id) {
		take_vote(n, to, v);
		return;
	}
	kv_scrub_vote_encode(&b, v);
	part = buf_slice(&b);
	if (buf_ok(&b))
		(void)kv__peer_send(n, to, KV_NODE_VOTE, &part, 1);
	buf_release(&b);
}

void kv__scrub_send(struct node_group *g, const struct kv_scrub_vote *v)
{
	kv__scrub_send_to(g, PAXOS_BALLOT_NODE(v->id.ballot), v);
}

static void send_beat(struct node_group *g, struct kv_scrub_id id)
{
	kv__scrub_send(g, &(struct kv_scrub_vote){.group = g->id, .id = id, .kind = KV_VOTE_BUSY});
}

/* The leader would take a member that mends in silence for absent. */
static void send_beats(struct kv_node *n)
{
	for (const struct scrub_check *c = n->scrub.checks; c; c = c->next)
		if (!c->stale)
			send_beat(c->group, c->vote.id);
	for (uint32_t i = 0; i < n->group_count; i++)
		if (n->list[i]->repair.mend.vote && n->list[i]->repair.mend.round)
			send_beat(n->list[i], n->list[i]->repair.mend.vote->id);
}

static void run_step(struct work_item *w)
{
	struct scrub_check *c = container_of(w, struct scrub_check, work);
	struct kv_scrub_vote *v = &c->vote;
	struct engine_checked found;
	int err = c->budget ? engine_check_step(c->check, c->budget, &c->read, &found) : ERR_CANCELED;

	if (err == ERR_BUSY)
		return;
	v->kind = err == ERR_CORRUPT ? KV_VOTE_UNREADABLE : KV_VOTE_NONE;
	if (!err && found.key.len <= sizeof(v->end.key)) {
		v->kind = KV_VOTE_DIGEST;
		v->crc = found.crc;
		v->bytes = found.bytes;
		v->end.table = found.table;
		v->end.len = (uint32_t)found.key.len;
		if (found.key.len)
			memcpy(v->end.key, found.key.p, found.key.len);
	}
	engine_check_free(c->check);
	c->check = NULL;
}

struct doubt_note {
	struct work_item work;
	struct engine_group *engine;
};

/* If its flush fails, a later one takes the record along. */
static void save_doubt(struct work_item *w)
{
	(void)engine_save_doubt(container_of(w, struct doubt_note, work)->engine);
}

static void doubt_saved(struct work_item *w)
{
	mem_free(container_of(w, struct doubt_note, work));
}

/* A damaged replica stops, so no entry would take the doubt to the disk. */
static void note_doubt(struct node_group *g)
{
	struct doubt_note *d;

	if (g->node->closed || !engine_in_doubt(kv_apply_engine(g->apply)))
		return;
	d = mem_must_alloc(sizeof(*d));
	*d = (struct doubt_note){{.run = save_doubt, .done = doubt_saved},
				 kv_apply_engine(g->apply)};
	kv__apply_push(g->node, &d->work);
}

/* If no member can read the range, the scrub goes on behind its first bad key. */
static void end_behind_bad_key(struct scrub_check *c)
{
	struct engine_key key = {.table = (enum engine_table)c->from.table};
	struct engine_group *g = engine_of(c->group);

	if (buf_set(&key.bytes, slice_of(c->from.key, c->from.len)) == 0 &&
	    !engine_damage(g).unnamed && engine_seek_bad_key(g, &key) && key.bytes.len > 0 &&
	    key.bytes.len < KV_SCRUB_KEY_MAX) {
		c->vote.end = (struct kv_scrub_place){key.table, .len = (uint32_t)key.bytes.len + 1};
		memcpy(c->vote.end.key, key.bytes.data, key.bytes.len);
	}
	buf_release(&key.bytes);
}

static void step_done(struct work_item *w)
{
	struct scrub_check *c = container_of(w, struct scrub_check, work);
	struct kv_node *n = c->group->node;

	n->scrub.stepping = false;
	note_doubt(c->group);
	n->scrub.read_bytes += c->read;
	if (n->cfg.scrub_rate)
		n->scrub.step_ns += c->read * NS_PER_S / n->cfg.scrub_rate;
	if (!c->check && c->vote.kind == KV_VOTE_UNREADABLE)
		end_behind_bad_key(c);
	if (!c->check && c->vote.kind == KV_VOTE_DIGEST)
		kv__lost_blocks_checked(c->group, &c->from, &c->vote.end, &c->lost);
	if (!c->check && !c->stale && !kv__mend_takes_vote(c->group, &c->vote))
		kv__scrub_send(c->group, &c->vote);
	c->stale |= !c->check;
	c->begun = c->check != NULL;
	tend_at(n, env_mono_ns(n->env));
}

static void drop_stale(struct kv_node *n)
{
	struct scrub_check **at = n->scrub.stepping ? &n->scrub.checks->next : &n->scrub.checks, *c;

	while ((c = *at) != NULL) {
		c->stale |= !takes_part(c->group);
		if (!n->closed && (!c->stale || c->begun)) {
			at = &c->next;
			continue;
		}
		*at = c->next;
		engine_check_free(c->check);
		buf_release(&c->lost);
		mem_free(c);
	}
}

static void tend_checks(struct kv_node *n, uint64_t now_ns)
{
	struct node_scrub *s = &n->scrub;
	struct scrub_check *c;

	drop_stale(n);
	if (now_ns >= s->beat_ns + KV_SCRUB_BEAT_NS) {
		s->beat_ns = now_ns;
		send_beats(n);
	}
	if (!s->checks)
		return;
	tend_at(n, now_ns + TICK_NS);
	if (s->stepping || (!s->worker && work_queue_new(n->loop, "scrub", &s->worker) != 0))
		return;
	if (now_ns < s->step_ns) {
		tend_at(n, s->step_ns);
		return;
	}
	c = s->checks;
	/* NOLINTNEXTLINE(*NullDereference): there is a check, see above */
	c->budget = c->stale ? 0 : share_of_rate(n, n->cfg.scrub_rate / STEPS_PER_S, STEP_BYTES_MAX);
	c->read = 0;
	s->stepping = true;
	s->step_ns = now_ns;
	work_queue_push(s->worker, &c->work);
}

/* Any CHECK ends the group's earlier ones. Learners have no vote. */
static void queue_check(struct node_group *g, const struct kv_scrub_vote *tally,
			const struct kv_scrub_place *from, struct kv_job *job)
{
	struct kv_node *n = g->node;
	struct scrub_check **at = &n->scrub.checks, *c;
	struct paxos_status s;

	for (; *at; at = &(*at)->next)
		(*at)->stale |= (*at)->group == g;
	kv_replica_status(g->replica, env_mono_ns(n->env), &s);
	if (!job->check || !s.member)
		return;
	c = *at = mem_must_alloc(sizeof(*c));
	c->work = (struct work_item){.run = run_step, .done = step_done};
	c->group = g;
	c->check = job->check;
	job->check = NULL;
	engine_check_show(c->check, kv__lost_blocks_see, &c->lost);
	c->from = *from;
	c->vote = *tally;
	send_beat(g, c->vote.id);
}

/* ---- the groups that this node leads ---- */

/* The core forgets at each epoch which peers are connected. */
static void status_of(struct node_group *g, uint64_t now_ns, struct paxos_status *out)
{
	kv_replica_status(g->replica, now_ns, out);
	for (uint32_t i = 0; i < out->member_count; i++) {
		const struct node_peer *p = kv__peer(g->node, out->members[i].node);

		out->members[i].connected |= p && p->up;
	}
}

/* One group at a time, so that few views wait on each node. A repair holds no other group up. */
static void tend_scrubbers(struct kv_node *n, const struct kv_time *t)
{
	struct kv_scrubber_facts f = {
		.mono_ns = t->mono_ns,
		.wall_ns = t->wall_ns,
		.range_bytes = share_of_rate(n, n->cfg.scrub_rate * RANGE_S, RANGE_BYTES_MAX)};
	uint64_t interval = n->cfg.scrub_interval_ns, up_ns = t->mono_ns - n->started_ns;
	bool taken = false, is_settled = up_ns >= FIRST_NS || up_ns >= interval;

	for (uint32_t i = 0; i < n->group_count; i++) {
		struct node_group *g = n->list[i];
		struct kv_scrubber *s = g->scrub.scrubber;
		const struct kv_scrub_command *c;
		struct paxos_status status;
		struct buf b = BUF_INIT;

		if (!s || !kv_replica_serving(g->replica))
			continue;
		status_of(g, t->mono_ns, &status);
		f.status = &status;
		f.interval_ns = s->record.number || is_settled ? interval : 0;
		f.may_check = !taken || kv_scrub_awaits_repair(&s->record);
		c = kv_has(status.level, KV_FEATURE_SCRUB) ? kv_scrubber_tick(s, &f) : NULL;
		if (c) {
			kv_scrub_command_encode(&b, c);
			buf_must(&b);
			kv_replica_propose(g->replica, buf_slice(&b), t);
			kv__touch(g);
			buf_release(&b);
		}
		if (s->record.running || s->step != KV_SCRUBBER_IDLE) {
			taken |= !kv_scrub_awaits_repair(&s->record);
			tend_at(n, t->mono_ns + TICK_NS);
		}
	}
}

void kv__scrub_tend(struct kv_node *n)
{
	struct kv_time t = kv__now(n);

	if (n->stopping)
		return;
	kv__copies_tend(n);
	kv__tally_tend(n);
	kv__stale_blocks_tend(n);
	tend_checks(n, t.mono_ns);
	tend_scrubbers(n, &t);
}

/* ---- what the apply side has done ---- */

/* Commands in logs of 0.5.0 also stop a copy that only differs. It is kept instead. */
static void stop_replica(struct node_group *g, const struct kv_scrub *r, const struct kv_time *t)
{
	struct msg why;

	msg_set(&why, 0, "scrub: this copy %s", kv_scrub_fault_text(KV_SCRUB_UNREADABLE));
	for (const struct kv_scrub_note *note = r->notes; note < r->notes + r->note_count; note++)
		if (note->node == g->node->cfg.id && note->fault == KV_SCRUB_UNREADABLE)
			kv_replica_damaged(g->replica, why.text, t);
}

static void take_notes(struct node_group *g, const struct kv_scrub *r)
{
	dispute_scrub(&g->repair.copy.dispute, r, g->node->cfg.id,
		      &g->node->roster.groups[g->id].members);
}

static void follow_dispute(struct node_group *g, const struct kv_scrub *r)
{
	if (kv__copy_concedes(g))
		return;
	take_notes(g, r);
	kv__copy_disputed(g);
}

void kv__scrub_load(struct node_group *g)
{
	struct kv_scrub_command c;
	struct buf stored = BUF_INIT;

	apply_scrub_load(kv_apply_engine(g->apply), &stored);
	if (kv_scrub_command_decode(buf_slice(&stored), &c) == 0)
		take_notes(g, &c.record);
	else if (engine_applied(engine_of(g)) == 0 && dispute_has_history(&g->repair.copy.dispute))
		dispute_end(&g->repair.copy.dispute); /* that engine is gone */
	buf_release(&stored);
}

static void take_command(struct node_group *g, struct kv_job *job)
{
	struct kv_scrubber *s = g->scrub.scrubber;
	struct kv_time t = kv__now(g->node);
	struct kv_scrub_command c;
	struct kv_scrub_vote tally;

	if (kv_scrub_command_decode(buf_slice(&job->scrub), &c) != 0)
		return;
	if (s) {
		kv__scrub_log(g, &s->record, &c.record);
		kv_scrubber_applied(s, &c, t.mono_ns);
	}
	tally = kv__tally_checked(g, c.id, buf_slice(&job->out));
	queue_check(g, &tally, &c.record.at, job);
	kv__stale_blocks_follow(g, &c.record);
	g->scrub.counts = c.counts;
	dispute_checked(&g->repair.copy.dispute, job->applied, c.counts && kv__copy(g)->is.member);
	if (job->applied <= g->scrub.replayed)
		dispute_end(&g->repair.copy.dispute);
	follow_dispute(g, &c.record);
	if (c.stop == g->node->cfg.id && job->applied > g->scrub.replayed)
		stop_replica(g, &c.record, &t);
	tend_at(g->node, t.mono_ns);
}

void kv__scrub_job_done(struct node_group *g, struct kv_job *job)
{
	if (job->kind == KV_JOB_LEADING) {
		mem_free(g->scrub.scrubber);
		g->scrub.scrubber = NULL;
	}
	if (job->err || g->node->closed)
		return;
	if (job->kind == KV_JOB_LEADING && job->leading) {
		g->scrub.scrubber = kv_scrubber_new(buf_slice(&job->scrub), env_mono_ns(g->node->env));
		follow_dispute(g, &g->scrub.scrubber->record); /* a transfer skips CHECKs */
	} else if (job->scrub.len) {
		take_command(g, job);
	}
}

/* ---- KV_SCRUB ---- */

static int discard(struct kv_node *n, struct slice body)
{
	uint32_t group, node;
	struct dec d;

	dec_init(&d, body);
	group = dec_u32(&d);
	node = dec_u32(&d);
	if (dec_end(&d) != 0)
		return ERR_PROTO;
	if (node != n->cfg.id)
		return ERR_IDENTITY;
	return group < n->group_count ? kv__copy_discard(n->list[group]) : ERR_NO_GROUP;
}

static int take_requests(struct kv_node *n, struct slice body)
{
	struct slice word = slice_str(KV_SCRUB_DISCARD);
	struct dec d;

	if (body.len >= word.len && slice_eq(slice_of(body.p, word.len), word))
		return discard(n, slice_of(body.p + word.len, body.len - word.len));
	for (dec_init(&d, body); !d.err && dec_rest(&d).len > 0;) {
		const struct node_group *g = n->groups[dec_u64_max(&d, GROUPS_MAX - 1)];
		uint64_t number = dec_u64(&d), now = env_mono_ns(n->env);
		struct paxos_status s;

		if (d.err || !g || !g->scrub.scrubber)
			continue;
		kv_replica_status(g->replica, now, &s);
		if (!kv_has(s.level, KV_FEATURE_SCRUB))
			return ERR_LEVEL;
		kv_scrubber_request(g->scrub.scrubber, number);
		tend_at(n, now);
	}
	return d.err;
}

void kv__scrub_request(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct buf b = BUF_INIT;
	bool recount = slice_eq(body, slice_str(KV_SCRUB_RECOUNT));
	bool tallies = recount || slice_eq(body, slice_str(KV_SCRUB_TALLIES));
	int err = n->has_layout ? 0 : ERR_NOT_READY;

	if (!err && tallies)
		kv__tally_request(n, recount, &b);
	else if (!err)
		err = take_requests(n, body);
	for (uint32_t i = 0; !err && !tallies && i < n->group_count; i++) {
		const struct node_group *g = n->list[i];

		if (!g->scrub.scrubber || !kv_replica_serving(g->replica))
			continue;
		kv_scrub_answer_encode(&b, g->id, &g->scrub.scrubber->record);
	}
	buf_must(&b);
	kv__answer(n, c, err, 0, buf_slice(&b));
	buf_release(&b);
}

void kv__scrub_free(struct kv_node *n)
{
	work_queue_free(n->scrub.worker);
	kv__tally_free(n);
	env_timer_cancel(n->env, &n->scrub.timer);
	drop_stale(n);
	for (uint32_t i = 0; i < n->group_count; i++) {
		mem_free(n->list[i]->scrub.scrubber);
		buf_release(&n->list[i]->scrub.lost);
	}
}
