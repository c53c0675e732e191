/* A refresh makes the kernel's pages and size of an open file true. One fiber for each file runs
 * the rounds, so all callers that arrive during a round share the next one.
 *
 *     wait for this mount's writes -> read the inode -> drop stale pages -> set the size
 */
#include <poll.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/mount_pause.h"

#define DRAIN_TURNS 16u /* of the loop: enough for the requests that were queued before */

struct drop {
	struct mount_pages *pages;
	struct mount_range range;
};

/* On a thread. The kernel writes dirty pages back first. */
static void drop_pages(void *ctx)
{
	const struct drop *d = ctx;
	off_t len = d->range.to > INT64_MAX ? 0 : (off_t)(d->range.to - d->range.from);

	/* ENOENT: the kernel does not know the inode, and has no pages */
	(void)fuse_lowlevel_notify_inval_inode(d->pages->mount->session, d->pages->inode->ino,
					       (off_t)d->range.from, len);
}

void mount__refresh_mark(struct mount_pages *p, struct mount_range stale)
{
	if (!p->inode->filled || stale.from == stale.to)
		return;
	p->stale.from = p->stale.to ? u64_min(p->stale.from, stale.from) : stale.from;
	p->stale.to = u64_max(p->stale.to, stale.to);
}

/* The store may or may not have a flush that is under way. No write can add another one meanwhile. */
static int read_between_flushes(struct mount_pages *p, struct fs_attr *a)
{
	uint64_t flushes;
	int err;

	do {
		while (p->flushing && !fiber_interrupted())
			(void)fiber_cond_wait(&p->progress, FIBER_NO_DEADLINE);
		flushes = p->flushes;
		err = p->flushing ? ERR_INTERRUPTED : fs_getattr(p->fs, p->ino, a);
	} while (!err && p->flushes != flushes);
	return err;
}

/* Each write of this mount counts the version up. While none runs, any other version is another
 * mount's change. */
static int look(struct mount_pages *p, struct fs_attr *a, uint64_t *size_max)
{
	struct mount_transfer t = {.range = MOUNT_WHOLE_FILE};
	struct mount_inode *e = p->inode;
	int err = mount__transfer_begin(p, &t);

	*size_max = p->inode->size_max;
	if (!err)
		err = read_between_flushes(p, a);
	if (!err && a->data_version != e->version) {
		mount__refresh_mark(p, MOUNT_WHOLE_FILE);
		e->version = a->data_version;
		p->outdated = true;
	}
	mount__transfer_end(p, &t);
	return err;
}

void mount__refresh_drain(struct mount_pages *p)
{
	struct pollfd queue = {.fd = fuse_session_fd(p->mount->session), .events = POLLIN};
	struct mount_transfer t = {.range = MOUNT_WHOLE_FILE};

	for (unsigned i = 0; i < DRAIN_TURNS && poll(&queue, 1, 0) > 0; i++)
		(void)fiber_sleep(1);
	mount__pause_pass(p->mount, p->inode->ino);
	fiber_yield(); /* to the last request that the loop has read */
	(void)mount__transfer_begin(p, &t);
	mount__transfer_end(p, &t);
}

static void drop_stale(struct mount_pages *p)
{
	struct drop d = {.pages = p, .range = p->flush ? MOUNT_WHOLE_FILE : p->stale};

	p->dropping = p->stale.to != 0;
	p->stale = (struct mount_range){0};
	p->flush = false;
	if (d.range.to != 0 && p->inode->filled) {
		/* A page that is being filled now is locked, so the kernel drops it, too. */
		p->inode->filled = d.range.from != 0 || d.range.to != UINT64_MAX;
		p->inode->uncopied &= p->inode->filled;
		fiber_cond_broadcast(&p->progress); /* a truncation stops waiting */
		mount__inval_wait(p->mount->pools[MOUNT_POOL_NOTICES], drop_pages, &d);
		/* Before Linux 6.16, the drop does not wait for a write-back that has begun. */
		if (p->mappers > 0)
			mount__refresh_drain(p);
	}
	p->dropping = p->outdated = p->inherited = false;
	mount__pages_share(p);
}

/* A write-back just before the raise may have zeroed the new bytes in the old last page. */
static void grow(struct mount_pages *p, uint64_t size)
{
	uint64_t old = p->grows_from ? p->grows_from : p->inode->size_max;

	p->padding = old < size && p->mappers > 0 && p->mount->features.clears_padding ? old : 0;
	mount__size_raise(p, size);
	if (p->padding) {
		(void)mount__copies_doubt_padding(p, old);
		drop_stale(p);
	}
	p->padding = 0;
}

static int run_round(struct mount_pages *p)
{
	const struct mount_inode *e = p->inode;
	uint64_t resizes, size_max = 0;
	struct fs_attr a;
	int err;

	do {
		resizes = p->resizes;
		err = p->mount->stopping ? ERR_CANCELED : look(p, &a, &size_max);
		if (p->mount->stopping)
			return ERR_CANCELED;
		drop_stale(p);
		if (err || p->readers == 0)
			return err == ERR_STALE ? 0 : err;
	} while (p->resizes != resizes);
	if (a.size > e->size_min)
		grow(p, a.size);
	if (a.size < size_max || !mount__pages_have_mode(e, &a))
		mount__size_stat(p, a.size < size_max);
	return 0;
}

static void refresher_main(void *arg)
{
	struct mount_pages *p = arg;

	p->refresher = fiber_self();
	while (p->done != p->asked) {
		uint64_t asked = p->asked;

		p->err = run_round(p);
		p->done = asked;
		fiber_cond_broadcast(&p->progress);
	}
	p->refresher = NULL;
	mount__pages_settle(p);
}

uint64_t mount__refresh_ask(struct mount_pages *p)
{
	if (p->asked == p->done && fiber_start(loop_fibers(p->mount->loop), refresher_main, p) != 0)
		logger_die("out of memory for a refresh of cached pages");
	return ++p->asked;
}

void mount__pages_discard(struct mount_pages *p)
{
	p->flush = true;
	p->discards = mount__refresh_ask(p);
}

int mount__pages_refresh(struct mount *mt, uint64_t id)
{
	struct mount_pages *p = mount__pages_of(mt, id);
	struct trace_span span;
	uint64_t ticket;
	int err;

	if (!p || p->readers == 0)
		return 0;
	ticket = mount__refresh_ask(p);
	trace_enter(&span, (struct trace_place){.where = TRACE_KERNEL});
	while (p->done < ticket && !fiber_interrupted())
		(void)fiber_cond_wait(&p->progress, FIBER_NO_DEADLINE);
	trace_leave(&span);
	err = p->done < ticket ? ERR_INTERRUPTED : p->err;
	mount__pages_settle(p); /* the caller may have no descriptor */
	return err;
}
