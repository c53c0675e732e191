#include "mount/cache/mount_late.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <sys/mount.h>
#undef BLOCK_SIZE /* of <linux/fs.h> */
#include <unistd.h>

#include "base/check.h"
#include "base/child.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/handover_state.h"
#include "mount/handover/mount_pause.h"

#define QUICK_LOOKS 16u /* one in each turn of the loop; the later ones pause */
#define LOOK_NS	    NS_PER_MS
#define CALLERS_MAX 1024u /* whose requests may lie unread in front of a background request */

/* ---- the kernel's background requests ---- */

static bool is_release(const struct fuse_in_header *h)
{
	return h->opcode == FUSE_RELEASE || h->opcode == FUSE_RELEASEDIR;
}

/* A direct read without O_DIRECT must not count, because it may itself wait for a barrier. */
static bool may_be_background(const struct fuse_in_header *h)
{
	const struct fuse_read_in *read = (const void *)(h + 1);
	const struct fuse_write_in *write = (const void *)(h + 1);

	if (h->opcode == FUSE_READ)
		return !(read->read_flags & FUSE_READ_LOCKOWNER) || read->flags & O_DIRECT;
	if (h->opcode == FUSE_WRITE)
		return write->write_flags & FUSE_WRITE_CACHE || write->flags & O_DIRECT;
	return is_release(h);
}

void mount__late_begin(struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;
	const struct fuse_write_in *w = (const void *)(h + 1);
	uint64_t page = (uint64_t)getpagesize();
	struct mount *mt = r->mount;

	r->serial = ++mt->late.serial;
	mt->late.forced += is_release(h);
	if (h->opcode != FUSE_WRITE || !(w->write_flags & FUSE_WRITE_CACHE))
		return;
	r->writes_back = h->nodeid;
	mt->late.forced += (w->size + page - 1) / page;
}

void mount__late_end(const struct mount_request *r)
{
	r->mount->late.finished += r->writes_back != 0;
}

/* The kernel holds background requests back only while the mount has as many as it may. */
static bool may_be_full(const struct mount *mt)
{
	const struct mount_request *r;
	uint32_t count = 0;

	TAILQ_FOREACH(r, &mt->requests, link)
		count += may_be_background(r->buf.mem);
	TAILQ_FOREACH(r, &mt->pause.parked, link)
		count += may_be_background(r->buf.mem);
	return count >= mt->features.background;
}

static bool has_unread(const struct mount *mt)
{
	struct pollfd queue = {.fd = fuse_session_fd(mt->session), .events = POLLIN};

	return poll(&queue, 1, 0) != 0;
}

static bool runs_background(const struct mount *mt, uint64_t serial)
{
	const struct mount_request *r;

	TAILQ_FOREACH(r, &mt->requests, link)
		if (r->serial <= serial && may_be_background(r->buf.mem))
			return true;
	return false;
}

static bool runs_write_back(const struct mount *mt, uint64_t node, uint64_t serial)
{
	const struct mount_request *r;

	TAILQ_FOREACH(r, &mt->requests, link)
		if (r->serial <= serial && r->writes_back && (!node || r->writes_back == node))
			return true;
	return false;
}

/* ---- barriers ---- */

/* A write-back delays the RELEASE of its descriptor, so its file still has a mapper. */
static bool may_have_late_pages(struct mount *mt, uint64_t node)
{
	const struct mount_pages *p;

	if (!mt->features.writes_late || mt->late.mappers == 0)
		return false;
	p = node ? mount__pages_of(mt, node) : NULL;
	return !node || (p && p->mappers > 0);
}

/* For a mount that is never idle. The queue keeps its order, and only forced requests pile up in
 * it. So the earlier ones have all come when more have come than existed, or when the kernel has
 * filled all its places anew without one. */
static bool has_outlasted_queue(const struct mount *mt, struct mount_barrier *b)
{
	uint64_t last_sent = mt->late.serial + mt->features.background + CALLERS_MAX;
	bool is_first = b->forced_end == 0;

	if (is_first) {
		uint64_t pages = mount_copied_pages_max();
		uint64_t handles = (uint64_t)mt->handles.chunk_count * HANDOVER_CHUNK_HANDLES;

		b->forced_end = pages == UINT64_MAX ? pages : mt->late.forced + pages + handles + 1;
	}
	if (is_first || b->forced != mt->late.forced)
		b->serial = last_sent;
	b->forced = mt->late.forced;
	if (mt->late.serial < b->serial || runs_background(mt, b->serial))
		b->refilled = UINT64_MAX;
	else
		b->refilled = u64_min(b->refilled, last_sent);
	return b->forced >= b->forced_end || mt->late.serial >= b->refilled;
}

