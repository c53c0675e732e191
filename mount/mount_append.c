/* Decides whether a WRITE is an append, and whether its call has more parts (APPENDS.md). */
#include "mount/mount_append.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/proc.h"
#include "base/u64.h"
#include "mount/mount_threads.h"

#define WARN_EVERY_NS (600 * NS_PER_S)
#define PEAK_APPENDS  64u /* after so many, no write from before a truncation is under way */

static uint64_t length_of(const struct mount_part *w)
{
	return w->range.to - w->range.from;
}

bool mount__part_may_be_cut(const struct mount_part *w, uint64_t buffers)
{
	uint64_t page = (uint64_t)getpagesize(), len = length_of(w);

	return w->buffered || u64_min(len, len / page + 2 * buffers) >= WRITE_SIZE_MAX / page;
}

static bool follows(const struct mount_pages *p, const struct mount_part *w)
{
	return w->range.from > 0 && w->range.from == p->append.last.to &&
	       w->thread == p->append.last.thread;
}

/* ---- looking at the caller ---- */

/* Even the caller of AIO waits for a write that extends the file. */
static bool caller_waits(const struct mount_pages *p, const struct mount_part *w)
{
	return w->buffered || w->range.to > u64_max(p->inode->size_max, p->append.size_peak);
}

static int find_call(struct mount_pages *p, const struct mount_part *w, struct mount_write_call *call)
{
	bool may_be_later_part = follows(p, w) && p->append.last.may_continue;
	int err;

	if (w->thread == 0 || !proc_may_trace())
		return ERR_NOT_FOUND;
	if (caller_waits(p, w))
		return mount__write_call_peek(p->mount, w, call);
	if (w->thread == p->append.unseen_thread && !mount__thread_affords(p->mount, w->thread))
		return ERR_NOT_FOUND;
	err = mount__write_call_read(p->mount, w, call);
	if (err == ERR_NOT_FOUND)
		p->append.unseen_thread = w->thread;
	if (err || !call->flag)
		return err;
	/* After AIO, the thread may be in a later call, whose flag must not count. */
	if (call->ino != fs_ino_shown(p->ino) || !(call->has_head || may_be_later_part))
		return ERR_NOT_FOUND;
	return 0;
}

static int find_end(struct mount_pages *p, const struct mount_part *w, struct mount_write_call *call,
		    bool *continues)
{
	int err;

	if (call->bytes == length_of(w) || !mount__part_may_be_cut(w, call->buffers))
		return 0;
	err = mount__write_call_read(p->mount, w, call);
	if (err || call->bytes == 0)
		return err ? err : ERR_NOT_FOUND;
	if (!follows(p, w) || call->serial != p->append.serial || w->range.from >= p->append.call_end) {
		p->append.call_end = w->range.from + call->bytes;
		p->append.last.may_continue = false;
	}
	p->append.serial = call->serial;
	*continues = w->range.to < p->append.call_end;
	return 0;
}

/* Whatever the budget says. */
static bool is_look_due(const struct mount_pages *p, const struct mount_part *w,
			const struct fs_write_how *how)
{
	return p->append.has_seen_flag || (how->append && mount__part_may_be_cut(w, IOV_MAX));
}

/* Sets `append` and `continues`. ERR_NOT_FOUND: the call is unknown, or its length is. */
static int look(struct mount_pages *p, const struct mount_part *w, struct fs_write_how *how)
{
	uint64_t began_ns = env_mono_ns(loop_env(p->mount->loop));
	struct mount_write_call call = {0};
	int err = find_call(p, w, &call);

	if (!call.flag && !is_look_due(p, w, how))
		mount__thread_pay(p->mount, w->thread, began_ns);
	if (err)
		return err;
	if (call.flag) {
		how->append = call.flag & RWF_APPEND;
		p->append.has_seen_flag = true;
	}
	if (!how->append && w->buffered) /* the next call begins after this one */
		p->inode->append_min = u64_max(p->inode->append_min, p->inode->size_min);
	return how->append ? find_end(p, w, &call, &how->continues) : 0;
}

/* Sets `if_at_end` if that stands in for the look. A pending write meets no condition. */
static bool needs_look(struct mount_pages *p, const struct mount_part *w, struct fs_write_how *how)
{
	bool at_end = w->range.from == p->inode->size_max, goes_on;
	bool may_pend = !how->append && p->mount->cfg->options->cache_close;

	if (mount__pages_in_view(p)) /* the kernel knows the end, and nobody else appends */
		return how->append && !at_end;
	if (!how->append && w->range.from < p->inode->append_min)
		return false;
	if (is_look_due(p, w, how))
		return true;
	goes_on = !how->append && follows(p, w) && p->append.last.is_unchecked &&
		  p->flushes == p->append.last.flushes;
	if (!(goes_on || (at_end && !may_pend)) || mount__thread_affords(p->mount, w->thread))
		return true;
	how->if_at_end = at_end && !how->append;
	return false;
}

