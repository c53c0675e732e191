/* Commits of any size (txn_executor.commit; txn/machine/README.md, "Large commits"). */
#include "base/cover.h"
#include "base/err.h"
#include "base/intent.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/client/client_cut.h"
#include "kv/client/client_internal.h"
#include "kv/reserve_wire.h"
#include "txn/machine/tsm.h"

#define BEAT_NS		(TSM_SILENCE_NS / 5)
#define GROUPS_AT_ONCE	32u
#define CHECK_WAIT_NS	(2 * NS_PER_S) /* of one read; then its key's holder may be waiting for us */
#define YIELD_NS_MAX	(16 * CHECK_WAIT_NS)

struct commit { /* one attempt */
	struct kv_client *c;
	const struct txn_large *l;
	struct txn_result *r;
	struct kv_cut cut;
	struct tsm_large id;
	uint32_t groups[GROUPS_MAX], group_count; /* that get pieces */
	uint64_t stamp, done;

	/* while pieces go out */
	bool hot;
	uint32_t lanes; /* fibers that send them */
	int err;	/* the first */
	struct fiber_cond lane_ended;
	uint64_t beat_ns; /* when the next one is due */
	uint64_t check_ns; /* when the check's present read began; 0: there is none */
	uint32_t checked, checked_then; /* conditions: now, and at check_ns */
	bool check_stuck;
};

static void progress(struct commit *k, uint32_t steps)
{
	k->done += steps;
	if (k->l->progress)
		k->l->progress(k->l->ctx, k->done, 2 * (uint64_t)k->cut.piece_count);
}

/* ---- calls ---- */

struct call {
	uint32_t group;
	struct buf command, leased; /* are released */
	uint64_t deadline_ns;	    /* 0: the client's usual one */
	bool unknown;		    /* an attempt that got no answer may have been executed */
	bool answered;		    /* the result is that of the group's state machine */
	uint64_t stamp;
	uint32_t failed;
};

static int send_call(struct kv_client *c, struct call *q)
{
	struct kv_call call = {.group = q->group,
			       .type = KV_EXEC,
			       .leased = buf_slice(&q->leased),
			       .request = buf_slice(&q->command)};
	struct buf reply = BUF_INIT;
	struct slice body;
	int err = ERR_NOMEM, status;

	if (buf_ok(&q->command))
		err = kv__call(c, &call, q->deadline_ns ? q->deadline_ns : kv__deadline(c), &q->unknown,
			       &reply, &body);
	if (!err) {
		err = tsm_reply_head(body, &status, &q->stamp, &q->failed);
		q->unknown |= err != 0;
	}
	q->answered = !err;
	buf_release(&reply);
	buf_release(&q->command);
	buf_release(&q->leased);
	return err ? err : status;
}

static int send_begin(struct commit *k)
{
	struct call q = {.group = TSM_LARGE_GROUP};

	k->beat_ns = env_mono_ns(k->c->cfg.env) + BEAT_NS;
	tsm_command_begin(&q.command, &k->id, k->cut.counts, GROUPS_MAX);
	return send_call(k->c, &q);
}

/* COMMIT, or CANCEL for @why. The answer to an old heartbeat may come in place of the decision. */
static int send_decision(struct commit *k, int why, struct call *q)
{
	int err;

	if (why) {
		fiber_interrupt_clear();
		q->deadline_ns = env_mono_ns(k->c->cfg.env) + CANCEL_NS;
	}
	for (;;) {
		if (why)
			tsm_command_cancel(&q->command, k->id.client, k->id.sequence, why);
		else
			tsm_command_commit(&q->command, &k->id, k->stamp);
		err = send_call(k->c, q);
		if (err || q->stamp)
			return err;
		q->unknown = true;
	}
}

/* ---- preparing ---- */

static int to_one_group(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	(void)key, (void)to;
	*group = *(const uint32_t *)ctx;
	return 0;
}

