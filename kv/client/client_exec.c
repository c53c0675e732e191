/* Executing mini-transactions: split by group, read-only ones directly (client_read.c), others through
 * the leader of the home key's group, exactly once (txn/machine/README.md). */
#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

#define RENEWALS_MAX 24u /* of a deadline, each after half a timeout */
#define SLOW_CANCEL_NS (20 * NS_PER_S) /* instead of CANCEL_NS, behind a slow link */
#define HOME_BLOCKS_MIN 4u  /* with fewer, the first mutation chooses the coordinator */

uint64_t kv__deadline(const struct kv_client *c)
{
	return c->cfg.timeout_ns ? env_mono_ns(c->cfg.env) + c->cfg.timeout_ns : UINT64_MAX;
}

static int route(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	struct kv_client *c = ctx;
	struct slice end;

	if (to.len == 0) {
		*group = kv_layout_group_of(&c->layout, key);
		return 0;
	}
	return kv_layout_range_group(&c->layout, key, to, group, &end);
}

int kv__split(struct kv_client *c, const struct txn_mini *m, struct slice home,
	      struct txn_part *parts, uint32_t *n)
{
	uint32_t group = home.len ? kv_layout_group_of(&c->layout, home) : 0;
	int err = txn_split(m, route, c, parts, n);

	if (err || home.len == 0)
		return err;
	for (uint32_t i = 0; i < *n; i++) {
		struct txn_part p = parts[i];

		if (p.group != group)
			continue;
		parts[i] = parts[0];
		parts[0] = p;
		return 0;
	}
	txn_parts_release(parts, *n);
	return ERR_INVAL; /* nothing in it concerns the home key's group */
}

bool kv__worth_another_try(int status)
{
	return status == ERR_ABORTED || status == ERR_DEADLOCK || status == ERR_BUSY;
}

int kv__map_was_stale(struct kv_client *c, uint64_t version, uint64_t *backoff_ns,
		      uint64_t deadline_ns)
{
	int err = 0;

	if (c->layout.version != version)
		return 0;
	kv__layout_fetch_soon(c, 0);
	if (c->fetching && c->layout_source) /* it has grown during the freeze, which is over */
		*backoff_ns = BACKOFF_NS_MIN;
	do /* for the node that has a newer one, if its answer said so */
		err = kv__pause(c, backoff_ns, deadline_ns);
	while (!err && c->fetching && c->layout_source);
	return err;
}

/* ---- one request ---- */

uint64_t kv__mark(const struct kv_client *c)
{
	struct kv_inflight *first = TAILQ_FIRST(&c->inflight);

	return first ? first->sequence - 1 : c->sequence;
}

/* A request whose fate is not known any more: ask for its cancellation. Whichever is executed first,
 * request or CANCEL, is the result. The interrupt that led here has been heard; another one ends the
 * wait, and so does time. While the group has a leader, a large request may be on a slow link to its
 * followers. ERR_OUTCOME: such a request may well be executed yet. Without an interrupt, the wait lasts
 * at least until the request's deadline. */
static int settle(struct kv_write *w, uint32_t group, int why, struct buf *reply,
		  struct slice *body)
{
	struct kv_client *c = w->c;
	struct kv_call call = {.group = group, .type = KV_EXEC, .urgent = true};
	uint64_t wait_ns = kv__is_congested(c->cfg.transport) ? SLOW_CANCEL_NS : CANCEL_NS;
	uint64_t end_ns = env_mono_ns(c->cfg.env) + SLOW_CANCEL_NS;
	uint64_t least_ns = why == ERR_INTERRUPTED ? 0 : w->deadline_ns;
	uint32_t hints;
	bool large = w->parts[0].body.len >= KV_LARGE_CALL_BYTES;
	struct buf cancel = BUF_INIT;
	bool unknown = true;
	int err;

