/* The anchor's process, and its start in the background (mount/handover/ANCHOR.md). */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/child.h"
#include "base/err.h"
#include "base/logger.h"
#include "mount/handover/anchor_parent.h"
#include "mount/mount_features.h"
#include "tools/ask/interrupt.h"
#include "tools/commands/deploy/service.h"
#include "tools/commands/mounts/mount_args.h"
#include "tools/commands/mounts/persist.h"

static void on_ready(void *ctx, const char *notice)
{
	struct mount_args *a = ctx;

	a->served = true;
	service_ready();
	mount_args_leave_session(a);
	if (a->ready_fd < 0)
		return;
	(void)prctl(PR_SET_PDEATHSIG, 0); /* from now on it lives without its parent */
	if (dprintf(a->ready_fd, "%s\n", a->foreground ? "" : notice) < 0)
		log_warn("cannot report that the mount is ready");
	close(a->ready_fd);
	a->ready_fd = -1;
}

/* The process called mount.paxfs is the one that comes back. */
static int anchor_in_mount_unit(struct mount_args *a, struct anchor_parent *p, struct msg *m)
{
	int bare = persist_open_bare(p->path), err;

	p->argv[0] = program_invocation_name;
	(void)prctl(PR_SET_NAME, "paxfs-anchor");
	err = anchor_parent_run(p, m);
	while (a->ready_fd < 0 && !p->stopped && persist_await_remount(p->path, bare, !a->served)) {
		a->served = false;
		p->replaces_dead = true;
		err = anchor_parent_run(p, m);
		if (err && !a->served)
			log_error(LOG_NAME, m->text);
	}
	return err;
}

/* Scripts read the server's fate from the anchor's exit status. */
static void die_of(int signum)
{
	(void)prctl(PR_SET_DUMPABLE, 0); /* the server's core file stays */
	signal(signum, SIG_DFL);
	(void)raise(signum);
}

/* A server must not start with a standard descriptor closed: its own files would take the number. */
static int keep_from_servers(int fd)
{
	int moved = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
	int null = fd <= STDERR_FILENO ? open("/dev/null", O_RDWR) : -1;

	if (null < 0) {
		close(fd);
	} else if (null != fd) {
		dup2(null, fd);
		close(null);
	}
	return moved;
}

/* Running anchors give this command line to all later versions. */
int mount_daemon_run(struct mount_args *a, const char *endpoints, struct msg *m)
{
	char cwd[PATH_MAX], real[PATH_MAX], timeout[32];
	const char *argv[20] = {"paxfs-server", "mount", "", "--anchor-endpoints", endpoints,
				"--anchor-cwd", getcwd(cwd, sizeof(cwd)) ? cwd : "/",
				"-t", timeout, "-o", a->typed_options};
	const char **more = argv + 11;
	struct anchor_parent p = {.path = realpath(a->mountpoint, real) ? real : a->mountpoint,
				  .argv = argv,
				  .ready = on_ready,
				  .shrinking = service_extend,
				  .ctx = a};
	int err = mount_args_open_log(a, NULL, m);

	if (err)
		return err;
	snprintf(timeout, sizeof(timeout), "%llums",
		 (unsigned long long)((a->timeout_ns + NS_PER_MS - 1) / NS_PER_MS));
	if (a->foreground)
		*more++ = "-f";
	if (a->verbose)
		*more++ = "-v";
	if (a->log) {
		*more++ = "-L";
		*more++ = a->log;
	}
	*more++ = "--";
	*more++ = a->source;
	*more = a->mountpoint;
	if (a->ready_fd >= 0)
		a->ready_fd = keep_from_servers(a->ready_fd);
	p.program = anchor_own_program();
	if (p.program < 0)
		return msg_set(m, ERR_IO, "cannot open this program's file: %s", strerror(errno));
	err = !a->foreground && persist_in_mount_unit() ? anchor_in_mount_unit(a, &p, m)
							: anchor_parent_run(&p, m);
	close(p.program);
	if (p.signal)
		die_of(p.signal);
	return err;
}

/* Writes one line to @report: its notice, or an error's number and text. */
[[noreturn]] static void background_child(struct mount_args *a, const char *endpoints, int report)
{
	struct msg m = {""};
	int err;

	if (a->options.cache_fsync || a->options.cache_close || mount_copied_pages_max() > 0)
		persist_guard_queue();
	a->ready_fd = report;
	err = mount_daemon_run(a, endpoints, &m);
	if (err && a->ready_fd >= 0)
		dprintf(a->ready_fd, "%d %s\n", err, m.text[0] ? m.text : err_text(err));
	else if (err)
		log_error(LOG_NAME, m.text[0] ? m.text : err_text(err));
	_exit(err ? CLI_FAILED : CLI_OK);
}

static int store_trouble(struct cli_session *s, void *ctx)
{
	(void)ctx;
	s->keyring->trust.is_operator = false; /* to be refused like the mount */
	return cli_store_trouble(s);
}

/* Says to somebody at a terminal what the daemon, which reports to @report, is waiting for. */
static void break_silence(const struct mount_args *a, const char *endpoints, int report)
{
	struct pollfd p = {.fd = report, .events = POLLIN};
	struct cli_client_options o = {endpoints, CLI_TIMEOUT_NS, .key_file = a->options.key_file};

	if (!isatty(STDERR_FILENO) || poll(&p, 1, (int)(CLI_SILENCE_NS / NS_PER_MS)) != 0)
		return;
	if (cli_run(&o, CLI_NO_CLIENT, store_trouble, NULL) != CLI_OK && !interrupt_came())
		cli_error(0, "waiting for the store (Ctrl-C ends the command)");
}

/* Starts the daemon and waits until it has mounted or failed: 0 or its error and message. */
int mount_daemon_start(struct mount_args *a, const char *endpoints, struct msg *m)
{
	char text[MSG_SIZE + 16];
	size_t len = 0;
	int code;
	ssize_t n;
	/* Whoever ends the command while it waits wants no mount. */
	struct child c = {.channel = CHILD_PIPE,
			  .stdio = CHILD_STDIO(CHILD_NULL, CHILD_NULL, CHILD_NULL),
			  .closes_rest = true,
			  .death_signal = SIGTERM};

	if (child_start(&c) < 0)
		return msg_set(m, ERR_IO, "cannot start the mount's process: %s", strerror(errno));
	if (c.pid == 0)
		background_child(a, endpoints, c.fd);
	break_silence(a, endpoints, c.fd);
	if (interrupt_came()) /* the daemon ends with this process */
		return msg_set(m, ERR_INTERRUPTED, "%s", err_text(ERR_INTERRUPTED));
	while ((n = read(c.fd, text + len, sizeof(text) - 1 - len)) > 0 || (n < 0 && errno == EINTR)) {
		len += n > 0 ? (size_t)n : 0;
		if (len == sizeof(text) - 1 || (len > 0 && text[len - 1] == '\n'))
			break;
	}
	close(c.fd);
	text[len] = '\0';
	if (len > 0 && text[0] != '-')
		return len == 1 ? 0 : cli_error(0, "%.*s", (int)len - 1, text);
	(void)child_wait(&c);
	text[strcspn(text, "\n")] = '\0';
	code = atoi(text);
	if (code >= 0)
		return msg_set(m, ERR_IO, "the mount's process ended unexpectedly");
	return msg_set(m, code, "%s", strchr(text, ' ') ? strchr(text, ' ') + 1 : text);
}