/* Each piece is admitted alone. Its list has space for one more condition. */
static void pass_intent_on(const struct txn_mini *whole, struct txn_mini *piece, uint8_t *key)
{
	if (whole->cond_count > 0 && piece->mut_count > 0 && piece->cond_count < TXN_CONDS_MAX &&
	    intent_is(whole->conds[whole->cond_count - 1].key, INTENT_FITS) &&
	    be16_get(piece->muts[0].key.p) < TXN_PLACES)
		piece->conds[piece->cond_count++] =
			(struct txn_cond){.kind = TXN_ABSENT,
					  .key = intent_key(key, piece->muts[0].key, INTENT_FITS)};
}

static int encode_piece(struct commit *k, const struct kv_piece *p, struct call *q)
{
	uint8_t intent[INTENT_KEY_SIZE];
	struct txn_part part;
	struct txn_mini m;
	uint32_t parts;
	int err;

	txn_mini_init(&m);
	err = kv__piece_items(&k->cut, p, &m);
	if (!err) {
		pass_intent_on(k->l->m, &m, intent);
		err = txn_split(&m, to_one_group, &q->group, &part, &parts);
	}
	if (!err) {
		tsm_command_piece(&q->command, &k->id, ++k->c->sequence, buf_slice(&part.body));
		kv__lease_for_write(k->c, &part, 1, &m, &q->leased);
		txn_parts_release(&part, parts);
	}
	txn_mini_release(&m);
	return err;
}

static void send_piece(struct commit *k, uint32_t group, const struct kv_piece *p)
{
	struct call q = {.group = group};
	int err = encode_piece(k, p, &q);

	if (!err)
		err = send_call(k->c, &q);
	if (k->err)
		return;
	k->err = err;
	if (err && q.answered)
		k->r->failed = kv__piece_index(&k->cut, p, err == ERR_CONDITION, q.failed);
	if (q.stamp > k->stamp)
		k->stamp = q.stamp;
	if (!err)
		progress(k, 1);
}

static void lane(struct commit *k, uint32_t index)
{
	k->lanes++;
	for (uint32_t i = index; i < k->group_count; i += GROUPS_AT_ONCE) {
		struct kv_queue *q = &k->cut.queues[k->hot][k->groups[i]];

		while (!k->err && q->first != KV_CUT_NONE) {
			const struct kv_piece *p = &k->cut.pieces[q->first];

			q->first = p->next;
			send_piece(k, k->groups[i], p);
		}
	}
	k->lanes--;
	fiber_cond_broadcast(&k->lane_ended);
}

/* Reads that went out together may be served one by one, so each answer restarts the wait. */
static bool is_check_stuck(struct commit *k, uint64_t now_ns)
{
	if (k->check_ns && k->checked != k->checked_then) {
		k->checked_then = k->checked;
		k->check_ns = now_ns;
	}
	k->check_stuck = k->check_ns && now_ns >= k->check_ns + CHECK_WAIT_NS;
	return k->check_stuck;
}

/* In the caller's fiber, while the lanes work. */
static void keep_alive(struct commit *k)
{
	struct env *env = k->c->cfg.env;

	fiber_yield(); /* they begin */
	while (k->lanes > 0 && !k->err) {
		int err = fiber_interrupted() ? ERR_INTERRUPTED : 0;

		if (!err && is_check_stuck(k, env_mono_ns(env)))
			err = ERR_DEADLOCK; /* no probe sees a cycle through a read */
		else if (!err && env_mono_ns(env) >= k->beat_ns)
			err = send_begin(k);
		else if (!err)
			(void)fiber_cond_wait(&k->lane_ended, k->beat_ns);
		k->err = k->err ? k->err : err;
	}
	if (fiber_interrupted())
		k->err = ERR_INTERRUPTED;
	if (k->err) /* kv_fan_out passes it on to lanes that wait */
		fiber_interrupt(fiber_self());
}

static int prepare_main(void *ctx, uint32_t index)
{
	if (index == 0)
		keep_alive(ctx);
	else
		lane(ctx, index - 1);
	return 0;
}

static uint32_t groups_at_once(const struct commit *k)
{
	return k->group_count < GROUPS_AT_ONCE ? k->group_count : GROUPS_AT_ONCE;
}

static int prepare(struct commit *k, bool hot)
{
	int err;

	k->hot = hot;
	err = kv_fan_out(1 + groups_at_once(k), prepare_main, k);
	return k->err ? k->err : err;
}

