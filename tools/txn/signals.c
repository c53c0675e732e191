#include "tools/txn/signals.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/child.h"

/* timeout(1) signals its child, and then the group: the witness waits so long for the second half.
 */
#define WITNESS_WAIT_NS (100 * 1000 * 1000)

static const int passed_on[] = {
	SIGHUP,	 SIGINT,  SIGQUIT, SIGTERM,
	SIGUSR1, SIGUSR2, SIGALRM, SIGPIPE /* a reader that leaves must not end a commit */};
#define PASSED_ON_COUNT (sizeof(passed_on) / sizeof(passed_on[0]))

static sigset_t caught, mask_at_start;
static struct sigaction child_at_start;
static volatile sig_atomic_t first, count, last_sender;

static bool interrupts(int sig)
{
	return sig == SIGHUP || sig == SIGINT || sig == SIGQUIT || sig == SIGTERM;
}

void signals_note(const siginfo_t *info)
{
	int sig = info->si_signo;
	pid_t sender = info->si_code == SI_USER ? info->si_pid : 0;

	if (!interrupts(sig))
		return;
	if (sig != first || sender == 0 || sender != last_sender) /* as in interrupt.c */
		count = count + 1;
	last_sender = sender;
	if (!first)
		first = sig;
}

static void on_signal(int sig, siginfo_t *info, void *context)
{
	(void)sig;
	(void)context;
	signals_note(info);
}

void signals_catch(void)
{
	struct sigaction ours = {.sa_sigaction = on_signal}, before;

	sigemptyset(&caught);
	sigfillset(&ours.sa_mask);
	CHECK(sigprocmask(SIG_BLOCK, NULL, &mask_at_start) == 0);
	CHECK(sigaction(SIGCHLD, &(struct sigaction){.sa_handler = SIG_DFL}, &child_at_start) == 0);
	for (size_t i = 0; i < PASSED_ON_COUNT; i++) {
		CHECK(sigaction(passed_on[i], NULL, &before) == 0);
		if (before.sa_handler == SIG_IGN)
			continue;
		ours.sa_flags = SA_SIGINFO | (interrupts(passed_on[i]) ? 0 : SA_RESTART);
		CHECK(sigaction(passed_on[i], &ours, NULL) == 0);
		sigaddset(&caught, passed_on[i]);
	}
}

int signals_interrupt(void)
{
	return first;
}

unsigned signals_count(void)
{
	return (unsigned)count;
}

void signals_block(sigset_t *blocked)
{
	*blocked = caught;
	sigaddset(blocked, SIGCHLD);
	CHECK(sigprocmask(SIG_BLOCK, blocked, NULL) == 0);
}

void signals_unblock(void)
{
	CHECK(sigprocmask(SIG_SETMASK, &mask_at_start, NULL) == 0);
}

void signals_restore(void)
{
	for (size_t i = 0; i < PASSED_ON_COUNT; i++)
		if (sigismember(&caught, passed_on[i]))
			signal(passed_on[i], SIG_DFL);
	CHECK(sigaction(SIGCHLD, &child_at_start, NULL) == 0);
	signals_unblock();
}

void signals_die(void)
{
	fflush(NULL);
	signals_restore();
	if (first != SIGQUIT) /* the core of the command is the one that was asked for */
		raise(first);
	_exit(128 + first);
}

/* ---- the witness ---- */

[[noreturn]] static void witness_run(int fd)
{
	const struct timespec wait = {.tv_nsec = WITNESS_WAIT_NS};
	siginfo_t asked, got;
	sigset_t one;

	/* Who signals all processes named paxfs has not signalled the group. */
	prctl(PR_SET_NAME, "txn-signals");
	memset(program_invocation_name, ' ', strlen(program_invocation_name));
	while (read(fd, &asked, sizeof(asked)) == sizeof(asked)) {
		bool saw;

		sigemptyset(&one);
		sigaddset(&one, asked.si_signo);
		saw = sigtimedwait(&one, &got, &wait) > 0 && got.si_pid == asked.si_pid;
		if (write(fd, &saw, sizeof(saw)) < 0)
			break;
	}
	_exit(0);
}

void witness_start(struct witness *w)
{
	struct child c = {.channel = CHILD_SOCKET,
			  .stdio = CHILD_STDIO(CHILD_CLOSED, CHILD_CLOSED, CHILD_CLOSED),
			  .closes_rest = true};

	if (child_start(&c) == 0)
		witness_run(c.fd);
	*w = (struct witness){.pid = c.pid, .fd = c.fd};
}

bool witness_saw(struct witness *w, const siginfo_t *info)
{
	bool saw = false;
	sigset_t one;

	if (w->pid < 0)
		return false;
	kill(w->pid, SIGCONT); /* it may have been stopped with the group, and we continued alone */
	if (send(w->fd, info, sizeof(*info), MSG_NOSIGNAL) < 0 ||
	    read(w->fd, &saw, sizeof(saw)) <= 0)
		return false;
	sigemptyset(&one);
	sigaddset(&one, info->si_signo);
	if (saw) /* our own copy of the second half */
		sigtimedwait(&one, NULL, &(struct timespec){0});
	return saw;
}

void witness_stop(struct witness *w)
{
	if (w->fd >= 0)
		close(w->fd);
	if (w->pid > 0)
		(void)child_stop(w->pid, SIGKILL);
}
