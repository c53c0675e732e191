/* attrrace SECONDS DIR SAME_DIR: changes inodes through DIR, and looks at them through SAME_DIR,
 * which may be on another mount. The looks use O_PATH descriptors, so no LOOKUP refreshes what the
 * kernel keeps. A second thread keeps GETATTRs in flight, whose answers a change can overtake.
 *
 * In the first round, each change waits until the kernel keeps the attributes.
 *
 * Exit 1, with a line, if fstat differs from a look that forces the kernel to ask. Also if the kernel
 * takes new attributes with a timeout or during one, because a parallel fstat could get the old.
 *
 * attrrace stall DIR SAME_DIR: see stall(). Exit 3 if the scheduler has spoilt the attempt. */
#include <err.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#define MUST(call) must((int)(call), #call)
#define STEP(call) (prepare(), MUST(call), compare(#call))

enum { INODES = 3, TIMEOUT_MS = 20, SETTLE_MS = 90, PATIENCE_MS = 60000 };
static const char *const names[INODES] = {".", "file", "dir"};
static int looks[INODES];
static unsigned long changes;
static bool patient;
static double start_ms;		    /* of this step; timeouts ran then, if it is patient */
static struct statx before[INODES]; /* what the kernel had then */

static int must(int result, const char *call)
{
	if (result < 0)
		err(2, "%s", call);
	return result;
}

static void look(int fd, int how, char text[256])
{
	struct statx s;

	MUST(statx(fd, "", AT_EMPTY_PATH | how, STATX_BASIC_STATS, &s));
	snprintf(text, 256, "mode %o uid %u links %u size %llu blocks %llu mtime %u ctime %u",
		 s.stx_mode, s.stx_uid, s.stx_nlink, s.stx_size, s.stx_blocks, s.stx_mtime.tv_nsec,
		 s.stx_ctime.tv_nsec);
}

static double now_ms(void)
{
	struct timespec t;

	MUST(clock_gettime(CLOCK_MONOTONIC_COARSE, &t)); /* as timeouts count */
	return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

static struct statx in_kernel(int fd)
{
	struct statx s;

	MUST(statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_BASIC_STATS, &s));
	return s;
}

/* A thread that asks the mount gives up its CPU. */
static bool is_kept(int fd)
{
	struct rusage from, to;
	struct stat s;

	MUST(getrusage(RUSAGE_THREAD, &from));
	for (int i = 0; i < 100; i++) {
		MUST(fstat(fd, &s));
		MUST(getrusage(RUSAGE_THREAD, &to));
		if (to.ru_nvcsw != from.ru_nvcsw || to.ru_nivcsw != from.ru_nivcsw)
			return false;
	}
	return true;
}

static bool has_holes(const struct statx *s)
{
	return S_ISREG(s->stx_mode) && s->stx_size > 1;
}

static bool all_are_kept(void)
{
	bool all = true;
	struct stat s;

	start_ms = now_ms();
	for (int i = 0; i < INODES; i++) {
		MUST(fstatat(looks[0], names[i], &s, 0));
		before[i] = in_kernel(looks[i]);
		all = all && (has_holes(&before[i]) || is_kept(looks[i]));
	}
	return all;
}

static void prepare(void)
{
	double end_ms = now_ms() + PATIENCE_MS;

	while (patient && !all_are_kept()) {
		if (now_ms() > end_ms)
			errx(1, "the kernel keeps no attributes after %lu changes", changes);
	}
}

/* The kernel itself changes size, links and ctime. */
static void check_timeouts(int i, const char *call)
{
	struct statx s = in_kernel(looks[i]);

	if (has_holes(&before[i]) ||
	    (s.stx_mode == before[i].stx_mode && s.stx_uid == before[i].stx_uid &&
	     s.stx_mtime.tv_nsec == before[i].stx_mtime.tv_nsec))
		return;
	if (now_ms() < start_ms + TIMEOUT_MS)
		errx(1, "after %s, \"%s\" got new attributes during a timeout", call, names[i]);
	if (is_kept(looks[i]) && now_ms() < start_ms + SETTLE_MS)
		errx(1, "after %s, \"%s\" got a timeout at once", call, names[i]);
}

static void compare(const char *call)
{
	char kept[INODES][256], asked[256];

	for (int i = 0; i < INODES; i++)
		look(looks[i], 0, kept[i]);
	for (int i = 0; i < INODES; i++) {
		look(looks[i], AT_STATX_FORCE_SYNC, asked);
		if (strcmp(kept[i], asked) != 0)
			errx(1, "stale after %s: \"%s\" has %s, not %s", call, names[i], kept[i],
			     asked);
		if (patient)
			check_timeouts(i, call);
	}
	changes++;
}

static void *keep_asking(void *unused)
{
	char text[256];

	for (unsigned i = 0;; i++)
		look(looks[i % INODES], AT_STATX_FORCE_SYNC, text);
	return unused;
}

static int write_at(off_t offset, int flags)
{
	int fd = MUST(open("file", O_WRONLY | O_CLOEXEC | flags, 0644));

	MUST(pwrite(fd, "x", 1, offset));
	return close(fd);
}

