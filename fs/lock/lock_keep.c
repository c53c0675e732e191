/* Delegations: who locks an inode of which nobody has locks gets the say over all of them, and
 * needs no request for more. It is one more entry of the record, in the way of everybody else: they
 * queue up, the holder, who watches the record, sees it, and writes down what its owners hold and
 * wait for, without it. A long wait ends it, too: only who waits in the record is seen by others.
 */
#include "fs/claim/claim.h"
#include "fs/lock/lock_internal.h"

bool lock__is_foreign(const struct fs *fs, const struct lock_table *t)
{
	const struct fs_lock *d = lock_table_delegation(t);

	return d && d->session != fs->locks->session;
}

/* ---- having one ---- */

static bool is_cool(const struct fs *fs, fs_ino ino)
{
	uint64_t until = fs->locks->cool[ino % FS_LOCK_COOL].until_ns;

	return fs->locks->cool[ino % FS_LOCK_COOL].ino != ino ||
	       env_mono_ns(fs->b.env) >= until;
}

static void heat(struct fs *fs, fs_ino ino)
{
	fs->locks->cool[ino % FS_LOCK_COOL].ino = ino;
	fs->locks->cool[ino % FS_LOCK_COOL].until_ns = env_mono_ns(fs->b.env) + FS_LOCK_COOL_NS;
}

static int add_delegation(struct fs *fs, struct lock_table *t)
{
	struct fs_lock all = {.kind = FS_LOCK_DELEGATION,
			      .mode = FS_LOCK_EXCLUSIVE,
			      .end = UINT64_MAX,
			      .session = fs->locks->session,
			      .ticket = lock__exemption(fs),
			      .since_ns = env_wall_ns(fs->b.env)};

	return lock_table_set(t, &all);
}

/* A silent mount's delegation conflicts with everything, and must not hold up other readers. */
static bool is_shared_flock(const struct fs_lock *l)
{
	return l->kind == FS_LOCK_FLOCK && l->mode == FS_LOCK_SHARED;
}

static bool fits_in_memory(const struct lock_table *t)
{
	return t->waiters.count <= FS_LOCK_HIDDEN_MAX &&
	       t->held.count + t->waiters.count <= FS_LOCKS_ALONE;
}

static bool may_hide(const struct fs *fs, const struct lock_list *locks)
{
	for (uint32_t i = 0; i < locks->count; i++)
		if (locks->v[i].session != fs->locks->session || is_shared_flock(&locks->v[i]))
			return false;
	return true;
}

/* Nobody would ring the bell of a waiter in memory. */
static bool has_listener(const struct lock_node *n)
{
	const struct lock_call *c;

	LIST_FOREACH(c, &n->queued, link)
		if (c->listens)
			return true;
	return false;
}

/* Processes that take turns at a lock never leave its record empty. */
static bool wants_delegation(const struct lock_call *c, const struct lock_table *t)
{
	const struct fs *fs = c->fs;

	return fs->o.keep_locks && fs->b.watch && !fs->closing && c->granted && !c->n->unsure &&
	       fs->locks->delegations < FS_LOCK_DELEGATIONS && is_cool(fs, c->n->ino) &&
	       (lock_table_empty(&c->n->table) ||
		(c->queued && !(t->flags & LOCK_HOME_DIED) && !has_listener(c->n)));
}

bool lock__delegate(struct lock_call *c, struct lock_table *t, struct lock_table *mine)
{
	struct lock_list none = mine->waiters;

	CHECK(none.count == 0);
	if (!(c->renews || wants_delegation(c, t)) || !fits_in_memory(t) ||
	    !may_hide(c->fs, &t->held) || !may_hide(c->fs, &t->waiters) ||
	    add_delegation(c->fs, t) != 0)
		return false;
	mine->waiters = t->waiters;
	t->waiters = none;
	return true;
}

int lock__change_here(struct lock_call *c, lock_edit_fn *edit)
{
	struct lock_node *n = c->n;
	struct lock_table t;
	int verdict, err;

	lock_table_init(&t);
	err = lock_table_copy(&t, &n->mine);
	verdict = err ? err : edit(c, &t);
	n->used_ns = env_mono_ns(c->fs->b.env);
	if (verdict < 0) {
		err = verdict;
	} else if (!fits_in_memory(&t) || is_shared_flock(&c->want)) {
		heat(c->fs, n->ino);
		lock__give_back(c->fs, n);
		err = 1;
	} else if (verdict == LOCK_CHANGED) {
		struct lock_table was = n->mine;

		n->mine = t;
		t = was;
		n->news = true;
	}
	if (n->delegated)
		lock__wake_waiters(n);
	lock_table_release(&t);
	return err;
}

