/* The life of a view, and the limits of its user.
 *
 *     begin --> OPEN --commit--> COMMITTING --> ENDED --> no uses --> invalidated --> freed
 *                | ^                 |            ^
 *                | `---- BUSY -------'            |
 *                `--------------abort-------------'
 */
#include "mount/views/mount_views.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/proc.h"
#include "base/u64.h"
#include "mount/mount_ids.h"
#include "mount/cache/mount_late.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/handover_state.h"

#define RELEASE_NS	 NS_PER_S /* close(2) does not wait for its RELEASE, so a commit does */
#define HURRY_AGAIN_NS	 (100 * NS_PER_MS)
#define CHECK_STEP_BYTES (256u << 10) /* of growth between two sums of a user's memory */

static uint64_t now_ns(const struct mount *mt)
{
	return env_mono_ns(loop_env(mt->loop));
}

static struct fs_view_stats stats_of(const struct mount_view *v)
{
	struct fs_view_stats s;

	fs_view_stats_get(v->view, &s);
	return s;
}

uint64_t mount__view_bytes(const struct mount_view *v)
{
	return stats_of(v).bytes + v->seen.len + v->firsts_count * sizeof(*v->firsts) +
	       v->unnamed.len;
}

int mount__view_doomed(const struct mount_view *v)
{
	return v->over_limit ? ERR_LIMIT : stats_of(v).doomed;
}

struct mount_view *mount__view_find(struct mount *mt, uint64_t id)
{
	struct mount_view *v;

	TAILQ_FOREACH(v, &mt->views->all, link)
		if (v->id == id && v->state != VIEW_ENDED)
			return v;
	return NULL;
}

struct mount_view *mount__view_named(struct mount *mt, const char *id)
{
	if (id[0] == '0' || id[strspn(id, "0123456789")] != '\0')
		return NULL;
	return mount__view_find(mt, strtoull(id, NULL, 10));
}

/* ---- texts ---- */

int mount__view_busy(const struct mount_view *v, struct msg *m)
{
	return msg_set(m, ERR_BUSY, "transaction %" PRIu64 " is committing: wait for the result", v->id);
}

static void log_failure(struct mount_view *v, int err)
{
	static struct logger_limit limit;
	struct msg m;

	if (v->doom_logged)
		return;
	v->doom_logged = true;
	(void)mount__view_explain(v, err, &m);
	logger_write_limited(&limit, 20, err == ERR_CONFLICT ? LOG_INFO_ : LOG_WARN_,
			     "transaction %" PRIu64 " of user %u: %s", v->id, v->uid, m.text);
}

/* ---- uses ---- */

static void check_memory(struct mount_view *v)
{
	uint64_t limit = (uint64_t)v->mount->cfg->options->txn_memory_mib << 20;
	uint64_t bytes = mount__view_bytes(v), sum = 0;
	const struct mount_view *x;

	if (bytes < v->bytes_checked)
		v->bytes_checked = bytes;
	if (bytes < v->bytes_checked + CHECK_STEP_BYTES)
		return;
	v->bytes_checked = bytes;
	TAILQ_FOREACH(x, &v->mount->views->all, link)
		if (x->uid == v->uid && x->state != VIEW_ENDED)
			sum += mount__view_bytes(x);
	v->over_limit |= sum > USER_MEMORY_VIEWS * limit;
}

void mount__view_use(struct mount_view *v, struct mount_view_use *u)
{
	if (v->snapshot)
		mount__snapshot_use(v->snapshot);
	u->fiber = fiber_self();
	LIST_INSERT_HEAD(&v->uses, u, link);
}

void mount__view_done(struct mount_view *v, struct mount_view_use *u)
{
	LIST_REMOVE(u, link);
	fiber_cond_broadcast(&v->use_ended);
	if (v->snapshot)
		mount__snapshots_trim(v->mount);
	if (v->snapshot || v->state != VIEW_OPEN)
		return;
	check_memory(v);
	if (mount__view_doomed(v))
		log_failure(v, mount__view_doomed(v));
}

void mount__view_await_uses(struct mount_view *v)
{
	struct mount_view_use *u;

	LIST_FOREACH(u, &v->uses, link)
		fiber_interrupt(u->fiber);
	while (!LIST_EMPTY(&v->uses))
		fiber_cond_wait_uninterruptible(&v->use_ended);
}

/* ---- beginning and end ---- */

/* A first try that has only read may have lost before its first change. So a pin comes only after
 * reservations have failed, as they do for files that the user may not write. */
