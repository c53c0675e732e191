/* A hand-over must not wake every waiter (README.md, "The queue"). */
#include "base/trace.h"
#include "base/u64.h"
#include "fs/claim/claim.h"
#include "fs/lock/lock_internal.h"

#define NEAR_WAITERS 2u /* the second one notices if the first is silent */
#define RUNG_MAX     64u /* in a record, so that one transaction can delete their bells */

static_assert(2 * (1 + FS_LOCK_HIDDEN_MAX + RUNG_MAX) <= TXN_MUTS_MAX,
	      "one transaction puts the record, and the keys of all waiters in memory");

/* ---- places in the record ---- */

static bool is_same_wait(const struct fs_lock *a, const struct fs_lock *b)
{
	return a->session == b->session && a->ticket == b->ticket;
}

/* Only waiters with a place count, because the others ring no bell when they leave. In shared
 * memory, another mount's waiters may have to let this one pass. */
static bool is_far(const struct lock_table *t, const struct fs_lock *w)
{
	const struct fs_lock *l = t->waiters.v, *end = l ? l + t->waiters.count : NULL;
	uint32_t ahead = 0;

	for (; l < end && ahead < NEAR_WAITERS && !is_same_wait(l, w); l++)
		ahead += l->notice >= LOCK_NEAR && fs__lock_conflict(l, w) &&
			 (l->session == w->session || !(t->flags & LOCK_ONE_MOUNT));
	return ahead == NEAR_WAITERS;
}

/* An earlier waiter of its mount wants the same lock. */
static bool has_twin(const struct lock_table *t, const struct fs_lock *w)
{
	for (const struct fs_lock *l = t->waiters.v; l < w; l++)
		if (l->session == w->session && l->kind == w->kind && l->mode == w->mode &&
		    l->start == w->start && l->end == w->end)
			return true;
	return false;
}

/* An owner that holds a lock may pass those who wait for it. Owner 0 would have its bell's key. */
uint8_t lock__place_in_queue(const struct lock_call *c, const struct lock_table *t)
{
	struct fs_lock any = c->want;

	any.start = 0;
	any.end = UINT64_MAX;
	return !c->recalls && c->want.owner != 0 && is_far(t, &c->want) && !lock_table_holds(t, &any)
		       ? LOCK_FAR
		       : LOCK_NEAR;
}

void lock__move_up(struct lock_table *t)
{
	uint32_t rung = 0;

	for (uint32_t i = 0; i < t->waiters.count; i++)
		rung += t->waiters.v[i].notice == LOCK_RUNG;
	for (uint32_t i = 0; i < t->waiters.count && rung < RUNG_MAX; i++) {
		struct fs_lock *w = &t->waiters.v[i];

		if (w->notice != LOCK_FAR || is_far(t, w))
			continue;
		w->notice = has_twin(t, w) ? LOCK_NEAR : LOCK_RUNG;
		rung += w->notice == LOCK_RUNG;
	}
}

/* ---- the calls of this mount ---- */

static const struct lock_table *queue_of(const struct lock_node *n)
{
	return n->delegated ? &n->mine : &n->table;
}

static enum lock_way way_of(const struct lock_call *c)
{
	const struct lock_node *n = c->n;
	const struct fs_lock *w;

	if (n->delegated)
		return LOCK_SLEEPS;
	w = lock_table_waiter(&n->table, &c->want);
	if (c->recalls || !w || n->watcher == c || !c->fs->b.watch)
		return LOCK_WATCHES;
	if (n->watcher)
		return LOCK_SLEEPS;
	if (w->notice != LOCK_FAR || c->pass)
		return LOCK_WATCHES;
	return has_twin(&n->table, w) ? LOCK_SLEEPS : LOCK_LISTENS;
}

enum lock_way lock__way_to_wait(struct lock_call *c)
{
	enum lock_way way = way_of(c);

	CHECK(c->n->busy && c->queued);
	c->due = false;
	if (way == LOCK_WATCHES && !c->recalls && !c->n->watcher)
		c->n->watcher = c;
	return way;
}

