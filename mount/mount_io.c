/* READ and WRITE. A request is *direct* if it bypasses the kernel's pages; only those name a lock
 * owner. The others fill pages, come from pages, or write dirty pages back. */
#include <fcntl.h>

#include "base/err.h"
#include "base/u64.h"
#include "mount/cache/mount_late.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/mount_fence.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/mount_parallel.h"
#include "mount/views/mount_views.h"

/* Asynchronous writes share the kernel's background slots with the requests that a refresh waits
 * for, so they must not take all of them. */
static int refresh_pages(struct mount_pages *p, bool may_be_async)
{
	struct mount *mt = p->mount;
	int err;

	if (p->readers == 0 ||
	    (!p->inode->filled && p->asked == p->done && TAILQ_EMPTY(&p->answers)))
		return 0;
	if (may_be_async && mt->pages.writes_waiting >= mt->features.background / 2) {
		(void)mount__refresh_ask(p);
		return 0;
	}
	mt->pages.writes_waiting++;
	err = mount__pages_refresh(mt, p->inode->ino);
	mt->pages.writes_waiting--;
	return err;
}

/* ---- reading ---- */

/* A buffered write that arrives meanwhile has put its bytes into a page that was dropped since. */
static int fill_pages(struct mount_pages *p, struct fs_file *f, uint64_t offset, size_t size,
		      bool atime, struct fs_data *out)
{
	struct buf whole = BUF_INIT;
	struct mount_transfer t = {.range = {offset, offset + size}};
	int err = p->watch == WATCH_YOUNG ? 0 : mount__keep_now(p); /* it may have lost its watch */
	bool again;

	if (err)
		return err;
	p->inode->filled = true;
	do {
		err = mount__transfer_begin(p, &t);
		if (!err)
			err = fs_read_pages(f, offset, size, atime, out);
		again = !err && mount__transfer_crossed(&t);
		mount__transfer_end(p, &t);
	} while (again);
	if (!err && p->mappers > 0)
		err = fs_data_append(out, &whole);
	if (err)
		return err;
	mount__copies_fill(p, offset, size, buf_slice(&whole));
	buf_release(&whole);
	mount__overtaken_note_fill(p, t.range);
	if (out->len < size) /* the kernel takes this for the end of the file */
		mount__pages_may_shrink(p->inode, offset + out->len);
	return 0;
}

/* The cache may drop its blocks while a thread sends them, so they are copied. */
static int read_cached(struct fs_file *f, uint64_t offset, size_t size, bool atime, struct buf *out)
{
	struct fs_data data = {0};
	int err = fs_read_cached(f, offset, size, atime, &data);

	if (!err)
		err = fs_data_append(&data, out);
	fs_data_release(&data);
	return err;
}

struct read_reply {
	fuse_req_t req;
	int errnum;
	struct fs_data lent; /* one of these two is empty */
	struct buf data;
};

/* The sender of the reply to a direct read may have to lock the pages of the caller's buffer. In a
 * mapping of our files, their holder may be waiting for the loop. So a thread sends that reply. */
static void send_data(void *ctx)
{
	const struct read_reply *r = ctx;
	struct iovec iov[sizeof(r->lent.pieces) / sizeof(r->lent.pieces[0])];

	for (uint32_t i = 0; i < r->lent.count; i++)
		iov[i] = (struct iovec){(void *)r->lent.pieces[i].p, r->lent.pieces[i].len};
	if (r->errnum)
		fuse_reply_err(r->req, r->errnum);
	else if (r->lent.count > 0)
		fuse_reply_iov(r->req, iov, (int)r->lent.count);
	else
		fuse_reply_buf(r->req, (const char *)r->data.data, r->data.len);
}

void mount__read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t offset,
		 struct fuse_file_info *fi)
{
	bool direct = fi->lock_owner != 0, cached = direct && !(fi->flags & O_DIRECT);
	bool atime = !(fi->flags & O_NOATIME); /* what the flags are now: fcntl can change them */
	struct mount *mt = fuse_req_userdata(req);
	struct mount_pages *p = mount__pages_here(ino);
	struct fs_file *f = mount__file_of(fi);
	struct read_reply r = {.req = req};
	int err;

