/* This node's account of space, and what it does by itself when the disk is full. */
#include <time.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "cell/cell_device.h"
#include "kv/node/node_internal.h"

/* In log segments. */
#define MARGIN	   3  /* stays free on a full disk: for deletes, and for what leaders misjudge */
#define RECOVERED  2  /* with this balance, a node is exhausted no more */
#define FLOOR	   1  /* below it, the node is exhausted */
#define BUDGET_MIN 5u /* of the log */
#define AMPLE	   64u

#define BUDGET_PART 16u		    /* of the free space */
#define SECOND_NS   (1 * NS_PER_S)  /* between looks at an ample disk; so long, events count */
#define LACKS_NS    (10 * NS_PER_S) /* so long, a low balance or a failed transfer counts */
#define AWAIT_NS    (5 * NS_PER_S)  /* that one entry waits for freed space */
#define FETCH_NS    (2 * NS_PER_S)  /* between attempts to replace a log that does not fit */

struct promises { /* of the replicas on this node */
	uint64_t logged; /* or fetched, and not applied yet */
	uint64_t prepared; /* transactions write it a second time */
	uint64_t fetching; /* the rest of state transfers */
	bool starved;	 /* one of them refuses entries */
	bool lacks;	 /* one of them cannot fetch a state */
	bool fetches;
};

static bool is_recent(uint64_t then_ns, uint64_t now_ns, uint64_t span_ns)
{
	return then_ns != 0 && now_ns - then_ns < span_ns;
}

static uint64_t positive(int64_t n)
{
	return n > 0 ? (uint64_t)n : 0;
}

static int64_t segments(const struct kv_node *n, int count)
{
	return count * (int64_t)n->space.segment;
}

/* ---- the account ---- */

/* Another leader may have the entries that the last one had cut. */
static bool is_behind(const struct node_group *g, uint64_t now_ns)
{
	struct paxos_status s;

	if (!is_recent(g->space.lacks_ns, now_ns, LACKS_NS))
		return false;
	kv_replica_status(g->replica, now_ns, &s);
	return g->space.lacks_slot == 0 || s.applied < g->space.lacks_slot;
}

static struct promises count_promises(struct kv_node *n, uint64_t now_ns, struct kv_account *a)
{
	struct promises p = {0};

	for (uint32_t i = 0; i < n->group_count; i++) {
		struct node_group *g = n->list[i];
		struct kv_replica_load load = kv_replica_load(g->replica);

		p.logged += load.unapplied_bytes + kv__fetch_unstaged(g);
		p.prepared += load.prepared_bytes;
		p.fetching += kv__fetch_rest(g);
		p.starved |= is_recent(load.starved_ns, now_ns, SECOND_NS);
		p.fetches |= g->transfer.fetch && n->groups[i];
		if (is_behind(g, now_ns)) {
			kv_account_set_behind(a, i);
			p.lacks = true;
		}
	}
	return p;
}

static void count_peers(struct kv_node *n, uint64_t now_ns, struct kv_account *a)
{
	a->sharers = a->leaders = 1;
	for (uint32_t i = 0; i < n->peers.count; i++) {
		const struct node_peer *p = n->peers.list[i];

		a->sharers += p->net && p->disk == a->disk && p->disk != 0;
		a->leaders += is_recent(p->asks_ns, now_ns, 2 * SECOND_NS);
	}
}

/* The log retains entries for members that lag, and so has @pinned cells of deleted files. Their
 * space is kept back beforehand, because segments never shrink: so a delete makes room. */
static uint64_t log_claim(const struct kv_node *n, uint64_t size, uint64_t pinned)
{
	uint64_t claim = n->space.budget;
	uint64_t least = u64_min(claim, u64_max(size, BUDGET_MIN * n->space.segment));

	if (n->cells.store && n->cells.device->writable && kv_roster_was_replicated(&n->roster))
		claim = u64_max(claim, least + claim / KV_RETAINED_SHARE);
	claim -= u64_min(pinned, claim - least);
	return claim > size ? claim - size : 0;
}

