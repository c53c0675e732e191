/* The old server's side of an upgrade (UPGRADE.md).
 *
 *     serving --> draining --> awaits transactions <--> parking --at rest--> saved, exits
 *        ^           |                 |                 |  ^
 *        |           |                 |                 v  |
 *        '-----------'----gives up-----'-------------- awaits calls
 */
#include "mount/handover/mount_pause.h"

#include <inttypes.h>
#include <signal.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "mount/cache/mount_late.h"
#include "mount/cache/mount_pages.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/handover/anchor_link.h"
#include "mount/handover/mount_saved.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_refusal.h"
#include "mount/notify/mount_notify.h"
#include "mount/views/mount_views.h"

#define LOOK_NS	       NS_PER_MS
#define GIVE_UP_NS     (10 * NS_PER_S)
#define FIRST_ROUND_NS (20 * NS_PER_MS)
#define FULL_ROUND     4u /* each one of so many runs all parked requests */
#define FIRST_STALL_NS (500 * NS_PER_MS) /* for which running calls may hold up the parked ones */
#define LAST_STALL_NS  (4 * NS_PER_S)

struct rounds {
	unsigned count;
	uint64_t next_ns;
};

static uint64_t now_ns(const struct mount *mt)
{
	return env_mono_ns(loop_env(mt->loop));
}

static int look_again(const struct mount *mt)
{
	return fiber_sleep(LOOK_NS) != 0 || mt->stopping ? ERR_INTERRUPTED : 0;
}

/* ---- parked requests ---- */

static const struct fuse_in_header *head_of(const struct mount_request *r)
{
	return r->buf.mem;
}

/* A drop waits for one page after the other, so it would need a round for each. */
static bool moves_awaited_pages(const struct mount_request *r)
{
	const struct fuse_in_header *h = head_of(r);
	const struct fuse_read_in *fill = (const void *)(h + 1);
	const struct fuse_write_in *back = (const void *)(h + 1);
	const struct mount_pages *p = mount__pages_of(r->mount, h->nodeid);

	if (!p || (p->asked == p->done && p->syncs == 0))
		return false;
	return (h->opcode == FUSE_READ && !(fill->read_flags & FUSE_READ_LOCKOWNER)) ||
	       (h->opcode == FUSE_WRITE && back->write_flags & FUSE_WRITE_CACHE);
}

/* An INTERRUPT stays behind its request. */
static bool must_wait(const struct mount_request *r)
{
	const struct fuse_in_header *h = head_of(r);
	const struct mount_request *other;

	if (h->opcode == FUSE_FORGET || h->opcode == FUSE_BATCH_FORGET || moves_awaited_pages(r))
		return false;
	if (h->opcode != FUSE_INTERRUPT)
		return tgkill(getpid(), (pid_t)h->pid, 0) != 0;
	TAILQ_FOREACH(other, &r->mount->pause.parked, link)
		if (head_of(other)->unique == ((const struct fuse_interrupt_in *)(h + 1))->unique)
			return true;
	return false;
}

static bool runs_since(const struct mount_request *r, uint64_t ns)
{
	return (!r->lock_wait || r->lock_wait->interrupted) && r->trace.begin_ns <= ns;
}

static bool has_calls_since(const struct mount *mt, uint64_t ns)
{
	const struct mount_request *r;

	TAILQ_FOREACH(r, &mt->requests, link)
		if (r->fiber && runs_since(r, ns))
			return true;
	return false;
}

/* Parking begins again before the program of a long call can start its next one. */
static bool awaits_calls(struct mount *mt)
{
	if (mt->pause.awaited_ns != 0 && !has_calls_since(mt, mt->pause.awaited_ns)) {
		mt->pause.awaited_ns = 0;
		mt->pause.parking = true;
	}
	return mt->pause.awaited_ns != 0;
}

bool mount__pause_parks(struct mount_request *r)
{
	if (awaits_calls(r->mount))
		return false;
	if (!r->mount->pause.parking || !must_wait(r))
		return false;
	TAILQ_INSERT_TAIL(&r->mount->pause.parked, r, link);
	return true;
}

/* Unless it runs @all, only the reads and writes of @node, or with 0 those of all files. */
static void run_parked(struct mount *mt, bool all, uint64_t node)
{
	struct mount_request *r, *next;

	TAILQ_FOREACH_SAFE(r, &mt->pause.parked, link, next) {
		const struct fuse_in_header *h = head_of(r);
		bool moves_data = (h->opcode == FUSE_READ || h->opcode == FUSE_WRITE) &&
				  (node ? h->nodeid == node : h->nodeid != NODE_CHANNEL);

		if (!all && !moves_data && (h->opcode != FUSE_INTERRUPT || must_wait(r)))
			continue;
		TAILQ_REMOVE(&mt->pause.parked, r, link);
		mount__request_start(r);
	}
}

void mount__pause_pass(struct mount *mt, uint64_t node)
{
	run_parked(mt, false, node);
}

