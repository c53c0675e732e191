/* Chooses the system calls that make the kernel send an event, and the answers that they get
 * (README.md, "Calls"). It runs in the tracker's fiber. Functions return an errno. */
#include <errno.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "mount/cache/mount_pages.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/notify/mount_replay.h"

#define BATCH_NS     (200 * NS_PER_MS) /* then the replayer lets go of the file system */
#define IDLE_NS	     NS_PER_S	       /* ... or after so long without a call */
#define FRESH_NS     (100 * NS_PER_MS) /* of attributes, before a call and in it; doubles with tries */
#define PAUSE_NS     (5 * NS_PER_MS)   /* before the second try; doubles, too */
#define TRIES	     10u	       /* outlast the names that the kernel keeps with cache=close */
#define DEPTH_MAX    4096u
#define IN_USE	     EBUSY /* the kernel says that of a mount point, too */

struct replay { /* one try */
	struct mount_notify *notify;
	const struct fs_event *event;
	const struct fs_event_name *moved; /* for touch_moved */
	unsigned tries;
	int err; /* of the store */
};

static uint64_t now_ns(const struct mount_notify *n)
{
	return env_mono_ns(loop_env(n->mount->loop));
}

uint64_t replay_new_dummy(struct mount_notify *n, bool is_dir)
{
	return NODE_DUMMIES + (++n->last_dummy * 2 + is_dir) % DUMMY_NUMBERS;
}

/* ---- batches ---- */

static void end_batch(void *notify)
{
	struct mount_notify *n = notify;

	if (!n->replayer)
		return;
	replayer_run(n->replayer, &(struct replay_call){.verb = REPLAY_END});
	n->replayer = NULL;
	n->dirs[0] = n->dirs[1] = 0;
}

/* An upgrade waits until no replayer runs. */
static int begin_batch(struct replay *r)
{
	struct mount_notify *n = r->notify;
	struct mount *mt = n->mount;

	if (n->replayer && (mt->pause.fiber.count > 0 || now_ns(n) - n->batch_ns > BATCH_NS))
		end_batch(n);
	while (!r->err && (mt->pause.fiber.count > 0 || mt->stopping))
		r->err = mt->stopping ? ERR_INTERRUPTED : fiber_sleep(PAUSE_NS);
	if (r->err || n->replayer)
		return r->err ? EIO : 0;
	n->batch_ns = now_ns(n);
	n->searches = mt->dentries->searches;
	return replayer_start(mt, &n->replayer);
}

static void start_closer(struct env_timer *t)
{
	struct mount_notify *n = container_of(t, struct mount_notify, idle);

	(void)fiber_group_start(&n->closer, loop_fibers(n->mount->loop), end_batch, n);
}

/* A read may wait for the store without end, and the replayer holds the file system meanwhile. */
static void before_read(struct mount_notify *n)
{
	n->idle.fire = start_closer;
	if (n->replayer)
		env_timer_set(loop_env(n->mount->loop), &n->idle, now_ns(n) + IDLE_NS);
}

static void stop_closer(struct mount_notify *n)
{
	env_timer_cancel(loop_env(n->mount->loop), &n->idle);
	fiber_group_join(&n->closer);
}

static int after_read(struct replay *r, int err)
{
	stop_closer(r->notify);
	if (err == ERR_STALE)
		return ENOENT;
	r->err = err || r->notify->replayer ? err : ERR_TIMEOUT;
	return r->err ? EIO : 0;
}

void replay_end_round(struct mount_notify *n)
{
	stop_closer(n);
	end_batch(n);
}

/* ---- one call ---- */

static void want_attr(struct replay_call *c, uint64_t node)
{
	if (node && !replay_is_dummy(node))
		c->attrs[c->attr_count++].ino = node;
}