/* Returns the growth that the log may still claim. The log of a large disk may outgrow its budget
 * for the sake of a leader, so that a slow follower holds nobody up. */
static uint64_t plan_log(struct kv_node *n, uint64_t share, uint64_t pinned, struct kv_account *a)
{
	struct node_space *s = &n->space;
	uint64_t size = wal_size(n->wal), most = size + positive(s->balance - segments(n, FLOOR));
	uint64_t budget = u64_max((share + size) / BUDGET_PART, BUDGET_MIN * s->segment);
	bool is_small;

	budget = u64_max(u64_min(budget, most) / s->segment * s->segment, size);
	is_small = budget < n->cfg.log_bytes || most < size + AMPLE * s->segment;
	budget = u64_min(budget, n->cfg.log_bytes);
	wal_set_budget(n->wal, budget, is_small ? budget : most);
	if (budget != s->budget) {
		s->budget = budget;
		kv__groups_share(n);
	}
	a->intake = is_small ? wal_room(n->wal) : KV_ACCOUNT_BYTES_MAX;
	if (a->intake < s->segment)
		kv__flush_make_room(n);
	return log_claim(n, size, pinned);
}

static void log_state(const struct kv_node *n, bool exhausted)
{
	static struct logger_limit limit;

	if (exhausted)
		logger_write_limited(&limit, 2, LOG_WARN_,
				     "the disk of %s is full: this node counts as down for now",
				     n->dir.path);
	else
		logger_write_limited(&limit, 2, LOG_INFO_, "the disk of %s has free space again",
				     n->dir.path);
}

/* What is written a second time frees its first copy. So it can always go on, but in step with that. */
static uint64_t spare(const struct kv_node *n, const struct kv_account *a)
{
	const struct node_space *s = &n->space;

	if (a->freeing)
		return positive(s->balance - segments(n, RECOVERED));
	return a->exhausted ? positive(s->balance + (int64_t)s->reserve) : positive(s->balance / 2);
}

/* Leaders go on writing without an exhausted node. So one that holds its floor must count again. */
static bool is_short(struct kv_node *n, uint64_t now_ns)
{
	struct node_space *s = &n->space;

	if (s->balance < segments(n, FLOOR))
		s->short_ns = now_ns;
	else if (s->balance >= segments(n, RECOVERED))
		s->short_ns = 0;
	return is_recent(s->short_ns, now_ns, LACKS_NS);
}

static void make_account(struct kv_node *n, const struct engine_space *e,
			 const struct cell_stats *cells, struct kv_account *a)
{
	struct node_space *s = &n->space;
	uint64_t now = env_mono_ns(n->env), share, pending, kept;
	bool was_exhausted = s->own.account.exhausted, unsure;
	struct promises p;

	*a = (struct kv_account){.known = true, .disk = e->disk, .garbage = e->garbage};
	p = count_promises(n, now, a);
	count_peers(n, now, a);
	share = e->free / a->sharers;
	pending = e->unflushed + p.logged;
	s->reserve = e->reserve / 2;
	s->balance = (int64_t)share - (int64_t)(e->reserve_missing + pending);
	s->prepared = p.prepared;
	s->fetching = p.fetching;
	kept = MARGIN * s->segment + plan_log(n, share, cells->logged * CELL_SIZE, a) + e->merging +
	       p.prepared + p.fetching;
	s->surplus = s->balance - (int64_t)kept;
	a->writable = positive(s->surplus);
	if (is_recent(s->unfit_ns, now, LACKS_NS)) /* it may fit without the garbage */
		engine_promise(n->engine, e->free);
	else
		engine_promise(n->engine, e->free - u64_min(a->writable, e->free));

	/* Unflushed data may compress, or replace other data: only a flush tells. */
	unsure = pending > s->segment / 16 && a->writable < pending;
	if (unsure)
		kv__flush_make_room(n);
	a->freeing = e->freeing || unsure || p.fetches;
	kv__cells_account(n, cells, is_recent(s->unfit_ns, now, LACKS_NS), a);
	a->exhausted = is_short(n, now) || e->starved || wal_starved(n->wal) || p.starved ||
		       (p.lacks && a->writable < s->segment);
	a->spare = spare(n, a);
	if (a->exhausted != was_exhausted)
		log_state(n, a->exhausted);
}