static int check_main(void *ctx, uint32_t index)
{
	struct commit *k = ctx;

	if (index == 0)
		return prepare_main(k, 0);
	k->lanes++;
	k->checked = 0;
	while (!k->err && k->checked < k->l->check_count) {
		int err;

		k->check_ns = env_mono_ns(k->c->cfg.env);
		k->checked_then = k->checked;
		err = k->l->check(k->l, &k->checked);
		k->err = k->err ? k->err : err;
	}
	k->check_ns = 0;
	k->lanes--;
	fiber_cond_broadcast(&k->lane_ended);
	return 0;
}

/* The commit takes its place in the serial order when this begins. */
static int check(struct commit *k)
{
	int err = kv_fan_out(2, check_main, k);

	return k->err ? k->err : err;
}

/* ---- the ends ---- */

/* No COMMIT has been sent, or the group has not taken it: so it never happens, even if the CANCEL is
 * lost. A piece that was aborted does not know why, but the coordinator does. */
static int give_up(struct commit *k, int why)
{
	struct call q = {.group = TSM_LARGE_GROUP};
	int err = send_decision(k, why, &q);

	if (why != ERR_ABORTED)
		return why;
	return q.answered && err ? err : ERR_CANCELED;
}

static int decide(struct commit *k)
{
	struct call q = {.group = TSM_LARGE_GROUP};
	int err = send_decision(k, 0, &q);

	if (!q.answered && !q.unknown)
		return give_up(k, err);
	if (!q.answered) /* whichever of the two is executed first counts */
		err = send_decision(k, ERR_CANCELED, &q);
	if (err == ERR_SESSION)
		kv__session_refused(k->c, k->id.client);
	/* the kept reply goes with the session */
	return !q.answered || (err == ERR_SESSION && q.unknown) ? ERR_OUTCOME : err;
}

static int await_main(void *ctx, uint32_t index)
{
	struct commit *k = ctx;

	for (uint32_t i = index; i < k->group_count; i += GROUPS_AT_ONCE) {
		struct call q = {.group = k->groups[i]};
		uint32_t *left = &k->cut.counts[q.group];

		while (*left > 0) {
			tsm_command_await(&q.command, &k->id);
			if (send_call(k->c, &q) != 0)
				return 0;
			if (q.stamp < *left) {
				progress(k, *left - (uint32_t)q.stamp);
				*left = (uint32_t)q.stamp;
			}
		}
	}
	return 0;
}

static int run(struct commit *k)
{
	struct kv_client *c = k->c;
	struct kv_inflight self = {.sequence = c->sequence + 1};
	int err;

	k->id.mark = kv__mark(c);
	k->id.sequence = self.sequence;
	c->sequence += 2;
	c->stats.execs++;
	c->stats.cross_group++;
	TAILQ_INSERT_TAIL(&c->inflight, &self, link);
	err = send_begin(k);
	if (err == ERR_BUSY) {
		err = ERR_WOULD_BLOCK; /* for a snapshot; the refusal is kept */
	} else if (err != ERR_LEVEL) {
		if (!err)
			err = prepare(k, false);
		if (!err && k->l->check_count > 0)
			err = check(k);
		if (!err)
			err = prepare(k, true);
		err = err ? give_up(k, err) : decide(k);
	}
	TAILQ_REMOVE(&c->inflight, &self, link);
	if (err)
		return err;
	k->r->stamp = k->l->m->mut_count ? k->stamp : 0;
	/* It is committed even if this fails: the locks hide what is not carried out yet. */
	(void)kv_fan_out(groups_at_once(k), await_main, k);
	return 0;
}

static int attempt(struct kv_client *c, const struct txn_large *l, struct tsm_large id,
		   struct txn_result *r, bool *check_stuck)
{
	struct commit *k = mem_try_alloc(sizeof(*k));
	int err;

