/* Sets the kernel's size of an open file.
 *
 * When an answer with attributes brings another size, the thread that asked cuts the cached pages
 * at that size, at any later time and without a lock. If the file has grown again by then, it
 * zeroes valid bytes and discards dirty pages. So no program's request learns a new size that way.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/stack_signal.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"

#define STAT_TRIES	32u    /* the kernel ignores an answer that another one overtook */
#define RAISING		(1ull << 63) /* in raise_to: the notification is under way */
#define CUT_PAUSE_NS	200000
#define GROW_NS		(200 * NS_PER_MS)
#define CUT_LOOKS	1000u

struct resize {
	struct mount_pages *pages;
	uint64_t size; /* that was sent */
	bool refused, taken;
};

/* ---- growing ---- */

/* On a thread. NOTIFY_STORE raises the size before it copies the data, and cuts nothing. The copy
 * from address 0 fails, which leaves the page as it is. libfuse would log that failure. */
static void raise_size(void *ctx)
{
	struct resize *r = ctx;
	struct fuse_notify_store_out store = {.nodeid = r->pages->inode->ino, .size = 1};
	struct fuse_out_header head = {.len = sizeof(head) + sizeof(store) + 1,
				       .error = FUSE_NOTIFY_STORE};
	struct iovec iov[] = {{&head, sizeof(head)}, {&store, sizeof(store)}, {NULL, 1}};
	int fd = fuse_session_fd(r->pages->mount->session);

	r->size = atomic_fetch_or(&r->pages->raise_to, RAISING);
	store.offset = r->size - 1;
	r->taken = r->size > 0 && (writev(fd, iov, 3) >= 0 || errno == EFAULT);
	r->pages->raise_to = 0;
}

void mount__size_raise(struct mount_pages *p, uint64_t size)
{
	struct resize r = {.pages = p};
	uint64_t resizes = p->resizes;

	p->raise_to = size;
	mount__threads_wait(p, 0);
	mount__inval_wait(p->mount->pools[MOUNT_POOL_NOTICES], raise_size, &r);
	p->inode->size_max = u64_max(p->inode->size_max, r.size);
	if (p->resizes != resizes)
		(void)mount__refresh_ask(p); /* a truncation may have crossed it */
	else if (r.taken && !p->imposed.armed)
		p->inode->size_min = size;
}

/* The kernel writes no page back during a truncation, so this must not wait for a drop. */
void mount__size_grow(struct mount_pages *p, uint64_t size)
{
	struct env *env = loop_env(p->mount->loop);
	uint64_t end_ns = env_mono_ns(env) + GROW_NS, ticket;

	if (p->mappers == 0 || !p->inode->filled || size <= p->inode->size_max)
		return;
	ticket = mount__refresh_ask(p);
	while (p->done < ticket && !p->dropping && env_mono_ns(env) < end_ns &&
	       !fiber_interrupted())
		(void)fiber_cond_wait(&p->progress, end_ns);
	mount__pages_settle(p);
}

/* ---- keeping buffered writes and cuts apart (PAGES.md, rule 9) ---- */

/* Returns when the last writer sleeps or has got on, and the mount has no request that it waits
 * for. */
static void stop_writes(struct mount_pages *p)
{
	uint64_t seen;

	p->opens++;
	p->cuts++;
	while (p->mappers > 0 && !fiber_interrupted()) {
		seen = p->buffered;
		if (seen % 2 == 1) {
			(void)fiber_cond_wait(&p->progress, FIBER_NO_DEADLINE);
			continue;
		}
		for (int i = 0; i < 2; i++) { /* at first, it may sleep until a page is filled */
			mount__thread_wait(p, p->fills.writer);
			mount__refresh_drain(p);
		}
		if (seen == p->buffered)
			break;
	}
	mount__overtaken_note_writer(p, -1); /* the next cut need not wait for it */
}

static void allow_writes(struct mount_pages *p)
{
	p->cuts--;
	p->opens--;
	fiber_cond_broadcast(&p->progress);
	mount__pages_settle(p);
}

void mount__size_before_cut(struct mount_pages *p, pid_t thread)
{
	stop_writes(p);
	p->cutter = thread;
	allow_writes(p);
}

void mount__size_before_write(struct mount_pages *p, pid_t thread)
{
	p->opens++;
	while ((p->cuts > 0 || p->cutter) && !fiber_interrupted()) {
		pid_t cutter = p->cutter;

		p->cutter = 0;
		if (cutter)
			mount__thread_wait(p, cutter);
		else
			(void)fiber_cond_wait(&p->progress, FIBER_NO_DEADLINE);
	}
	mount__overtaken_note_writer(p, thread);
	p->opens--;
	mount__pages_settle(p);
}

/* ---- shrinking, and permissions ---- */

/* The wait has a limit: after NOTIFY_STORE has raised the size, it locks a page, whose holder may be
 * waiting for this truncation. */
void mount__size_cut(struct mount *mt, uint64_t id, uint64_t size)
{
	struct mount_pages *p;

	for (unsigned i = 0; i < CUT_LOOKS && (p = mount__pages_of(mt, id)) != NULL; i++) {
		uint64_t to = p->raise_to;

		if ((to & ~RAISING) <= size)
			return;
		if (!(to & RAISING) && atomic_compare_exchange_strong(&p->raise_to, &to, size))
			return;
		if (fiber_sleep(CUT_PAUSE_NS) != 0)
			return;
	}
}

/* On a thread. Only an answer can lower the size or change permissions. This thread asks for it, so
 * the refresh knows that the kernel has taken it, and has cut the pages. */
static void stat_by_number(void *ctx)
{
	struct resize *r = ctx;
	struct statx told, has;
	int fd;

	stack_signal_hold();
	fd = mount__open_by_number(r->pages->mount, r->pages->inode->ino, O_PATH);
	r->refused = fd == -EPERM || fd == -EACCES || fd == -EXDEV || fd == -ENOENT;
	r->pages->asker = gettid();
	for (unsigned i = 0; fd >= 0 && !r->taken && i < STAT_TRIES; i++) {
		if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &told) != 0 ||
		    statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_BASIC_STATS, &has) != 0)
			break;
		r->taken = has.stx_size == told.stx_size && has.stx_mode == told.stx_mode &&
			   has.stx_uid == told.stx_uid && has.stx_gid == told.stx_gid;
	}
	r->pages->asker = 0;
	if (fd >= 0)
		close(fd);
	stack_signal_allow();
}

void mount__size_stat(struct mount_pages *p, bool cuts)
{
	struct resize r = {.pages = p};

	if (p->mount->pages.no_handles)
		return;
	if (cuts)
		stop_writes(p);
	mount__inval_wait(p->mount->pools[MOUNT_POOL_NOTICES], stat_by_number, &r);
	if (cuts)
		allow_writes(p);
	p->mount->pages.no_handles |= r.refused;
	if (!r.taken)
		p->inode->mode = 0; /* the next answer tries again */
}
