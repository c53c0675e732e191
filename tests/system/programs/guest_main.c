/* libpaxfs as a guest in a program, for library.sh.
 *
 *     guest CASE HERE THERE    two paths of one empty directory, on different mounts
 *     guest hold HERE HOW      changes "n", prints a line, reads one, and ends: HOW is commit or
 * exec. A child keeps all descriptors until descriptor 5 ends
 */
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "libpaxfs/paxfs.h"

#define THREADS		    8
#define ROUNDS		    5
#define IS(value, expected) is(__LINE__, value, expected)

static const char *here;
static int there;

static void is(int line, long value, long expected)
{
	if (value == expected)
		return;
	fprintf(stderr, "line %d: %ld, not %ld\n", line, value, expected);
	_exit(1);
}

/* The number is the size of "n". -1: an error. */
static long get(int dir)
{
	struct stat st;

	return TEMP_FAILURE_RETRY(fstatat(dir, "n", &st, 0)) ? -1 : st.st_size;
}

static int set(int dir, long n)
{
	int fd = TEMP_FAILURE_RETRY(openat(dir, "n", O_WRONLY | O_CREAT, 0666));
	int failed = fd < 0 || TEMP_FAILURE_RETRY(ftruncate(fd, n));

	if (fd >= 0)
		close(fd);
	return failed;
}

static int increment(int dir, void *unused)
{
	long n = get(dir);

	(void)unused;
	return n < 0 || set(dir, n + 1);
}

static struct paxfs_txn *incremented(unsigned flags)
{
	struct paxfs_txn *txn;

	IS(paxfs_begin(here, flags, &txn), 0);
	IS(increment(paxfs_dirfd(txn), NULL), 0);
	return txn;
}

static void commit(struct paxfs_txn *txn, int expected)
{
	IS(paxfs_commit(txn), expected);
	paxfs_free(txn);
}

static void steps(void)
{
	struct paxfs_txn *txn = incremented(0);
	int fd = openat(paxfs_dirfd(txn), "n", O_WRONLY);

	CHECK(!*paxfs_message(txn));
	IS(paxfs_validate(txn), 0);
	IS(paxfs_commit(txn), -EBUSY);
	IS(get(there), 0);
	close(fd);
	IS(paxfs_commit(txn), 0);
	CHECK(!*paxfs_message(txn));
	IS(paxfs_abort(txn), -EBADF);
	commit(txn, -EBADF);

	txn = incremented(0);
	IS(paxfs_abort(txn), 0);
	commit(txn, -EBADF);
	paxfs_free(incremented(0));
	IS(get(there), 1);
}

static void expect_conflict(struct paxfs_txn *txn, int expected)
{
	const char *path;
	int why = 0;

	IS(paxfs_commit(txn), -PAXFS_ECONFLICT);
	path = paxfs_conflict(txn, 0, &why);
	CHECK(path && !paxfs_conflict(txn, 1, NULL) && strstr(paxfs_message(txn), "run it again"));
	CHECK(strlen(path) > 2 && strcmp(path + strlen(path) - 2, "/n") == 0);
	CHECK(strncmp(path, basename(here), strlen(path) - 2) == 0);
	IS(why, expected);
	paxfs_free(txn);
}

static void conflicts(void)
{
	struct paxfs_txn *txn = incremented(0);
	int inside, outside = openat(there, "n", O_RDONLY);

	IS(set(there, 7), 0);
	IS(paxfs_validate(txn), -PAXFS_ECONFLICT);
	expect_conflict(txn, PAXFS_CHANGED);

	txn = incremented(0);
	inside = openat(paxfs_dirfd(txn), "n", O_RDONLY);
	CHECK(flock(inside, LOCK_EX) == 0 && flock(outside, LOCK_EX) == 0);
	close(inside);
	expect_conflict(txn, PAXFS_LOCKED);
	close(outside);
	IS(get(there), 7);
}

struct script {
	int overtaken, verdict, runs;
	int outside; /* "n" */
};

