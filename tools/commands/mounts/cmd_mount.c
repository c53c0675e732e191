/* `paxfs mount`, and mount.paxfs with the conventions of mount(8). */
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/child.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "tools/commands/access/cmd_access.h"
#include "tools/commands/commands.h"
#include "tools/commands/mounts/log_syslog.h"
#include "tools/commands/mounts/mount_args.h"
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

char *mount_args_path(const char *dir, const char *path)
{
	if (path[0] == '/' || !dir || !dir[0])
		return mem_must_strdup(path);
	return mem_must_printf("%s/%s", dir, path);
}

int mount_args_open_log(const struct mount_args *a, const char *dir, struct msg *m)
{
	char *path = a->log ? mount_args_path(dir, a->log) : NULL;
	int err = path ? logger_open(path, m) : 0;

	mem_free(path);
	if (!a->log && !a->foreground)
		log_syslog_start();
	logger_heed_hangup();
	signal(SIGPIPE, SIG_IGN);
	signal(SIGXFSZ, SIG_IGN); /* the journal of -o notify lies far into its file */
	return err;
}

/* No sooner than it serves: autofs lets only its automounter's process group touch the mount point. */
void mount_args_leave_session(const struct mount_args *a)
{
	if (!a->foreground)
		(void)setsid();
}

bool mount_args_is_list(const char *word)
{
	return word[0] != '/' && strpbrk(word, ",:");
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
	if (count == 2 && mount_args_is_list(words[1]) && !mount_args_is_list(words[0]))
		return mem_must_printf("addresses come first: %s %s %s", command, words[1],
				       words[0]);
	if (count == 2)
		return NULL;
	if (count == 1 && mount_args_is_list(words[0]))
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
	err = a->foreground ? mount_daemon_run(a, endpoints, m) : mount_daemon_start(a, endpoints, m);
	mem_free(endpoints);
	return err;
}

static char *absolute_mountpoint(const char *path)
{
	char cwd[PATH_MAX];

	return mount_args_path(getcwd(cwd, sizeof(cwd)), path);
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
	bool alone = count == 1 && !mount_args_is_list(words[0]);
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
		rc = persist_install(a->mountpoint, a->typed_options, &store, !a->found);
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
	if (a->anchor_fd >= 0 && a->anchor_endpoints && a->source)
		return mount_server_run(a);
	return run_command(a);
}

int cmd_mount(int argc, char **argv)
{
	struct mount_args a;
	const struct cli_option options[] = {
		{"-o, --options LIST",
		 "mount options: ro, noatime, allow_other, timeout=TIME,\n"
		 "cache=fsync, cache=close, kernel_leases, nolease,\n"
		 "snapshot=NAME, subdir=PATH, notify=PATH, export,\n"
		 "metrics=HOST:PORT and others; see mount.paxfs(8)",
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
		err = again ? remount(a.mountpoint, &a.options, a.typed_options, &m) : run(&a, &m);
		if (err) {
			(void)tell(&a, err, &m);
			rc = err == ERR_NOMEM ? MOUNT_SYSTEM : MOUNT_FAILED;
		}
	}
	args_release(&a);
	return rc;
}