	(void)mount__fs_of(req);
	if (mount__snapshot()) {
		err = fs_read_noatime(f, (uint64_t)offset, size, &r.data);
	} else if (cached) {
		err = mt->features.direct_mmap ? 0 : mount__pages_write_back(p, mount__caller_pid());
		if (!err)
			err = read_cached(f, (uint64_t)offset, size, atime, &r.data);
	} else if (direct) {
		err = (atime ? fs_read : fs_read_noatime)(f, (uint64_t)offset, size, &r.data);
	} else {
		err = fill_pages(p, f, (uint64_t)offset, size, atime, &r.lent);
	}
	r.errnum = err ? mount__errno_told(req, err) : 0;
	if (direct)
		mount__inval_wait(mt->pools[MOUNT_POOL_REPLIES], send_data, &r);
	else
		send_data(&r);
	mount__call_moved(err ? 0 : r.lent.len + r.data.len, 0);
	fs_data_release(&r.lent);
	buf_release(&r.data);
}

/* ---- writing ---- */

struct write {
	struct mount_pages *pages;
	struct fs_file *file;
	uint64_t offset;
	struct slice data;
	struct fs_write_how how;
	uint64_t fh;
	pid_t thread;
	bool buffered, overtaken;
	bool has_o_direct;	    /* the kernel may send all parts of its call at once */
	struct mount_transfer done; /* its range: where the bytes went */
};

/* A view may first give an empty file another data id. @before: fs_writes_here. */
static uint64_t versions_of_write(const struct mount_pages *p, uint64_t before)
{
	bool first = mount__pages_in_view(p) && p->inode->size_max == 0;

	return first ? fs_writes_here(p->fs, p->ino) - before : 1;
}

static int write_in_turn(struct write *w)
{
	struct mount_transfer t = {.range = {w->offset, w->offset + w->data.len}, .writes = true};
	struct mount_part part = {t.range, w->data.p, w->thread, w->buffered};
	struct mount_pages *p = w->pages;
	struct mount_inode *e = p->inode;
	struct fs_write_how how = w->how;
	bool pending = false; /* then its flush counts the version up */
	uint64_t end = 0, writes = fs_writes_here(p->fs, p->ino);
	int err;

	how.pending = &pending;
	t.buffered = w->buffered;
	if (how.append || (w->has_o_direct && w->offset >= e->append_min))
		t.range = MOUNT_WHOLE_FILE;
	err = mount__transfer_begin(p, &t);
	if (!err && !w->buffered && !how.append && !w->has_o_direct)
		err = mount__split_order(p, &t, &part);
	if (w->buffered) {
		e->filled = true;
		mount__keep_soon(p);
	}
	if (w->buffered && !w->overtaken)
		mount__copies_update(p, w->offset, w->data);
	if (!err)
		err = mount__fence_spoiled(p->mount, w->fh);
	if (!err)
		err = mount__append_store(p, &t, w->file, &part, &how, &end);
	/* The kernel may have cached an append at another place. */
	if (err || (w->buffered && end != w->offset + w->data.len))
		e->version = 0;
	else if (e->version != 0 && !pending)
		e->version += versions_of_write(p, writes);
	if (!err)
		w->done.range = (struct mount_range){end - w->data.len, end};
	if (!err && !w->buffered)
		mount__refresh_mark(p, w->done.range);
	mount__pages_changed(p, err ? 0 : w->offset + w->data.len); /* as the kernel counts */
	mount__transfer_end(p, &t);
	return err;
}

/* Before Linux 6.6, a direct descriptor passes dirty pages by, and their write-back would undo the
 * write. For O_DIRECT on any other descriptor, the kernel has written them back. It sends the parts
 * of such a call at once, and a wait would mix up their order. */
