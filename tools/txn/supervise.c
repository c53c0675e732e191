#include "tools/txn/supervise.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "tools/cli/cli.h"
#include "tools/txn/enter.h"
#include "tools/txn/signals.h"

/* A byte on @refusal says that the command did not run. */
[[noreturn]] static void become_command(const struct supervised *s, const struct child *c,
					int refusal)
{
	int why;

	if (enter_view(s->mounts, s->view, s->quiet) != CLI_OK)
		_exit(write(refusal, "", 1) == 1 ? CLI_FAILED : 126);
	child_follow_parent(c); /* the credentials may have changed */
	if (s->input->pipe[0] >= 0)
		dup2(s->input->pipe[0], STDIN_FILENO);
	setenv("PAXFS_TXN", s->view, 1);
	signals_restore();
	execvp(s->argv[0], s->argv);
	why = errno;
	cli_error(0, "%s: %s", s->argv[0],
		  why == ENOENT && !strchr(s->argv[0], '/') ? "command not found" : strerror(why));
	_exit(why == ENOENT ? 127 : 126);
}

static void pass_on(const struct supervised *s, pid_t child, struct witness *w,
		    const siginfo_t *info)
{
	bool key = info->si_code == SI_KERNEL && info->si_signo != SIGHUP;

	if (!(s->shell && key))
		signals_note(info);
	if (!witness_saw(w, info) || getpgid(child) != getpgrp())
		kill(child, info->si_signo);
}

/* The command's orphans are our children, too. */
static bool reaped(pid_t child, struct witness *w, int *status)
{
	pid_t pid;

	while ((pid = waitpid(-1, status, WNOHANG)) > 0 && pid != child)
		if (pid == w->pid)
			w->pid = -1;
	return pid != 0;
}

static int await(const struct supervised *s, pid_t child, const sigset_t *blocked, int signals)
{
	struct witness w;
	siginfo_t info;
	int status = 0;

	witness_start(&w);
	while (!reaped(child, &w, &status)) {
		struct pollfd fds[2] = {{.fd = signals, .events = POLLIN},
					replay_waits_for(s->input)};

		if (poll(fds, 2, -1) > 0 && fds[1].revents)
			replay_step(s->input);
		if (fds[0].revents && sigtimedwait(blocked, &info, &(struct timespec){0}) > 0 &&
		    info.si_signo != SIGCHLD)
			pass_on(s, child, &w, &info);
	}
	witness_stop(&w);
	return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

/* A shell that was killed has not given the terminal back. */
static void take_terminal(void)
{
	sighandler_t before = signal(SIGTTOU, SIG_IGN);

	tcsetpgrp(STDIN_FILENO, getpgrp());
	signal(SIGTTOU, before);
}

int supervise(const struct supervised *s)
{
	int status = SUPERVISE_NOT_RUN, refusal[2] = {-1, -1}, signals;
	struct child c = {.death_signal = SIGKILL}; /* SIGKILL cannot be passed on */
	pid_t child = -1;
	sigset_t blocked;
	char byte;

	prctl(PR_SET_CHILD_SUBREAPER, 1); /* see descendants.h */
	signals_block(&blocked);
	signals = signalfd(-1, &blocked, SFD_CLOEXEC);
	fflush(NULL);
	if (signals >= 0 && pipe2(refusal, O_CLOEXEC | O_NONBLOCK) == 0 && replay_begin(s->input) &&
	    !signals_interrupt())
		child = child_start(&c);
	if (child == 0)
		become_command(s, &c, refusal[1]);
	if (child > 0)
		status = await(s, child, &blocked, signals);
	else if (!signals_interrupt())
		cli_error(0, "cannot start %s: %s", s->argv[0], strerror(errno));
	if (child > 0 && read(refusal[0], &byte, 1) == 1)
		status = SUPERVISE_NOT_RUN;
	if (child > 0 && s->shell)
		take_terminal();
	replay_end(s->input);
	for (int i = 0; i < 2 && refusal[i] >= 0; i++)
		close(refusal[i]);
	if (signals >= 0)
		close(signals);
	signals_unblock();
	return status;
}
