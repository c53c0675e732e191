#include <errno.h>
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "base/env.h"
#include "base/err.h"
#include "tests/lib/check.h"

#define LONG_NS	      (60 * NS_PER_S)
#define SHELL(script) ((const char *[]){"sh", "-c", script, NULL})
/* Is @fact true in a child that starts as @c says? */
#define HOLDS_IN(c, fact) \
	((child_start(c) == 0 ? _exit((fact) ? 0 : 1) : (void)0), child_wait(c) == 0)

static bool is_open(int fd)
{
	return fcntl(fd, F_GETFD) >= 0;
}

static bool gives(int fd, const char *text)
{
	char got[16] = "";

	return read(fd, got, sizeof(got) - 1) >= 0 && strcmp(got, text) == 0;
}

static bool is_blocked(int signum)
{
	sigset_t now;

	return sigprocmask(SIG_BLOCK, NULL, &now) == 0 && sigismember(&now, signum);
}

static void session_and_mask_change_only_on_request(void)
{
	struct child plain = {0}, apart = {.new_session = true, .unblocks_signals = true};
	sigset_t one, before;

	sigemptyset(&one);
	sigaddset(&one, SIGUSR2);
	sigprocmask(SIG_BLOCK, &one, &before);
	CHECK_TRUE(HOLDS_IN(&plain, is_blocked(SIGUSR2) && getsid(0) != getpid() && plain.fd == -1));
	CHECK_TRUE(HOLDS_IN(&apart, !is_blocked(SIGUSR2) && getsid(0) == getpid()));
	sigprocmask(SIG_SETMASK, &before, NULL);
}

static void only_kept_descriptors_and_the_channel_stay(void)
{
	int low = dup(2), kept = fcntl(2, F_DUPFD, 100), high = fcntl(2, F_DUPFD, 101);
	struct child c = {.channel = CHILD_SOCKET, .closes_rest = true, .keep = {-1, kept}}, plain = {0};

	CHECK_TRUE(HOLDS_IN(&plain, is_open(low) && is_open(high)));
	CHECK_TRUE(HOLDS_IN(&c, is_open(2) && !is_open(low) && is_open(kept) && !is_open(high) &&
					write(c.fd, "a", 1) == 1 && write(c.fd, "b", 1) == 1));
	CHECK_INT_EQ(fcntl(c.fd, F_GETFD), FD_CLOEXEC);
	CHECK_OK(fcntl(c.fd, F_SETFL, O_NONBLOCK));
	CHECK_TRUE(gives(c.fd, "a") && gives(c.fd, "b") && gives(c.fd, ""));
	CHECK_OK(close(low) | close(kept) | close(high) | close(c.fd));
}

static bool channel_survives_redirection(void)
{
	struct child c = {.channel = CHILD_PIPE,
			  .stdio = CHILD_STDIO(CHILD_NULL, CHILD_NULL, CHILD_SAME)};

	return HOLDS_IN(&c, fcntl(0, F_GETFD) == 0 && write(1, "no", 2) == 2 && !is_open(2) &&
				    write(c.fd, "yes", 3) == 3) &&
	       gives(c.fd, "yes");
}

static bool descriptors_swap(void)
{
	struct child c = {.stdio = CHILD_STDIO(1, 0, CHILD_SAME)};
	int ends[2];

	return pipe(ends) == 0 && HOLDS_IN(&c, write(0, "x", 1) == 1 && gives(1, "x"));
}

static void a_caller_may_lack_standard_descriptors(void)
{
	struct child c = {.stdio = CHILD_STDIO(CHILD_CLOSED, CHILD_CLOSED, CHILD_CLOSED)};

	CHECK_TRUE(HOLDS_IN(&c, channel_survives_redirection()));
	CHECK_TRUE(HOLDS_IN(&c, descriptors_swap()));
}

static void a_failed_start_says_why(void)
{
	struct child outer = {0}, c = {.channel = CHILD_PIPE};
	struct rlimit none = {0};

	CHECK_TRUE(HOLDS_IN(&outer, setrlimit(RLIMIT_NOFILE, &none) == 0 && child_start(&c) == -1 &&
					    errno == EMFILE && c.fd == -1 && c.pid == -1));
}