static bool has_passed(struct mount *mt, struct mount_barrier *b)
{
	if (!may_have_late_pages(mt, b->node))
		return true;
	if (b->stage == LATE_NEW)
		*b = (struct mount_barrier){.node = b->node, .stage = LATE_QUEUED};
	if (b->stage == LATE_QUEUED) {
		mount__pause_pass(mt, may_be_full(mt) ? 0 : b->node);
		if ((may_be_full(mt) || has_unread(mt)) && !has_outlasted_queue(mt, b))
			return false;
		b->stage = LATE_READ;
		b->serial = mt->late.serial;
	}
	CHECK(b->serial <= mt->late.serial);
	return !runs_write_back(mt, b->node, b->serial);
}

bool mount__late_passed(struct mount *mt, struct mount_barrier *b)
{
	bool passed = has_passed(mt, b);

	if (passed)
		b->stage = LATE_NEW;
	return passed;
}

bool mount__late_pending(const struct mount *mt)
{
	return mt->features.writes_late && mt->late.mappers > 0 &&
	       (!TAILQ_EMPTY(&mt->pause.parked) || runs_write_back(mt, 0, UINT64_MAX) ||
		may_be_full(mt) || has_unread(mt));
}

int mount__late_wait(struct mount *mt, uint64_t node, uint64_t stall_ns)
{
	struct env *env = loop_env(mt->loop);
	struct mount_barrier b = {.node = node};
	uint64_t finished = mt->late.finished, moved_ns = env_mono_ns(env);

	for (unsigned looks = 0; !mount__late_passed(mt, &b); looks++) {
		if (finished != mt->late.finished)
			moved_ns = env_mono_ns(env);
		finished = mt->late.finished;
		if (stall_ns && env_mono_ns(env) - moved_ns >= stall_ns)
			return ERR_TIMEOUT;
		if (mt->stopping || fiber_sleep(looks < QUICK_LOOKS ? 1 : LOOK_NS) != 0)
			return ERR_INTERRUPTED;
	}
	return 0;
}

int mount__late_wait_for(const struct mount_pages *p)
{
	return p ? mount__late_wait(p->mount, p->inode->ino, p->mount->cfg->options->timeout_ns)
		 : 0;
}

void mount__late_lose(struct mount *mt)
{
	if (mt->late.lost++ == 0)
		log_error(LOG_NAME
			  ": changes of mapped files may be lost: the mount has ended while "
			  "the kernel was writing them back. `paxfs umount` waits for them",
			  mt->cfg->mountpoint);
}

void mount__late_stop(struct mount *mt)
{
	if (mt->features.writes_late && may_be_full(mt) && runs_write_back(mt, 0, UINT64_MAX))
		mount__late_lose(mt);
}

/* ---- the hold on the superblock ---- */

/* The descriptor keeps the superblock and its connection alive, but does not make the mount busy.
 * Returns 1 if the kernel refuses it. */
static int pick_root(void *ctx)
{
	struct mount *mt = ctx;
	int root = open(mt->cfg->mountpoint, O_PATH | O_CLOEXEC);
	bool is_ours = root >= 0 && mount__is_at(mt, root, "");

	if (is_ours)
		mt->late.hold = fspick(root, "", FSPICK_CLOEXEC | FSPICK_EMPTY_PATH);
	if (root >= 0)
		close(root);
	return is_ours && mt->late.hold < 0;
}

/* On a thread, because the path may lead through a file system that hangs. fspick() needs
 * CAP_SYS_ADMIN only over the caller's mount namespace, so an ordinary user takes one of their own.
 */
static void take_hold(void *ctx)
{
	static bool has_warned;
	struct mount *mt = ctx;

	if (pick_root(mt) == 0 || child_call_unshared(pick_root, mt) == 0 || has_warned)
		return;
	has_warned = true;
	log_warn(LOG_NAME ": this machine allows no user namespace, so `fusermount3 -u` can lose "
			  "changes of mapped files. Unmount with `paxfs umount`",
		 mt->cfg->mountpoint);
}

/* On a thread, too: the end of the superblock waits for notifications, which may wait for the loop.
 */
static void end_hold(void *ctx)
{
	struct mount *mt = ctx;

	if (mt->late.hold >= 0)
		close(mt->late.hold);
	mt->late.hold = -1;
}

static void hold_changed(void *ctx)
{
	struct mount *mt = ctx;

	mt->late.changing = false;
	mount__late_count_mappers(mt, 0);
}

void mount__late_count_mappers(struct mount *mt, int change)
{
	mt->late.mappers += change;
	CHECK(mt->late.mappers >= 0);
	if (!mt->features.writes_late || mt->stopping || mt->late.changing ||
	    mt->late.wants_hold == (mt->late.mappers > 0))
		return;
	CHECK(mt->late.wants_hold || mt->late.hold < 0);
	mt->late.wants_hold = mt->late.mappers > 0;
	mt->late.changing = true;
	mount__inval_run(mt->pools[MOUNT_POOL_WALKS], mt->late.wants_hold ? take_hold : end_hold,
			 hold_changed, mt);
}

void mount__late_release(struct mount *mt)
{
	end_hold(mt);
}
