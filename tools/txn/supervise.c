#include "tools/txn/supervise.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include "base/child.h"
#include "base/u64.h"
#include "tools/cli/cli.h"
#include "tools/txn/enter.h"
#include "tools/txn/signals.h"

constexpr uint64_t LOOK_NS_MIN = 2 * NS_PER_MS;
constexpr uint64_t LOOK_NS_MAX = 100 * NS_PER_MS;

/* One run of the command. */
struct run {
	struct supervised *s;
	struct child command; /* its socket says that it did not run, or has its reopened files */
	struct witness witness;
	sigset_t blocked;
	int signals; /* a signalfd */
	bool guarded, exited;
	bool impatient; /* the user of a shell has pressed a key while we wait for descendants */
	int status;
	uint64_t begun_ns, look_ns; /* of this phase; of its next look at the mount and at /proc */
};

[[noreturn]] static void become_command(const struct supervised *s, const struct child *c)
{
	int why;

	if (enter_view(s->txn, &s->files, c->fd) != CLI_OK)
		_exit(write(c->fd, "", 1) == 1 ? CLI_FAILED : 126);
	child_follow_parent(c); /* the credentials may have changed */
	if (s->input.pipe[0] >= 0)
		dup2(s->input.pipe[0], STDIN_FILENO);
	if (s->output.pipe[1] >= 0)
		dup2(s->output.pipe[1], STDOUT_FILENO);
	setenv("PAXFS_TXN", s->txn->id, 1);
	signals_restore();
	execvp(s->argv[0], s->argv);
	why = errno;
	cli_error(0, "%s: %s", s->argv[0],
		  why == ENOENT && !strchr(s->argv[0], '/') ? "command not found" : strerror(why));
	_exit(why == ENOENT ? 127 : 126);
}

static void take_signal(struct run *r, const siginfo_t *info)
{
	bool key = info->si_code == SI_KERNEL && info->si_signo != SIGHUP;
	pid_t child = r->command.pid;

	if (!(r->s->shell && key))
		signals_note(info);
	r->impatient |= r->exited && key;
	if (!r->exited && (!witness_saw(&r->witness, info) || getpgid(child) != getpgrp()))
		kill(child, info->si_signo);
}

/* The command's orphans are our children, too. */
static void reap(struct run *r)
{
	int status;

	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
		if (pid == r->witness.pid)
			r->witness.pid = -1;
		if (pid != r->command.pid || r->exited)
			continue;
		r->exited = true;
		r->status = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
	}
}

/* We ask the mount again and again, because a read that waits in FUSE can keep a machine from being
 * suspended. */
static void look_for_doom(struct run *r)
{
	struct transaction *t = r->s->txn;

	if (!r->guarded || channel_ask(&t->channel, "guard", t->id, NULL, NULL) == 0)
		return;
	r->s->end = RUN_STOPPED;
	r->s->why = t->channel.why;
}

/* Serves one event. True: it is time for a look. */
static bool step(struct run *r)
{
	uint64_t now = mono_clock_ns();
	struct pollfd fds[] = {{.fd = r->signals, .events = POLLIN},
			       replay_waits_for(&r->s->input),
			       held_output_waits_for(&r->s->output)};
	siginfo_t info;

	if (now >= r->look_ns) {
		r->look_ns = now + u64_min(LOOK_NS_MIN + (now - r->begun_ns) / 4, LOOK_NS_MAX);
		look_for_doom(r);
		return true;
	}
	if (poll(fds, 3, (int)((r->look_ns - now) / NS_PER_MS) + 1) <= 0)
		return false;
	if (fds[1].revents)
		replay_step(&r->s->input);
	if (fds[2].revents)
		held_output_step(&r->s->output);
	if (fds[0].revents && sigtimedwait(&r->blocked, &info, &(struct timespec){0}) > 0 &&
	    info.si_signo != SIGCHLD)
		take_signal(r, &info);
	reap(r);
	return false;
}

static void give_up(struct run *r, const struct census *c)
{
	struct supervised *s = r->s;

	if (s->shell) {
		census_tell(c, true,
			    "the changes may hold unfinished work of background processes");
		return;
	}
	if (!s->txn->quiet)
		census_tell(c, true, "killing background processes that still use the transaction");
	s->end = RUN_STOPPED;
	msg_set(&s->why, 0, "background processes of the command did not finish within --wait");
}