/* EAGAIN: its plan has become wrong. */
static int call(struct replay *r, struct replay_call *c)
{
	struct mount_notify *n = r->notify;
	uint64_t since_ns;
	int errnum;

	for (struct replay_name *at = c->names; at < c->names + 2 && at->dir; at++) {
		want_attr(c, at->dir);
		want_attr(c, at->node);
		if (at->name[0])
			replay_examine(n, at);
		if (at->name[0] && !replay_is_harmless(n, at))
			return IN_USE;
	}
	c->changes = n->mount->pages.changes;
	before_read(n);
	since_ns = now_ns(n) - (r->tries ? 0 : FRESH_NS);
	errnum = after_read(r, fs_tracker_stat(n->tracker, since_ns, c->attrs, c->attr_count));
	if (errnum)
		return errnum;
	if (n->mount->stopping) /* nobody would answer */
		return after_read(r, ERR_INTERRUPTED);
	if (c->verb == REPLAY_CLOSE && c->attrs[c->attr_count - 1].mode & (S_IXUSR | S_IXGRP | S_IXOTH))
		return IN_USE; /* while a file is open for writing, execve gives ETXTBSY */
	c->old_ns = now_ns(n) + (FRESH_NS << r->tries);
	CHECK(n->replayer && !n->call);
	CHECK(n->knows_replayer || c->verb == REPLAY_ENTER); /* another call could change the store */
	n->call = c;
	replayer_run(n->replayer, c);
	while (n->answers > 0) /* the connection has ended */
		fiber_cond_wait_uninterruptible(&n->progress);
	n->call = NULL;
	fiber_cond_broadcast(&n->progress);
	return c->must_repeat || c->errnum == ESTALE ? EAGAIN : c->errnum;
}

static struct replay_name name_of(unsigned slot, const struct fs_event_name *at, uint64_t node)
{
	struct replay_name out = {slot, at->dir, .node = node, .type = at->type};

	memcpy(out.name, at->name, sizeof(out.name));
	return out;
}

/* ---- reaching a directory ---- */

static int enter(struct replay *r, const struct replay_name *at)
{
	int errnum = call(r, &(struct replay_call){REPLAY_ENTER, .names = {*at}});

	if (!errnum)
		r->notify->dirs[at->slot] = at->node;
	return errnum;
}

static int enter_root(struct mount_notify *n, unsigned slot)
{
	struct replay_call c = {REPLAY_ROOT, .names = {{.slot = slot}}};

	if (n->dirs[slot] != n->mount->top)
		replayer_run(n->replayer, &c);
	n->dirs[slot] = c.errnum ? 0 : n->mount->top;
	return c.errnum;
}

/* Lists the names from @dir upwards, as far as the replayer lacks them. A directory has the name that
 * the kernel knows if it is deleted, or if the store may lack this mount's last change of it. */
static int find_way(struct replay *r, unsigned slot, fs_ino dir, struct buf *way)
{
	struct mount_notify *n = r->notify;
	struct fs_event_name at;
	int errnum = 0;

	while (!errnum && dir != n->dirs[slot] && dir != n->mount->top) {
		const struct mount_dentry *d;

		if (dir == FS_ROOT_INO || way->len >= DEPTH_MAX * sizeof(at))
			return ENOENT;
		before_read(n);
		errnum = after_read(r, fs_tracker_locate(n->tracker, dir, &at));
		at.is_gone = !errnum && (at.is_gone || fs_tracker_is_own(n->tracker, dir));
		d = at.is_gone ? mount__dentry_find(n->mount, dir) : NULL;
		if (d && d->key) {
			at.dir = d->parent;
			snprintf(at.name, sizeof(at.name), "%s", mount__dentry_name(d->key).name);
		}
		if (!errnum)
			buf_add(way, &at, sizeof(at));
		buf_must(way);
		dir = errnum ? 0 : at.dir;
	}
	return errnum || dir == n->dirs[slot] ? errnum : enter_root(n, slot);
}

static int reach(struct replay *r, unsigned slot, fs_ino dir)
{
	uint64_t namings = r->notify->mount->dentries->namings;
	struct buf way = BUF_INIT;
	int errnum = find_way(r, slot, dir, &way);

	while (!errnum && way.len > 0) {
		struct fs_event_name at;
		struct replay_name step;

		way.len -= sizeof(at);
		memcpy(&at, way.data + way.len, sizeof(at));
		step = name_of(slot, &at, at.ino);
		step.is_true = !at.is_gone;
		step.namings = namings;
		errnum = enter(r, &step);
	}
	buf_release(&way);
	return errnum;
}

