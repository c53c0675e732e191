/* The threads whose system call must get on before a file's size rises (PAGES.md, rule 2).
 *
 * A read takes a page, and looks at the size after that, without sleeping in between. If it holds the
 * dropped last page, a larger size would show it the padding as data. Likewise, a thread sets the
 * size of its answer to SETATTR before it sleeps.
 *
 * The kernel does not report the end of a call, but /proc counts each thread's finished reads and
 * writes. The mount notes that count while the thread waits for its answer. A thread with another
 * count has left the call, and nobody waits for it.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/mount_saved.h"

#define PAUSE_NS     50000  /* between two looks at a thread */
#define BLOCKED_NS   (2 * NS_PER_MS) /* between two checks whether a look blocks */
#define EXEC_CHECKS  50u    /* of those in a row outlast a wait for memory or a descriptor */
#define LOOKS_MAX    10000u /* then a thread counts as stuck elsewhere */
#define TICKS_ENOUGH 2u	    /* of CPU time: the thread has run for a whole one */
#define CALL_LOOKS   4u	    /* at a caller that has not gone to sleep yet */
#define CALL_SHARE   50u    /* those looks may take one part in so many of a thread's time */
#define CREDIT_NS    (100 * NS_PER_MS) /* of that time, whose share they may take in advance */
#define SWEEP_MIN    64u    /* threads; the list grows with those that are still inside their call */

struct mount_thread {
	pid_t id;
	bool sets;	/* the size; else it reads */
	bool left;	/* its call is over */
	uint64_t note;	/* mount_pages.notes */
	uint64_t calls; /* finished reads and writes at the answer, plus 1; 0: unknown */
	uint64_t ticks; /* of a thread that sets: its CPU time at the answer, plus 1; 0: unknown */
};

struct thread_times {
	unsigned long user, system; /* in ticks */
};

struct thread_wait {
	struct mount_job job;
	unsigned looks;
	size_t count;
	_Atomic size_t at; /* the job has finished with the threads before this one */
	struct mount_thread threads[];
};

/* ---- /proc ---- */

static int open_proc(pid_t thread, const char *name)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/task/%d/%s", thread, thread, name);
	return open(path, O_RDONLY | O_CLOEXEC);
}

/* Plus 1; 0: unknown. */
static uint64_t read_calls(int io_fd)
{
	char text[256];
	ssize_t len = io_fd < 0 ? 0 : pread(io_fd, text, sizeof(text) - 1, 0);
	const char *reads, *writes;

	text[len > 0 ? len : 0] = '\0';
	reads = strstr(text, "syscr:");
	writes = strstr(text, "syscw:");
	return reads && writes ? strtoull(reads + 6, NULL, 10) + strtoull(writes + 6, NULL, 10) + 1 : 0;
}

static void close_files(struct mount_io_file *f)
{
	if (f->thread && f->fd >= 0)
		close(f->fd);
	if (f->thread && f->call_fd >= 0)
		close(f->call_fd);
	f->thread = 0;
}

/* Each read from pages comes here, so the files of recent threads stay open. */
static struct mount_io_file *files_of(struct mount *mt, pid_t thread)
{
	struct mount_io_file *f = &mt->pages.io_files[(unsigned)thread % MOUNT_IO_FILES];

	if (f->thread != thread) {
		close_files(f);
		*f = (struct mount_io_file){.thread = thread,
					    .fd = open_proc(thread, "io"),
					    .call_fd = open_proc(thread, "syscall")};
	}
	return f;
}

static uint64_t calls_at_answer(struct mount *mt, pid_t thread)
{
	struct mount_io_file *f = files_of(mt, thread);
	uint64_t calls = read_calls(f->fd);

	if (calls)
		return calls;
	if (f->fd < 0)
		f->fd = open_proc(thread, "io");
	else
		close_files(f); /* they may be those of an earlier thread with this id */
	return read_calls(files_of(mt, thread)->fd);
}

/* Returns the state of proc(5); 0 if the thread is gone. */
static char read_state(pid_t thread, struct thread_times *t)
{
	char text[512], state;
	int fd = open_proc(thread, "stat");
	const char *rest;
	ssize_t len;

	if (fd < 0)
		return 0;
	len = read(fd, text, sizeof(text) - 1);
	close(fd);
	text[len > 0 ? len : 0] = '\0';
	rest = strrchr(text, ')');
	/* NOLINTNEXTLINE(cert-err34-c): the kernel wrote these numbers */
	if (!rest || sscanf(rest, ") %c %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %lu %lu", &state,
			    &t->user, &t->system) != 3)
		return 0;
	return state;
}