	if (why == ERR_INTERRUPTED)
		fiber_interrupt_clear();
	tsm_command_cancel(&cancel, w->client, w->sequence, why);
	call.request = buf_slice(&cancel);
	do {
		uint64_t until_ns = u64_max(env_mono_ns(c->cfg.env) + wait_ns, least_ns);

		hints = c->hints[group];
		err = buf_ok(&cancel) ? kv__call(c, &call, until_ns, &unknown, reply, body)
				      : ERR_NOMEM;
		if (err == ERR_TIMEOUT && env_mono_ns(c->cfg.env) >= end_ns)
			err = ERR_OUTCOME;
	} while (err == ERR_TIMEOUT && large && (c->leader[group] || c->hints[group] != hints));
	if (err == ERR_TIMEOUT && large && why == ERR_INTERRUPTED)
		err = ERR_OUTCOME;
	buf_release(&cancel);
	return err;
}

/* Programs were told that the changes of a request without deadline had succeeded. So it also waits
 * until there is space for its CANCEL. */
static int settle_refused(struct kv_write *w, uint32_t group, int why, struct buf *reply,
			  struct slice *body)
{
	uint64_t backoff = BACKOFF_NS_MIN;
	int err;

	do
		err = settle(w, group, why, reply, body);
	while (err == ERR_NOSPACE && w->m->no_deadline &&
	       (err = kv__pause(w->c, &backoff, w->deadline_ns)) == 0);
	return err;
}

static int send_request(struct kv_write *w, struct tsm_request q, struct buf *reply,
			struct slice *body)
{
	struct buf request = BUF_INIT, leased = BUF_INIT;
	uint32_t group = w->parts[0].group;
	struct kv_call call = {.group = group, .type = KV_EXEC, .ahead = kv__ahead_take(w->c, w->m)};
	bool unknown = false;
	size_t gap = 0;
	int err, fate;

	q.gap = &gap;
	tsm_request_encode(&q, &request);
	if (!w->m->claimant)
		kv__lease_for_write(w->c, w->parts, w->part_count, w->m, &leased);
	call.request = slice_of(request.data, gap);
	call.rest[0] = buf_slice(&w->parts[0].body);
	if (gap < request.len)
		call.rest[1] = slice_of(request.data + gap, request.len - gap);
	call.leased = buf_slice(&leased);
	err = buf_ok(&request) ? kv__call(w->c, &call, w->deadline_ns, &unknown, reply, body)
			       : ERR_NOMEM;
	buf_release(&leased);
	buf_release(&request);
	w->unknown = unknown;
	w->undecided = err != 0 && unknown;
	if (err == ERR_ACCESS && unknown)
		return ERR_OUTCOME;
	if (!unknown || w->client == 0 ||
	    (err != ERR_INTERRUPTED && err != ERR_NOSPACE && err != ERR_QUOTA && err != ERR_NOMEM))
		return err;
	fate = err == ERR_INTERRUPTED ? err : settle_refused(w, group, err, reply, body);
	if (fate == ERR_INTERRUPTED) {
		err = fate;
		fate = settle(w, group, err, reply, body);
	}
	if (fate == 0) {
		w->undecided = false;
		if (err == ERR_INTERRUPTED && (w->m->no_deadline || w->m->keeps_interrupt))
			fiber_interrupt(fiber_self()); /* nothing else would end its retries */
		return 0;
	}
	if (err == ERR_INTERRUPTED && (fate != ERR_OUTCOME || w->m->no_deadline))
		return err;
	if (err == ERR_INTERRUPTED) /* the caller must not wait again */
		fiber_interrupt(fiber_self());
	if (fate == ERR_ACCESS)
		return ERR_OUTCOME;
	return fate == ERR_NOSPACE ? ERR_TIMEOUT : fate; /* not "no": the request may be executed yet */
}

/* It was executed: to be without memory for that is worth a few tries. */
static int take_reply(const struct kv_write *w, struct slice body, struct txn_result *r)
{
	int err = ERR_NOMEM;

	for (unsigned tries = 0; err == ERR_NOMEM && tries < MERGE_TRIES; tries++) {
		txn_result_prepare(r, w->m);
		err = txn_result_merge(r, body);
	}
	return err;
}

