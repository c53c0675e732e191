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
#include "mount/pages/mount_pages.h"

#define STAT_TRIES	32u    /* the kernel ignores an answer that another one overtook */
#define RAISING		(1ull << 63) /* in raise_to: the notification is under way */
#define CUT_PAUSE_NS	200000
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
	mount__inval_wait(p->mount->inval, raise_size, &r);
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