/* No watcher has this directory, so a rename from it or to it sends one event. */
static int reach_hidden(struct replay *r, struct replay_name *out)
{
	struct mount_notify *n = r->notify;
	struct replay_name hidden = {1, n->mount->top, .type = S_IFDIR, .is_true = true};
	int errnum = 0;

	if (!replay_is_dummy(n->dirs[1])) {
		hidden.node = replay_new_dummy(n, true);
		memcpy(hidden.name, n->hidden, sizeof(n->hidden));
		errnum = enter_root(n, 1);
		errnum = errnum ? errnum : enter(r, &hidden);
	}
	*out = (struct replay_name){1, n->dirs[1], "file", .is_true = true};
	return errnum;
}

/* ---- the inodes in the answers ---- */

/* The inode's own watchers need the true one, and so does a program that is just opening the file.
 * But a lookup would fetch a directory from its place. */
static struct replay_name present(struct mount_notify *n, unsigned slot, const struct fs_event_name *at,
				  bool may_be_true)
{
	const struct mount_dentry *d = mount__dentry_find(n->mount, at->ino);
	struct mount_name name = {at->dir, at->name};
	bool is_elsewhere = d && d->key && d != mount__dentry_named(n->mount, name);
	bool is_needed = S_ISREG(at->type) || replay_kernel_has(n->mount, at->ino);

	if (!at->ino || (may_be_true && !is_elsewhere && is_needed))
		return name_of(slot, at, at->ino);
	return name_of(slot, at, replay_new_dummy(n, S_ISDIR(at->type)));
}

/* The kernel marks the former inode as deleted. So it gets a dummy, unless the store has deleted it. */
static struct replay_name former(struct mount_notify *n, const struct fs_event *e)
{
	struct replay_name at = present(n, 0, &e->at, e->at.is_gone);

	CHECK(e->at.is_gone || !at.node || replay_is_dummy(at.node));
	at.is_lost = true;
	at.is_new = e->kind == FS_EVENT_ADDED && !e->has_moved;
	at.later = e->kind == FS_EVENT_ADDED || !n->knows_ahead ? e->ino : 0;
	return at;
}

/* ---- events ---- */

static int replay_added(struct replay *r, struct replay_call *c)
{
	const struct fs_event *e = r->event;
	int errnum = 0;

	c->names[0] = former(r->notify, e);
	c->verb = e->has_moved ? REPLAY_RENAME : S_ISDIR(e->type) ? REPLAY_MKDIR : REPLAY_MKNOD;
	if (e->has_moved) {
		errnum = reach_hidden(r, &c->names[1]);
		c->names[1].node = replay_new_dummy(r->notify, S_ISDIR(e->type));
	}
	return errnum;
}

static int replay_deleted(struct replay *r, struct replay_call *c)
{
	const struct fs_event *e = r->event;

	c->names[e->has_moved] = former(r->notify, e);
	c->verb = e->has_moved ? REPLAY_RENAME : S_ISDIR(e->type) ? REPLAY_RMDIR : REPLAY_UNLINK;
	return e->has_moved ? reach_hidden(r, &c->names[0]) : 0;
}

/* Where names drift, a call that asks for the old name could get the moved dentry. */
static bool moves_dentry(const struct mount_notify *n, const struct fs_event_name *at)
{
	return !n->mount->features.names_drift || S_ISDIR(at->type);
}

/* IN_MOVE_SELF for a file whose rename gets a dummy. No program finds these two names. */
static int touch_moved(struct replay *r)
{
	struct replay_call c = {REPLAY_RENAME, .decides = true};
	int errnum = reach_hidden(r, &c.names[1]);

	c.names[0] = (struct replay_name){1, c.names[1].dir, "moved", .is_true = true};
	c.names[1].node = r->moved->ino;
	c.names[1].type = r->moved->type;
	errnum = errnum ? errnum : call(r, &c);
	if (!errnum) /* ENOENT drops the new dentry, which would hold back IN_DELETE_SELF */
		(void)enter(r, &(struct replay_name){1, c.names[0].dir, "moved", .is_true = true});
	return errnum;
}