/* ---- warnings about calls that stay unknown ---- */

static bool is_warning_due(const struct mount_pages *p, uint64_t *next_ns)
{
	uint64_t now_ns = env_mono_ns(loop_env(p->mount->loop));

	if (now_ns < *next_ns)
		return false;
	*next_ns = now_ns + WARN_EVERY_NS;
	return true;
}

static void warn_of_hidden_append(const struct mount_pages *p)
{
	static thread_local uint64_t next_ns;

	if (is_warning_due(p, &next_ns))
		log_warn("a program writes at the old end of inode %" PRIu64
			 ", whose size another mount has changed, and /proc does not show its "
			 "call. If it uses RWF_APPEND, it overwrites data: use O_APPEND",
			 fs_ino_shown(p->ino));
}

static void warn_of_split_append(const struct mount_pages *p)
{
	static thread_local uint64_t next_ns;

	if (is_warning_due(p, &next_ns))
		log_warn("another mount has changed the size of inode %" PRIu64
			 " between two appends that may be parts of one call. Keep appends "
			 "within 64 buffers and 500 KiB, or lock the file",
			 fs_ino_shown(p->ino));
}

/* ---- storing ---- */

/* No later write overtakes: a caller whose flag was found holds the kernel's lock of the inode,
 * and parts that come at once have the whole file already. */
static int widen(struct mount_pages *p, struct mount_transfer *t)
{
	if (t->range.to == MOUNT_WHOLE_FILE.to)
		return 0;
	mount__transfer_end(p, t);
	t->range = MOUNT_WHOLE_FILE;
	return mount__transfer_begin(p, t);
}

/* A call that has ended early still has the turn. A loop of such calls would never give it up. */
static int end_earlier_call(struct fs_file *f)
{
	return fs_write_how(f, 0, (struct slice){0}, &(struct fs_write_how){.append = true}, NULL);
}

/* The condition on the end only serves the warning. Parallel parts of AIO would fail it. */
static void choose_unseen(const struct mount_pages *p, const struct mount_part *w,
			  struct fs_write_how *how, bool missed_end)
{
	bool is_suspect = !how->append && w->range.from == p->inode->size_max && p->writes == 1;

	if (is_suspect && missed_end)
		warn_of_hidden_append(p);
	how->if_at_end = is_suspect && !missed_end;
}

static void note_stored(struct mount_pages *p, const struct mount_part *w,
			const struct fs_write_how *how, uint64_t end, bool is_known)
{
	if (how->append && follows(p, w) && p->append.last.may_continue &&
	    end - length_of(w) != p->append.last.stored_to)
		warn_of_split_append(p);
	if (is_known && how->append && w->range.from == p->inode->size_max && p->writes == 1 &&
	    ++p->append.at_end == PEAK_APPENDS)
		p->append.size_peak = 0;
	p->append.last.thread = w->thread;
	p->append.last.to = w->range.to;
	p->append.last.stored_to = end;
	p->append.last.flushes = p->flushes;
	p->append.last.is_unchecked = *how->pending || w->range.to < p->inode->size_max;
	p->append.last.may_continue =
		is_known ? how->continues
			 : (how->append || how->if_at_end) && mount__part_may_be_cut(w, IOV_MAX);
}

int mount__append_store(struct mount_pages *p, struct mount_transfer *t, struct fs_file *f,
			const struct mount_part *w, struct fs_write_how *how, uint64_t *end)
{
	bool looks = needs_look(p, w, how), is_known = false;
	uint64_t call_end = p->append.call_end;
	int err = 0;

	CHECK(t->writes && p->writes > 0); /* a look may sleep, so the order must be fixed */
	CHECK(how->pending);
	for (bool missed_end = false;; missed_end = looks = true) {
		if (looks) {
			how->if_at_end = false;
			err = look(p, w, how);
			is_known = !err;
		}
		if (err == ERR_NOT_FOUND)
			choose_unseen(p, w, how, missed_end);
		else if (err)
			break;
		CHECK(how->append ? !how->if_at_end : !how->continues);
		err = how->append ? widen(p, t) : 0;
		if (!err && how->continues && p->append.call_end != call_end)
			err = end_earlier_call(f);
		if (!err)
			err = fs_write_how(f, w->range.from, slice_of(w->bytes, length_of(w)), how, end);
		if (err != ERR_CONDITION || !how->if_at_end)
			break;
		CHECK(!missed_end);
	}
	if (err)
		p->append.last.to = 0;
	else
		note_stored(p, w, how, *end, is_known);
	return err;
}
