/* Finds the flags and the length of a thread's write call in /proc (APPENDS.md). */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/mount_append.h"

#define WRITERS	    64u		      /* threads share a slot if their ids are equal modulo this */
#define QUICK_LOOKS 4u		      /* at a caller that has not gone to sleep yet */
#define PAUSE_NS    (50 * NS_PER_US)  /* between later looks at a caller that still runs */
#define BLOCKED_NS  (250 * NS_PER_MS) /* between two checks whether a look blocks */
#define DEADLINE_NS (10 * NS_PER_S)   /* for a caller or a look that gets no processor */
#define SHARE	    50u /* optional looks may take one part in so many of a thread's time */
#define CREDIT_NS   (100 * NS_PER_MS) /* of that time, whose share they may take in advance */
#define DEBT_NS	    NS_PER_S	      /* at most */
#define PROC_TEXT   256u
#define HEX	    16
#define DECIMAL	    10

/* The words of /proc/TID/syscall behind the number. */
enum { WORD_FD, WORD_DATA, WORD_COUNT, WORD_FLAGS = 5, WORD_STACK, WORDS };

struct mount_writer {
	pid_t thread; /* 0: none */
	int fd;	      /* its /proc/TID/syscall; or -1 */
	uint64_t paid_ns; /* when the budget is full again */
};

struct call_look {
	struct mount_job job;
	pid_t thread;
	int err;
	struct mount_write_call call;
	uint8_t head[MOUNT_HEAD_SIZE];
};

static uint64_t now_ns(const struct mount *mt)
{
	return env_mono_ns(loop_env(mt->loop));
}

static int open_of(pid_t thread, const char *name)
{
	char path[PROC_TEXT];

	snprintf(path, sizeof(path), "/proc/%d/task/%d/%s", thread, thread, name);
	return open(path, O_RDONLY | O_CLOEXEC);
}

/* ERR_BUSY: the thread runs. */
static int parse(char *text, struct mount_write_call *out)
{
	long number = strtol(text, &text, DECIMAL);
	bool has_vector = number == SYS_writev || number == SYS_pwritev || number == SYS_pwritev2;
	uint64_t words[WORDS];

	if (strcmp(text, "running\n") == 0)
		return ERR_BUSY;
	for (unsigned i = 0; i < WORDS; i++)
		words[i] = strtoull(text, &text, HEX);
	/* A worker of io_uring shows the registers of its creator, but no stack. */
	if (words[WORD_STACK] == 0 || !(has_vector || number == SYS_write || number == SYS_pwrite64))
		return ERR_NOT_FOUND;
	*out = (struct mount_write_call){.fd = (int)words[WORD_FD],
					 .buffers = has_vector ? words[WORD_COUNT] : 1,
					 .vector = has_vector ? words[WORD_DATA] : 0,
					 .bytes = has_vector ? 0 : words[WORD_COUNT]};
	if (number == SYS_pwritev2)
		out->flag = words[WORD_FLAGS] & (RWF_APPEND | RWF_NOAPPEND);
	return 0;
}

/* ---- on the loop ---- */

static struct mount_writer *slot_of(struct mount *mt, pid_t thread)
{
	if (!mt->writers)
		mt->writers = mem_must_alloc(WRITERS * sizeof(*mt->writers));
	return &mt->writers[(unsigned)thread % WRITERS];
}

static void close_slot(const struct mount_writer *s)
{
	if (s->thread && s->fd >= 0)
		close(s->fd);
}

/* An open file that fails may be that of an earlier thread with this id. */
static int peek_once(struct mount_writer *s, pid_t thread, struct mount_write_call *out)
{
	char text[PROC_TEXT] = "";

	if (s->thread == thread && s->fd >= 0 &&
	    (pread(s->fd, text, sizeof(text) - 1, 0) > 0 || errno == EPERM))
		return parse(text, out);
	close_slot(s);
	s->thread = thread;
	s->fd = open_of(thread, "syscall");
	if (s->fd < 0 || pread(s->fd, text, sizeof(text) - 1, 0) < 0)
		return ERR_NOT_FOUND;
	return parse(text, out);
}

int mount__write_call_peek(struct mount *mt, const struct mount_part *w, struct mount_write_call *out)
{
	uint64_t end_ns = now_ns(mt) + DEADLINE_NS;

	CHECK(w->thread > 0);
	for (unsigned i = 0; i <= QUICK_LOOKS || now_ns(mt) < end_ns; i++) {
		int err = peek_once(slot_of(mt, w->thread), w->thread, out);

		if (err != ERR_BUSY)
			return err;
		if (i >= QUICK_LOOKS && fiber_sleep(PAUSE_NS) != 0)
			return ERR_INTERRUPTED;
	}
	return ERR_NOT_FOUND;
}

bool mount__write_call_affords(struct mount *mt, pid_t thread)
{
	return slot_of(mt, thread)->paid_ns <= now_ns(mt) + CREDIT_NS;
}

void mount__write_call_pay(struct mount *mt, pid_t thread, uint64_t began_ns)
{
	struct mount_writer *s = slot_of(mt, thread);
	uint64_t at_ns = now_ns(mt), price_ns = (at_ns - began_ns) * SHARE;

	s->paid_ns = u64_min(u64_max(s->paid_ns, began_ns) + price_ns, at_ns + DEBT_NS);
}

void mount__write_call_release(struct mount *mt)
{
	for (unsigned i = 0; mt->writers && i < WRITERS; i++)
		close_slot(&mt->writers[i]);
	mem_free(mt->writers);
	mt->writers = NULL;
}

/* ---- on a thread ---- */

static char *text_of(pid_t thread, const char *name, char text[PROC_TEXT])
{
	int fd = open_of(thread, name);
	ssize_t len = fd < 0 ? 0 : read(fd, text, PROC_TEXT - 1);

	if (fd >= 0)
		close(fd);
	text[len > 0 ? len : 0] = '\0';
	return text;
}

static uint64_t number_after(const char *text, const char *label)
{
	const char *at = strstr(text, label);

	return at ? strtoull(at + strlen(label), NULL, DECIMAL) : 0;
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
	char text[PROC_TEXT], name[sizeof("fdinfo/-2147483648")];

	l->err = parse(text_of(l->thread, "syscall", text), &l->call);
	if (l->err)
		return;
	l->call.serial = number_after(text_of(l->thread, "io", text), "syscw:");
	if (l->call.vector)
		read_vector(l);
	snprintf(name, sizeof(name), "fdinfo/%d", l->call.fd);
	if (l->call.flag)
		l->call.ino = number_after(text_of(l->thread, name, text), "\nino:");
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
	uint64_t end_ns = now_ns(mt) + DEADLINE_NS, ticks = 0;
	unsigned runs = 0; /* a thread that keeps running does not wait for the answer */

	CHECK(w->thread > 0);
	while (runs < QUICK_LOOKS && now_ns(mt) < end_ns) {
		int err = read_once(mt, w, end_ns, out);

		if (err != ERR_BUSY)
			return err;
		if (fiber_sleep(PAUSE_NS) != 0)
			return ERR_INTERRUPTED;
		runs += mount__thread_has_run(mt, w->thread, &ticks);
	}
	return ERR_NOT_FOUND;
}