static int replay_renamed(struct replay *r, struct replay_call *c)
{
	const struct fs_event *e = r->event;
	unsigned slot = e->from.dir != e->at.dir;

	c->verb = e->kind == FS_EVENT_RENAMED ? REPLAY_RENAME : REPLAY_EXCHANGE;
	c->names[0] = c->verb == REPLAY_RENAME
			      ? former(r->notify, e)
			      : present(r->notify, 0, &e->at, moves_dentry(r->notify, &e->at));
	c->names[1] = present(r->notify, slot, &e->from, moves_dentry(r->notify, &e->from));
	c->names[0].is_lost = c->names[1].is_lost = true;
	return slot ? reach(r, slot, e->from.dir) : 0;
}

/* Where the kernel has the directory, its parent's watchers hear of it, too. */
static int touch_dir(struct replay *r, fs_ino dir)
{
	int errnum = reach(r, 0, dir);

	return errnum ? errnum : call(r, &(struct replay_call){REPLAY_ATTRIB, .names = {{0, dir}}});
}

static int replay_exactly(struct replay *r)
{
	const struct fs_event *e = r->event;
	struct replay_call c = {.decides = e->kind < FS_EVENT_WRITTEN};
	int errnum;

	if (e->kind == FS_EVENT_ATTRIBUTES && S_ISDIR(e->type))
		return touch_dir(r, e->ino);
	errnum = reach(r, 0, e->at.dir);
	if (errnum)
		return errnum;
	switch (e->kind) {
	case FS_EVENT_ADDED: errnum = replay_added(r, &c); break;
	case FS_EVENT_DELETED: errnum = replay_deleted(r, &c); break;
	case FS_EVENT_RENAMED:
	case FS_EVENT_EXCHANGED: errnum = replay_renamed(r, &c); break;
	default:
		c.verb = e->kind == FS_EVENT_CLOSED	 ? REPLAY_CLOSE
			 : e->kind == FS_EVENT_WRITTEN ? REPLAY_MODIFY
						       : REPLAY_ATTRIB;
		c.names[0] = present(r->notify, 0, &e->at, true);
	}
	return errnum ? errnum : call(r, &c);
}

/* IN_ATTRIB for the name, if the store and the kernel both have it; else for its directory. */
static int touch_name(struct replay *r, const struct fs_event_name *at, fs_ino ino)
{
	struct replay_call c = {REPLAY_ATTRIB, .names = {name_of(0, at, ino)}};
	int errnum;

	if (!ino || replay_kernel_inode(r->notify, at->dir, at->name) != ino)
		return touch_dir(r, at->dir);
	c.names[0].type = r->event->type;
	errnum = reach(r, 0, at->dir);
	return errnum ? errnum : call(r, &c);
}

/* The true lookup of a moved directory takes its mounts and working directories along. */
static int replay_weakly(struct replay *r)
{
	const struct fs_event *e = r->event;
	int errnum = e->from.dir ? touch_dir(r, e->from.dir) : 0;

	if (!errnum && S_ISDIR(e->type) && e->ino)
		errnum = touch_dir(r, e->ino);
	else if (!errnum)
		errnum = touch_name(r, &e->at, e->ino);
	return errnum;
}

/* If the mount did not know the thread, its calls would change the store. This one only looks. */
static int prove_replayer(struct replay *r)
{
	struct replay_name unused;
	int errnum = r->notify->knows_replayer ? 0 : reach_hidden(r, &unused);

	r->notify->knows_replayer = errnum == 0;
	return errnum == ENOENT ? EPERM : errnum;
}