static bool is_in_lseek(struct mount *mt, pid_t thread)
{
	char text[16] = "";

	for (unsigned i = 1; pread(files_of(mt, thread)->call_fd, text, sizeof(text) - 1, 0) > 0;
	     i++)
		if (i == CALL_LOOKS || strncmp(text, "running", 7) != 0 ||
		    fiber_sleep(PAUSE_NS) != 0)
			break;
	return strtol(text, NULL, 10) == SYS_lseek;
}

/* lseek sends the same GETATTR as read, and is not counted. A look slows the request down, so
 * looks have a budget, unless the file is open with O_WRONLY. */
bool mount__thread_seeks(struct mount_pages *p, pid_t thread)
{
	struct env *env = loop_env(p->mount->loop);
	struct mount_io_file *f;
	uint64_t began_ns;
	bool seeks;

	if (thread == 0)
		return false;
	if (p->opens > p->readers)
		return is_in_lseek(p->mount, thread);
	f = files_of(p->mount, thread);
	began_ns = env_mono_ns(env);
	if (f->paid_ns > began_ns + CREDIT_NS)
		return false;
	seeks = is_in_lseek(p->mount, thread);
	f->paid_ns = u64_max(f->paid_ns, began_ns) + (env_mono_ns(env) - began_ns) * CALL_SHARE;
	return seeks;
}

char mount__job_state(const struct mount_job *job)
{
	if (!job->mount->own_proc)
		return 0;
	return read_state(job->thread, &(struct thread_times){0});
}

/* ---- on a thread ---- */

/* Some calls are not counted, such as chmod and those of io_uring. Their thread has got on if it
 * sleeps or has used CPU time. True: its call has ended; else a read may take another page. */
