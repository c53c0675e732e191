/* `paxfs mount`, and mount.paxfs with the conventions of mount(8). */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/child.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/handover/anchor_link.h"
#include "mount/handover/anchor_parent.h"
#include "mount/mount.h"
#include "tools/cli/address_book.h"
#include "tools/commands/access/cmd_access.h"
#include "tools/commands/commands.h"
#include "tools/ask/interrupt.h"
#include "tools/commands/mounts/host_names.h"
#include "tools/commands/mounts/log_syslog.h"
#include "tools/commands/mounts/mount_upgrade.h"
#include "tools/commands/mounts/persist.h"
#include "tools/commands/mounts/remount.h"
#include "tools/commands/deploy/service.h"

/* Exit codes of mount(8). */
enum { MOUNT_OK = 0, MOUNT_USAGE = 1, MOUNT_SYSTEM = 2, MOUNT_FAILED = 32 };

static const char help[] =
	"usage: paxfs mount A,B,C MNT [-o OPTIONS] [-f] [-t TIME]\n"
	"       paxfs mount [--token-file FILE] [--persist] [A,B,C] MNT [-o OPTIONS]\n"
	"       paxfs mount --upgrade [--force] [--if-changed] MNT [-o json]\n"
	"       mount -t paxfs A,B,C MNT [-o OPTIONS]\n\n"
	"Mounts the store whose nodes listen at A,B,C on the directory MNT, and returns\n"
	"once the mount works. `paxfs umount` or umount(8) ends it.\n\n";

struct mount_args {
	const char *source, *log, *token_file;
	char *found; /* the source, if nobody has typed it; owned */
	char *named; /* the source, with all ports; owned */
	char *typed_options; /* owned */
	char *mountpoint; /* absolute; owned */
	struct mount_options options;
	uint64_t timeout_ns;
	bool foreground, persist, verbose, upgrades, has_output;
	struct mount_upgrade upgrade;
	int anchor_fd;				   /* -1: this process is no server */
	const char *anchor_endpoints, *anchor_cwd; /* as they were at the mount's start */
	bool served;				   /* in this run of the anchor */
	int ready_fd; /* -1: none */
	struct keyring *keyring;
	struct msg notice; /* for the user, once it is mounted */
};

static char *path_from(const char *dir, const char *path)
{
	if (path[0] == '/' || !dir || !dir[0])
		return mem_must_strdup(path);
	return mem_must_printf("%s/%s", dir, path);
}

static int open_log(const struct mount_args *a, const char *dir, struct msg *m)
{
	char *path = a->log ? path_from(dir, a->log) : NULL;
	int err = path ? logger_open(path, m) : 0;

	mem_free(path);
	if (!a->log && !a->foreground)
		log_syslog_start();
	logger_heed_hangup();
	signal(SIGPIPE, SIG_IGN);
	return err;
}

/* ---- the server ---- */

#define NOWHERE "127.0.0.1:0" /* the endpoint until a host name resolves; nobody can listen there */

static struct anchor_link to_anchor;

static void on_admitted(void *ctx)
{
	struct mount_args *a = ctx;
	const struct kv_trust *t = &a->keyring->trust;

	a->options.observer = t->who.role == KV_ROLE_READER;
	if (keyring_is_open_store(a->keyring))
		msg_set(&a->notice, 0, KEYRING_OPEN_STORE);
	else if (t->runner_guessed)
		msg_set(&a->notice, 0, "trusting user %u, who runs the first node that answered; "
			"-o store_owner=%u makes sure", t->runner, t->runner);
	else if (a->options.observer && !a->options.read_only)
		msg_set(&a->notice, 0, "your key may only read: mounting read-only");
	a->options.read_only |= a->options.observer;
	a->options.local_locks |= a->options.observer;
	if (a->notice.text[0])
		log_info("%s", a->notice.text);
}

