/* namerace CASE ROUNDS DIR SAME_DIR [ARGUMENT]: each round makes directories through DIR, waits
 * until the kernel keeps their names in SAME_DIR on another mount, and changes those names.
 *
 * Exit 1, with a line, if the next stat through SAME_DIR differs from one through DIR. */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/openat2.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>

#define MUST(call) must((int)(call), #call)

enum { NAMES = 4, SPINNERS = 3 };
static const char *const names[NAMES] = {"a", "b", "c", "b/a"};
static int there, here; /* the round's directory in DIR, and in SAME_DIR */
static const char *argument;
static _Atomic bool walking;

static int must(int result, const char *call)
{
	if (result < 0)
		err(2, "%s", call);
	return result;
}

static double now_s(void)
{
	struct timespec t;

	MUST(clock_gettime(CLOCK_MONOTONIC, &t));
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static pthread_t start(void *(*fn)(void *))
{
	pthread_t thread;

	if (pthread_create(&thread, NULL, fn, NULL) != 0)
		errx(2, "cannot start a thread");
	return thread;
}

static ino_t ino_of(int dir, const char *name)
{
	struct stat st = {0};

	if (fstatat(dir, name, &st, 0) != 0 && errno != ENOENT)
		err(1, "stat %s", name);
	return st.st_ino;
}

static void compare(void)
{
	ino_t seen[NAMES];

	for (int i = 0; i < NAMES; i++)
		seen[i] = ino_of(here, names[i]);
	for (int i = 0; i < NAMES; i++)
		if (seen[i] != ino_of(there, names[i]))
			errx(1, "stale: the name %s leads to inode %llu", names[i],
			     (unsigned long long)seen[i]);
}

/* RESOLVE_CACHED fails if the kernel would have to ask. */
static bool is_kept(const char *name)
{
	struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_CACHED};
	int fd = (int)syscall(SYS_openat2, here, name, &how, sizeof(how));

	if (fd < 0 && errno == EAGAIN)
		return false;
	close(MUST(fd));
	return true;
}

static void warm(const char *name)
{
	for (double end = now_s() + 30; ino_of(here, name) && !is_kept(name); usleep(200))
		if (now_s() > end)
			errx(1, "the kernel does not keep the name %s", name);
}

/* An older kernel asks whether an entry is valid under the name that the entry has when the mount
 * reads the request. A lookup of "b" may have moved it there since, even without any timeouts. A
 * second caller of "a" makes the mount itself look "b" up (limits.md). */
static bool kernel_asks_for_the_walked_name(void)
{
	struct utsname u;

	MUST(uname(&u));
	return strverscmp(u.release, "6.14") >= 0;
}

/* The working directory never moves, so getcwd must never fail. */
static void *walk(void *unused)
{
	bool uses_names = kernel_asks_for_the_walked_name();
	char path[PATH_MAX];

	for (unsigned i = 0; walking; i++) {
		(void)!faccessat(here, uses_names ? names[i % 2] : ".", F_OK, 0);
		if (!getcwd(path, sizeof(path)))
			err(1, "getcwd");
		usleep(200);
	}
	return unused;
}

/* ---- the cases ---- */

static void exchange(void)
{
	MUST(renameat2(there, "a", there, "b", RENAME_EXCHANGE));
}

static void move(void)
{
	MUST(renameat(there, "a", there, "b/a"));
}

static void replace(void)
{
	MUST(unlinkat(there, "a", AT_REMOVEDIR));
	MUST(mkdirat(there, "a", 0755));
}

/* The kernel moves the timeout to the new name. */
static void move_on(void)
{
	MUST(renameat(here, "a", here, "c"));
	MUST(unlinkat(there, "c", AT_REMOVEDIR));
}

static void own(void)
{
	MUST(renameat2(here, "a", here, "b", RENAME_EXCHANGE));
	MUST(renameat(here, "a", here, "c"));
	MUST(renameat(here, "c", here, "b"));
	MUST(unlinkat(here, "b", AT_REMOVEDIR));
}

