/* Appends that the kernel hides or splits (README.md, "Appends"). WRITE tells neither the flags nor
 * the length of its system call, so the mount looks at the waiting caller. */
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/pages/mount_pages.h"

#ifndef RWF_NOAPPEND
#define RWF_NOAPPEND 0x20 /* from Linux 6.9 on */
#endif

#define VECTOR_NS    NS_PER_S /* the vector may lie in a page that waits for this write */
#define WARN_EVERY_S 600u
#define HEAD_SIZE    4096u

enum { ARG_VECTOR = 1, ARG_COUNT = 2, ARG_FLAGS = 5 };

struct vector_read {
	struct mount_job job;
	pid_t thread;
	struct iovec theirs;
	uint64_t bytes;
	uint8_t head[HEAD_SIZE];
};

static void sum_on_thread(struct mount_job *job)
{
	struct vector_read *r = container_of(job, struct vector_read, job);
	struct iovec vector[IOV_MAX], ours = {vector, sizeof(vector)};
	ssize_t len = process_vm_readv(r->thread, &ours, 1, &r->theirs, 1, 0);

	for (ssize_t i = 0; i < len / (ssize_t)sizeof(*vector); i++)
		r->bytes += vector[i].iov_len;
	ours = (struct iovec){r->head, sizeof(r->head)};
	if (len > 0)
		(void)process_vm_readv(r->thread, &ours, 1, vector, (size_t)len / sizeof(*vector), 0);
}

/* 0: unknown; or @first is not NULL, and the vector does not begin as that part does. */
static uint64_t vector_bytes(struct mount *mt, pid_t thread, const struct mount_syscall *call,
			     const struct mount_part *first)
{
	struct vector_read *r = mem_must_alloc(sizeof(*r));
	uint64_t bytes;

	r->thread = thread;
	/* NOLINTNEXTLINE(performance-no-int-to-ptr): an address in another process */
	r->theirs.iov_base = (void *)(uintptr_t)call->args[ARG_VECTOR];
	r->theirs.iov_len = call->args[ARG_COUNT] * sizeof(struct iovec);
	mount__job_start(mt->pools[MOUNT_POOL_PROC], &r->job, sum_on_thread);
	bytes = mount__job_wait(&r->job, VECTOR_NS) ? r->bytes : 0;
	if (bytes > 0 && first &&
	    memcmp(r->head, first->bytes, u64_min(first->range.to - first->range.from, HEAD_SIZE)) != 0)
		bytes = 0;
	mount__job_leave(&r->job);
	return bytes;
}

/* A direct request ends when it has WRITE_SIZE_MAX of whole pages, and each of the call's @buffers
 * can waste two. A buffered one can end behind any page. */
static bool may_be_cut(const struct mount_part *w, uint64_t buffers)
{
	uint64_t page = (uint64_t)getpagesize(), len = w->range.to - w->range.from;

	if (w->buffered)
		return w->range.to % page == 0 || len == WRITE_SIZE_MAX;
	return u64_min(len, len / page + 2 * buffers) >= WRITE_SIZE_MAX / page;
}

static bool has_vector(const struct mount_syscall *call)
{
	return call->number == SYS_writev || call->number == SYS_pwritev || call->number == SYS_pwritev2;
}

static bool is_write(const struct mount_syscall *call)
{
	return has_vector(call) || call->number == SYS_write || call->number == SYS_pwrite64;
}

static bool continues(struct mount_pages *p, const struct mount_part *w,
		      const struct mount_syscall *call)
{
	uint64_t bytes = call->args[ARG_COUNT], calls;

	if (!may_be_cut(w, has_vector(call) ? call->args[ARG_COUNT] : 1))
		return false;
	calls = mount__thread_calls(p->mount, w->thread);
	if (p->append.thread == w->thread && p->append.calls == calls)
		return w->range.to < p->append.call_end;
	if (has_vector(call))
		bytes = vector_bytes(p->mount, w->thread, call, NULL);
	p->append.thread = w->thread;
	p->append.calls = calls;
	p->append.call_end = w->range.from + bytes;
	return w->range.to < p->append.call_end;
}