static int open_keyring(struct mount_args *a, const char *dir, struct msg *m)
{
	const char *named = a->options.key_file ? a->options.key_file : secure_getenv("PAXFS_KEY_FILE");
	char *path = named ? path_from(named[0] ? dir : NULL, named) : NULL;
	int err = keyring_open(path, &a->keyring, m);

	mem_free(path);
	if (!err)
		err = keyring_aim(a->keyring, a->named, a->anchor_endpoints, m);
	if (err)
		return err;
	if (a->options.store_owner != KV_NO_UID)
		keyring_trust_user(a->keyring, a->options.store_owner);
	keyring_for_mount(a->keyring);
	return 0;
}

/* No sooner than it serves: autofs lets only its automounter's process group touch the mount point. */
static void leave_session(const struct mount_args *a)
{
	if (!a->foreground)
		(void)setsid();
}

static void on_serving(void *ctx, struct mount *mt)
{
	const struct mount_args *a = ctx;

	(void)mt;
	leave_session(a);
	anchor_link_serving(&to_anchor, a->notice.text);
}

static void on_shrinking(void)
{
	anchor_link_shrinking(&to_anchor);
}

/* Mounts or takes over, and serves; 0 or an error with its message. */
static int serve(struct mount_args *a, struct msg *m)
{
	struct mount_config cfg = {.endpoints = a->anchor_endpoints,
				   .mountpoint = a->mountpoint,
				   .options = &a->options,
				   .anchor = &to_anchor,
				   .look_up = host_names_look_up,
				   .admitted = on_admitted,
				   .shrinking = on_shrinking,
				   .replaces_dead = to_anchor.replaces_dead,
				   /* Only the anchor may end the wait of a successor. */
				   .connect_timeout_ns = to_anchor.device ? 0 : a->timeout_ns};
	const char *dir = to_anchor.device || to_anchor.replaces_dead ? a->anchor_cwd : NULL;
	int err = open_log(a, dir, m);

	if (!err || to_anchor.device) /* a lost log directory must not cost the mount */
		err = open_keyring(a, dir, m);
	if (!err && chdir("/") != 0)
		err = msg_set(m, ERR_IO, "cannot change to directory /: %s", strerror(errno));
	if (!err) {
		m->text[0] = '\0';
		cfg.trust = &a->keyring->trust;
		cfg.memory = address_book_open(cfg.endpoints);
		host_names_init(a->named, cfg.endpoints);
		err = mount_run(&cfg, true, on_serving, a, m);
		address_book_close(cfg.memory);
		if (err == ERR_ACCESS || err == ERR_UNTRUSTED)
			(void)keyring_explain(a->keyring, m);
	}
	keyring_close(a->keyring);
	return err;
}

static bool is_list(const char *word)
{
	return word[0] != '/' && strpbrk(word, ",:");
}

static int find_store(struct mount_args *a, struct msg *m)
{
	struct keyring *k = NULL;
	int err = keyring_open(a->options.key_file, &k, m);

	if (err)
		return err;
	a->found = keyring_only_store(k);
	keyring_close(k);
	if (!a->found)
		return msg_set(m, ERR_USAGE, "the key file names no store: give its nodes' addresses");
	a->source = a->found;
	return 0;
}

/* The Kubernetes driver leaves the resolved addresses empty, and maybe the source. */
static int run_server(struct mount_args *a)
{
	struct msg m = {""};
	char *resolved = NULL;
	int err;

	(void)prctl(PR_SET_NAME, program_invocation_short_name);
	signal(SIGHUP, SIG_IGN); /* until the log is open */
	mount_die_at_faults();
	err = anchor_link_open(&to_anchor, a->anchor_fd, &m);
	if (!err && !a->source[0])
		err = find_store(a, &m);
	a->named = address_list_with_ports(a->source);
	/* As given: mount(8) compares it with fstab. It ignores the slash, which tells commands
	 * that a lone word is a host. */
	if (!a->options.fsname)
		a->options.fsname =
			mem_must_printf("%s%s", a->source, is_list(a->source) ? "" : "/");
	if (!err && !a->anchor_endpoints[0]) {
		err = cli_resolve(a->named, &resolved, &m);
		a->anchor_endpoints = resolved ? resolved : NOWHERE;
		if (err == ERR_NOT_FOUND && to_anchor.device) /* an outage may include the resolver */
			err = 0;
	}
	if (!err)
		err = serve(a, &m);
	if (err)
		anchor_link_failed(&to_anchor, err, m.text[0] ? m.text : err_text(err));
	mem_free(resolved);
	return err ? CLI_FAILED : CLI_OK;
}

