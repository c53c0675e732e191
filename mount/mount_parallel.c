/* Lets the kernel send direct writes of one file in parallel, and keeps the parts of a large one
 * together (APPENDS.md, "Parallel writes"). */
#include "mount/mount_parallel.h"

#include <fcntl.h>
#include <linux/fuse.h>

#include "base/check.h"
#include "base/err.h"
#include "mount/handover/mount_pause.h"
#include "mount/views/mount_views.h"

constexpr uint32_t OPEN_PARALLEL_WRITES = 1u << 6; /* early headers of Debian 12 lack it */
constexpr uint64_t WHOLE_BUFFERS = 64; /* a call with more can be split into small parts */
constexpr uint64_t LOOK_AGAIN_NS = 50 * NS_PER_MS;
constexpr uint64_t IDLE_NS = 4 * NS_PER_S; /* between two parts */

/* ---- the answer to an open; libfuse 3.14 lacks the flag ---- */

/* A local disk does not order the calls of O_DIRECT either. */
static bool may_write_in_parallel(const struct mount_pages *p, const struct fuse_file_info *fi)
{
	return p->mount->features.parallel_writes && fi->direct_io && !p->maps_directly &&
	       (fi->flags & (O_ACCMODE | O_APPEND)) == O_WRONLY &&
	       (fi->flags & O_DIRECT || (mount__caller_pid() != 0 && proc_may_trace()));
}

static struct fuse_entry_out entry_out(const struct fuse_entry_param *e)
{
	uint64_t entry_ns = (uint64_t)(e->entry_timeout * NS_PER_S);
	uint64_t attr_ns = (uint64_t)(e->attr_timeout * NS_PER_S);
	const struct stat *st = &e->attr;

	return (struct fuse_entry_out){.nodeid = e->ino,
				       .generation = e->generation,
				       .entry_valid = entry_ns / NS_PER_S,
				       .attr_valid = attr_ns / NS_PER_S,
				       .entry_valid_nsec = (uint32_t)(entry_ns % NS_PER_S),
				       .attr_valid_nsec = (uint32_t)(attr_ns % NS_PER_S),
				       .attr = {.ino = st->st_ino,
						.size = (uint64_t)st->st_size,
						.blocks = (uint64_t)st->st_blocks,
						.atime = (uint64_t)st->st_atim.tv_sec,
						.mtime = (uint64_t)st->st_mtim.tv_sec,
						.ctime = (uint64_t)st->st_ctim.tv_sec,
						.atimensec = (uint32_t)st->st_atim.tv_nsec,
						.mtimensec = (uint32_t)st->st_mtim.tv_nsec,
						.ctimensec = (uint32_t)st->st_ctim.tv_nsec,
						.mode = st->st_mode,
						.nlink = (uint32_t)st->st_nlink,
						.uid = st->st_uid,
						.gid = st->st_gid,
						.blksize = (uint32_t)st->st_blksize}};
}

int mount__reply_opened(fuse_req_t req, const struct fuse_entry_param *created,
			const struct fuse_file_info *fi)
{
	struct mount_pages *p =
		mount__snapshot() ? NULL : mount__pages_here(fs_file_ino(mount__file_of(fi)));
	struct fuse_entry_out entry = created ? entry_out(created) : (struct fuse_entry_out){0};
	struct fuse_open_out open = {.fh = fi->fh};
	struct iovec iov[] = {{&entry, created ? sizeof(entry) : 0}, {&open, sizeof(open)}};

	open.open_flags |= fi->direct_io ? FOPEN_DIRECT_IO : 0;
	open.open_flags |= fi->keep_cache ? FOPEN_KEEP_CACHE : 0;
	open.open_flags |= fi->noflush ? FOPEN_NOFLUSH : 0;
	if (p && may_write_in_parallel(p, fi)) {
		open.open_flags |= OPEN_PARALLEL_WRITES;
		p->writes_in_parallel = true;
	}
	return fuse_reply_iov(req, iov, 2);
}

/* ---- split calls ---- */

struct mount_split_waiter {
	TAILQ_ENTRY(mount_split_waiter) link;
};

static uint64_t now_ns(const struct mount_pages *p)
{
	return env_mono_ns(loop_env(p->mount->loop));
}