const struct kv_account *kv__space_look(struct kv_node *n, uint64_t age_ns)
{
	struct node_space *s = &n->space;
	struct kv_account a = {0};
	struct cell_stats cells;
	struct engine_space e;

	if (!n->online || n->closed || is_recent(s->own.heard_ns, env_mono_ns(n->env), age_ns))
		return &s->own.account;
	kv__credit_asked(n, n->cfg.id, &s->own);
	cells = kv__cells_stats(n); /* first: a cell that is punched meanwhile must not be missed */
	engine_space(n->engine, &e);
	s->total = e.total;
	s->free = e.free;
	if (e.total)
		make_account(n, &e, &cells, &a);
	else
		kv__cells_account(n, &cells, false, &a);
	kv__credit_heard(n, &s->own, &a);
	return &s->own.account;
}

void kv__space_encode(struct kv_node *n, struct buf *out)
{
	const struct kv_account *a = kv__space_look(n, NS_PER_MS);

	enc_u64(out, 0);
	enc_u64(out, n->space.total);
	if (a->known)
		kv_account_encode(out, a);
	buf_must(out);
}

bool kv__space_is_ample(const struct kv_node *n, const struct kv_account *a)
{
	return !a->known || a->writable >= AMPLE * n->space.segment;
}

/* ---- what others send ---- */

static bool has_balance_for(const struct kv_node *n, uint64_t bytes, bool needed)
{
	const struct node_space *s = &n->space;

	if (needed)
		return s->balance + (int64_t)s->reserve >= (int64_t)bytes;
	return s->balance - segments(n, FLOOR) >= (int64_t)(bytes + s->prepared);
}

bool kv__space_takes(struct kv_node *n, uint64_t bytes, bool needed)
{
	return !kv__space_look(n, KV_SPACE_OLD_NS)->known || has_balance_for(n, bytes, needed) ||
	       (kv__space_look(n, NS_PER_MS) && has_balance_for(n, bytes, needed));
}

/* A learner takes only what writers could. A member may use the margin, for its old state goes then. */
bool kv__space_fits(struct node_group *g, bool learner, bool begins, uint64_t bytes)
{
	struct kv_node *n = g->node;
	const struct node_space *s = &n->space;
	int64_t least = learner ? segments(n, RECOVERED) : segments(n, 1) / 4;
	bool fits = !kv__space_look(n, 0)->known ||
		    (learner && begins ? s->surplus >= (int64_t)bytes
				       : s->balance - least >= (int64_t)(bytes + s->fetching));

	if (!fits)
		n->space.unfit_ns = env_mono_ns(n->env);
	if (!learner)
		g->space.lacks_ns = fits ? 0 : env_mono_ns(n->env);
	return fits;
}

/* Its leader has paced these entries by the accounts of other members. A small one may write much, for
 * a snapshot or a large commit, and frees as much only after a flush. */
void kv__space_await(struct kv_node *n)
{
	uint64_t until = env_mono_ns(n->env) + AWAIT_NS;
	struct engine_space e;

	while (env_mono_ns(n->env) < until) {
		struct cell_stats cells = kv__cells_stats(n);

		engine_space(n->engine, &e);
		if (!e.total || e.reserve_missing > 0 || e.free < e.unflushed ||
		    e.free >= e.unflushed + RECOVERED * n->space.segment)
			return;
		e.unflushed += cells.unflushed * CELL_SIZE;
		e.freeing |= cells.free > 0;
		if (e.unflushed > n->space.segment / 8 ? engine_flush(n->engine) != 0 : !e.freeing)
			return;
		(void)nanosleep(&(struct timespec){.tv_nsec = 10 * NS_PER_MS}, NULL);
	}
}

