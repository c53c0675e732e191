/* Sets the kernel's size of an open file.
 *
 * When an answer with attributes brings another size, the thread that asked cuts the cached pages
 * at that size, at any later time and without a lock. If the file has grown again by then, it
 * zeroes valid bytes and discards dirty pages. So no program's request learns a new size that way.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "base/stack_signal.h"
#include "base/u64.h"
#include "mount/mount_pages.h"

#define READER_PAUSE_NS 50000  /* between two looks at a thread */
#define READER_LOOKS	10000u /* then a thread counts as stuck elsewhere */
#define LOWER_TRIES	8u     /* the kernel ignores an answer that another one overtook */

struct resize {
	struct mount_pages *pages;
	uint64_t size;
	pid_t threads[MOUNT_THREADS_MAX];
	uint32_t thread_count;
	bool refused;
};

/* ---- growing ---- */

void mount__size_note_reader(struct mount_pages *p, pid_t thread)
{
	for (uint32_t i = 0; i < u64_min(p->thread_count, MOUNT_THREADS_MAX); i++)
		if (p->threads[i] == thread)
			return;
	p->threads[p->thread_count++ % MOUNT_THREADS_MAX] = thread;
}

/* True if the thread runs, or waits for a processor. */
static bool may_be_reading(pid_t thread, unsigned long *user_ticks)
{
	char text[512], state;
	const char *rest;
	ssize_t len;
	int fd;

	snprintf(text, sizeof(text), "/proc/%d/task/%d/stat", thread, thread);
	fd = open(text, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return false;
	len = read(fd, text, sizeof(text) - 1);
	close(fd);
	text[len > 0 ? len : 0] = '\0';
	rest = strrchr(text, ')');
	/* NOLINTNEXTLINE(cert-err34-c): the kernel wrote these numbers */
	if (!rest || sscanf(rest, ") %c %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %lu", &state,
			    user_ticks) != 2)
		return false;
	return state == 'R';
}

/* A read takes a page, and looks at the size after that. If it holds the dropped last page, a
 * larger size would show it the padding as data. The kernel does not report the end of a read. */
static void wait_for_reader(pid_t thread)
{
	unsigned long first, now;

	if (!may_be_reading(thread, &first))
		return;
	for (unsigned i = 0; i < READER_LOOKS; i++) {
		(void)nanosleep(&(struct timespec){.tv_nsec = READER_PAUSE_NS}, NULL);
		if (!may_be_reading(thread, &now) || now != first)
			return;
	}
}

/* On a thread. NOTIFY_STORE raises the size before it copies the data, and cuts nothing. The copy
 * from address 0 fails, which leaves the page as it is. */
static void raise_size(void *ctx)
{
	const struct resize *r = ctx;
	struct fuse_bufvec nothing = FUSE_BUFVEC_INIT(1);

	for (uint32_t i = 0; i < r->thread_count; i++)
		wait_for_reader(r->threads[i]);
	(void)fuse_lowlevel_notify_store(r->pages->mount->session, r->pages->inode->ino,
					 (off_t)r->size - 1, &nothing, FUSE_BUF_NO_SPLICE);
}

void mount__size_raise(struct mount_pages *p, uint64_t size)
{
	struct resize r = {.pages = p, .size = size};
	uint64_t resizes = p->resizes;

	r.thread_count = (uint32_t)u64_min(p->thread_count, MOUNT_THREADS_MAX);
	memcpy(r.threads, p->threads, sizeof(r.threads));
	p->thread_count = 0;
	mount__inval_wait(p->mount->inval, raise_size, &r);
	p->inode->size_max = u64_max(p->inode->size_max, size);
	if (p->resizes == resizes)
		p->inode->size_min = size;
	else
		(void)mount__refresh_ask(p); /* a truncation crossed it */
}

/* ---- shrinking ---- */

static int open_by_number(const struct mount *mt, fs_ino ino)
{
	struct {
		struct file_handle head;
		uint32_t fid[3]; /* as FUSE makes them: node id, generation */
	} h = {.head = {.handle_bytes = sizeof(h.fid), .handle_type = 0x81},
	       .fid = {(uint32_t)(ino >> 32), (uint32_t)ino, 0}};
	int top = open(mt->cfg->mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC), fd = -EXDEV;
	struct statx sx;

	if (top < 0)
		return -errno;
	if (statx(top, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &sx) == 0 &&
	    makedev(sx.stx_dev_major, sx.stx_dev_minor) == mt->device) {
		fd = open_by_handle_at(top, &h.head, O_PATH | O_CLOEXEC);
		fd = fd < 0 ? -errno : fd;
	}
	close(top);
	return fd;
}

/* On a thread. Only an answer can lower the size. This thread asks for it, so the refresh knows
 * when the kernel has cut the pages. */
static void lower_size(void *ctx)
{
	struct resize *r = ctx;
	struct statx told, has;
	int fd;

	stack_signal_hold();
	fd = open_by_number(r->pages->mount, r->pages->inode->ino);
	r->refused = fd == -EPERM || fd == -EACCES || fd == -EXDEV || fd == -ENOENT;
	r->pages->asker = gettid();
	for (unsigned i = 0; fd >= 0 && i < LOWER_TRIES; i++)
		if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_SIZE, &told) != 0 ||
		    statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &has) != 0 ||
		    has.stx_size == told.stx_size)
			break;
	r->pages->asker = 0;
	if (fd >= 0)
		close(fd);
	stack_signal_allow();
}

void mount__size_lower(struct mount_pages *p)
{
	struct resize r = {.pages = p};

	if (p->mount->pages.no_handles)
		return;
	mount__inval_wait(p->mount->inval, lower_size, &r);
	p->mount->pages.no_handles |= r.refused;
}