static int open_view(struct mount *mt, const struct fuse_ctx *who, enum mount_view_kind kind,
		     const struct mount_tries *tries, struct fs_view **out)
{
	struct fs_view_options o = {.bytes_max = (uint64_t)mt->cfg->options->txn_memory_mib << 20,
				    .top = mt->top};
	struct fs_view_reserver by = {.ticket = tries->ticket,
				      .gave_way = tries->gave_way,
				      .cred = {who->uid, who->gid},
				      .pid = (uint32_t)who->pid};
	struct buf groups = BUF_INIT;
	struct proc_status p;
	int err;

	if (kind == VIEW_READ_ONLY || (tries->cause && !tries->has_changed)) {
		o.mode = kind == VIEW_READ_ONLY ? FS_VIEW_READ_ONLY : FS_VIEW_PINNED;
		err = fs_view_begin(mt->fs, &o, out);
		if (!err || kind == VIEW_READ_ONLY)
			return err;
		o.mode = FS_VIEW_LIVE;
	}
	o.reserver = kind == VIEW_RESERVES || tries->lost ? &by : NULL;
	if (o.reserver && who->uid != 0 && proc_status(who->pid, &p, &groups) == PROC_SEEN &&
	    p.uid == who->uid) {
		by.groups = (const void *)groups.data;
		by.group_count = (uint32_t)(groups.len / sizeof(*by.groups));
	}
	err = fs_view_begin(mt->fs, &o, out);
	buf_release(&groups);
	return err;
}

int mount__view_begin(struct mount *mt, const struct fuse_ctx *who, enum mount_view_kind kind,
		      const struct mount_tries *tries, struct mount_view **out, struct msg *m)
{
	const struct mount_options *o = mt->cfg->options;
	const struct fuse_ctx stored = mount__ids_as_stored(mt, *who);
	struct fs_view *view;
	struct mount_view *v;
	uint32_t count = 0;
	int err;

	if (o->local_locks)
		return msg_set(m, ERR_UNSUPPORTED,
			       "a commit could not see the file locks of this mount: use a mount "
			       "without the option locallocks");
	err = open_view(mt, who, kind, tries, &view); /* may wait, so the count comes after it */
	if (err)
		return mount__view_explain_begin(kind, err, m);
	TAILQ_FOREACH(v, &mt->views->all, link)
		count += v->uid == who->uid;
	if (count >= o->txn_max) {
		fs_view_free(view);
		return msg_set(m, ERR_LIMIT,
			       "user %u has %u open transactions on this mount: end one (`paxfs txn ls` "
			       "lists them), or raise the mount option txn_max",
			       who->uid, count);
	}
	v = mem_must_alloc(sizeof(*v));
	*v = (struct mount_view){.mount = mt,
				 .id = ++mt->views->last_id,
				 .begun_ns = now_ns(mt),
				 .uid = who->uid,
				 .owner = stored.uid,
				 .gid = stored.gid,
				 .read_only = kind == VIEW_READ_ONLY,
				 .view = view,
				 .fs = fs_view_fs(view)};
	mt->state->head->last_view = v->id;
	mount__slot_take(v);
	TAILQ_INSERT_TAIL(&mt->views->all, v, link);
	mt->state->head->first_view = TAILQ_FIRST(&mt->views->all)->id;
	*out = v;
	return 0;
}

static void note_try(const struct mount_view *v, bool lost)
{
	struct fs_view_stats s = stats_of(v);
	struct mount_tries *t = v->tries;

	if (lost)
		*t = (struct mount_tries){true, t->has_changed || !s.only_read,
					  s.ticket ? s.gave_way : t->gave_way, t->cause,
					  s.ticket ? s.ticket : t->ticket};
	else
		*t = (struct mount_tries){0};
}

static void end(struct mount_view *v, enum digest_txn outcome)
{
	struct mount *mt = v->mount;
	struct mount_views *all = mt->views;
	char name[24];

	if (v->holder)
		note_try(v, outcome == DIGEST_TXN_CONFLICTS);
	v->state = VIEW_ENDED;
	v->holder = NULL;
	fiber_cond_broadcast(&all->ended);
	all->counts[outcome]++;
	all->counts[DIGEST_TXN_STAGED_BYTES] += stats_of(v).staged_bytes;
	mount__view_await_uses(v);
	mount__pages_stop(mt, v->fs);
	snprintf(name, sizeof(name), "%" PRIu64, v->id);
	mount__view_invalidate(v, NODE_VIEWS, name);
	mount__locks_drop(mt, v->fs);
	TAILQ_REMOVE(&all->all, v, link);
	fs_view_free(v->view);
	buf_release(&v->seen);
	buf_release(&v->unnamed);
	buf_release(&v->gids);
	mem_free(v);
	mount__trim_soon(mt);
}