int kv__write_once(struct kv_write *w, struct txn_result *r)
{
	struct kv_client *c = w->c;
	struct kv_inflight self;
	struct buf reply = BUF_INIT;
	struct slice body = {0};
	struct tsm_request q = {.client = w->client,
				.mark = w->client ? kv__mark(c) : 0,
				.age = w->age,
				.home = w->home,
				.parts = w->parts,
				.part_count = w->part_count,
				.lock_only = w->lock_only,
				.lock = w->lock};
	int err;

	/* anonymous requests need a sequence that nobody else uses at the same time; nodes have the
	 * highest ones */
	q.sequence = w->client ? ++c->sequence : env_random(c->cfg.env) >> 2;
	self.sequence = w->sequence = q.sequence;
	if (w->client)
		TAILQ_INSERT_TAIL(&c->inflight, &self, link);
	for (uint32_t i = 0; w->client && i < w->part_count; i++)
		c->used[w->parts[i].group] = true;
	err = send_request(w, q, &reply, &body);
	if (w->client)
		TAILQ_REMOVE(&c->inflight, &self, link);
	if (!err)
		err = take_reply(w, body, r);
	buf_release(&reply);
	if (!err && r->status == ERR_SESSION)
		err = ERR_SESSION;
	if (err == ERR_SESSION && w->client) {
		kv__session_refused(c, w->client);
		err = w->unknown ? ERR_OUTCOME : err; /* its reply may have gone with the session */
	}
	return err;
}

/* ---- whole transactions ---- */

/* A transaction that only reads, when reading is not possible for all the writing of others: as a
 * request it takes locks, in its turn. Requests of several groups need a session. */
static int read_as_request(struct kv_write *w, struct txn_result *r)
{
	int err = kv__session_open(w->c, w->deadline_ns);

	if (err)
		return err;
	w->client = w->m->claimant ? w->m->claimant : w->c->id;
	w->home = w->m->read_count ? w->m->reads[0].key : w->m->conds[0].key;
	txn_parts_release(w->parts, w->part_count);
	err = kv__split(w->c, w->m, w->home, w->parts, &w->part_count);
	if (err) {
		w->part_count = 0;
		return err;
	}
	w->c->stats.execs++;
	w->c->stats.cross_group++;
	return kv__write_once(w, r);
}

/* The home key's group logs the whole request, and each other group its own part again. So the
 * group with the most blocks should coordinate. The vote (Boyer and Moore, 1981) finds a place
 * that has more than half of them. */
struct slice kv__home_of(const struct txn_mini *m)
{
	struct slice home = m->mut_count ? m->muts[0].key : (struct slice){0}, best = home;
	uint32_t lead = 0;

	for (uint32_t i = 0; i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];

		if (u->value.len != BLOCK_SIZE || u->key.len < TXN_KEY_HEAD)
			continue;
		if (lead == 0)
			best = u->key;
		lead = be16_get(u->key.p) == be16_get(best.p) ? lead + 1 : lead - 1;
	}
	return lead >= HOME_BLOCKS_MIN ? best : home;
}

/* One try by the layout of this moment. */
static int try_once(struct kv_write *w, struct txn_result *r)
{
	bool starved = false;
	int err;

	w->home = kv__home_of(w->m);
	err = kv__split(w->c, w->m, w->home, w->parts, &w->part_count);
	if (err)
		return err;
	if (w->m->mut_count == 0) {
		err = kv__read(w->c, w->m, w->parts, w->part_count, w->deadline_ns, &starved, r);
		if (!err && starved)
			err = read_as_request(w, r);
	} else {
		w->c->stats.execs++;
		w->c->stats.cross_group += w->part_count > 1;
		err = kv__write_once(w, r);
	}
	txn_parts_release(w->parts, w->part_count);
	return err;
}

static bool deletes(const struct txn_mini *m)
{
	for (uint32_t i = 0; i < m->mut_count; i++)
		if (m->muts[i].kind == TXN_DELETE || m->muts[i].kind == TXN_DELETE_RANGE ||
		    m->muts[i].kind == TXN_REVERT)
			return true;
	return false;
}

