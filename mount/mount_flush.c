/* FLUSH and FSYNC; what the flushes of -o cache=close mean for the kernel's pages; losses. */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>

#include "base/err.h"
#include "base/logger.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/mount_fence.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"

/* Programs take EINTR from close for success, so only a fatal signal ends the wait. The kernel
 * reports just the first signal: from then on, the mount looks again and again. */
static int flush_for_close(fuse_req_t req, struct fs_file *f)
{
	struct mount *mt = fuse_req_userdata(req);
	uint64_t timeout_ns = mt->cfg->options->timeout_ns;
	uint64_t end_ns = timeout_ns ? env_mono_ns(loop_env(mt->loop)) + timeout_ns : UINT64_MAX;
	int err;

	(void)mount__fs_of(req);
	while ((err = fs_flush(f)) == ERR_INTERRUPTED && !mt->stopping &&
	       env_mono_ns(loop_env(mt->loop)) < end_ns && mount__caller_survives(mount__request())) {
		fiber_interrupt_clear();
		mount__interrupted(mt, fiber_self());
	}
	return err == ERR_INTERRUPTED ? ERR_IO : err;
}

/* The kernel sends FLUSH only if it has no error to report. A sync under way may have taken one. */
static int take_write_error(struct mount_pages *p, uint64_t fh)
{
	int noted = -mount__handle(p->mount, fh)->shared->write_error;
	int err = p->sync_err || p->syncs == 0 ? p->sync_err : noted;

	if (err)
		mount__request_never_again(mount__request());
	if (p->syncs == 0 && (err || noted))
		mount__handles_note_error(p->mount, p->ino, 0);
	p->sync_err = 0;
	p->sync_left = p->sync_left && mount__inval_busy(p->mount->pools[MOUNT_POOL_SYNCS]);
	return err;
}

/* By default every change is durable when it is answered. ENOSYS tells the kernel so, once: it goes
 * on writing mapped pages back, and never asks again, for any file of the mount. */
void mount__op_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct mount *mt = fuse_req_userdata(req);
	struct mount_pages *p = mount__view() ? NULL : mount__pages_of(mt, ino);
	int err = 0;

	if (p)
		mount__fence_flushed(fi->fh);
	if (p && (p->syncs > 0 || p->sync_left) && mount__is_own_call(req)) {
		fuse_reply_err(req, 0);
		return;
	}
	if (mt->cfg->options->cache_close) {
		err = flush_for_close(req, mount__file_of(fi));
	} else if (mt->local_locks) {
		fuse_reply_err(req, ENOSYS);
		return;
	}
	if (p && !err)
		err = take_write_error(p, fi->fh);
	mount__locks_flush(req, ino, fi, err);
}

/* Databases take any error of fsync or of a synchronous write for lost data. Nor do programs
 * expect EINTR from open or lseek because a timer has fired. */
bool mount__outlasts_signal(struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;
	const struct fuse_write_in *w = (const void *)(h + 1);
	bool syncs = h->opcode == FUSE_FSYNC || h->opcode == FUSE_FSYNCDIR ||
		     (h->opcode == FUSE_WRITE && w->flags & (O_DSYNC | O_DIRECT));

	if (syncs && mount__queues(r->mount))
		return !mount__caller_is_killed(r);
	return h->opcode != FUSE_SETLKW && h->opcode != FUSE_IOCTL &&
	       ++r->signal_rounds < MOUNT_SIGNAL_ROUNDS && mount__caller_goes_on(r);
}

void mount__op_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
	const struct mount *mt = fuse_req_userdata(req);
	int err;

	(void)ino;
	(void)datasync;
	if (!mt->cfg->options->cache_close && !mt->cfg->options->cache_fsync) {
		fuse_reply_err(req, ENOSYS);
		return;
	}
	(void)mount__fs_of(req);
	if (mt->cfg->options->cache_close && mt->state->head->trail.unstored)
		mount__request_never_again(mount__request());
	err = fs_fsync(mount__file_of(fi));
	mount__reply_err(req, err ? err : mount__fence_spoiled(mt, fi->fh));
}

