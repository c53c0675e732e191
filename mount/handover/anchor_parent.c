#include "mount/handover/anchor_parent.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/mono_clock.h"
#include "base/u64.h"
#include "mount/handover/anchor.h"
#include "mount/mount.h"
#include "mount/mount_watchdog.h"

#define LAST_EXITS_MS 1000 /* for dismissed servers to end, after the mount */

struct parent {
	struct anchor anchor;
	struct anchor_parent *cfg;
	sigset_t mask; /* of the caller */
	int signals, listener;
	pid_t watchdog;
	pid_t last; /* the last server that had the mount; 0 once it has ended, with: */
	int status;
};

int anchor_own_program(void)
{
	int fd = open("/proc/self/exe", O_PATH | O_CLOEXEC);

	if (fd != -1)
		return fd;
	/* NOLINTNEXTLINE(performance-no-int-to-ptr) */
	return open((const char *)getauxval(AT_EXECFN), O_PATH | O_CLOEXEC);
}

/* ---- servers ---- */

[[noreturn]] static void exec_server(const struct parent *p, int program, int socket)
{
	struct anchor_packet failed = {.type = ANCHOR_FAILED, .number = -ERR_IO};
	static char option[32];

	snprintf(option, sizeof(option), ANCHOR_FD_OPTION "%d", fcntl(socket, F_DUPFD, 3));
	p->cfg->argv[2] = option;
	if (sigprocmask(SIG_SETMASK, &p->mask, NULL) == 0)
		fexecve(program, (char *const *)p->cfg->argv, environ);
	snprintf(failed.text, sizeof(failed.text), "cannot run it: %s", strerror(errno));
	(void)anchor_send(socket, &failed, NULL, NULL);
	_exit(1);
}

static int start_server(struct anchor *a, int program, struct anchor_server *out)
{
	struct child c = {.channel = CHILD_SOCKET, .death_signal = SIGKILL};

	if (child_start(&c) < 0)
		return errno;
	if (c.pid == 0)
		exec_server(container_of(a, struct parent, anchor), program, c.fd);
	out->socket = c.fd;
	out->pid = c.pid;
	(void)!chdir("/"); /* the first server has inherited the caller's directory */
	return 0;
}

static void signal_server(const struct anchor_server *s, int signum)
{
	if (s->pid > 0)
		(void)kill(s->pid, signum);
}

static void kill_server(struct anchor *a, const struct anchor_server *s)
{
	(void)a;
	signal_server(s, SIGKILL);
}

/* False: no child is left. */
static bool reap(struct parent *p)
{
	struct anchor *a = &p->anchor;
	int status;
	pid_t pid;

	while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
		if (pid == p->last) {
			p->status = status;
			p->last = 0;
		}
		if (WIFSIGNALED(status) && WTERMSIG(status) != SIGKILL && WTERMSIG(status) != SIGTERM)
			log_warn("process %d has ended: %s", (int)pid, strsignal(WTERMSIG(status)));
		if (pid == p->watchdog)
			p->watchdog = 0;
		else if (pid == a->server.pid)
			a->server.pid = 0;
		else if (pid == a->next.pid)
			a->next.pid = 0;
		else
			anchor_former_server_gone(a);
	}
	return pid == 0;
}

static void listen_for_commands(struct parent *p)
{
	struct sockaddr_un address;
	socklen_t len = anchor_address(p->anchor.device, mono_clock_ns(), &address);

	p->listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (p->listener >= 0 && bind(p->listener, (struct sockaddr *)&address, len) == 0 &&
	    listen(p->listener, SOMAXCONN) == 0)
		return;
	log_warn("cannot open the socket for `paxfs mount --upgrade`: %s", strerror(errno));
	anchor_close(&p->listener);
}

static void heard(struct anchor *a, const struct anchor_packet *packet)
{
	struct parent *p = container_of(a, struct parent, anchor);

	if (packet->type == ANCHOR_HOLD) {
		p->watchdog = fuse_watchdog_start(a->abort_fd);
		listen_for_commands(p);
	} else if (packet->type == ANCHOR_SERVING) {
		p->cfg->ready(p->cfg->ctx, packet->text);
	} else {
		p->cfg->shrinking();
	}
}

/* ---- signals ---- */