/* The time behind waiters starts anew whenever the queue moves. True: nothing is in the way. */
static bool look_ahead(struct lock_call *c)
{
	const struct lock_table *t = queue_of(c->n);
	uint32_t at = 0;
	bool by_lock = lock_table_blocker(t, &c->want, &at) != NULL;
	const struct fs_lock *first = by_lock ? NULL : lock_table_ahead(t, &c->want);

	if (!first) {
		c->behind_ns = 0;
	} else if (c->behind_ns == 0 || first->session != c->behind_session ||
		   first->ticket != c->behind_ticket) {
		c->behind_ns = env_mono_ns(c->fs->b.env);
		c->behind_session = first->session;
		c->behind_ticket = first->ticket;
	}
	return !by_lock && (!first || c->pass);
}

void lock__wake_waiters(struct lock_node *n)
{
	struct lock_call *c;

	CHECK(!n->watcher || !n->watcher->recalls);
	LIST_FOREACH(c, &n->queued, link) {
		if (!look_ahead(c) && way_of(c) == LOCK_SLEEPS)
			continue;
		c->due = true;
		fiber_cond_broadcast(&c->news);
	}
}

/* Without a watcher, a sleeper's copy of the record may be old. */
static bool may_pass(const struct lock_call *c)
{
	return !c->pass && c->behind_ns != 0 &&
	       (c->n->delegated || c->n->watcher || way_of(c) != LOCK_SLEEPS);
}

/* The waiters ahead may wait for what this owner holds elsewhere, so it does not stay behind them
 * for ever. It then passes them, and all that come, until its wait is over. */
bool lock__loses_patience(struct lock_call *c)
{
	(void)look_ahead(c);
	if (!may_pass(c) || env_mono_ns(c->fs->b.env) - c->behind_ns < FS_LOCK_PATIENCE_NS)
		return false;
	return c->pass = true;
}

/* A recall counts from its first wait, so that a slow store does not use up the holder's time. */
uint64_t lock__wait_end_ns(struct lock_call *c)
{
	uint64_t now = env_mono_ns(c->fs->b.env), end_ns;

	if (c->recalls && c->recall_end_ns == 0)
		c->recall_end_ns = now + FS_LOCK_RECALL_NS;
	if (c->recalls)
		return c->recall_end_ns;
	if (may_pass(c))
		end_ns = c->behind_ns + FS_LOCK_PATIENCE_NS;
	else
		end_ns = now + (way_of(c) == LOCK_SLEEPS ? FS_LOCK_PATIENCE_NS : FS_LOCK_WATCH_NS);
	return c->hidden_end_ns ? u64_min(end_ns, c->hidden_end_ns) : end_ns;
}

static struct trace_place place_of(const struct lock_call *c)
{
	uint32_t at = 0;
	const struct fs_lock *l = lock_table_blocker(queue_of(c->n), &c->want, &at);

	if (!l)
		l = lock_table_ahead(queue_of(c->n), &c->want);
	return (struct trace_place){TRACE_FILE_LOCK, .pid = l ? l->pid : 0,
				    .holder = l ? l->session : 0};
}

/* A bell lies in group 0, whose trouble must end no wait. */
static int watch(struct lock_call *c, enum lock_way way, uint64_t version, uint64_t until_ns)
{
	uint64_t now = env_mono_ns(c->fs->b.env), wait_ns = until_ns - u64_min(now, until_ns - 1);
	struct fs_key k;
	int err;

	if (way == LOCK_WATCHES) {
		fs__key_head(&k, fs__place(c->n->ino), c->n->ino, FS_KIND_LOCK);
		return fs__watch(c->fs, fs__key_slice(&k), false, version, wait_ns, &version);
	}
	lock__bell_key(&k, &c->want);
	err = fs__watch(c->fs, fs__key_slice(&k), false, 0, wait_ns, &version);
	if (!err || err == ERR_TIMEOUT || err == ERR_INTERRUPTED)
		return err;
	return fiber_sleep(FS_LOCK_POLL_NS) ? ERR_INTERRUPTED : ERR_TIMEOUT;
}

int lock__wait(struct lock_call *c, enum lock_way way, uint64_t version, uint64_t until_ns)
{
	struct trace_span span;
	int err = 0;

	c->wait->waiting = true;
	c->listens = way == LOCK_LISTENS;
	trace_enter(&span, place_of(c));
	if (!c->fs->b.watch)
		err = fiber_sleep(FS_LOCK_POLL_NS);
	else if (way != LOCK_SLEEPS)
		err = watch(c, way, version, until_ns);
	while (way == LOCK_SLEEPS && !c->due && !err)
		err = fiber_cond_wait(&c->news, until_ns);
	trace_leave(&span);
	c->wait->waiting = c->listens = false;
	return err;
}
