/* Notices of a close (README.md). The release of an open file's locks reaches the mount only after
 * close(2) has returned. So the holder says beforehand that a release may follow. */
#include "fs/claim/claim.h"
#include "fs/lock/lock_internal.h"

#define ROUNDS	   255u /* they count from 1, and wrap */
#define ROUND_NAPS 4u	/* after a stall, the mount reads its requests before the round ends */

/* ---- the holder ---- */

bool lock__notice_stamp(const struct fs *fs, const struct lock_node *n, struct lock_table *t)
{
	bool any = false;

	for (uint32_t i = 0; i < t->held.count; i++) {
		struct fs_lock *l = &t->held.v[i];

		if (l->session != fs->locks->session || l->kind == FS_LOCK_DELEGATION)
			continue;
		any |= l->notice != n->notice.round;
		l->notice = n->notice.round;
	}
	return any;
}

static int edit_stamp(struct lock_call *c, struct lock_table *t)
{
	return lock__notice_stamp(c->fs, c->n, t) ? LOCK_CHANGED : LOCK_SAME;
}

/* Others learn of delegated locks only from a later write, which carries the notice. */
static bool is_unwritten(const struct lock_node *n)
{
	return !n->notice.written && !n->delegated && !lock_table_empty(&n->mine);
}

/* False only when the file system closes: calls interrupt a task only while it has the turn. */
static bool take_turn(struct fs_task *t, struct lock_node *n)
{
	if (t->stop)
		return false;
	fiber_interrupt_clear();
	return lock__turn_take_as_task(n) == 0;
}

static void write_and_give_turn(struct fs *fs, struct lock_node *n)
{
	struct lock_call c = {.fs = fs, .n = n};
	int err = n->delegated ? 0 : lock__change(&c, edit_stamp, false);

	if (err)
		lock__be_unsure(fs, n, err);
	lock__turn_give(n);
}

/* A release keeps the turn while it waits for queued changes, so the notice outlasts it. */
static void run_rounds(struct fs *fs, struct fs_task *t)
{
	struct lock_node *n = lock__node_find(fs, t->arg);
	bool goes_on = take_turn(t, n);

	CHECK(n->notice.round == 1);
	if (goes_on)
		write_and_give_turn(fs, n);
	while (goes_on) {
		n->notice.renewed = false;
		for (unsigned i = 0; i < ROUND_NAPS; i++)
			(void)fs__task_sleep(t, FS_LOCK_NOTICE_NS / ROUND_NAPS);
		if (!take_turn(t, n))
			break;
		CHECK(n->notice.round != 0);
		goes_on = n->notice.renewed;
		n->notice.round = goes_on ? (uint8_t)(n->notice.round % ROUNDS + 1) : 0;
		write_and_give_turn(fs, n);
	}
	lock__node_put(fs, n);
}

void lock__notice_begin(struct fs *fs, struct lock_node *n)
{
	n->notice.renewed = true;
	if (n->notice.round != 0 || fs__background(fs, run_rounds, n->ino) != 0)
		return;
	n->users++;
	n->notice = (struct lock_notice){.round = 1};
}

static bool has_locks(struct fs_file *f)
{
	for (uint32_t i = 0; i < f->locker_count; i++) {
		struct fs_lock all = {
			.kind = f->lockers[i].kind, .owner = f->lockers[i].owner, .end = UINT64_MAX};

		if (fs_file_lock_held(f, &all) != FS_LOCK_NONE)
			return true;
	}
	return false;
}

void fs_file_closing(struct fs_file *f)
{
	struct lock_node *n;
	uint64_t end_ns;
	int err = 0;

	if (!has_locks(f))
		return;
	end_ns = env_mono_ns(f->fs->b.env) + FS_LOCK_RECALL_NS;
	n = lock__node_get(f->fs, f->node->ino);
	lock__notice_begin(f->fs, n);
	while (!err && n->notice.round != 0 && is_unwritten(n))
		err = fs__wait_until(&n->turn, end_ns);
	lock__node_put(f->fs, n);
}

/* ---- a call that does not wait for locks ---- */

/* The second round after the one that the call saw first is for closes that came after the call. */
void lock__notice_look(const struct lock_call *c)
{
	const struct fs_lock *l, *last = NULL;
	struct lock_retry *r = c->retry;
	uint32_t at = 0;

	CHECK(c->n->busy);
	while ((l = lock_table_blocker(&c->n->table, &c->want, &at)) != NULL) {
		if (lock__session_dead(c->fs, volume_of(c->n->ino), l->session))
			continue;
		if (l->notice == 0 || l->session == c->want.session ||
		    (l->session == r->session && (l->notice + ROUNDS - r->round) % ROUNDS > 1))
			return;
		last = l;
	}
	if (!last)
		return;
	if (last->session != r->session)
		r->round = last->notice;
	r->session = last->session;
	if (r->end_ns == 0)
		r->end_ns = c->recall_end_ns ? c->recall_end_ns
					     : env_mono_ns(c->fs->b.env) + FS_LOCK_RECALL_NS;
	r->version = c->n->version;
	r->due = true;
}

bool lock__notice_await(struct fs *fs, fs_ino ino, struct lock_retry *r)
{
	uint64_t now = env_mono_ns(fs->b.env), version;
	struct fs_key k;
	int err;

	if (!r->due || now >= r->end_ns)
		return false;
	r->due = false;
	if (r->version == FS_LOCK_VERSION_ANY) /* the next try reads a state that can be watched */
		return true;
	fs__key_head(&k, fs__place(ino), ino, FS_KIND_LOCK);
	err = fs->b.watch
		      ? fs__watch(fs, fs__key_slice(&k), false, r->version, r->end_ns - now, &version)
		      : fiber_sleep(FS_LOCK_POLL_NS);
	return !err || err == ERR_TIMEOUT;
}