/* A census misses the child of a process that forks and exits meanwhile, so two must agree. */
static void await_descendants(struct run *r)
{
	const struct transaction *t = r->s->txn;
	uint64_t idle_ids = UINT64_MAX;
	struct census c = {0};
	bool named = t->quiet;

	r->begun_ns = mono_clock_ns();
	while (r->s->end == RUN_ENDED && !signals_interrupt()) {
		uint64_t waited_ns = mono_clock_ns() - r->begun_ns;

		descendants_count(&r->s->descendants, &t->mounts, &c);
		if (c.users == 0 && (c.all.len == 0 || c.ids == idle_ids))
			break;
		idle_ids = c.users == 0 ? c.ids : UINT64_MAX;
		if (c.users > 0 && (waited_ns >= t->wait_ns || r->impatient)) {
			give_up(r, &c);
			break;
		}
		if (c.users > 0 && waited_ns >= NS_PER_S && !named) {
			census_tell(&c, true,
				    "waiting for background processes that use the transaction");
			named = true;
		}
		r->look_ns = u64_min(r->look_ns, mono_clock_ns() + LOOK_NS_MIN + waited_ns / 4);
		while (!step(r) && !signals_interrupt())
			continue;
	}
	buf_release(&c.all);
}

/* With a stream, the command's last bytes must arrive before the commit. */
static void await_output(struct run *r)
{
	struct supervised *s = r->s;

	held_output_end(&s->output);
	while (held_output_streams(&s->output) && s->end == RUN_ENDED && !signals_interrupt())
		(void)step(r);
	if (s->output.error && s->end == RUN_ENDED && r->status == 0) {
		s->end = RUN_STOPPED;
		msg_set(&s->why, 0, "the output of the command is incomplete");
	}
}

/* A program that was killed has not given the terminal back, nor restored its @modes. */
static void take_terminal(const struct termios *modes)
{
	sighandler_t before = signal(SIGTTOU, SIG_IGN);

	tcsetpgrp(STDIN_FILENO, getpgrp());
	if (modes)
		tcsetattr(STDIN_FILENO, TCSANOW, modes);
	signal(SIGTTOU, before);
}

static void await(struct run *r)
{
	struct supervised *s = r->s;

	r->begun_ns = mono_clock_ns();
	r->look_ns = r->begun_ns + LOOK_NS_MIN;
	witness_start(&r->witness);
	while (!r->exited && s->end == RUN_ENDED)
		(void)step(r);
	if (!r->exited)
		kill(r->command.pid, SIGSTOP); /* it may not have its namespace yet */
	witness_stop(&r->witness);
	r->witness.pid = -1;
	if (s->shell)
		take_terminal(NULL);
	if (r->exited && (r->status == 0 || s->shell) && s->txn->wait_ns > 0)
		await_descendants(r);
	await_output(r);
	if (s->end == RUN_STOPPED)
		descendants_kill(&s->descendants);
	if (!r->exited)
		kill(r->command.pid, SIGKILL);
}

int supervise(struct supervised *s)
{
	struct transaction *t = s->txn;
	struct run r = {.s = s, /* SIGKILL cannot be passed on */
			.command = {.channel = CHILD_SOCKET, .death_signal = SIGKILL, .pid = -1}};
	struct termios modes;
	bool in_front =
		tcgetpgrp(STDIN_FILENO) == getpgrp() && tcgetattr(STDIN_FILENO, &modes) == 0;

	s->end = RUN_ENDED;
	/* A person at a shell sees errors, and may have unsaved work. */
	r.guarded = !s->shell && channel_ask(&t->channel, "guard", t->id, NULL, NULL) == 0;
	signals_block(&r.blocked);
	r.signals = signalfd(-1, &r.blocked, SFD_CLOEXEC);
	fflush(NULL);
	if (r.signals >= 0 && replay_begin(&s->input) && held_output_begin(&s->output) &&
	    !signals_interrupt() && child_start(&r.command) == 0)
		become_command(s, &r.command);
	if (r.command.pid < 0 && !signals_interrupt())
		cli_error(0, "cannot start %s: %s", s->argv[0], strerror(errno));
	held_output_started(&s->output);
	if (r.command.pid > 0) {
		await(&r);
		if (s->end == RUN_ENDED && !inherited_take_offsets(&s->files, r.command.fd))
			r.status = SUPERVISE_NOT_RUN;
		close(r.command.fd);
		if (in_front && s->end == RUN_STOPPED)
			take_terminal(&modes);
	}
	replay_end(&s->input);
	if (r.signals >= 0)
		close(r.signals);
	signals_unblock();
	return r.command.pid > 0 ? r.status : SUPERVISE_NOT_RUN;
}

void supervised_init(struct supervised *s, bool retries)
{
	replay_init(&s->input, retries);
	held_output_init(&s->output, retries);
	inherited_init(&s->files, &s->txn->mounts);
	descendants_init(&s->descendants);
}

const char *supervised_rewind(struct supervised *s)
{
	const char *why_not = replay_rewind(&s->input);

	return why_not ? why_not : held_output_discard(&s->output);
}

void supervised_finish(struct supervised *s)
{
	struct census c = {0};

	if (!s->txn->quiet)
		descendants_count(&s->descendants, &s->txn->mounts, &c);
	census_tell(
		&c, false,
		"background processes outlive the transaction, and can no longer use the mount");
	buf_release(&c.all);
	descendants_release(&s->descendants);
	inherited_finish(&s->files);
	held_output_finish(&s->output);
	replay_release(&s->input);
}