static int try_often(struct replay *r, int (*how)(struct replay *r))
{
	struct mount_notify *n = r->notify;
	int errnum = EAGAIN;

	for (r->tries = 0; errnum == EAGAIN && r->tries < TRIES && !r->err; r->tries++) {
		if (r->tries > 1) {
			end_batch(n);
			r->err = fiber_sleep(PAUSE_NS << (r->tries - 2));
		}
		errnum = begin_batch(r);
		errnum = errnum ? errnum : prove_replayer(r);
		if (!errnum && fs_tracker_event_holds(n->tracker))
			errnum = how(r);
	}
	return errnum;
}

/* A watch keeps its inode in the kernel. */
static bool may_be_watched(const struct mount_notify *n, const struct fs_event *e)
{
	const fs_ino inos[] = {e->at.dir, e->at.ino, e->from.dir, e->from.ino};

	for (size_t i = 0; i < sizeof(inos) / sizeof(inos[0]); i++)
		if (inos[i] && replay_kernel_has(n->mount, inos[i]))
			return true;
	return false;
}

static void note_failure(struct mount_notify *n, const struct fs_event *e, int errnum)
{
	if (n->failures++ == 0)
		log_warn(LOG_NAME ": cannot tell file watchers of a change of " LOG_NAME
				  ": %s. Further failures are only counted",
			 n->mount->cfg->mountpoint, e->at.name, strerror(errnum));
}

static bool needs_move_self(const struct mount_notify *n, const struct fs_event_name *at)
{
	return at->dir && !moves_dentry(n, at) && replay_kernel_has(n->mount, at->ino);
}

/* The first try stays in the batch of the rename, so that no upgrade comes between the two. */
static int tell_moved(struct replay *r, const struct fs_event_name *at)
{
	int errnum;

	r->moved = at;
	r->tries = 0;
	errnum = r->notify->replayer ? touch_moved(r) : EAGAIN;
	if (errnum == EAGAIN)
		errnum = try_often(r, touch_moved);
	while (r->err == ERR_TIMEOUT) { /* the rename is told, so no later round would repeat this */
		r->err = 0;
		errnum = try_often(r, touch_moved);
	}
	return errnum;
}

/* ENOENT: the directory has left the mount, and its watchers will hear of that. */
static int replay_one(struct mount_notify *n, const struct fs_event *e)
{
	struct replay r = {n, e, .err = 0};
	/* Asked before the rename: a watcher may fetch the inode as soon as it hears IN_MOVED_TO. */
	bool tells_from = needs_move_self(n, &e->from);
	bool tells_at = e->kind == FS_EVENT_EXCHANGED && needs_move_self(n, &e->at);
	int errnum;

	stop_closer(n);
	errnum = try_often(&r, replay_exactly);
	if (errnum && errnum != ENOENT && !r.err) {
		int first = errnum;

		errnum = try_often(&r, replay_weakly);
		errnum = first == IN_USE ? errnum : first;
	} else if (!errnum && (tells_from || tells_at) && fs_tracker_event_take(n->tracker)) {
		errnum = tells_from ? tell_moved(&r, &e->from) : 0;
		errnum = tells_at && !errnum ? tell_moved(&r, &e->at) : errnum;
	}
	if (errnum && errnum != ENOENT && errnum != IN_USE && !r.err)
		note_failure(n, e, errnum);
	n->replays += !r.err;
	before_read(n);
	return r.err;
}

int replay_event(void *notify, const struct fs_event *e)
{
	struct mount_notify *n = notify;
	struct fs_event written = {FS_EVENT_WRITTEN, e->at, .ino = e->ino};
	int err;

	if (e->kind == FS_EVENT_ADDED && S_ISDIR(e->type)) { /* no lookup there is on record */
		n->knows_ahead = false;
		n->searches = n->mount->dentries->searches;
	}
	if (n->is_silent || e->is_implied || !may_be_watched(n, e) ||
	    mount__hides(n->mount, e->at.dir, slice_str(e->at.name)))
		return 0;
	err = replay_one(n, e);
	if (err || e->kind != FS_EVENT_ADDED || !e->has_data || e->has_moved ||
	    !fs_tracker_event_take(n->tracker))
		return err;
	written.at.ino = e->ino;
	written.at.type = written.type = S_IFREG;
	return replay_one(n, &written);
}