int mount__view_abort(struct mount_view *v, struct msg *m)
{
	if (v->guarded && v->state == VIEW_OPEN && !mount__guard_abort(v))
		return 0;
	if (v->committer) {
		fiber_interrupt(v->committer);
		return msg_set(m, ERR_BUSY,
			       "transaction %" PRIu64 " is committing, and stops unless that is "
			       "decided: its commit tells the result",
			       v->id);
	}
	if (v->state != VIEW_OPEN)
		return mount__view_busy(v, m);
	end(v, v->conflicted || mount__view_doomed(v) == ERR_CONFLICT ? DIGEST_TXN_CONFLICTS
								      : DIGEST_TXN_ABORTS);
	return 0;
}

struct expiry {
	struct mount *mount;
	uint64_t id;
};

/* A commit that gives EBUSY leaves its view open, so the wait goes on behind the deadline. */
static void expiry_main(void *arg)
{
	const struct expiry e = *(struct expiry *)arg;
	struct mount_view *v;

	mem_free(arg);
	while (!e.mount->stopping && (v = mount__view_find(e.mount, e.id)) != NULL) {
		uint64_t now = now_ns(e.mount);

		if (now >= v->expiry_ns && v->state == VIEW_OPEN) {
			log_info("transaction %" PRIu64 " of user %u has expired", v->id, v->uid);
			(void)mount__view_abort(v, NULL);
			continue;
		}
		fiber_interrupt_clear();
		(void)fiber_cond_wait(&e.mount->views->ended,
				      now < v->expiry_ns ? v->expiry_ns : now + HURRY_AGAIN_NS);
	}
}

int mount__view_expire(struct mount_view *v, uint64_t after_ns)
{
	struct mount *mt = v->mount;
	struct expiry *e =
		v->expiry_ns ? NULL : mem_must_dup(&(struct expiry){mt, v->id}, sizeof(*e));
	int err = e ? fiber_group_start(&mt->views->workers, loop_fibers(mt->loop), expiry_main, e)
		    : 0;

	if (err) {
		mem_free(e);
		return err;
	}
	v->expiry_ns = now_ns(mt) + u64_min(after_ns, INT64_MAX);
	fiber_cond_broadcast(&mt->views->ended);
	return 0;
}

/* A reason not to commit that fs/view does not know. */
static int refusal(const struct mount_view *v)
{
	return v->over_limit ? ERR_LIMIT : v->alarm == ERR_CANCELED ? ERR_CANCELED : 0;
}

int mount__view_validate(struct mount_view *v, const struct fs_view_report *r, struct msg *m)
{
	struct mount_view_use use = {0};
	int err;

	if (v->state != VIEW_OPEN)
		return mount__view_busy(v, m);
	mount__view_use(v, &use);
	err = mount__view_explain(v, refusal(v) ? refusal(v) : fs_view_validate(v->view, r), m);
	v->conflicted |= err == ERR_CONFLICT;
	mount__view_done(v, &use);
	return err;
}

/* ---- the commit ---- */

/* A mapping keeps its file open until its dirty pages are written back. */
static int await_writers(struct mount_view *v)
{
	int err = stats_of(v).writers > 0 ? mount__late_wait(v->mount, 0, RELEASE_NS) : 0;
	uint64_t end_ns = now_ns(v->mount) + RELEASE_NS;

	while (stats_of(v).writers > 0 && !err)
		err = fiber_cond_wait(&v->use_ended, end_ns);
	if (fiber_interrupted())
		return ERR_CANCELED;
	return stats_of(v).writers > 0 ? ERR_BUSY : 0;
}

static enum digest_txn outcome_of(int err)
{
	switch (err) {
	case 0: return DIGEST_TXN_COMMITS;
	case ERR_CONFLICT: return DIGEST_TXN_CONFLICTS;
	case ERR_OUTCOME: return DIGEST_TXN_UNKNOWN;
	default: return DIGEST_TXN_ABORTS;
	}
}