/* The claim of a dead mount ends with its session, and that takes longer than a command's timeout. */
static bool needs_more_time(const struct kv_write *w, int status)
{
	const struct kv_client_config *cfg = &w->c->cfg;

	return cfg->outwaits_claims && status == ERR_BUSY &&
	       env_mono_ns(cfg->env) + cfg->timeout_ns / 2 > w->deadline_ns && kv__claim_is_wanted(w);
}

/* A participant cannot let a PREPARE wait for a reservation, because other parts hold locks. */
static void await_participants(struct kv_write *w)
{
	uint32_t groups[TXN_GROUPS_MAX];

	for (uint32_t i = 1; i < w->part_count; i++)
		groups[i - 1] = w->parts[i].group;
	kv__await_reservations(w->c, groups, w->part_count - 1, w->age, &w->deadline_ns);
}

static int exec(struct kv_client *c, const struct txn_mini *m, uint64_t client,
		uint64_t deadline_ns, struct txn_result *r)
{
	uint64_t backoff = BACKOFF_NS_MIN, full_ns = 0, renewals = 0;
	struct kv_write w = {.c = c,
			     .m = m,
			     .client = client,
			     .age = m->age ? m->age : env_wall_ns(c->cfg.env),
			     .deadline_ns = deadline_ns};
	int err;

	w.parts = mem_must_alloc(sizeof(*w.parts) * TXN_GROUPS_MAX);
	for (;;) {
		uint64_t version = c->layout.version, waits = c->reservation_waits;

		err = try_once(&w, r);
		if (err)
			break;
		if (!c->cfg.is_impatient && c->reservation_waits != waits)
			w.deadline_ns = kv__deadline(c);
		if (r->status == ERR_ABORTED && m->mut_count > 0 && w.part_count > 1)
			await_participants(&w);
		deadline_ns = w.deadline_ns;
		if (needs_more_time(&w, r->status) && renewals++ < RENEWALS_MAX)
			w.deadline_ns = deadline_ns = kv__deadline(c);
		if (r->status == ERR_WRONG_SHARD)
			err = kv__map_was_stale(c, version, &backoff, deadline_ns);
		else if (kv__worth_another_try(r->status) ||
			 (r->status == ERR_NOT_LEADER && m->mut_count == 0)) /* it waited there */
			err = kv__pause(c, &backoff, deadline_ns);
		else if (r->status != ERR_NOSPACE || kv__space_pause(c, &full_ns, deadline_ns) != 0)
			break;
		if (err)
			break;
	}
	if (!err && !r->status && deletes(m))
		kv__space_note_delete(c);
	mem_free(w.parts);
	return err ? err : r->status;
}

int kv__exec_as(struct kv_client *c, const struct txn_mini *m, uint64_t client, uint64_t deadline_ns,
		struct txn_result *r)
{
	return m->err ? m->err : exec(c, m, client, deadline_ns, r);
}

/* Never sent under another session than the one that the call began under: who holds locks by that one
 * must hear first that they are gone. */
int kv__exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	struct kv_client *c = container_of(x, struct kv_client, executor);
	uint64_t deadline = m->no_deadline ? UINT64_MAX : kv__deadline(c);
	int err = m->err, again;

	if (!err && m->mut_count)
		err = kv__session_for_call(c, deadline);
	if (err)
		return err;
	if (m->claimant && m->claimant != c->id)
		return ERR_SESSION;
	if (m->claimant || !kv__lease_answer(c, m, r))
		err = exec(c, m, c->id, deadline, r);
	if (err == ERR_SESSION && m->claimant)
		kv__session_refused(c, m->claimant);
	if (err == ERR_OUTCOME && !m->mut_count)
		err = ERR_SESSION; /* a read as a request: whether it was done makes no difference */
	if (err == ERR_SESSION || err == ERR_OUTCOME) {
		again = kv__session_open(c, deadline);
		return again && err == ERR_SESSION ? again : err;
	}
	if (!err && !m->mut_count)
		err = kv__session_confirm(c, deadline); /* what was read, was read while it lived */
	return err;
}