/* ARGUMENT is a shell command. It finds the round's directory in $ROUND. */
static void command(void)
{
	if (system(argument) != 0) /* NOLINT(cert-env33-c): the test gives it */
		errx(2, "%s failed", argument);
}

/* From here on, ARGUMENT is the process that serves SAME_DIR. */
static void *thaw_soon(void *unused)
{
	usleep(30000);
	MUST(kill(atoi(argument), SIGCONT));
	return unused;
}

static void frozen(void)
{
	pthread_t thread;

	MUST(kill(atoi(argument), SIGSTOP));
	exchange();
	thread = start(thaw_soon);
	compare();
	pthread_join(thread, NULL);
}

static void *look(void *unused)
{
	close(openat(here, "a", O_PATH | O_CLOEXEC));
	return unused;
}

static void *spin(void *unused)
{
	for (double end = now_s() + 0.2; now_s() < end;)
		continue;
	return unused;
}

/* A caller gets the name before the exchange, but runs, and starts the timeout, long after it. */
static void starved(void)
{
	pthread_t caller, spinners[SPINNERS];
	cpu_set_t cpu;

	CPU_ZERO(&cpu);
	CPU_SET(MUST(sched_getcpu()), &cpu);
	MUST(sched_setaffinity(0, sizeof(cpu), &cpu));
	while (ino_of(here, ".") && is_kept("a"))
		usleep(1000);
	MUST(statx(here, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_MODE, &(struct statx){0}));
	MUST(kill(atoi(argument), SIGSTOP)); /* until the caller sleeps, and has lost its priority */
	caller = start(look);
	usleep(2000);
	(void)pthread_setschedparam(caller, SCHED_IDLE, &(struct sched_param){0});
	for (int i = 0; i < SPINNERS; i++)
		spinners[i] = start(spin);
	MUST(kill(atoi(argument), SIGCONT));
	usleep(5000);
	exchange();
	(void)ino_of(here, ".");
	pthread_join(caller, NULL);
	compare();
	for (int i = 0; i < SPINNERS; i++)
		pthread_join(spinners[i], NULL);
}

static const struct race {
	const char *name;
	void (*change)(void);
	bool walks; /* another thread uses the names meanwhile */
} races[] = {
	{"exchange", exchange, true}, {"move", move, true},	   {"replace", replace, true},
	{"move_on", move_on, false},  {"own", own, false},	   {"command", command, true},
	{"frozen", frozen, false},    {"starved", starved, false},
};

static void play_round(const struct race *r, int top, const char *round)
{
	pthread_t walker;

	MUST(setenv("ROUND", round, 1));
	there = MUST(openat(top, round, O_PATH | O_CLOEXEC));
	here = MUST(open(round, O_PATH | O_CLOEXEC));
	warm("b");
	warm("a");
	walking = r->walks;
	walker = start(walk);
	r->change();
	compare();
	walking = false;
	pthread_join(walker, NULL);
	close(here);
	close(there);
}

/* All directories are made first: one that changes between looks soon gets no more leases. */
static void play(const struct race *r, int top, int rounds)
{
	static const char *const below[] = {"", "/a", "/b"};
	char path[64];

	for (int i = 0; i < 3 * rounds; i++) {
		snprintf(path, sizeof(path), "%d.%d%s", getpid(), i / 3, below[i % 3]);
		MUST(mkdirat(top, path, 0755));
	}
	for (int i = 0; i < rounds; i++) {
		snprintf(path, sizeof(path), "%d.%d", getpid(), i);
		play_round(r, top, path);
	}
}

int main(int argc, char **argv)
{
	for (size_t i = 0; argc >= 5 && i < sizeof(races) / sizeof(races[0]); i++) {
		if (strcmp(argv[1], races[i].name) != 0)
			continue;
		argument = argv[5];
		MUST(chdir(argv[4]));
		play(&races[i], MUST(open(argv[3], O_PATH | O_CLOEXEC)), atoi(argv[2]));
		return 0;
	}
	errx(2, "usage: namerace CASE ROUNDS DIR SAME_DIR [ARGUMENT]");
}