int mount__view_commit(struct mount_view *v, const struct fs_view_report *r, struct msg *m)
{
	struct mount *mt = v->mount;
	uint64_t begun_ns = now_ns(mt);
	int err;

	if (v->state != VIEW_OPEN)
		return mount__view_busy(v, m);
	v->state = VIEW_COMMITTING;
	v->committer = fiber_self();
	err = refusal(v) ? refusal(v) : await_writers(v);
	if (!err)
		err = fs_view_commit(v->view, r);
	v->committer = NULL;
	if (err == ERR_BUSY && !v->abandoned) {
		uint32_t n = stats_of(v).writers;

		v->state = VIEW_OPEN;
		return msg_set(m, err,
			       "%u %s still open for writing in the transaction: end the programs that "
			       "use it, and commit again",
			       n, n == 1 ? "file is" : "files are");
	}
	err = mount__view_explain(v, err == ERR_BUSY ? ERR_CANCELED : err, m);
	if (!mt->stopping)
		fiber_interrupt_clear();
	if (err == 0 || err == ERR_OUTCOME)
		mount__view_refresh_live(v);
	if (err == 0)
		metric_observe(&mt->views->commit_times, now_ns(mt) - begun_ns);
	else if (err != ERR_CONFLICT && err != ERR_CANCELED)
		log_failure(v, err);
	if (err == ERR_NOSPACE) /* every user may list .paxfs/snapshots */
		mount__advise_on_space(mt, m);
	end(v, outcome_of(err));
	return err;
}

/* ---- the mount ---- */

void mount__views_new(struct mount *mt)
{
	struct mount_views *all = mem_must_alloc(sizeof(*all));
	const char *name = mt->cfg->options->control_dir;

	snprintf(all->name, sizeof(all->name), "%s", name ? name : CONTROL_DIR);
	TAILQ_INIT(&all->all);
	mount__snapshots_init(&all->snapshots);
	/* A script that outlives a mount must not hit another's view with its old id. */
	all->last_id = VIEW_ID_MIN + env_random(loop_env(mt->loop)) % (8ull * VIEW_ID_MIN);
	all->nonce = (uint32_t)env_random(loop_env(mt->loop));
	all->started_s = time(NULL);
	mt->views = all;
}

/* Clients ask for the name, so it can yield to a real file. */
int mount__views_start(struct mount *mt)
{
	char *name = mt->views->name;
	size_t wanted = strlen(name), len = wanted;
	struct fs_attr a;
	int err;

	while ((err = fs_lookup(mt->fs, mt->top, slice_str(name), &a)) == 0 && len < FS_NAME_MAX)
		name[len++] = '_';
	if (len > wanted)
		log_warn("the root directory has an entry %.*s, so the control directory is %s; the "
			 "mount option control_dir chooses its name",
			 (int)wanted, name, name);
	return err == ERR_NOT_FOUND ? 0 : err;
}

struct view_hurry {
	struct env_timer timer;
	struct mount *mount;
};

/* The end of a view waits for its staging, which waits for the store. */
static void hurry(struct env_timer *t)
{
	struct mount *mt = container_of(t, struct view_hurry, timer)->mount;

	fiber_interrupt(mt->drainer);
	mount__channels_close(mt);
	env_timer_set(loop_env(mt->loop), t, now_ns(mt) + HURRY_AGAIN_NS);
}

void mount__views_stop(struct mount *mt)
{
	struct view_hurry h = {.timer = {.fire = hurry}, .mount = mt};
	uint64_t late_ns = now_ns(mt) + MOUNT_LEAVE_NS;
	struct mount_view *v;

	env_timer_set(loop_env(mt->loop), &h.timer, late_ns);
	mount__channels_close(mt);
	fiber_cond_broadcast(&mt->views->ended); /* for expiry_main */
	fiber_group_join(&mt->views->workers);
	mount__snapshots_stop(mt);
	while ((v = TAILQ_FIRST(&mt->views->all)) != NULL) {
		log_warn("transaction %" PRIu64 " of user %u is aborted: the mount ends", v->id, v->uid);
		end(v, DIGEST_TXN_ABORTS);
	}
	env_timer_cancel(loop_env(mt->loop), &h.timer);
	if (now_ns(mt) >= late_ns) /* the live file system does not wait again */
		fiber_interrupt(fiber_self());
}

void mount__views_count(const struct mount *mt, uint64_t out[DIGEST_TXNS])
{
	const struct mount_view *v;

	memcpy(out, mt->views->counts, sizeof(mt->views->counts));
	out[DIGEST_TXN_COMMIT_NS] = mt->views->commit_times.sum_ns;
	TAILQ_FOREACH(v, &mt->views->all, link) {
		if (v->state == VIEW_ENDED)
			continue;
		out[DIGEST_TXN_OPEN]++;
		out[DIGEST_TXN_MEMORY_BYTES] += mount__view_bytes(v);
		out[DIGEST_TXN_STAGED_BYTES] += stats_of(v).staged_bytes;
	}
}