/* @disarms as a change of user does. Returns the wait status of a child whose parent has ended. */
static int fate_of_an_orphan(bool disarms)
{
	struct child parent = {0}, c = {.channel = CHILD_PIPE, .death_signal = SIGKILL};
	int status = 0;

	CHECK_OK(prctl(PR_SET_CHILD_SUBREAPER, 1));
	if (child_start(&parent) == 0) {
		if (child_start(&c) != 0)
			_exit(gives(c.fd, "") ? 0 : 1);
		if (disarms)
			(void)prctl(PR_SET_PDEATHSIG, 0);
		close(c.fd);
		while (getppid() == c.parent)
			continue;
		(void)waitpid(-1, NULL, WNOHANG); /* returns once the kernel has sent the signal, too */
		child_follow_parent(&c);
		_exit(0);
	}
	CHECK_OK(child_wait(&parent));
	CHECK_TRUE(wait(&status) > 0);
	return status;
}

static void a_child_ends_with_its_parent(void)
{
	CHECK_INT_EQ(fate_of_an_orphan(false), W_EXITCODE(0, SIGKILL));
	CHECK_INT_EQ(fate_of_an_orphan(true), W_EXITCODE(127, 0));
}

static pid_t start_idler(struct child *c)
{
	c->death_signal = SIGKILL;
	if (child_start(c) == 0)
		_exit((int)sleep(60));
	return c->pid;
}

static void the_deadline_kills_only_a_late_child(void)
{
	struct child c = {.timeout_ns = LONG_NS};
	int status;

	CHECK_TRUE(HOLDS_IN(&c, true));
	CHECK_ERR(child_stop(start_idler(&c), SIGKILL), ERR_INTERRUPTED);
	c.timeout_ns = NS_PER_MS;
	start_idler(&c);
	CHECK_ERR(child_wait(&c), ERR_TIMEOUT);
	CHECK_INT_EQ(waitpid(c.pid, NULL, WNOHANG), -1);
	c.may_hang = true;
	start_idler(&c);
	CHECK_ERR(child_wait(&c), ERR_TIMEOUT);
	CHECK_INT_EQ(waitpid(c.pid, &status, 0), c.pid);
	CHECK_INT_EQ(status, W_EXITCODE(0, SIGKILL));
}

static void a_program_reports_its_end(void)
{
	int ends[2];

	CHECK_OK(pipe(ends));
	CHECK_INT_EQ(child_run(SHELL("printf a; printf b >&2; exit 127"), ends[1], CHILD_NULL), 127);
	CHECK_OK(child_run(SHELL("printf c; printf d >&2"), CHILD_NULL, ends[1]));
	close(ends[1]);
	CHECK_TRUE(gives(ends[0], "ad"));
	close(ends[0]);
	CHECK_ERR(child_run(SHELL("kill -9 $$"), CHILD_SAME, CHILD_SAME), ERR_INTERRUPTED);
}

static void a_program_that_cannot_start_says_why(void)
{
	int status = child_run((const char *[]){"/dev/null/x", NULL}, CHILD_SAME, CHILD_SAME);

	CHECK_INT_EQ(errno, ENOTDIR);
	CHECK_ERR(status, ERR_NOT_FOUND);
}

static const struct check_test tests[] = {
	CHECK_TEST(session_and_mask_change_only_on_request),
	CHECK_TEST(only_kept_descriptors_and_the_channel_stay),
	CHECK_TEST(a_caller_may_lack_standard_descriptors),
	CHECK_TEST(a_failed_start_says_why),
	CHECK_TEST(a_child_ends_with_its_parent),
	CHECK_TEST(the_deadline_kills_only_a_late_child),
	CHECK_TEST(a_program_reports_its_end),
	CHECK_TEST(a_program_that_cannot_start_says_why),
};
CHECK_MAIN(tests)