/* A retry would make a write wait, so a lock overtakes it. */
static int play(int dir, void *arg)
{
	struct script *s = arg;
	int inside = openat(dir, "n", O_RDONLY);
	bool is_overtaken = s->runs++ < s->overtaken;

	IS(increment(dir, NULL), 0);
	IS(flock(inside, LOCK_EX), 0);
	close(inside);
	IS(flock(s->outside, is_overtaken && s->runs > 1 ? LOCK_EX : LOCK_UN), 0);
	if (is_overtaken && s->runs == 1)
		IS(increment(there, NULL), 0);
	return s->verdict;
}

static void expect_run(int overtaken, int verdict, int result, int runs)
{
	struct script s = {overtaken, verdict, 0, openat(there, "n", O_RDONLY)};
	long before = get(there);

	IS(paxfs_run(here, 2, play, &s), result);
	IS(s.runs, runs);
	IS(get(there), before + (overtaken > 0) + (result == 0));
	close(s.outside);
}

static int change_in_vain(int dir, void *before)
{
	IS(increment(there, NULL), 0);
	IS(get(dir), *(long *)before);
	return set(dir, 0) && errno == EROFS ? 0 : 1;
}

static void modes(void)
{
	IS(paxfs_run_with(here, PAXFS_READ_ONLY, 0, change_in_vain, &(long){get(there)}), 0);
	IS(paxfs_run_with(here, PAXFS_RESERVE, 0, increment, NULL), 0);
}

static void retries(void)
{
	expect_run(2, 0, 0, 3);
	expect_run(3, 0, -PAXFS_ECONFLICT, 3);
	expect_run(0, 42, 42, 1);
	expect_run(1, 42, 42, 2);
	expect_run(0, -PAXFS_ECONFLICT, -ECANCELED, 1);
}

static void touch(void)
{
	for (unsigned flags = 0; flags <= PAXFS_TOUCH; flags++) {
		struct paxfs_txn *txn = incremented(flags);
		struct stat st;

		IS(utimensat(paxfs_dirfd(txn), "n", (struct timespec[]){{1, 0}, {1, 0}}, 0), 0);
		commit(txn, 0);
		IS(fstatat(there, "n", &st, 0), 0);
		IS(st.st_mtime > 1, flags);
	}
}

static void refusals(void)
{
	struct paxfs_txn *txn;
	struct rlimit was, few;
	int rc = -EMFILE;

	IS(paxfs_begin(here, PAXFS_RESERVE | PAXFS_READ_ONLY, &txn), -EINVAL);
	commit(txn, -EINVAL);
	IS(paxfs_run(NULL, 0, increment, NULL), -EINVAL);
	IS(paxfs_run(here, 0, NULL, NULL), -EINVAL);
	IS(getrlimit(RLIMIT_NOFILE, &was), 0);
	close(STDIN_FILENO);
	for (few = was, few.rlim_cur = 0; rc == -EMFILE; few.rlim_cur++) {
		IS(setrlimit(RLIMIT_NOFILE, &few), 0);
		rc = paxfs_begin(here, 0, &txn);
	}
	IS(rc, 0);
	IS(setrlimit(RLIMIT_NOFILE, &was), 0);
	IS(open("/dev/null", O_RDONLY), STDIN_FILENO);
	commit(txn, 0);
}

static void reap(pid_t child)
{
	int status;

	IS(TEMP_FAILURE_RETRY(waitpid(child, &status, 0)), child);
	IS(status, 0);
}

static void forks(void)
{
	struct paxfs_txn *txn = incremented(0);
	int dir = paxfs_dirfd(txn);
	pid_t child = fork();

	if (child == 0) {
		IS(increment(dir, NULL), 0);
		IS(paxfs_abort(txn), -EPERM);
		commit(txn, -EPERM);
		_exit(0);
	}
	reap(child);
	child = fork();
	if (child == 0)
		_exit(execlp("sh", "sh", "-c", "! ls -l /proc/self/fd | grep -F /.paxfs", NULL));
	reap(child);
	IS(get(there), 0);
	commit(txn, 0);
	IS(get(there), 2);
}

struct leaks {
	int wanted, count, fds[3];
};

static int leak(int dir, void *arg)
{
	struct leaks *l = arg;

	if (l->count < l->wanted)
		l->fds[l->count++] = openat(dir, "n", O_WRONLY);
	return increment(dir, NULL);
}

