#include "mount/mount_threads.h"

#include <errno.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"

#define SLOTS	  64u /* threads share a slot if their ids are equal modulo this */
#define SHARE	  50u /* optional looks may take one part in so many of a thread's time */
#define CREDIT_NS (100 * NS_PER_MS) /* of that time, whose share they may take in advance */
#define DEBT_NS	  NS_PER_S	    /* at most */
#define TEXT_SIZE 256u

enum thread_file { FILE_CALL, FILE_IO, FILE_COUNT };

struct mount_thread {
	struct {
		pid_t thread; /* 0: none */
		int fd;
	} files[FILE_COUNT];
	uint64_t paid_ns; /* when the budget is full again */
};

static uint64_t now_ns(const struct mount *mt)
{
	return env_mono_ns(loop_env(mt->loop));
}

static struct mount_thread *slot_of(struct mount *mt, pid_t thread)
{
	if (!mt->threads)
		mt->threads = mem_must_alloc(SLOTS * sizeof(*mt->threads));
	return &mt->threads[(unsigned)thread % SLOTS];
}

static void close_file(struct mount_thread *t, unsigned file)
{
	if (t->files[file].thread)
		close(t->files[file].fd);
	t->files[file].thread = 0;
}

/* An open file that fails may be that of an earlier thread with this id. */
static const char *read_file(struct mount *mt, pid_t thread, enum thread_file file,
			     char text[TEXT_SIZE])
{
	struct mount_thread *t = slot_of(mt, thread);

	if (thread <= 0)
		return "";
	if (t->files[file].thread == thread &&
	    (proc_reread(t->files[file].fd, text, TEXT_SIZE) || errno == EPERM))
		return text;
	close_file(t, file);
	t->files[file].fd = proc_open(thread, file == FILE_CALL ? "syscall" : "io");
	if (t->files[file].fd < 0)
		return "";
	t->files[file].thread = thread;
	(void)proc_reread(t->files[file].fd, text, TEXT_SIZE);
	return text;
}

int mount__thread_call(struct mount *mt, pid_t thread, uint64_t wait_ns, struct proc_call *out)
{
	uint64_t end_ns = now_ns(mt) + wait_ns;
	char text[TEXT_SIZE];

	for (unsigned i = 1; proc_may_trace(); i++) {
		if (!proc_parse_call(read_file(mt, thread, FILE_CALL, text), out))
			break;
		if (!out->running)
			return 0;
		if (i > MOUNT_QUICK_LOOKS && now_ns(mt) >= end_ns)
			break;
		if (i >= MOUNT_QUICK_LOOKS && fiber_sleep(MOUNT_LOOK_NS) != 0)
			return ERR_INTERRUPTED;
	}
	return ERR_NOT_FOUND;
}

uint64_t mount__calls_in(const char *text)
{
	return *text ? proc_number(text, "syscr") + proc_number(text, "syscw") + 1 : 0;
}

uint64_t mount__thread_calls(struct mount *mt, pid_t thread)
{
	char text[TEXT_SIZE];

	return mount__calls_in(read_file(mt, thread, FILE_IO, text));
}

bool mount__thread_affords(struct mount *mt, pid_t thread)
{
	return slot_of(mt, thread)->paid_ns <= now_ns(mt) + CREDIT_NS;
}

void mount__thread_pay(struct mount *mt, pid_t thread, uint64_t began_ns)
{
	struct mount_thread *t = slot_of(mt, thread);
	uint64_t at_ns = now_ns(mt), price_ns = (at_ns - began_ns) * SHARE;

	t->paid_ns = u64_min(u64_max(t->paid_ns, began_ns) + price_ns, at_ns + DEBT_NS);
}

void mount__threads_release(struct mount *mt)
{
	for (unsigned i = 0; mt->threads && i < SLOTS; i++)
		for (unsigned file = 0; file < FILE_COUNT; file++)
			close_file(&mt->threads[i], file);
	mem_free(mt->threads);
	mt->threads = NULL;
}