static void warn_of_hidden_append(const struct mount_pages *p)
{
	static struct logger_limit limit;

	logger_write_limited(&limit, WARN_EVERY_S, LOG_WARN_,
			     "a program writes at the old end of inode %" PRIu64
			     ", whose size another mount has changed. If it uses RWF_APPEND, "
			     "it overwrites data: open the file with O_APPEND",
			     fs_ino_shown(p->ino));
}

static bool has_flag(const struct mount_syscall *call)
{
	return call->number == SYS_pwritev2 && call->args[ARG_FLAGS] & (RWF_APPEND | RWF_NOAPPEND);
}

/* The caller of AIO waits only for a direct write that extends the file. After another one it may
 * be in a later call, whose flag must not count. */
static int find_call(struct mount_pages *p, const struct mount_part *w, struct mount_syscall *call)
{
	bool waits = w->buffered || w->flags & O_APPEND || w->range.to > p->inode->size_max;
	bool is_later_part = w->range.from > 0 && w->range.from == p->append.part_end;
	int err;

	if (!waits && p->append.has_seen_other)
		return ERR_NOT_FOUND;
	err = mount__thread_syscall(p->mount, w->thread, call);
	if (!err && !is_write(call))
		err = ERR_NOT_FOUND;
	if (!err && !waits && has_flag(call) && !is_later_part &&
	    vector_bytes(p->mount, w->thread, call, w) < w->range.to - w->range.from)
		err = ERR_NOT_FOUND;
	p->append.has_seen_other |= err == ERR_NOT_FOUND;
	return err;
}

int mount__append_ask(struct mount_pages *p, const struct mount_part *w, struct fs_write_how *how)
{
	bool missed_end = how->if_at_end;
	struct mount_syscall call = {0};
	int err = find_call(p, w, &call);

	if (err == ERR_INTERRUPTED)
		return err;
	if (err) {
		bool at_end = !how->append && w->range.from == p->inode->size_max;

		if (at_end && missed_end && !(w->flags & O_DIRECT))
			warn_of_hidden_append(p);
		how->if_at_end = at_end && !missed_end;
		return 0;
	}
	if (has_flag(&call)) {
		how->append = call.args[ARG_FLAGS] & RWF_APPEND;
		p->append.has_seen_flag = true;
	}
	how->if_at_end = false;
	how->continues = how->append && continues(p, w, &call);
	return 0;
}

int mount__append_choose(struct mount_pages *p, const struct mount_part *w, struct fs_write_how *how)
{
	bool follows = w->range.from > 0 && w->range.from == p->append.last_end &&
		       p->flushes == p->append.flushes;

	p->append.flushes = p->flushes;
	if (!how->append && (w->range.from < p->append.least_end || mount__pages_in_view(p)))
		return 0;
	if (p->append.has_seen_flag)
		return mount__append_ask(p, w, how);
	if (how->append && w->range.from == p->inode->size_max && !may_be_cut(w, IOV_MAX))
		return 0;
	how->if_at_end = !how->append && (follows || fs_is_claimed(p->fs, p->ino));
	return how->if_at_end ? 0 : mount__append_ask(p, w, how);
}

void mount__append_done(struct mount_pages *p, const struct mount_part *w,
			const struct fs_write_how *how, int err)
{
	/* A write that stays pending meets no condition, so it may follow only pending data. */
	bool leads = !err && (*how->pending || !p->mount->cfg->options->cache_close);

	p->append.last_end = leads ? w->range.to : 0;
	p->append.part_end = !err && (how->continues || how->if_at_end) ? w->range.to : 0;
	if (err || !how->continues)
		p->append.thread = 0;
	if (!how->append && !how->if_at_end) /* else the same call may go on below that size */
		p->append.least_end = u64_max(p->append.least_end, p->inode->size_min);
}