static int write_back_range(const struct write *w)
{
	struct mount_pages *p = w->pages;
	uint32_t opened = mount__handle(p->mount, w->fh)->shared->flags;

	if (p->mount->features.direct_mmap || p->mappers == 0 || w->offset >= p->inode->size_max ||
	    (opened & (O_ACCMODE | O_APPEND)) == O_RDWR)
		return 0;
	mount__refresh_mark(p, (struct mount_range){w->offset, w->offset + w->data.len});
	/* Those kernels need O_DIRECT for an asynchronous write, but later ones do not. */
	return refresh_pages(p, w->has_o_direct || p->mount->cfg->options->no_direct_mmap);
}

static int write_direct(struct write *w)
{
	struct mount_pages *p = w->pages;
	int err = w->how.append ? 0 : write_back_range(w);
	uint64_t size = p->inode->size_max;

	if (!err)
		err = write_in_turn(w);
	if (err)
		return err;
	if (w->how.writer && p->inode->mode & (S_ISUID | S_ISGID)) /* -o attr_timeout would keep them */
		(void)fuse_lowlevel_notify_inval_inode(p->mount->session, p->inode->ino, -1, 0);
	TAILQ_INSERT_TAIL(&p->unseen, &w->done, link);
	if (size < p->inode->size_max)
		p->grows_from = size;
	(void)refresh_pages(p, true); /* the write has happened, however this ends */
	p->grows_from = 0;
	TAILQ_REMOVE(&p->unseen, &w->done, link);
	return 0;
}

static int write_buffered(fuse_req_t req, struct write *w)
{
	struct mount_range range = {w->offset, w->offset + w->data.len};
	struct mount_pages *p = w->pages;
	int err;

	w->buffered = true;
	p->buffered++;
	w->how.through |= p->lost_privileges; /* the kernel removes them first, by another request */
	p->lost_privileges = false;
	w->overtaken = mount__overtaken(p, fuse_req_ctx(req)->pid, range);
	err = write_in_turn(w);
	if (w->overtaken) {
		TAILQ_INSERT_TAIL(&p->unseen, &w->done, link);
		mount__overtaken_drop(p, range);
		TAILQ_REMOVE(&p->unseen, &w->done, link);
	}
	if (!err && range.to > p->inode->size_min) /* the kernel raises its size after the answer */
		mount__threads_wait(p, mount__caller_pid());
	p->fills.at_answer = p->fills.count;
	p->buffered++;
	fiber_cond_broadcast(&p->progress);
	return err;
}

void mount__write(fuse_req_t req, fuse_ino_t ino, const char *bytes, size_t size, off_t offset,
		  struct fuse_file_info *fi)
{
	struct mount *mt = fuse_req_userdata(req);
	struct mount_caller caller;
	struct write w = {.pages = mount__pages_here(ino),
			  .file = mount__file_of(fi),
			  .offset = (uint64_t)offset,
			  .data = slice_of(bytes, size),
			  .fh = fi->fh,
			  .thread = mount__caller_pid(),
			  .has_o_direct = fi->flags & O_DIRECT,
			  .how = {.append = fi->flags & O_APPEND,
				  .through = fi->flags & (O_SYNC | O_DSYNC | O_DIRECT),
				  .writer = mount__writer(&caller, req, fi)}};
	int err;

	(void)mount__fs_of(req);
	if (fi->writepage) {
		if (!mount__view())
			mount__mapped_write(mt, ino);
		err = mount__write_back(w.pages, w.file, w.offset, w.data);
		if (err == ERR_LOCK_LOST && !mount__view())
			mount__fence_refused(w.pages);
		if (err && !mount__view() && !mount__handle(mt, fi->fh)->shared->write_error)
			mount__handles_note_error(mt, ino, err);
		if (err)
			mount__sync_keep_error(w.pages);
		if (err && mt->stopping && mt->features.writes_late && !mount__view())
			mount__late_lose(mt);
	} else if (fi->lock_owner != 0) {
		err = write_direct(&w);
	} else {
		err = write_buffered(req, &w);
	}
	if (mount__view())
		mount__view_changed(mount__view(), ino, w.how.writer);
	if (err)
		mount__reply_err(req, err);
	else
		fuse_reply_write(req, size);
	mount__call_moved(0, err ? 0 : size);
}
