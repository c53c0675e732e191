/* A process with keys is undumpable: nobody may trace it, and /proc hides its registers even from
 * itself. So each thread gets a signal, and notes its own stack. */
#include "observe/recording/stacks.h"

#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/msg.h"
#include "base/proc.h"
#include "base/stack_signal.h"
#include "observe/recording/unwind.h"

#define THREADS_MAX 128u
#define ZFS_MAGIC   0x2fc12fc1

/*  FREE --ask--> the thread's id --on_signal--> WRITING --on_signal--> DONE --print_thread--> FREE */
enum { FREE = 0, WRITING = -1, DONE = -2 };

static struct slot {
	atomic_int state;
	int count;
	void *frames[UNWIND_FRAMES_MAX];
	char title[128];
} slots[THREADS_MAX];

bool stacks_endanger(const char *dir)
{
	static const uint32_t safe[] = {EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC, ZFS_MAGIC,
					F2FS_SUPER_MAGIC, TMPFS_MAGIC, OVERLAYFS_SUPER_MAGIC};
	struct statfs s;

	if (statfs(dir, &s) != 0)
		return true;
	for (size_t i = 0; i < sizeof(safe) / sizeof(safe[0]); i++)
		if ((uint32_t)s.f_type == safe[i])
			return false;
	return true;
}

/* ---- asking ---- */

static void on_signal(int signum, siginfo_t *info, void *context)
{
	int saved = errno, self = gettid();

	(void)signum;
	(void)info;
	for (struct slot *s = slots; s < slots + THREADS_MAX; s++) {
		int asked = self;

		if (!atomic_compare_exchange_strong(&s->state, &asked, WRITING))
			continue;
		s->count = unwind(context, s->frames);
		atomic_store(&s->state, DONE);
		break;
	}
	errno = saved;
}

static bool catch_signal(void)
{
	struct sigaction act = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART};

	unwind_prepare();
	sigemptyset(&act.sa_mask);
	return sigaction(STACK_SIGNAL, &act, NULL) == 0;
}

static void read_proc(int thread, const char *file, char *out, size_t size)
{
	char path[64];
	ssize_t len = 0;
	int fd;

	snprintf(path, sizeof(path), "/proc/self/task/%d/%s", thread, file);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		len = read(fd, out, size - 1);
		close(fd);
	}
	out[len > 0 ? len : 0] = '\0';
}

static void ask(struct slot *s, int thread, bool signals)
{
	char text[512], channel[64];
	struct proc_stat stat;
	bool waits;

	read_proc(thread, "stat", text, sizeof(text));
	read_proc(thread, "wchan", channel, sizeof(channel));
	if (!proc_parse_stat(text, &stat))
		stat = (struct proc_stat){.name = "?", .state = '?'};
	waits = strlen(channel) > 1;
	snprintf(s->title, sizeof(s->title), "thread %d %s, state %c%s%s\n", thread, stat.name,
		 stat.state, waits ? " in " : "", waits ? channel : "");
	s->count = 0;
	atomic_store(&s->state, signals ? thread : DONE);
	if (signals && tgkill(getpid(), thread, STACK_SIGNAL) != 0)
		(void)atomic_compare_exchange_strong(&s->state, &thread, DONE);
}

static void ask_all(DIR *threads, bool signals)
{
	for (struct slot *s = slots; s < slots + THREADS_MAX; s++) {
		int thread = atomic_load(&s->state);

		if (thread > 0) /* it has not answered the last question */
			(void)atomic_compare_exchange_strong(&s->state, &thread, FREE);
	}
	for (struct slot *s = slots; s < slots + THREADS_MAX; s++) {
		while (atomic_load(&s->state) == FREE) {
			const struct dirent *e = readdir(threads);
			int thread;

			if (!e)
				return;
			thread = (int)strtol(e->d_name, NULL, 10);
			if (thread > 0 && thread != gettid())
				ask(s, thread, signals);
		}
	}
}

static bool all_have_answered(void)
{
	for (struct slot *s = slots; s < slots + THREADS_MAX; s++) {
		int state = atomic_load(&s->state);

		if (state != FREE && state != DONE)
			return false;
	}
	return true;
}

/* ---- printing ---- */

/* Offsets, not addresses: they fit the file on disk, and keep the layout of memory secret. */
static bool print_frame(const char *pc, struct buf *out)
{
	Dl_info own, at;
	struct msg line;
	size_t offset;

	if (!dladdr(pc, &at) || !dladdr(slots, &own))
		return false;
	offset = (size_t)(pc - (const char *)at.dli_fbase);
	if (at.dli_fbase == own.dli_fbase)
		msg_set(&line, 0, STACKS_OWN_FRAME "%zx\n", offset);
	else
		msg_set(&line, 0, "    %.64s+0x%zx%s%.120s\n", basename(at.dli_fname), offset,
			at.dli_sname ? " " : "", at.dli_sname ? at.dli_sname : "");
	buf_add_slice(out, slice_str(line.text));
	return true;
}

static void print_thread(struct slot *s, struct buf *out)
{
	buf_add_slice(out, slice_str(s->title));
	if (atomic_load(&s->state) != DONE) {
		buf_add_slice(out, slice_str("    (no answer yet)\n"));
		return;
	}
	for (int i = 0; i < s->count && s->frames[i]; i++)
		if (!print_frame((const char *)s->frames[i] - (i > 0), out)) /* inside the call */
			break;
	atomic_store(&s->state, FREE);
}

void stacks_take(bool signals, unsigned wait_ms, struct buf *out)
{
	DIR *threads = opendir("/proc/self/task");

	if (!threads) {
		buf_add_slice(out, slice_str("(cannot open /proc/self/task)\n"));
		return;
	}
	ask_all(threads, signals && catch_signal());
	closedir(threads);
	for (unsigned ms = 0; ms < wait_ms && !all_have_answered(); ms++)
		usleep(1000);
	for (struct slot *s = slots; s < slots + THREADS_MAX; s++)
		if (atomic_load(&s->state) != FREE)
			print_thread(s, out);
}

void stacks_take_late(struct buf *out)
{
	for (struct slot *s = slots; s < slots + THREADS_MAX; s++)
		if (atomic_load(&s->state) == DONE)
			print_thread(s, out);
}