void mount__unpause(struct mount *mt)
{
	struct mount_pages *p;

	run_parked(mt, true, 0);
	if (!mt->pause.parking)
		return;
	mt->pause.parking = false;
	LIST_FOREACH(p, &mt->pages.all, link)
		mount__keep_resume(p);
}

static bool has_jobs(const struct mount *mt)
{
	for (int i = 0; i < MOUNT_POOLS; i++)
		if (mount__inval_busy(mt->pools[i]))
			return true;
	return false;
}

/* A parked request may hold a page or a lock of the kernel that one of our threads waits for. */
static void run_round(struct mount *mt, struct rounds *r)
{
	bool all = ++r->count % FULL_ROUND == 0;

	if (all || has_jobs(mt))
		run_parked(mt, all, 0);
	r->next_ns = now_ns(mt) + (FIRST_ROUND_NS << r->count);
}

/* ---- before the pause ---- */

/* Waits for the changes that exist now, for as long as the store takes some of them. */
static int drain(struct mount *mt, bool hurries, struct msg *m)
{
	struct fs_stats first, s;
	int err = hurries ? 0 : mount__late_wait(mt, 0, GIVE_UP_NS);
	uint64_t stored = 0, stored_ns = now_ns(mt);

	if (err)
		return msg_set(m, err, "the store takes no changes of mapped files: see `paxfs status`");
	fs_stats_get(mt->fs, &first);
	do {
		if (hurries)
			fs_hurry(mt->fs);
		fs_stats_get(mt->fs, &s);
		if (s.batch_done >= first.batch_last)
			return 0;
		if (stored != s.batches + s.flushes)
			stored_ns = now_ns(mt);
		stored = s.batches + s.flushes;
	} while (now_ns(mt) - stored_ns < GIVE_UP_NS && look_again(mt) == 0);
	return msg_set(m, ERR_TIMEOUT, "the store takes no queued changes: see `paxfs status`");
}

/* A commit may finish even with --force. */
static void await_transaction(struct mount *mt, struct mount_view *v, bool logs, struct msg *m)
{
	msg_set(m, ERR_BUSY, "transaction %" PRIu64 " of user %u is %s", v->id, v->uid,
		v->state == VIEW_OPEN ? "open: end it" MOUNT_OR_FORCE
				      : "ending: try again afterwards");
	mount__unpause(mt);
	fs_hurry(mt->fs); /* the queue must stay short */
	if (mt->pause.force && v->state == VIEW_OPEN) {
		log_warn("transaction %" PRIu64 " of user %u is aborted for an upgrade", v->id, v->uid);
		(void)mount__view_abort(v, NULL);
	} else if (logs) {
		log_info("the upgrade waits for transaction %" PRIu64, v->id);
	}
}

/* When an awaited call has last begun a step, or has had a page written back; or 0. */
static uint64_t last_step_ns(struct mount *mt, uint64_t changes)
{
	const struct mount_request *r;
	const struct mount_pages *p;
	uint64_t ns = 0;

	TAILQ_FOREACH(r, &mt->requests, link) {
		const struct trace_span *step = TAILQ_FIRST(&r->trace.spans);

		if (!runs_since(r, mt->pause.awaited_ns))
			continue;
		p = mount__pages_of(mt, head_of(r)->nodeid);
		if (p && (p->asked != p->done || p->syncs > 0) && p->changed > changes)
			return now_ns(mt);
		ns = u64_max(ns, step ? step->begin_ns : 0);
	}
	return ns;
}

/* Serves until the calls that run now have ended, for as long as one of them advances. */
static bool await_calls(struct mount *mt)
{
	uint64_t step_ns = now_ns(mt), changes = mt->pages.changes;

	log_info("the upgrade waits for a long call: see `paxfs slow`");
	mt->pause.awaited_ns = step_ns;
	mount__unpause(mt);
	while (look_again(mt) == 0 && awaits_calls(mt) && now_ns(mt) - step_ns < GIVE_UP_NS) {
		step_ns = u64_max(step_ns, last_step_ns(mt, changes));
		changes = mt->pages.changes;
	}
	mt->pause.awaited_ns = 0;
	return mt->pause.parking && !mt->stopping;
}

/* ---- the pause ---- */

/* Work that no successor could continue; or NULL. */
static const char *unfinished(struct mount *mt)
{
	const struct mount_request *r;
	const struct mount_pages *p;

	TAILQ_FOREACH(r, &mt->requests, link)
		if (runs_since(r, UINT64_MAX))
			return "a call does not end: see `paxfs slow`";
	LIST_FOREACH(p, &mt->pages.all, link)
		if (p->asked != p->done)
			return "a refresh of cached pages does not end: see `paxfs status`";
	if (mount__channels_busy(mt) || !TAILQ_EMPTY(&mt->views->all) ||
	    !TAILQ_EMPTY(&mt->views->snapshots.dropped))
		return "a transaction or a deleted snapshot is still in use: see `paxfs status`";
	if (mt->dentries->followers.count > 0)
		return "the search for a moved directory does not end: see `paxfs status`";
	if (mount__notify_is_replaying(mt))
		return "an event for file watchers does not end: see `paxfs slow`";
	if (LIST_FIRST(&mt->queue.sockets) != mt->queue.listener)
		return "a command is unmounting it";
	mount__attrs_expire_all(mt);
	return has_jobs(mt) || mt->attrs.running > 0 ? "the mount is waiting for the kernel" : NULL;
}