/* ---- going on without space ---- */

/* A replica that cannot log its leader's entries never learns of the deletes behind them. The leader's
 * state may be small enough by now. */
static void look_after(struct node_group *g, const struct kv_time *t)
{
	uint64_t starved_ns = kv_replica_load(g->replica).starved_ns;
	uint32_t leader = kv_replica_leader(g->replica, t->mono_ns), next;

	if (leader == g->node->cfg.id && (next = kv__fit_successor(g)) != 0) {
		kv_replica_hand_to(g->replica, next, t);
		kv__touch(g);
	} else if (is_recent(starved_ns, t->mono_ns, SECOND_NS) &&
		   !is_recent(g->space.lacks_ns, t->mono_ns, FETCH_NS) &&
		   !kv_replica_damage(g->replica, NULL)) {
		kv__fetch_start(g->node, g, leader);
	}
}

/* Only a fresh account refuses a command for good, so the command's next try must find one. Returns
 * whether any command waits for that. */
static bool refresh_accounts(struct kv_node *n, uint64_t now_ns)
{
	bool any = false;

	for (uint32_t i = 0; i < n->peers.count; i++) {
		if (!is_recent(n->peers.list[i]->credit.lacked_ns, now_ns, 2 * SECOND_NS))
			continue;
		kv__probe_ask(n->peers.list[i]);
		any = true;
	}
	return any;
}

static void on_timer(struct env_timer *timer)
{
	struct kv_node *n = container_of(timer, struct kv_node, space.timer);
	const struct kv_account *a = kv__space_look(n, NS_PER_MS);
	struct kv_time t = kv__now(n);
	bool is_calm;

	/* They may share the disk. Not as a link opens: any answer, also a refusal, ends its backoff. */
	for (uint32_t i = 0; a->known && i < n->peers.count; i++)
		if (n->peers.list[i]->probe.heard_ns == 0)
			kv__probe_ask(n->peers.list[i]);
	for (uint32_t i = 0; a->exhausted && !n->stopping && i < n->group_count; i++)
		if (n->groups[i])
			look_after(n->groups[i], &t);
	is_calm = !refresh_accounts(n, t.mono_ns) && kv__space_is_ample(n, a) &&
		  t.mono_ns - n->started_ns >= 2 * SECOND_NS;
	env_timer_set(n->env, timer, t.mono_ns + (is_calm ? SECOND_NS : KV_SPACE_OLD_NS));
}

bool kv__space_for_log(void *ctx, uint64_t bytes)
{
	static struct logger_limit limit;
	struct kv_node *n = ctx;

	if (!n->has_layout)
		return false; /* it has nothing to lose, and its user waits */
	if (n->cells.store) /* the replay is over */
		cell_store_trim_now(n->cells.store);
	if (engine_lend(n->engine, bytes) && !n->space.lent) {
		n->space.lent = true;
		return true;
	}
	logger_write_limited(&limit, 1, LOG_ERROR_,
			     "the disk of %s is full: waiting for %llu MiB of free space to start",
			     n->dir.path, (unsigned long long)(bytes >> 20));
	(void)nanosleep(&(struct timespec){.tv_sec = 1}, NULL);
	return true;
}

int kv__dir_write(struct kv_node *n, const char *name, struct slice payload, struct msg *m)
{
	int err = datadir_write(&n->dir, name, payload, m);

	if (err == ERR_NOSPACE && n->engine &&
	    engine_lend(n->engine, payload.len + n->space.segment / 64))
		err = datadir_write(&n->dir, name, payload, m);
	return err;
}

void kv__space_init(struct kv_node *n)
{
	n->space.timer.fire = on_timer;
	n->space.budget = n->cfg.log_bytes;
	n->space.segment = n->cfg.segment_bytes ? n->cfg.segment_bytes : WAL_SEGMENT_SIZE_DEFAULT;
}

void kv__space_begin(struct kv_node *n)
{
	n->space.segment = wal_segment_size(n->wal);
	on_timer(&n->space.timer);
}
