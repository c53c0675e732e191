/* Finds the flags and the length of a thread's write call in /proc (APPENDS.md). */
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/mount_append.h"
#include "mount/mount_threads.h"

#define BLOCKED_NS (250 * NS_PER_MS) /* between two checks whether a look blocks */

enum { ARG_FD, ARG_DATA, ARG_COUNT, ARG_FLAGS = 5 };

struct call_look {
	struct mount_job job;
	pid_t thread;
	uint64_t part_bytes;
	int err;
	struct mount_write_call call;
	uint8_t head[MOUNT_HEAD_SIZE];
};

static uint64_t now_ns(const struct mount *mt)
{
	return env_mono_ns(loop_env(mt->loop));
}

bool mount__write_call_of(const struct proc_call *call, struct mount_write_call *out)
{
	long number = call->number;
	bool has_vector = number == SYS_writev || number == SYS_pwritev || number == SYS_pwritev2;

	/* A worker of io_uring shows the registers of its creator, but no stack. */
	if (call->stack == 0 || !(has_vector || number == SYS_write || number == SYS_pwrite64))
		return false;
	*out = (struct mount_write_call){.fd = (int)call->args[ARG_FD],
					 .buffers = has_vector ? call->args[ARG_COUNT] : 1,
					 .vector = has_vector ? call->args[ARG_DATA] : 0,
					 .bytes = has_vector ? 0 : call->args[ARG_COUNT]};
	if (number == SYS_pwritev2)
		out->flag = call->args[ARG_FLAGS] & (RWF_APPEND | RWF_NOAPPEND);
	return true;
}

int mount__write_call_peek(struct mount *mt, const struct mount_part *w, struct mount_write_call *out)
{
	struct proc_call call;
	int err = mount__thread_call(mt, w->thread, MOUNT_SLEEP_NS, &call);

	CHECK(w->thread > 0);
	return err || mount__write_call_of(&call, out) ? err : ERR_NOT_FOUND;
}

/* ---- on a thread ---- */

static uint64_t read_number(pid_t thread, const char *file, const char *label)
{
	struct buf text = BUF_INIT;
	uint64_t number;

	(void)proc_read(thread, file, &text);
	number = proc_number(proc_text(&text), label);
	buf_release(&text);
	return number;
}

static void read_vector(struct call_look *l)
{
	struct iovec vector[IOV_MAX], ours = {vector, sizeof(vector)};
	/* NOLINTNEXTLINE(performance-no-int-to-ptr): an address in another process */
	struct iovec theirs = {(void *)(uintptr_t)l->call.vector, l->call.buffers * sizeof(*vector)};
	ssize_t len = process_vm_readv(l->thread, &ours, 1, &theirs, 1, 0);
	size_t count = len > 0 ? (size_t)len / sizeof(*vector) : 0;

	for (size_t i = 0; i < count; i++)
		l->call.bytes += vector[i].iov_len;
	ours = (struct iovec){l->head, sizeof(l->head)};
	if (l->call.flag && count > 0)
		l->call.has_head = process_vm_readv(l->thread, &ours, 1, vector, count, 0) > 0;
}

static void look_on_thread(struct mount_job *job)
{
	struct call_look *l = container_of(job, struct call_look, job);
	char name[sizeof("fdinfo/-2147483648")];
	struct proc_call call;

	(void)proc_call(l->thread, &call);
	if (!mount__write_call_of(&call, &l->call)) {
		l->err = call.running ? ERR_BUSY : ERR_NOT_FOUND;
		return;
	}
	l->call.serial = read_number(l->thread, "io", "syscw");
	if (l->call.vector)
		read_vector(l);
	snprintf(name, sizeof(name), "fdinfo/%d", l->call.fd);
	if (l->call.flag || l->call.bytes > l->part_bytes)
		l->call.ino = read_number(l->thread, name, "ino");
}

/* A look that blocks may be waiting for this very write: through exec, or through a mapped page. */
static int read_once(struct mount *mt, const struct mount_part *w, uint64_t end_ns,
		     struct mount_write_call *out)
{
	struct call_look *l = mem_must_alloc(sizeof(*l));
	uint64_t len = w->range.to - w->range.from;
	unsigned blocked = 0;
	int err;

	l->thread = w->thread;
	l->part_bytes = len;
	mount__job_start(mt->pools[MOUNT_POOL_PROC], &l->job, look_on_thread);
	while (blocked < 2 && !mount__job_wait(&l->job, BLOCKED_NS) && !fiber_interrupted() &&
	       now_ns(mt) < end_ns)
		blocked = mount__job_state(&l->job) == 'D' ? blocked + 1 : 0;
	err = fiber_interrupted() ? ERR_INTERRUPTED : ERR_NOT_FOUND;
	if (l->job.done)
		err = l->err;
	if (!err) {
		*out = l->call;
		out->has_head &= out->bytes >= len &&
				 memcmp(l->head, w->bytes, u64_min(len, sizeof(l->head))) == 0;
	}
	mount__job_leave(&l->job);
	return err;
}

int mount__write_call_read(struct mount *mt, const struct mount_part *w, struct mount_write_call *out)
{
	uint64_t end_ns = now_ns(mt) + MOUNT_SLEEP_NS, ticks = 0;
	unsigned runs = 0; /* a thread that keeps running does not wait for the answer */

	CHECK(w->thread > 0);
	while (runs < MOUNT_QUICK_LOOKS && now_ns(mt) < end_ns) {
		int err = read_once(mt, w, end_ns, out);

		if (err != ERR_BUSY)
			return err;
		if (fiber_sleep(MOUNT_LOOK_NS) != 0)
			return ERR_INTERRUPTED;
		runs += mount__thread_has_run(mt, w->thread, &ticks);
	}
	return ERR_NOT_FOUND;
}