static void change_all(unsigned round)
{
	STEP(chmod("file", 0600 + round % 64));
	STEP(mkdir("dir/sub", 0755));
	STEP(write_at(round, O_TRUNC));
	STEP(link("file", "dir/link"));
	STEP(rename("dir/link", "link"));
	STEP(rename("dir/sub", "sub"));
	STEP(chown("dir", round + 1, 0));
	STEP(unlink("link"));
	STEP(rmdir("sub"));
	STEP(setxattr("file", "user.round", &round, sizeof(round), 0));
	STEP(utimensat(AT_FDCWD, "dir", NULL, 0));
	STEP(write_at(1 << 20, 0));
	STEP(truncate("file", 0));
}

/* ---- a stalled caller ---- */

enum { SPINNERS = 6, ROUNDS = 100, LATE_MODE = 0750, NEW_MODE = 0700, DEBT_NS = 400000 };
static _Atomic bool spinning = true, returned;

static long long cpu_ns(pthread_t thread)
{
	struct timespec t = {0};
	clockid_t clock;

	if (pthread_getcpuclockid(thread, &clock) == 0)
		(void)clock_gettime(clock, &t);
	return t.tv_sec * 1000000000LL + t.tv_nsec;
}

static void *spin(void *unused)
{
	while (spinning)
		continue;
	return unused;
}

/* At the lowest priority, a little work costs the thread its CPU for long once it has slept. */
static void *chmod_late(void *fd)
{
	if (pthread_setschedparam(pthread_self(), SCHED_IDLE, &(struct sched_param){0}) != 0)
		errx(2, "cannot lower the priority");
	for (long long end_ns = cpu_ns(pthread_self()) + DEBT_NS; cpu_ns(pthread_self()) < end_ns;)
		continue;
	MUST(fchmod(*(int *)fd, LATE_MODE));
	returned = true;
	return NULL;
}

static mode_t mode_of(int fd)
{
	struct stat s;

	MUST(fstatat(fd, "", &s, AT_EMPTY_PATH));
	return s.st_mode & 0777;
}

static bool keeps_new_mode(int fd)
{
	if (mode_of(fd) != NEW_MODE)
		errx(1, "stat is stale");
	return is_kept(fd);
}

/* A thread gets no CPU after the answer to its chmod, and the other mount changes the mode again,
 * without waiting for it. The thread stores its old mode whenever it runs. Until then, a stat that
 * the kernel answers by itself could get that mode. */
static int stall(int fd)
{
	pthread_t threads[SPINNERS + 1];
	bool stalled = true;
	long long used_ns;
	cpu_set_t cpu;

	CPU_ZERO(&cpu);
	CPU_SET(MUST(sched_getcpu()), &cpu);
	MUST(sched_setaffinity(0, sizeof(cpu), &cpu));
	for (int i = 0; i <= SPINNERS; i++)
		if (pthread_create(&threads[i], NULL, i < SPINNERS ? spin : chmod_late, &fd) != 0)
			errx(2, "cannot start a thread");
	while (mode_of(AT_FDCWD) != LATE_MODE)
		usleep(1000);
	used_ns = cpu_ns(threads[SPINNERS]);
	MUST(chmod(".", NEW_MODE));
	for (int i = 0; stalled && i < ROUNDS; i++) { /* a busy machine must not shorten this */
		bool kept = usleep(5000) == 0 && keeps_new_mode(fd);

		stalled = !returned && cpu_ns(threads[SPINNERS]) == used_ns;
		if (kept && stalled)
			errx(1, "the kernel keeps attributes that a stalled caller will overwrite");
	}
	spinning = false;
	for (int i = 0; i <= SPINNERS; i++)
		pthread_join(threads[i], NULL);
	if (!stalled || (in_kernel(fd).stx_mode & 0777) != LATE_MODE)
		return 3;
	for (double end_ms = now_ms() + PATIENCE_MS; !keeps_new_mode(fd);)
		if (now_ms() > end_ms)
			errx(1, "the kernel keeps no attributes after the stall");
	return 0;
}

int main(int argc, char **argv)
{
	pthread_t thread;
	time_t end;
	int other;

	if (argc != 4)
		errx(2, "usage: attrrace SECONDS|stall DIR SAME_DIR");
	other = MUST(open(argv[3], O_PATH | O_CLOEXEC));
	MUST(chdir(argv[2]));
	if (strcmp(argv[1], "stall") == 0)
		return stall(MUST(openat(other, ".", O_RDONLY | O_CLOEXEC)));
	MUST(write_at(0, O_CREAT));
	MUST(mkdir("dir", 0755));
	for (int i = 0; i < INODES; i++)
		looks[i] = MUST(openat(other, names[i], O_PATH | O_CLOEXEC));
	if (pthread_create(&thread, NULL, keep_asking, NULL) != 0)
		errx(2, "cannot start a thread");
	patient = true;
	change_all(0);
	patient = false;
	end = time(NULL) + atoi(argv[1]);
	for (unsigned round = 1; time(NULL) <= end; round++)
		change_all(round);
	printf("%lu changes\n", changes);
	return 0;
}