static bool wait_for(const struct mount_thread *t, int io_fd, unsigned looks)
{
	struct thread_times first = {0}, now = {0};
	uint64_t since = t->ticks;

	for (unsigned i = 0; i < looks; i++) {
		char state;

		if (i > 0)
			(void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
		if (t->calls && read_calls(io_fd) > t->calls)
			return true;
		state = read_state(t->id, &now);
		if (i == 0)
			first = now;
		if (state == 0 || now.user != first.user)
			return true;
		if (since == 0)
			since = now.user + now.system + 1;
		if (state != 'R' || now.user + now.system + 1 >= since + TICKS_ENOUGH)
			return t->sets;
	}
	return t->sets && looks == LOOKS_MAX;
}

static void wait_for_all(struct mount_job *job)
{
	struct thread_wait *w = container_of(job, struct thread_wait, job);

	for (; w->at < w->count; w->at++) {
		struct mount_thread *t = &w->threads[w->at];
		int io_fd = t->calls ? open_proc(t->id, "io") : -1;

		t->left = wait_for(t, io_fd, w->looks);
		if (io_fd >= 0)
			close(io_fd);
	}
}

/* ---- one look ---- */

struct thread_look {
	struct mount_job job;
	pid_t thread;
	uint64_t ticks; /* its CPU time at the first look, plus 1 */
	bool has_run;
};

static void look_once(struct mount_job *job)
{
	struct thread_look *l = container_of(job, struct thread_look, job);
	struct thread_times now = {0};
	char state;

	errno = 0;
	state = read_state(l->thread, &now);
	if (state == 0 && (errno == EMFILE || errno == ENFILE || errno == ENOMEM))
		return;
	if (l->ticks == 0)
		l->ticks = now.user + now.system + 1;
	l->has_run = state != 'R' || now.user + now.system + 1 >= l->ticks + TICKS_ENOUGH;
}

/* A look that blocks has met a process in exec; see look_at. */
bool mount__thread_has_run(struct mount *mt, pid_t thread, uint64_t *ticks)
{
	struct thread_look *l = mem_must_alloc(sizeof(*l));
	unsigned blocked = 0;
	bool has_run;

	l->thread = thread;
	l->ticks = *ticks;
	mount__job_start(mt->pools[MOUNT_POOL_WRITES], &l->job, look_once);
	while (blocked < EXEC_CHECKS && !mount__job_wait(&l->job, BLOCKED_NS) && !fiber_interrupted())
		blocked = mount__job_state(&l->job) == 'D' ? blocked + 1 : 0;
	has_run = l->job.done ? l->has_run : blocked == EXEC_CHECKS;
	if (l->job.done)
		*ticks = l->ticks;
	mount__job_leave(&l->job);
	return has_run;
}

/* ---- the list ---- */

static struct mount_thread *list_of(const struct mount_pages *p, size_t *count)
{
	*count = p->threads.len / sizeof(struct mount_thread);
	return (void *)p->threads.data;
}

/* Unless @note is 0, a thread that has asked again since then stays. */
static void forget(struct mount_pages *p, pid_t thread, uint64_t note)
{
	size_t count;
	struct mount_thread *all = list_of(p, &count);

	for (size_t i = 0; i < count; i++) {
		if (all[i].id != thread || (note && all[i].note != note))
			continue;
		all[i] = all[count - 1];
		buf_resize(&p->threads, (count - 1) * sizeof(*all));
		return;
	}
}

static bool is_long(const struct mount_pages *p)
{
	return p->threads.len >= 2 * p->threads_swept + SWEEP_MIN * sizeof(struct mount_thread);
}

void mount__threads_note(struct mount_pages *p, pid_t thread, bool sets)
{
	struct mount_thread t = {.id = thread, .sets = sets, .note = ++p->notes};
	struct thread_times times;

	if (thread == 0)
		return;
	if (p->readers > 0)
		t.calls = calls_at_answer(p->mount, thread);
	if (p->readers > 0 && sets && read_state(thread, &times) != 0)
		t.ticks = times.user + times.system + 1;
	forget(p, thread, 0);
	buf_add(&p->threads, &t, sizeof(t));
	buf_must(&p->threads);
	if (is_long(p) && p->asked == p->done)
		(void)mount__refresh_ask(p); /* which sweeps */
}

/* A look into /proc blocks while the process is in exec, which closes files and may thereby wait
 * for our caller. Such a thread has left its call. Returns how many of @threads are dealt with. */
static size_t look_at(struct mount_pages *p, const struct mount_thread *threads, size_t count,
		      unsigned looks)
{
	struct thread_wait *w = mem_must_alloc(sizeof(*w) + count * sizeof(*threads));
	size_t at = 0, blocked = SIZE_MAX;

	w->looks = looks;
	w->count = count;
	memcpy(w->threads, threads, count * sizeof(*threads));
	mount__job_start(p->mount->pools[MOUNT_POOL_WRITES], &w->job, wait_for_all);
	while (at < count && !fiber_interrupted()) {
		bool blocks =
			!mount__job_wait(&w->job, BLOCKED_NS) && mount__job_state(&w->job) == 'D';

		at = w->at;
		if (blocks && at == blocked)
			break;
		blocked = blocks ? at : SIZE_MAX;
	}
	for (size_t i = 0; i <= at && i < count; i++)
		if (i < at ? w->threads[i].left : i == blocked)
			forget(p, threads[i].id, threads[i].note);
	mount__job_leave(&w->job);
	return at + 1;
}

static void look_at_all(struct mount_pages *p, unsigned looks)
{
	size_t count;
	struct mount_thread *all = list_of(p, &count);

	if (count == 0)
		return;
	all = mem_must_dup(all, p->threads.len);
	for (size_t at = 0; at < count && !fiber_interrupted();)
		at += look_at(p, all + at, count - at, looks);
	mem_free(all);
	p->threads_swept = p->threads.len;
}

void mount__thread_wait(struct mount_pages *p, pid_t thread)
{
	const struct mount_thread t = {.id = thread, .note = ++p->notes};

	if (thread > 0 && p->mount->own_proc)
		(void)look_at(p, &t, 1, LOOKS_MAX);
}

void mount__threads_wait(struct mount_pages *p, pid_t caller)
{
	forget(p, caller, 0);
	look_at_all(p, LOOKS_MAX);
}

void mount__threads_sweep(struct mount_pages *p)
{
	if (is_long(p))
		look_at_all(p, 1);
}

void mount__threads_carry(struct carrier *c, struct mount_pages *p)
{
	struct mount_thread *all;
	size_t count = carry_count(c, p->threads.len / sizeof(*all));

	buf_resize(&p->threads, count * sizeof(*all));
	(void)carry_check(c, buf_ok(&p->threads));
	all = list_of(p, &count);
	for (size_t i = 0; i < count; i++) {
		all[i].note = ++p->notes;
		carry_int(c, &all[i].id);
		carry_bool(c, &all[i].sets);
		carry_u64(c, &all[i].calls);
		carry_u64(c, &all[i].ticks);
	}
}

void mount__threads_release(struct mount *mt)
{
	for (unsigned i = 0; i < MOUNT_IO_FILES; i++)
		close_files(&mt->pages.io_files[i]);
}