/* Without cache=fsync, names are durable when their call returns. */
void mount__op_fsyncdir(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
	const struct mount *mt = fuse_req_userdata(req);

	(void)ino;
	(void)datasync;
	(void)fi;
	if (mt->cfg->options->cache_fsync)
		mount__reply_err(req, fs_drain(mount__fs_of(req)));
	else
		fuse_reply_err(req, ENOSYS);
}

void mount__dropped(void *mount, int err, fs_ino ino, const char *name)
{
	struct mount *mt = mount;
	struct mount_pages *p;
	char path[TRACE_PATH_SIZE];

	if (ino) {
		busy_path(&mt->calls->busy, ino, name, path);
		log_error("lost recent changes of " LOG_NAME, path);
		return;
	}
	log_error(LOG_NAME ": lost changes that were not durable yet: %s%s", mt->cfg->mountpoint,
		  err_text(err),
		  mt->stopping ? ""
			       : ". The mount is read-only now, and fsync fails: unmount it and "
				 "mount it again");
	mt->dropped = true;
	if (mt->stopping)
		return;
	if (err == ERR_NOSPACE)
		mount__tell_full(mt);
	LIST_FOREACH(p, &mt->pages.all, link) /* mappings still show the lost bytes */
	if (p->readers > 0)
		(void)mount__refresh_ask(p);
}

/* A lost lock on any file drops the changes of all files, and so does a rescue. */
static void log_loss(struct mount *mt, fs_ino ino, int err)
{
	static const char fenced[] =
		"the session ended while the mount held a lock on this or another file, or the "
		"store was rescued";
	char path[TRACE_PATH_SIZE];

	busy_path(&mt->calls->busy, ino, NULL, path);
	log_error("lost the pending changes of " LOG_NAME " (inode %llu): %s", path,
		  (unsigned long long)fs_ino_shown(ino), err == ERR_LOCK_LOST ? fenced : err_text(err));
}

/* A flush counts as a write of this mount. If the file was opened after it began, the expected
 * version may include it already. */
void mount__flushing(void *mount, fs_ino ino, enum fs_flush_event event, int err)
{
	struct mount *mt = mount;
	struct mount_inode *e = mount__inode_find(mt->inodes, ino);
	struct mount_pages *p = e ? e->pages : NULL;

	if (err)
		log_loss(mt, ino, err);
	if (err == ERR_NOSPACE)
		mount__tell_full(mt);
	if (e && event != FS_FLUSH_BEGUN && (err || !p || !p->flushing))
		e->version = 0;
	else if (e && event == FS_FLUSH_WROTE && e->version != 0)
		e->version++;
	if (!p)
		return;
	p->flushing = event == FS_FLUSH_BEGUN;
	p->flushes += p->flushing;
	fiber_cond_broadcast(&p->progress);
	if (p->flushing || mt->stopping)
		return;
	mount__pages_changed(p, 0);
	if (err && p->readers > 0)
		(void)mount__refresh_ask(p);
}

/* Only the store knows whether the session lives, so silence is no reason to give up. */
void mount__flush_last(struct mount *mt)
{
	const struct mount_options *o = mt->cfg->options;
	struct fs_stats stats;
	uint32_t lost;

	if (!mt->fs)
		return;
	fs_stats_get(mt->fs, &stats);
	if (stats.pending_files > 0)
		log_info("flushing files with pending changes: %llu; a second signal drops them",
			 (unsigned long long)stats.pending_files);
	if (stats.queued_bytes > 0)
		log_info("storing %llu bytes of changes; a second signal drops them",
			 (unsigned long long)stats.queued_bytes);
	mt->last_flush = true;
	if (o->timeout_ns)
		mount__queue_await_stall(mt, o->timeout_ns);
	lost = fs_flush_last(mt->fs, o->timeout_ns ? 1 : 0); /* no more time, or no limit */
	mt->last_flush = false;
	fs_stats_get(mt->fs, &mt->queue.seen);
	if (mt->dropped || mt->late.lost > 0)
		mt->err = msg_set(mt->msg, ERR_IO, "the mount has lost changes; see its log");
	else if (lost > 0)
		mt->err = msg_set(mt->msg, ERR_IO,
				  "the mount has lost pending changes of %u %s; its log names %s",
				  lost, lost == 1 ? "file" : "files", lost == 1 ? "it" : "them");
}