static void writers(void)
{
	for (int wanted = 1; wanted <= 3; wanted += 2) {
		struct leaks l = {.wanted = wanted};

		IS(paxfs_run(here, 10, leak, &l), wanted == 1 ? 0 : -EBUSY);
		IS(l.count, wanted);
		while (l.count > 0)
			close(l.fds[--l.count]);
	}
	IS(get(there), 1);
}

static int evict_once(int dir, void *runs)
{
	if ((*(int *)runs)++ == 0) {
		pid_t child = fork();

		if (child == 0)
			_exit(execlp("sh", "sh", "-c",
				     "\"$PAXFS\" clients --evict $SESSION >/dev/null", NULL));
		reap(child);
	}
	return increment(dir, NULL);
}

static void evicted(void)
{
	int runs = 0, rc = paxfs_run(here, 10, evict_once, &runs);

	IS(rc, 0);
	CHECK(runs > 1);
	IS(get(there), 1);
}

static void *count(void *signals)
{
	IS(pthread_sigmask(SIG_UNBLOCK, signals, NULL), 0);
	for (int i = 0; i < ROUNDS; i++)
		IS(paxfs_run(here, 1000, increment, NULL), 0);
	return NULL;
}

static void on_alarm(int sig)
{
	(void)sig;
}

/* Under a stream of signals that restart no call. */
static void threads(void)
{
	pthread_t all[THREADS];
	sigset_t signals;

	sigemptyset(&signals);
	sigaddset(&signals, SIGALRM);
	IS(pthread_sigmask(SIG_BLOCK, &signals, NULL), 0);
	IS(sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm}, NULL), 0);
	IS(setitimer(ITIMER_REAL, &(struct itimerval){{0, 5000}, {0, 5000}}, NULL), 0);
	for (int i = 0; i < THREADS; i++)
		IS(pthread_create(&all[i], NULL, count, &signals), 0);
	for (int i = 0; i < THREADS; i++)
		IS(pthread_join(all[i], NULL), 0);
	IS(get(there), (long)THREADS * ROUNDS);
}

static void *be_canceled(void *unused)
{
	struct paxfs_txn *txn = incremented(0);

	IS(pthread_cancel(pthread_self()), 0);
	commit(txn, 0);
	(void)paxfs_run(here, 0, increment, NULL);
	return unused;
}

static void cancel(void)
{
	pthread_t thread;
	void *result;

	IS(pthread_create(&thread, NULL, be_canceled, NULL), 0);
	IS(pthread_join(thread, &result), 0);
	CHECK(result == PTHREAD_CANCELED);
	IS(get(there), 1);
}

static int hold(const char *how)
{
	struct paxfs_txn *txn = incremented(0);
	char byte;

	if (fork() == 0)
		_exit(read(5, &byte, 1) != 0);
	dprintf(STDOUT_FILENO, "holding\n");
	IS(read(STDIN_FILENO, &byte, 1), 1);
	if (strcmp(how, "exec") == 0)
		return execlp("cat", "cat", NULL);
	puts(paxfs_strerror(paxfs_commit(txn)));
	paxfs_free(txn);
	return 0;
}

static int descriptors(void)
{
	int n = 0;

	for (int fd = 0; fd < 256; fd++)
		n += fcntl(fd, F_GETFD) >= 0;
	return n;
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*run)(void);
	} cases[] = {{"steps", steps},	   {"conflicts", conflicts}, {"retries", retries},
		     {"modes", modes},	   {"touch", touch},	     {"refusals", refusals},
		     {"forks", forks},	   {"threads", threads},     {"cancel", cancel},
		     {"evicted", evicted}, {"writers", writers}};
	int before;

	IS(argc, 4);
	here = argv[2];
	if (strcmp(argv[1], "hold") == 0)
		return hold(argv[3]);
	there = open(argv[3], O_RDONLY | O_CLOEXEC);
	IS(set(there, 0), 0);
	before = descriptors();
	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		if (strcmp(argv[1], cases[i].name) != 0)
			continue;
		cases[i].run();
		IS(descriptors(), before);
		return 0;
	}
	return 2;
}