/* Fills @split if the call of @w has more parts. A call that extends the file runs alone anyway. */
static int find_split(struct mount_pages *p, const struct mount_part *w, struct mount_split *split)
{
	struct mount_write_call call;
	int err;

	if (w->thread == 0 || !proc_may_trace() ||
	    (p->split.thread != w->thread &&
	     (!mount__part_may_be_cut(w, WHOLE_BUFFERS) || w->range.to > p->inode->size_max)))
		return 0;
	err = mount__write_call_read(p->mount, w, &call);
	if (err || call.ino != fs_ino_shown(p->ino)) /* after AIO, it may be a later call */
		return err == ERR_NOT_FOUND ? 0 : err;
	*split = (struct mount_split){.thread = w->thread,
				      .serial = call.serial,
				      .range = {w->range.from, w->range.from + call.bytes}};
	if (p->split.thread == w->thread && p->split.serial == call.serial)
		split->range = p->split.range;
	if (w->range.to >= split->range.to)
		split->thread = 0;
	return 0;
}

/* No request tells that a call has ended early. During an upgrade, its next part would not run. */
static int end_stale_split(struct mount_pages *p, const struct mount_part *w)
{
	struct mount_split was = p->split;
	struct mount_part other = *w;
	struct mount_write_call call;
	int err = ERR_NOT_FOUND;

	if (p->writes > 0)
		p->split.idle_end_ns = now_ns(p) + IDLE_NS;
	other.thread = was.thread;
	if (!p->mount->pause.parking && now_ns(p) < p->split.idle_end_ns)
		err = mount__write_call_read(p->mount, &other, &call);
	if (err == ERR_INTERRUPTED || (!err && call.serial == was.serial))
		return err;
	if (p->split.thread == was.thread && p->split.serial == was.serial)
		p->split.thread = 0;
	return 0;
}

/* A call that is split itself passes no earlier waiter. @me is NULL before the first wait. */
static bool must_wait(const struct mount_pages *p, const struct mount_part *w, bool is_split,
		      const struct mount_split_waiter *me)
{
	if (p->split.thread != 0)
		return p->split.thread != w->thread &&
		       (is_split || mount__ranges_overlap(p->split.range, w->range));
	return is_split && TAILQ_FIRST(&p->split_waiters) != me;
}

static int await_turn(struct mount_pages *p, const struct mount_part *w, bool is_split,
		      const struct mount_split_waiter *me)
{
	uint64_t look_ns = now_ns(p) + LOOK_AGAIN_NS;
	int err = 0;

	while (!err && must_wait(p, w, is_split, me)) {
		err = fiber_interrupted() ? ERR_INTERRUPTED
					  : fiber_cond_wait(&p->progress, look_ns);
		if (err != ERR_TIMEOUT)
			continue;
		err = p->split.thread != 0 ? end_stale_split(p, w) : 0;
		look_ns = now_ns(p) + LOOK_AGAIN_NS;
	}
	return err;
}

int mount__split_order(struct mount_pages *p, struct mount_transfer *t, const struct mount_part *w)
{
	struct mount_split split = {0};
	struct mount_split_waiter me;
	int err = p->writes_in_parallel ? find_split(p, w, &split) : 0, begun;

	if (!err && must_wait(p, w, split.thread != 0, NULL)) {
		TAILQ_INSERT_TAIL(&p->split_waiters, &me, link);
		do {
			mount__transfer_end(p, t); /* the next part must not wait for it */
			err = await_turn(p, w, split.thread != 0, &me);
			begun = mount__transfer_begin(p, t);
			err = err ? err : begun;
		} while (!err && must_wait(p, w, split.thread != 0, &me));
		TAILQ_REMOVE(&p->split_waiters, &me, link);
	}
	CHECK(t->writes && p->writes > 0);
	/* A split never displaces that of another thread. */
	CHECK(err || split.thread == 0 || p->split.thread == 0 || p->split.thread == w->thread);
	split.idle_end_ns = now_ns(p) + IDLE_NS;
	if (!err && (split.thread != 0 || p->split.thread == w->thread))
		p->split = split; /* the end of @t wakes the others */
	return err;
}