/* Searches for deadlocks and `paxfs locks` read only the record. */
bool lock__stops_hiding(struct lock_call *c)
{
	uint64_t now = env_mono_ns(c->fs->b.env);

	if (!c->n->delegated) {
		c->hidden_end_ns = 0;
		return false;
	}
	if (c->hidden_end_ns == 0)
		c->hidden_end_ns =
			now + (lock__may_deadlock(&c->want) ? FS_LOCK_HIDDEN_NS : FS_LOCK_KEEP_NS);
	if (now < c->hidden_end_ns)
		return false;
	heat(c->fs, c->n->ino);
	lock__give_back(c->fs, c->n);
	return true;
}

void lock__give_back(struct fs *fs, struct lock_node *n)
{
	if (!n->delegated)
		return;
	n->delegated = false;
	n->unsure = true; /* the next change reads the record, and writes what is ours */
	fs->locks->delegations--;
}

/* ---- watching ---- */

static bool unused(const struct fs *fs, const struct lock_node *n)
{
	return lock_table_empty(&n->mine) &&
	       env_mono_ns(fs->b.env) - n->used_ns >= FS_LOCK_KEEP_NS;
}

/* With the turn: the delegation ends, in the record too. */
static void hand_over(struct fs *fs, struct lock_node *n)
{
	struct lock_call c = {.fs = fs, .n = n};

	lock__give_back(fs, n);
	(void)lock__change(&c, lock__edit_nothing, false); /* a failure is mended in the background */
}

static int edit_show(struct lock_call *, struct lock_table *)
{
	return LOCK_CHANGED;
}

/* With the turn: what is held is written down, for people to see; the delegation stays, unless
 * another mount has queued up. */
static void show(struct fs *fs, struct lock_node *n)
{
	struct lock_call c = {.fs = fs, .n = n, .renews = true};

	lock__give_back(fs, n);
	n->news = false;
	if (lock__change(&c, edit_show, true) == 0 && lock_table_delegation(&n->table)) {
		n->delegated = true;
		fs->locks->delegations++;
	}
}

static int watch(struct fs *fs, struct fs_task *t, struct lock_node *n, uint64_t version)
{
	struct fs_key k;
	uint64_t now;
	int err;

	fs__key_head(&k, fs__place(n->ino), n->ino, FS_KIND_LOCK);
	t->sleeping = true;
	err = fs__watch(fs, fs__key_slice(&k), false, version, FS_LOCK_KEEP_NS, &now);
	t->sleeping = false;
	return err;
}

/* Did it become known at which version the record is ours alone? */
static bool look(struct fs *fs, struct lock_node *n, uint64_t *version)
{
	uint64_t tag = n->table.tag;

	if (lock__refresh(fs, n) || n->table.tag != tag || lock_table_empty(&n->table) ||
	    n->table.waiters.count > 0)
		return false;
	*version = n->version;
	return true;
}

/* With the turn, when the watch has ended. That nothing came of it does not say that nothing happened:
 * perhaps it was not heard. */
static void keep_on(struct fs *fs, struct lock_node *n, int watched, uint64_t *version)
{
	/* the release of a claim changes versions, too */
	bool maybe_same = watched == ERR_TIMEOUT || (watched == 0 && fs->claims);

	if (watched == ERR_TIMEOUT && unused(fs, n)) {
		hand_over(fs, n);
	} else if (!maybe_same || !look(fs, n, version)) {
		heat(fs, n->ino);
		hand_over(fs, n);
	} else if (n->delegated && n->news) { /* the look may have met the end of the session */
		show(fs, n);
		*version = FS_LOCK_VERSION_ANY;
	}
}

static void keeper(struct fs *fs, struct fs_task *t)
{
	struct lock_node *n = lock__node_get(fs, t->arg);
	uint64_t version = FS_LOCK_VERSION_ANY;
	int err = 0;

	while (n->delegated && !t->stop) {
		if (version != FS_LOCK_VERSION_ANY)
			err = watch(fs, t, n, version);
		if (t->stop || lock__turn_take_as_task(n))
			break;
		if (n->delegated && version != FS_LOCK_VERSION_ANY)
			keep_on(fs, n, err, &version);
		else if (n->delegated && !look(fs, n, &version))
			hand_over(fs, n);
		if (!t->stop)
			fiber_interrupt_clear();
		lock__turn_give(n);
	}
	fiber_interrupt_clear();
	lock__node_put(fs, n);
}

/* Others may queue up, and nobody would see it. */
static void give_back_unwatched(struct fs *fs, struct lock_node *n)
{
	lock__give_back(fs, n);
	lock__mend_later(fs);
}

void lock__keep(struct fs *fs, struct lock_node *n)
{
	n->delegated = true;
	n->used_ns = env_mono_ns(fs->b.env);
	fs->locks->delegations++;
	if (fs__background(fs, keeper, n->ino) != 0)
		give_back_unwatched(fs, n);
}
