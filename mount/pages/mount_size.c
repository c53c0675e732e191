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
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "base/stack_signal.h"
#include "base/u64.h"
#include "mount/pages/mount_pages.h"

#define READER_PAUSE_NS 50000  /* between two looks at a thread */
#define READER_LOOKS	10000u /* then a thread counts as stuck elsewhere */
#define STAT_TRIES	32u    /* the kernel ignores an answer that another one overtook */
#define RAISING		(1ull << 63) /* in raise_to: the notification is under way */
#define CUT_PAUSE_NS	200000
#define CUT_LOOKS	1000u

struct resize {
	struct mount_pages *pages;
	uint64_t size; /* that was sent */
	pid_t threads[MOUNT_THREADS_MAX];
	uint32_t thread_count;
	bool refused, taken;
};

/* ---- growing ---- */

void mount__size_note_thread(struct mount_pages *p, pid_t thread)
{
	if (thread == 0)
		return;
	for (uint32_t i = 0; i < u64_min(p->thread_count, MOUNT_THREADS_MAX); i++)
		if (p->threads[i] == thread)
			return;
	p->threads[p->thread_count++ % MOUNT_THREADS_MAX] = thread;
}

/* Returns the state of proc(5); 0 if the thread is gone. */
static char thread_state(pid_t thread, unsigned long *user_ticks)
{
	char text[512], state;
	const char *rest;
	ssize_t len;
	int fd;

	snprintf(text, sizeof(text), "/proc/%d/task/%d/stat", thread, thread);
	fd = open(text, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return 0;
	len = read(fd, text, sizeof(text) - 1);
	close(fd);
	text[len > 0 ? len : 0] = '\0';
	rest = strrchr(text, ')');
	/* NOLINTNEXTLINE(cert-err34-c): the kernel wrote these numbers */
	if (!rest || sscanf(rest, ") %c %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %lu", &state,
			    user_ticks) != 2)
		return 0;
	return state;
}

/* A read takes a page, and looks at the size after that, without sleeping in between. If it holds
 * the dropped last page, a larger size would show it the padding as data. The kernel does not report
 * the end of a read. True: this one has ended; else it may take another page.
 * Likewise, a thread sets the size of its answer to SETATTR before it sleeps: one wait is enough. */
static bool wait_for_reader(pid_t thread)
{
	unsigned long first = 0, now = 0;
	char state = thread_state(thread, &first);

	for (unsigned i = 0; state == 'R' && i < READER_LOOKS; i++) {
		(void)nanosleep(&(struct timespec){.tv_nsec = READER_PAUSE_NS}, NULL);
		state = thread_state(thread, &now);
		if (now != first)
			return true;
	}
	return state == 0;
}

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

	for (uint32_t i = 0; i < r->thread_count; i++)
		if (wait_for_reader(abs(r->threads[i])) || r->threads[i] < 0)
			r->threads[i] = 0;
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
	r.thread_count = (uint32_t)u64_min(p->thread_count, MOUNT_THREADS_MAX);
	memcpy(r.threads, p->threads, sizeof(r.threads));
	p->thread_count = 0;
	mount__inval_wait(p->mount->inval, raise_size, &r);
	for (uint32_t i = 0; i < r.thread_count; i++)
		mount__size_note_thread(p, r.threads[i]);
	p->inode->size_max = u64_max(p->inode->size_max, r.size);
	if (p->resizes != resizes)
		(void)mount__refresh_ask(p); /* a truncation may have crossed it */
	else if (r.taken && !p->imposed.armed)
		p->inode->size_min = size;
}

/* ---- shrinking, and permissions ---- */

/* The wait has a limit: after NOTIFY_STORE has raised the size, it locks a page, whose holder may be
 * waiting for this truncation. */
void mount__size_cut(struct mount *mt, fs_ino ino, uint64_t size)
{
	struct mount_pages *p;

	for (unsigned i = 0; i < CUT_LOOKS && (p = mount__pages_of(mt, ino)) != NULL; i++) {
		uint64_t to = p->raise_to;

		if ((to & ~RAISING) <= size)
			return;
		if (!(to & RAISING) && atomic_compare_exchange_strong(&p->raise_to, &to, size))
			return;
		if (fiber_sleep(CUT_PAUSE_NS) != 0)
			return;
	}
}

static int open_by_number(const struct mount *mt, fs_ino ino)
{
	struct {
		struct file_handle head;
		uint32_t fid[3]; /* as FUSE makes them: node id, generation */
	} h = {.head = {.handle_bytes = sizeof(h.fid), .handle_type = 0x81},
	       .fid = {(uint32_t)(ino >> 32), (uint32_t)ino, 0}};
	int top = open(mt->cfg->mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC), fd = -EXDEV;

	if (top < 0)
		return -errno;
	if (mount__is_at(mt, top, "")) {
		fd = open_by_handle_at(top, &h.head, O_PATH | O_CLOEXEC);
		fd = fd < 0 ? -errno : fd;
	}
	close(top);
	return fd;
}

/* On a thread. Only an answer can lower the size or change permissions. This thread asks for it, so
 * the refresh knows that the kernel has taken it, and has cut the pages. */
static void stat_by_number(void *ctx)
{
	struct resize *r = ctx;
	struct statx told, has;
	int fd;

	stack_signal_hold();
	fd = open_by_number(r->pages->mount, r->pages->inode->ino);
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

void mount__size_stat(struct mount_pages *p)
{
	struct resize r = {.pages = p};

	if (p->mount->pages.no_handles)
		return;
	mount__inval_wait(p->mount->inval, stat_by_number, &r);
	p->mount->pages.no_handles |= r.refused;
	if (!r.taken)
		p->inode->mode = 0; /* the next answer tries again */
}
