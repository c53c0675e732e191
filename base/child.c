#include "base/child.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <spawn.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mono_clock.h"

#define LOOK_MS 10 /* between looks at the deadline, and at a child that has no pidfd */

static int or_exit(int result)
{
	if (result < 0)
		_exit(127);
	return result;
}

/* If the caller has closed a standard descriptor, any of its files may have that number. */
static int above_stdio(int fd)
{
	return fd < 0 || fd > 2 ? fd : or_exit(fcntl(fd, F_DUPFD_CLOEXEC, 3));
}

static void set_stdio(struct child *c)
{
	int from[] = {above_stdio(c->stdio[0]), above_stdio(c->stdio[1]), above_stdio(c->stdio[2])};

	c->fd = above_stdio(c->fd);
	for (int to = 0; to < 3; to++) {
		int fd = from[to] == CHILD_NULL ? open("/dev/null", O_RDWR) : from[to];

		if (fd == CHILD_CLOSED)
			close(to);
		else if (fd >= 0 && or_exit(dup2(fd, to)) != fd && fd != c->stdio[to])
			close(fd); /* this function has opened it */
	}
}

static void close_rest(const struct child *c)
{
	int last = c->fd > 2 ? c->fd : 2;

	for (int i = 0; i < CHILD_KEEP_MAX; i++)
		last = c->keep[i] > last ? c->keep[i] : last;
	closefrom(last + 1);
	for (int fd = 3; fd < last; fd++) {
		bool kept = fd == c->fd;

		for (int i = 0; i < CHILD_KEEP_MAX; i++)
			kept |= fd == c->keep[i];
		if (!kept)
			close(fd);
	}
}

void child_follow_parent(const struct child *c)
{
	CHECK(c->pid == 0);
	if (c->death_signal && (prctl(PR_SET_PDEATHSIG, c->death_signal) != 0 || getppid() != c->parent))
		_exit(127);
}

pid_t child_start(struct child *c)
{
	int ends[2] = {-1, -1};
	sigset_t none;

	c->parent = getpid();
	c->pid = c->fd = -1;
	if (c->channel == CHILD_PIPE && pipe2(ends, O_CLOEXEC) != 0)
		return -1;
	if (c->channel == CHILD_SOCKET && socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends))
		return -1;
	c->pid = fork();
	if (c->pid >= 0)
		c->fd = ends[c->pid == 0];
	for (int i = 0; i < 2; i++)
		if (ends[i] != c->fd)
			close(ends[i]);
	if (c->pid != 0)
		return c->pid;
	if (c->new_session)
		or_exit(setsid());
	if (c->stdio)
		set_stdio(c);
	if (c->closes_rest)
		close_rest(c);
	child_follow_parent(c);
	if (c->unblocks_signals && sigemptyset(&none) == 0)
		or_exit(sigprocmask(SIG_SETMASK, &none, NULL));
	return 0;
}

/* ERR_TIMEOUT: with WNOHANG, the child still runs. */
static int reap(pid_t pid, int flags)
{
	int status;
	pid_t got;

	CHECK(pid > 0);
	while ((got = waitpid(pid, &status, flags)) < 0)
		if (errno != EINTR)
			return ERR_IO;
	return got == 0 ? ERR_TIMEOUT : WIFEXITED(status) ? WEXITSTATUS(status) : ERR_INTERRUPTED;
}

int child_wait(const struct child *c)
{
	struct pollfd end = {c->timeout_ns ? (int)syscall(SYS_pidfd_open, c->pid, 0) : -1, POLLIN, 0};
	uint64_t start_ns = mono_clock_ns();
	int status;

	while ((status = reap(c->pid, c->timeout_ns ? WNOHANG : 0)) == ERR_TIMEOUT &&
	       mono_clock_ns() - start_ns < c->timeout_ns)
		(void)poll(&end, 1, LOOK_MS);
	if (end.fd >= 0)
		close(end.fd);
	if (status != ERR_TIMEOUT || kill(c->pid, SIGKILL) != 0 || c->may_hang)
		return status;
	status = reap(c->pid, 0);
	return status < 0 ? ERR_TIMEOUT : status;
}

int child_stop(pid_t pid, int signum)
{
	CHECK(pid > 0);
	(void)kill(pid, signum);
	return reap(pid, 0);
}

/* Unlike fork(), this copies no page tables of a large mount, and reports a failed exec. */
int child_run(const char *const *argv, int out, int err)
{
	posix_spawn_file_actions_t actions;
	pid_t pid;
	int error;

	posix_spawn_file_actions_init(&actions);
	for (int to = 1, from = out; to <= 2; to++, from = err)
		if (from == CHILD_NULL)
			posix_spawn_file_actions_addopen(&actions, to, "/dev/null", O_WRONLY, 0);
		else if (from != CHILD_SAME)
			posix_spawn_file_actions_adddup2(&actions, from, to);
	error = posix_spawnp(&pid, argv[0], &actions, NULL, (char *const *)argv, environ);
	posix_spawn_file_actions_destroy(&actions);
	errno = error;
	return error ? ERR_NOT_FOUND : reap(pid, 0);
}

/* The child must run no signal handler, because it would run on the caller's memory. */
int child_call_unshared(int (*fn)(void *ctx), void *ctx)
{
	alignas(max_align_t) char stack[32 * 1024];
	sigset_t all, before;
	pid_t pid;

	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	pid = clone(fn, stack + sizeof(stack),
		    CLONE_VM | CLONE_VFORK | CLONE_FILES | CLONE_NEWUSER | CLONE_NEWNS, ctx);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return pid < 0 ? ERR_UNSUPPORTED : reap(pid, (int)__WCLONE);
}