/* ---- the anchor ---- */

static void on_ready(void *ctx, const char *notice)
{
	struct mount_args *a = ctx;

	a->served = true;
	service_ready();
	leave_session(a);
	if (a->ready_fd < 0)
		return;
	(void)prctl(PR_SET_PDEATHSIG, 0); /* from now on it lives without its parent */
	if (dprintf(a->ready_fd, "%s\n", a->foreground ? "" : notice) < 0)
		log_warn("cannot report that the mount is ready");
	close(a->ready_fd);
	a->ready_fd = -1;
}

/* As under earlier versions, the process called mount.paxfs is the one that comes back. */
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
static int run_anchor(struct mount_args *a, const char *endpoints, struct msg *m)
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
	int err = open_log(a, NULL, m);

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

/* Child of daemonize: reports one line to @report: its notice, or an error's number and text. */
static _Noreturn void background_child(struct mount_args *a, const char *endpoints, int report)
{
	struct msg m = {""};
	int err;

	if (a->options.cache_fsync || a->options.cache_close)
		persist_guard_queue();
	a->ready_fd = report;
	err = run_anchor(a, endpoints, &m);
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
static int run_background(struct mount_args *a, const char *endpoints, struct msg *m)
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

/* ---- what may go wrong ---- */

static int check_directory(const char *path, struct msg *m)
{
	int err = mount_check_point(path, m);

	return err == ERR_NOT_FOUND ? msg_set(m, err, "%s: no such directory", path) : err;
}

static int tell_why(struct cli_session *s, void *ctx)
{
	s->keyring->trust.is_operator = false;
	return cli_store_error(s, "mount", *(int *)ctx);
}

/* The one line for what run() answered; returns the exit code of a command. */
static int tell(const struct mount_args *a, int err, const struct msg *m)
{
	struct cli_client_options o = {a->source, a->timeout_ns, .key_file = a->options.key_file};

	if (err == ERR_INTERRUPTED)
		return cli_error(CLI_FAILED, "interrupted before the store was mounted");
	if (cli_exit_code(err) != CLI_UNREACHABLE)
		return cli_error(cli_exit_code(err), "%s", m->text[0] ? m->text : err_text(err));
	return cli_run(&o, CLI_NO_CLIENT, tell_why, &err);
}

/* NULL: the words are as they should be. Else what is wrong with them; owned. */
static char *wrong_words(const char *command, int count, char *const *words)
{
	if (count == 2 && is_list(words[1]) && !is_list(words[0]))
		return mem_must_printf("addresses come first: %s %s %s", command, words[1],
				       words[0]);
	if (count == 2)
		return NULL;
	if (count == 1 && is_list(words[0]))
		return mem_must_printf("the directory is missing: %s MNT", words[0]);
	if (count == 1)
		return mem_must_printf("the addresses of the store's nodes are missing: A,B,C %s",
				       words[0]);
	return mem_must_strdup(
		"give the addresses of the store's nodes and a directory: A,B,C MNT");
}

static int run(struct mount_args *a, struct msg *m)
{
	char *endpoints;
	int err;

	if (service_is_self())
		persist_clear(a->mountpoint);
	err = check_directory(a->mountpoint, m);
	if (err)
		return err;
	a->named = address_list_with_ports(a->source);
	endpoints = cli_resolve_list(a->named, m);
	if (!endpoints)
		return ERR_USAGE;
	err = a->foreground ? run_anchor(a, endpoints, m) : run_background(a, endpoints, m);
	mem_free(endpoints);
	return err;
}

static char *absolute_mountpoint(const char *path)
{
	char cwd[PATH_MAX];

	return path_from(getcwd(cwd, sizeof(cwd)), path);
}

static void args_init(struct mount_args *a)
{
	*a = (struct mount_args){.ready_fd = -1, .anchor_fd = -1, .timeout_ns = 30 * NS_PER_S};
	mount_options_default(&a->options, geteuid() == 0);
	a->typed_options = mem_must_strdup("");
}

static void args_release(struct mount_args *a)
{
	mount_options_release(&a->options);
	mem_free(a->mountpoint);
	mem_free(a->found);
	mem_free(a->named);
	mem_free(a->typed_options);
}

static void note_options(struct mount_args *a, const char *list)
{
	char *before = a->typed_options;

	a->typed_options = mem_must_printf("%s%s%s", before, before[0] ? "," : "", list);
	mem_free(before);
}

static int take_options(const char *command, const char *list, void *to)
{
	struct mount_args *a = to;
	struct msg m = {""};

	if (parse_is(list, "json") || parse_is(list, "text")) {
		a->has_output = true;
		return cli_take_output(command, list, &a->upgrade.json);
	}
	note_options(a, list);
	return mount_options_parse(&a->options, list, &m) ? cli_usage(command, "%s", m.text)
							  : CLI_OK;
}

static int take_words(struct mount_args *a, int count, char *const *words)
{
	bool alone = count == 1 && !is_list(words[0]);
	struct keyring *k = NULL;
	char *wrong = NULL;

	if (a->persist && (a->foreground || a->log || a->ready_fd >= 0))
		return cli_usage("mount", "--persist excludes --foreground, --log and --ready-fd");
	if (alone && !a->token_file && keyring_open(a->options.key_file, &k, NULL) == 0)
		a->found = keyring_only_store(k);
	keyring_close(k);
	if (!alone || !(a->token_file || a->found))
		wrong = wrong_words("paxfs mount", count, words);
	if (wrong) {
		cli_usage("mount", "%s", wrong);
		mem_free(wrong);
		return CLI_USAGE;
	}
	a->source = alone ? a->found : words[0];
	a->mountpoint = absolute_mountpoint(words[count - 1]);
	return CLI_OK;
}

static struct cli_client_options client_options(const struct mount_args *a)
{
	return (struct cli_client_options){.endpoints = a->named ? a->named : a->source,
					   .key_file = a->options.key_file,
					   .timeout_ns = a->timeout_ns,
					   .runner = a->options.store_owner,
					   .has_runner = a->options.store_owner != KV_NO_UID};
}

/* Redeems the token. */
static int enter_store(const struct mount_args *a, int addresses_fd)
{
	struct access_args use = {
		.options = client_options(a), .token_file = a->token_file, .result = json_object()};
	int rc = access_use(&use);

	if (rc == CLI_OK)
		dprintf(addresses_fd, "%s", use.members[0] ? use.members : use.options.endpoints);
	json_decref(use.result);
	return rc;
}

/* In a child: once libuv has run in a process, a daemon forked from it cannot use libuv. */
static int enter_store_apart(struct mount_args *a)
{
	char addresses[KV_ENDPOINTS_SIZE] = "";
	struct child c = {.channel = CHILD_PIPE, .death_signal = SIGTERM};
	int status;

	if (child_start(&c) < 0)
		return cli_error(CLI_FAILED, "cannot start a process: %s", strerror(errno));
	if (c.pid == 0)
		_exit(enter_store(a, c.fd));
	status = child_wait(&c);
	if (!a->source && read(c.fd, addresses, sizeof(addresses) - 1) > 0)
		a->source = a->found = mem_must_strdup(addresses);
	close(c.fd);
	return status < 0 ? CLI_FAILED : status;
}

static int run_command(struct mount_args *a)
{
	struct msg m = {""};
	bool is_new = a->persist && access(a->mountpoint, F_OK) != 0 && errno == ENOENT;
	int rc = a->persist ? persist_prepare(a->mountpoint, a->typed_options) : CLI_OK, err;

	if (rc == CLI_OK && a->token_file)
		rc = enter_store_apart(a);
	if (rc == CLI_OK && a->persist) {
		struct cli_client_options store;

		a->named = address_list_with_ports(a->source);
		store = client_options(a);
		rc = persist_install(a->mountpoint, a->typed_options, &store);
	}
	if (rc != CLI_OK && is_new)
		(void)rmdir(a->mountpoint);
	if (rc != CLI_OK || a->persist)
		return rc;
	err = run(a, &m);
	return err ? tell(a, err, &m) : CLI_OK;
}

static int run_upgrade(const struct mount_args *a, int count, char *const *words)
{
	if (a->typed_options[0] || a->token_file || a->persist || a->foreground || a->log ||
	    a->ready_fd >= 0)
		return cli_usage("mount", "--upgrade keeps the mount's options and log as they are");
	if (count != 1)
		return cli_usage("mount", "--upgrade takes one mount point");
	return mount_upgrade(&a->upgrade, words[0], a->timeout_ns);
}

static int run_words(struct mount_args *a, int count, char *const *words)
{
	if (a->verbose)
		logger_set_level(LOG_DEBUG_);
	if (a->upgrades)
		return run_upgrade(a, count, words);
	if (a->upgrade.force || a->upgrade.if_changed || a->has_output)
		return cli_usage("mount", "--force, --if-changed and an output format need --upgrade");
	if (take_words(a, count, words) != CLI_OK)
		return CLI_USAGE;
	return a->anchor_fd >= 0 && a->anchor_endpoints && a->source ? run_server(a) : run_command(a);
}

int cmd_mount(int argc, char **argv)
{
	struct mount_args a;
	const struct cli_option options[] = {
		{"-o, --options LIST",
		 "mount options: ro, noatime, allow_other, timeout=TIME,\n"
		 "cache=fsync, cache=close, nolease, snapshot=NAME,\n"
		 "subdir=PATH, export, metrics=HOST:PORT and others;\n"
		 "see mount.paxfs(8)",
		 .take = take_options, .to = &a, .offers = "@mount"},
		{"--token-file F",
		 "first redeem the token in file F (-: standard input). It\n"
		 "names the store; without it, your only pin does",
		 .text = &a.token_file, .offers = "@files"},
		{"--persist", "mount as a service: now, at each boot and after a crash",
		 .set = &a.persist},
		{"-f, --foreground", "stay in the foreground", .set = &a.foreground},
		{CLI_TIMEOUT("how long to try to reach the store (default 30s; 0: for\n"
			     "ever)",
			     &a.timeout_ns)},
		{"-L, --log FILE",
		 "append log lines to FILE (default: standard error with\n"
		 "-f, syslog without it)",
		 .text = &a.log, .offers = "@files"},
		{"--ready-fd FD", "write a newline to FD once the store is mounted",
		 .fd = &a.ready_fd, .rule = {.max = 65535}},
		{"-v, --verbose", "log debug messages, too", .set = &a.verbose},
		{"--upgrade",
		 "let this program take over the running mount on MNT;\n"
		 "open files and locks stay",
		 .set = &a.upgrades},
		{"--force", "with --upgrade: abort open transactions", .set = &a.upgrade.force},
		{"--if-changed", "with --upgrade: skip a mount that runs this program",
		 .set = &a.upgrade.if_changed},
		{"--output FORMAT", "with --upgrade: text (default) or json; also as -o",
		 .set = &a.has_output, .take = cli_take_output, .to = &a.upgrade.json,
		 .offers = "text json"},
		{"--anchor-fd FD", .fd = &a.anchor_fd, .rule = {.max = INT_MAX}},
		{"--anchor-endpoints LIST", .text = &a.anchor_endpoints},
		{"--anchor-cwd DIR", .text = &a.anchor_cwd},
		{0}};
	struct cli_line l = {help, options, .column = 23, .words_max = INT_MAX};

	args_init(&a);
	if (cli_parse(&l, argc, argv))
		l.status = run_words(&a, l.count, l.words);
	args_release(&a);
	return l.status;
}

/* ---- mount.paxfs SOURCE DIR [-sfnv] [-N ns] [-o options] [-t type] ---- */

#define HELPER_USAGE "usage: mount.paxfs A,B,C MNT [-sfnv] [-o OPTIONS]"
static const char help_helper[] =
	HELPER_USAGE "\n\n"
		     "Mounts the store whose nodes listen at A,B,C on the directory MNT. mount(8)\n"
		     "calls this program for file systems of type paxfs, and it exits as mount(8)\n"
		     "does.\n\n";

/* What /proc/mounts has of a mount, from where mount(8) takes it for `-o remount`. */
static bool of_kernel(const char *item)
{
	return strncmp(item, "user_id=", 8) == 0 || strncmp(item, "group_id=", 9) == 0 ||
	       strncmp(item, "max_read=", 9) == 0;
}

/* One at a time: with @sloppy an unknown one is passed over, not those behind it. */
static int helper_options(struct mount_args *a, const char *list, bool sloppy, bool *again)
{
	struct msg m = {""};
	char *item;
	int err = 0;

	while (!err && (item = mount_options_next(&list)) != NULL) {
		if (parse_is(item, "remount"))
			*again = true;
		else if (mount_options_parse(&a->options, item, &m) == 0)
			note_options(a, item);
		else if (!sloppy && !of_kernel(item))
			err = cli_error(MOUNT_USAGE, "%s", m.text);
		mem_free(item);
	}
	return err;
}

static int helper_parse(int argc, char **argv, struct mount_args *a, bool *fake, bool *again)
{
	const char *list = NULL;
	char *wrong;
	bool sloppy = false;
	const struct cli_option options[] = {
		{"-s", "ignore unknown mount options", .set = &sloppy},
		{"-f", "check the command line, but do not mount", .set = fake},
		{"-n, -v", .help = "accepted without effect"},
		{"-o OPTIONS", "ro, noatime, timeout=TIME and others; see mount.paxfs(8)",
		 .text = &list},
		{.form = "-v"},
		{.form = "-t TYPE"},
		{.form = "-N NAMESPACE"},
		{0}};
	struct cli_line l = {help_helper, options, .column = 18, .words_max = INT_MAX,
			     .complaint = "unknown or incomplete option; " HELPER_USAGE};

	if (!cli_parse(&l, argc, argv))
		return l.status ? MOUNT_USAGE : -1;
	wrong = wrong_words("mount -t paxfs", l.count, l.words);
	if (wrong) {
		cli_error(0, "%s; " HELPER_USAGE, wrong);
		mem_free(wrong);
		return MOUNT_USAGE;
	}
	a->source = l.words[0];
	a->mountpoint = absolute_mountpoint(l.words[1]);
	return list ? helper_options(a, list, sloppy, again) : 0;
}

int cmd_mount_helper(int argc, char **argv)
{
	struct mount_args a;
	struct msg m = {""};
	bool fake = false, again = false;
	int rc, err;

	args_init(&a);
	rc = helper_parse(argc, argv, &a, &fake, &again);
	if (rc == -1) {
		rc = MOUNT_OK;
	} else if (rc == 0 && !fake) {
		err = again ? remount(a.mountpoint, &a.options, &m) : run(&a, &m);
		if (err) {
			(void)tell(&a, err, &m);
			rc = err == ERR_NOMEM ? MOUNT_SYSTEM : MOUNT_FAILED;
		}
	}
	args_release(&a);
	return rc;
}