static void on_hangup(struct anchor *a)
{
	struct sigaction own;

	if (sigaction(SIGHUP, NULL, &own) != 0 || own.sa_handler == SIG_IGN)
		return;
	if (own.sa_handler != SIG_DFL)
		own.sa_handler(SIGHUP); /* reopens the log */
	else if (a->stops == 0 && (a->pausing || !a->server.serving))
		anchor_stop(a, mono_clock_ns()); /* the terminal has gone, and a successor must know */
	if (a->server.greeted)
		signal_server(&a->server, SIGHUP);
	if (a->next.greeted)
		signal_server(&a->next, SIGHUP);
}

static void on_signal(struct parent *p, int signum)
{
	struct anchor *a = &p->anchor;

	if (signum == SIGCHLD) {
		(void)reap(p);
	} else if (signum == SIGHUP) {
		on_hangup(a);
	} else if (signum == SIGTERM || signum == SIGINT) {
		if (!a->was_served) /* it may have no loop yet */
			signal_server(&a->server, signum);
		anchor_stop(a, mono_clock_ns());
	} else if (signum == SIGCONT || a->server.serving) {
		signal_server(&a->server, signum);
	}
}

static void take_signals(struct parent *p)
{
	struct signalfd_siginfo info;

	while (read(p->signals, &info, sizeof(info)) > 0)
		on_signal(p, (int)info.ssi_signo);
}

static bool catch_signals(struct parent *p)
{
	static const int caught[] = {SIGCHLD, SIGHUP, SIGINT, SIGTERM, SIGUSR1, SIGCONT};
	sigset_t set;

	sigemptyset(&set);
	for (size_t i = 0; i < sizeof(caught) / sizeof(caught[0]); i++)
		sigaddset(&set, caught[i]);
	(void)signal(SIGCHLD, SIG_DFL);
	p->signals = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
	return p->signals >= 0 && sigprocmask(SIG_BLOCK, &set, &p->mask) == 0;
}

/* ---- the loop ---- */

static void turn(struct parent *p)
{
	struct anchor *a = &p->anchor;
	struct pollfd polls[2 + ANCHOR_POLLS] = {{p->signals, POLLIN, 0}, {-1, POLLIN, 0}};
	uint64_t now = mono_clock_ns(), due_ns = anchor_step(a, now, polls + 2);
	uint64_t wait_ms = (u64_max(due_ns, now) - now) / NS_PER_MS + 1;

	if (a->over)
		return;
	if (a->server.pid > 0)
		p->last = a->server.pid;
	if (anchor_takes_command(a))
		polls[1].fd = p->listener;
	(void)poll(polls, 2 + ANCHOR_POLLS, (int)u64_min(wait_ms, INT_MAX));
	if (polls[1].revents) {
		/* cppcheck-suppress nullPointer ; accept4 takes no address */
		int fd = accept4(p->listener, NULL, NULL, SOCK_CLOEXEC);

		if (fd >= 0)
			anchor_add_command(a, fd, mono_clock_ns());
	}
	take_signals(p);
}

/* Whoever waits for this process expects the server's ports and files to be free. */
static void await_children(struct parent *p)
{
	struct pollfd signals = {.fd = p->signals, .events = POLLIN};

	fuse_watchdog_stop(p->watchdog);
	while (reap(p) && poll(&signals, 1, p->last ? -1 : LAST_EXITS_MS) != 0)
		take_signals(p);
	take_signals(p);
}

int anchor_parent_run(struct anchor_parent *cfg, struct msg *m)
{
	static const struct anchor_ops ops = {start_server, kill_server, heard};
	struct parent p = {.cfg = cfg, .listener = -1};
	struct anchor *a = &p.anchor;

	if (!catch_signals(&p))
		return msg_set(m, ERR_IO, "cannot catch signals: %s", strerror(errno));
	anchor_init(a, &ops, cfg->path, cfg->program);
	a->replaces_dead = cfg->replaces_dead;
	while (!a->over)
		turn(&p);
	anchor_close(&p.listener);
	await_children(&p);
	cfg->program = a->program;
	cfg->signal = WIFSIGNALED(p.status) ? WTERMSIG(p.status) : 0;
	cfg->stopped = a->stops > 0;
	if (cfg->stopped && a->was_served && (!a->ending || cfg->signal))
		(void)mount_detach_dead(cfg->path);
	close(p.signals);
	(void)sigprocmask(SIG_SETMASK, &p.mask, NULL);
	if (a->err)
		return msg_set(m, a->err, "%s", a->why.text);
	return p.status ? msg_set(m, ERR_IO, "the mount's process ended unexpectedly") : 0;
}