/* ERR_BUSY: not yet. A lock wait may end while the file system pauses. */
static int try_to_rest(struct mount *mt, uint64_t end_ns, struct msg *m)
{
	const char *why = unfinished(mt);
	uint64_t now = now_ns(mt);
	int err;

	if (why)
		return msg_set(m, ERR_BUSY, "%s", why);
	err = fs_pause(mt->fs, end_ns > now ? end_ns - now : 0, m);
	if (err)
		return err;
	why = mt->stopping ? "" : unfinished(mt);
	if (!why)
		return 0;
	fs_resume(mt->fs);
	return msg_set(m, ERR_BUSY, "%s", why);
}

/* ERR_WOULD_BLOCK: one call has run through @stall_ns of parking. */
static int park(struct mount *mt, uint64_t stall_ns, struct msg *m)
{
	uint64_t parked_ns = now_ns(mt), end_ns = parked_ns + GIVE_UP_NS;
	struct rounds rounds = {.next_ns = parked_ns + FIRST_ROUND_NS};
	bool waited = false;
	int err = ERR_BUSY;

	do {
		if (!TAILQ_EMPTY(&mt->views->all)) {
			await_transaction(mt, TAILQ_FIRST(&mt->views->all), !waited, m);
			waited = true;
			continue;
		}
		if (!mt->pause.parking) {
			parked_ns = now_ns(mt);
			rounds = (struct rounds){.next_ns = parked_ns + FIRST_ROUND_NS};
		}
		mt->pause.parking = true;
		err = try_to_rest(mt, end_ns, m);
		if (err == ERR_BUSY && now_ns(mt) - parked_ns >= stall_ns &&
		    has_calls_since(mt, now_ns(mt) - stall_ns))
			return ERR_WOULD_BLOCK;
		if (err == ERR_BUSY && now_ns(mt) >= rounds.next_ns)
			run_round(mt, &rounds);
	} while (err == ERR_BUSY && now_ns(mt) < end_ns && look_again(mt) == 0);
	return err;
}

/* On a slow store every call is long, so each try parks for twice as long. */
static int come_to_rest(struct mount *mt, struct msg *m)
{
	for (uint64_t stall_ns = FIRST_STALL_NS;; stall_ns *= 2) {
		int err = park(mt, stall_ns, m);

		if (err != ERR_WOULD_BLOCK || stall_ns >= LAST_STALL_NS || !await_calls(mt))
			return err;
	}
}

/* Nothing here waits, so the state stays true. A clean end would close the session. */
static void save_and_exit(struct mount *mt, struct msg *m)
{
	struct buf fs = BUF_INIT, all = BUF_INIT;

	fs_save(mt->fs, &fs);
	mount__save(mt, buf_slice(&fs), &all);
	if (buf_ok(&fs) && buf_ok(&all) && handover_state_save(mt->state, buf_slice(&all)) == 0) {
		mount__queue_ended(mt);
		anchor_link_saved(mt->cfg->anchor);
		_exit(0);
	}
	msg_set(m, ERR_NOMEM, "there is no memory for the mount's state");
	buf_release(&fs);
	buf_release(&all);
	fs_resume(mt->fs);
}

/* The first drain leaves the claims alone, because programs wait for a claim that ends. */
static void pause_main(void *arg)
{
	struct mount *mt = arg;
	struct msg m = {""};

	fs_expect_pause(mt->fs, true);
	if (!mt->stopping && drain(mt, false, &m) == 0 && drain(mt, true, &m) == 0 &&
	    come_to_rest(mt, &m) == 0)
		save_and_exit(mt, &m);
	fs_expect_pause(mt->fs, false);
	mount__unpause(mt);
	anchor_link_refuse(mt->cfg->anchor, mt->stopping ? "the mount is ending" : m.text);
}

void mount__pause_begin(void *mount, bool force)
{
	struct mount *mt = mount;

	mt->pause.force = force;
	if (mount__is_ending(mt))
		anchor_link_refuse(mt->cfg->anchor, "the mount is ending");
	else if (!mt->mounted)
		anchor_link_refuse(mt->cfg->anchor, "the mount waits for the store");
	else if (mt->pause.fiber.count == 0 &&
		 fiber_group_start(&mt->pause.fiber, loop_fibers(mt->loop), pause_main, mt) != 0)
		anchor_link_refuse(mt->cfg->anchor, err_text(ERR_NOMEM));
}

/* A call may use an interrupt up and go on. */
void mount__pause_cancel(struct mount *mt)
{
	struct fiber_group *g = &mt->pause.fiber;

	while (g->count > 0) {
		fiber_group_interrupt(g);
		fiber_interrupt_clear();
		(void)fiber_cond_wait(&g->emptied, now_ns(mt) + FIRST_ROUND_NS);
	}
}