	if (!k)
		return ERR_NOMEM;
	memset(k, 0, sizeof(*k));
	k->c = c;
	k->l = l;
	k->r = r;
	k->id = id;
	err = kv__cut(&k->cut, c, l);
	for (uint32_t group = 0; group < GROUPS_MAX; group++)
		if (k->cut.counts[group] > 0)
			k->groups[k->group_count++] = group;
	if (!err)
		err = run(k);
	*check_stuck = k->check_stuck;
	kv__cut_release(&k->cut);
	if (err == ERR_ABORTED)
		kv__await_reservations(c, k->groups, k->group_count, id.age,
				       &(uint64_t){kv__deadline(c)});
	mem_free(k);
	return err;
}

/* The commit that blocked the check may have a check of its own, which the next attempt would block. */
static int yield_to_others(struct kv_client *c, uint64_t *yield_ns, uint64_t deadline_ns)
{
	uint64_t pause_ns = *yield_ns;

	COVER(blocked_commit_yields);
	*yield_ns = u64_min(2 * pause_ns, YIELD_NS_MAX);
	return kv__pause(c, &pause_ns, deadline_ns);
}

/* With half its age it is older than any request. Those lose less in a deadlock. */
static int commit_in_pieces(struct kv_client *c, const struct txn_large *l, struct txn_result *r)
{
	struct tsm_large id = {.age = kv_is_ticket(l->m->age) ? l->m->age
							      : env_wall_ns(c->cfg.env) / 2};
	uint64_t backoff = BACKOFF_NS_MIN, yield_ns = CHECK_WAIT_NS, deadline = 0;
	int err = kv__session_for_call(c, kv__deadline(c));

	id.client = c->id;
	while (!err) {
		uint64_t version = c->layout.version, waits = c->reservation_waits;
		bool check_stuck = false;

		txn_result_release(r);
		err = attempt(c, l, id, r, &check_stuck);
		if (!deadline || err == ERR_WOULD_BLOCK || c->reservation_waits != waits)
			deadline = kv__deadline(c);
		if (err == ERR_WRONG_SHARD)
			err = kv__map_was_stale(c, version, &backoff, deadline);
		else if (err == ERR_DEADLOCK && check_stuck)
			err = yield_to_others(c, &yield_ns, deadline);
		else if (kv__worth_another_try(err) || err == ERR_WOULD_BLOCK)
			err = kv__pause(c, &backoff, deadline);
		else
			break;
	}
	if (err == ERR_NOSPACE) {
		COVER_IF(refused_commit_renews_wait, env_mono_ns(c->cfg.env) < c->full_until_ns);
		c->full_until_ns = 0; /* its pieces are being freed */
	}
	if (err == ERR_SESSION)
		kv__session_refused(c, id.client);
	if (c->session_lost)
		(void)kv__session_open(c, kv__deadline(c));
	/* decide() turns every error into ERR_OUTCOME once it may have happened */
	return err == ERR_TIMEOUT || err == ERR_INTERRUPTED || err == ERR_UNREACHABLE ? ERR_CANCELED
										      : err;
}

static int commit_at_once(struct kv_client *c, const struct txn_mini *m, struct txn_result *r)
{
	int err = kv__exec(&c->executor, m, r);

	if (err == ERR_INTERRUPTED && (r->status == err || !m->mut_count))
		return ERR_CANCELED;
	/* the memory may have been for the answer */
	return err == ERR_NOMEM && r->status != err && m->mut_count ? ERR_OUTCOME : err;
}

int kv__commit(struct txn_executor *x, const struct txn_large *l, struct txn_result *r)
{
	struct kv_client *c = container_of(x, struct kv_client, executor);
	const struct txn_mini *m = l->m;
	int err = m->read_count ? ERR_INVAL : m->err;

	txn_result_release(r);
	if (!err && m->cond_count + m->mut_count > 0) {
		bool fits = m->cond_count <= TXN_CONDS_MAX && m->mut_count <= TXN_MUTS_MAX &&
			    (!c->cfg.piece_items || m->cond_count + m->mut_count <= c->cfg.piece_items);

		err = fits && !l->check_count ? commit_at_once(c, m, r) : ERR_TOO_BIG;
		if (err == ERR_TOO_BIG)
			err = commit_in_pieces(c, l, r);
	}
	return r->status = err;
}
