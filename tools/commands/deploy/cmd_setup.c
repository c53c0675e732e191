/* `paxfs setup` and `paxfs join`: a node as a service.
 *
 * The node first runs as a child of the command, until it is a member. So the service needs neither
 * an id nor a token, and refuses an empty directory, such as the mount point of a missing disk. */
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <poll.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/cluster_create.h"
#include "base/address_list.h"
#include "base/child.h"
#include "base/err.h"
#include "base/file.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/datadir/block_dir.h"
#include "kv/site.h"
#include "net/net.h"
#include "tools/ask/interrupt.h"
#include "tools/commands/access/cmd_access.h"
#include "tools/commands/commands.h"
#include "tools/commands/deploy/data_disks.h"
#include "tools/commands/deploy/node_data.h"
#include "tools/cli/node_service.h"
#include "tools/commands/deploy/service.h"
#include "tools/commands/deploy/siblings.h"

#define LOOK_MS 50

static const char help_setup[] =
	"usage: paxfs setup [--data DIR] [--blocks DIR] [--listen ADDRESS] [--nodes N]\n"
	"                   [--standby]\n\n"
	"Starts the first node of a closed store as a service, and makes root its admin.\n"
	"Prints tokens for two more nodes and a mount. A second run completes an\n"
	"interrupted one, and replaces the tokens that are still unused.\n\n";
static const char help_join[] =
	"usage: paxfs join [--data DIR] [--blocks DIR] [--listen ADDRESS] [--nodes N]\n"
	"                  [--token-file FILE]\n\n"
	"Adds a node to a store, as a service. It needs a token from `paxfs setup` or\n"
	"`paxfs access grant node`. A second run completes an interrupted one.\n\n";

struct taken_dir { /* that goes to the service's user */
	int fd;
	struct stat before;
	bool made, was_blank;
};

struct setup {
	const char *command, *listen, *data, *blocks, *label;
	const char *token_file; /* NULL for `setup` */
	struct access_args access;
	struct kv_token token;
	struct node_service node;
	uid_t uid;
	gid_t gid;
	struct taken_dir data_dir, blocks_dir;
	uint64_t nodes; /* of this machine */
	unsigned index; /* of this one among them */
	bool standby;
	bool node_failed; /* in its first run, and by itself */
};

/* ---- address and directory ---- */

/* Unless --listen has a port, this leaves it 0. */
static int choose_host(struct setup *s)
{
	if (s->listen)
		return node_service_resolve(s->command, s->listen, s->node.address);
	if (s->token_file ? !net_own_side(s->token.endpoints, s->node.address)
			  : net_own_address("[::]:0", s->node.address, NULL) != 0)
		return cli_usage(s->command, "%s: give --listen with one of `hostname -I`",
				 s->token_file ? "no route leads to the store"
					       : "this machine has several addresses");
	return CLI_OK;
}

static unsigned first_port(const struct setup *s)
{
	unsigned typed = node_service_port(s->node.address);

	return typed ? typed : node_service_port(":" ADDRESS_DEFAULT_PORT);
}

static bool is_member(const struct setup *s)
{
	return datadir_state(s->node.dir) >= DATADIR_IS_MEMBER;
}

static bool has_service(unsigned port, struct node_service *out)
{
	for (out->number = 0; node_service_next(out);)
		if (out->number == port || node_service_port(out->address) == port)
			return true;
	return false;
}

static int keep_service(struct setup *s, const struct node_service *old)
{
	bool is_lost = datadir_has_lost_node(old->dir);

	if (s->blocks && strcmp(s->node.blocks, old->blocks) != 0)
		return cli_error(CLI_FAILED,
				 "the node in %s has other settings, and keeps its block files in %s: "
				 "leave out --blocks, or first run `paxfs leave%s --data %s`",
				 old->dir, old->blocks[0] ? old->blocks : old->dir,
				 is_lost ? " --force" : "", old->dir);
	if (!s->blocks && old->blocks[0] && data_disks_mount(old->blocks) != CLI_OK)
		return CLI_FAILED;
	if (node_service_port(s->node.address) == 0)
		node_service_set_port(s->node.address, node_service_port(old->address));
	if (!s->listen || strcmp(s->node.address, old->address) == 0) {
		s->node = *old;
		return CLI_OK;
	}
	return cli_error(CLI_FAILED,
			 "the node in %s has other settings, and listens at %s: leave out "
			 "--listen, or first run `paxfs %s %s --data %s`",
			 old->dir, old->address, is_lost ? "leave" : "readdress",
			 is_lost ? "--force" : s->node.address, old->dir);
}

/* Only a join with --data may take any port: a second run finds its service by the directory. */
static int choose_service(struct setup *s)
{
	bool searches = s->token_file && s->data &&
			(s->index > 0 || node_service_port(s->node.address) == 0);
	unsigned port = first_port(s);
	struct node_service other;

	if (node_service_of_dir(s->node.dir, &other))
		return keep_service(s, &other);
	node_service_set_port(s->node.address, port);
	while (searches && (has_service(port, &other) ||
			    node_service_bind_errno(s->node.address) == EADDRINUSE))
		node_service_set_port(s->node.address, ++port);
	if (has_service(port, &other))
		return cli_error(
			CLI_FAILED,
			"%s has port %u, with other settings: repeat its command with --data %s, "
			"or add a node with `paxfs join --data DIR`, which finds a free port",
			other.unit, port, other.dir);
	node_service_name(&s->node, port);
	return CLI_OK;
}

static int check_label(const struct setup *s)
{
	if (strpbrk(s->label, "\"'\\$"))
		return cli_usage(s->command, "--label must have no quote, \\ or $");
	if (!file_exists(SERVICE_SETTINGS, s->node.settings) ||
	    node_service_has_setting(&s->node, s->label))
		return CLI_OK;
	return cli_error(CLI_FAILED,
			 SERVICE_SETTINGS "/%s has other settings: put --label %s into its "
					  "OPTIONS, and restart the service if it runs",
			 s->node.settings, s->label);
}

static int choose_directory(const struct setup *s, const char *option, const char *path,
			    char out[PATH_MAX])
{
	bool made;

	if (path[0] == '/' && data_disks_mount(path) != CLI_OK)
		return CLI_FAILED;
	(void)mkdir(NODE_SERVICE_STATE, 0755);
	made = mkdir(path, 0700) == 0;
	if ((!made && errno != EEXIST) || !realpath(path, out))
		return cli_error(CLI_FAILED, "%s: %s", path, strerror(errno));
	if (made) /* only to learn its full path: checks follow */
		(void)rmdir(out);
	if (node_data_check_path(s->command, option, out) != CLI_OK)
		return CLI_USAGE;
	return strcmp(path, out) == 0 ? CLI_OK : data_disks_mount(out);
}

static bool has_node(const char *dir)
{
	return datadir_state(dir) != DATADIR_IS_EMPTY ||
	       node_service_of_dir(dir, &(struct node_service){0});
}

/* The owner of @dir could make root give another directory away, by a link. */
static int make_parent(const char *dir)
{
	struct stat st;

	if (has_node(dir))
		return cli_error(CLI_FAILED,
				 "%s has a node: leave out --nodes, or give another directory",
				 dir);
	(void)mkdir(dir, 0755);
	if (stat(dir, &st) != 0 || st.st_uid != 0 ||
	    (st.st_mode & (S_IWGRP | S_IWOTH | S_IXOTH)) != S_IXOTH)
		return cli_error(CLI_FAILED,
				 "with --nodes, %s needs the owner root and the mode 755", dir);
	return CLI_OK;
}

/* Several nodes get the subdirectories 1, 2, and so on. */
static int choose_subdirectory(const struct setup *s, const char *option, const char *path,
			       char out[PATH_MAX])
{
	int rc = choose_directory(s, option, path, out);
	char *own;

	if (rc != CLI_OK)
		return rc;
	own = mem_must_printf("%s/%u", out, s->index + 1);
	if (s->nodes > 1)
		rc = make_parent(out);
	else if (!has_node(out) && node_service_of_dir(own, &(struct node_service){0}))
		rc = cli_error(CLI_FAILED,
			       "%s holds several nodes: give --nodes, as the first time", out);
	if (rc == CLI_OK && s->nodes > 1)
		rc = choose_directory(s, option, own, out);
	if (rc == CLI_OK && s->nodes > 1 && strcmp(own, out) != 0)
		rc = cli_error(CLI_FAILED, "%s is a link: give another directory", own);
	mem_free(own);
	return rc;
}

static int choose_directories(struct setup *s)
{
	char usual[sizeof(NODE_SERVICE_STATE) + 16];
	struct node_service *n = &s->node;
	int rc;

	snprintf(usual, sizeof(usual), NODE_SERVICE_STATE "/%u", first_port(s));
	rc = s->data ? choose_subdirectory(s, "--data", s->data, n->dir)
		     : choose_directory(s, "--data", usual, n->dir);
	if (rc != CLI_OK || !s->blocks)
		return rc;
	rc = choose_subdirectory(s, "--blocks", s->blocks, n->blocks);
	if (rc == CLI_OK &&
	    (node_data_is_within(n->blocks, n->dir) || node_data_is_within(n->dir, n->blocks)))
		return cli_usage(s->command, "--data and --blocks must not contain each other");
	return rc;
}

static int take_directory(const struct setup *s, const char *path, struct taken_dir *d)
{
	char opened[32];

	d->made = mkdir(path, 0700) == 0;
	d->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (d->fd < 0 || fstat(d->fd, &d->before) != 0)
		return cli_error(CLI_FAILED, "%s: %s", path, strerror(errno));
	snprintf(opened, sizeof(opened), "/proc/self/fd/%d/.", d->fd);
	d->was_blank = node_data_is_blank(opened);
	if (d->before.st_uid == s->uid)
		return CLI_OK;
	if (!d->was_blank)
		return cli_error(CLI_FAILED, "%s is not an empty directory", path);
	if (fchmod(d->fd, 0700) != 0 || fchown(d->fd, s->uid, s->gid) != 0)
		return cli_error(CLI_FAILED, "%s: %s", path, strerror(errno));
	return CLI_OK;
}

/* An interrupted run may have made the link. The node's user could change it, so root must name it. */
static int check_one_disk(const struct setup *s)
{
	char *linked = block_dir_of_link(s->data_dir.fd, DATADIR_BLOCKS);
	int rc = CLI_OK;

	if (linked && !file_exists(s->node.drop_ins, NODE_SERVICE_DROP_IN))
		rc = cli_error(CLI_FAILED, "the node in %s has its block files in %s: give --blocks",
			       s->node.dir, linked);
	mem_free(linked);
	return rc;
}

static int take_directories(struct setup *s)
{
	const struct passwd *user = getpwnam(NODE_SERVICE_USER);

	if (!user)
		return cli_error(CLI_FAILED, "there is no user paxfs: run systemd-sysusers");
	s->uid = user->pw_uid;
	s->gid = user->pw_gid;
	if (take_directory(s, s->node.dir, &s->data_dir) != CLI_OK)
		return CLI_FAILED;
	if (!s->node.blocks[0])
		return check_one_disk(s);
	if (take_directory(s, s->node.blocks, &s->blocks_dir) != CLI_OK)
		return CLI_FAILED;
	if (s->blocks_dir.before.st_dev == s->data_dir.before.st_dev)
		cli_error(0, "%s lies on the --data disk: is the --blocks disk mounted?",
			  s->node.blocks);
	return CLI_OK;
}

static int check_store(const struct setup *s)
{
	struct keyring *k = NULL;
	struct msg m = {""};
	int err =
		s->token_file ? keyring_open_node(s->node.dir, &k, &m) : keyring_open(NULL, &k, &m);

	if (!err && s->token_file && net_public_is_set(&k->file.cluster) &&
	    !net_public_same(&k->file.cluster, &s->token.cluster) &&
	    !kv_keyfile_secret_of(&k->file, &s->token.cluster))
		err = msg_set(&m, ERR_EXISTS,
			      "%s belongs to another store than the token, or one of them is older "
			      "than `paxfs access rotate`",
			      s->node.dir);
	if (!err && !s->token_file && datadir_state(s->node.dir) == DATADIR_IS_EMPTY &&
	    pins_at(&k->pins, s->node.address, &(struct net_public){{0}}))
		err = msg_set(
			&m, ERR_EXISTS,
			"a store has had a node at %s: replace that node with `paxfs join`; if "
			"the store is gone, run `paxfs access forget -e %s`",
			s->node.address, s->node.address);
	keyring_close(k);
	return err ? cli_error(CLI_FAILED, "%s", m.text) : CLI_OK;
}

/* Only a refusal counts: a silent store may need this node for its majority. */
static int try_key(struct cli_session *session, void *ctx)
{
	const struct setup *s = ctx;
	struct kv_client_config cfg = cli_client_config(session);

	if (kv_client_open(&cfg, &session->client, &(struct msg){""}) == 0 ||
	    session->keyring->trust.trouble != KV_TROUBLE_REFUSED)
		return interrupt_came() ? CLI_FAILED : CLI_OK;
	session->told_refusal = true;
	return cli_error(CLI_FAILED,
			 "the store has forgotten the node in %s, or revoked its key: stop %s, "
			 "move the files of that directory aside, and join again",
			 s->node.dir, s->node.unit);
}

/* A node that has been a member would start, and ignore the token. */
static int check_membership(struct setup *s)
{
	char *key = mem_must_printf("%s/%s", s->node.dir, DATADIR_KEY);
	struct cli_client_options o = {
		.endpoints = s->token.endpoints, .key_file = key, .timeout_ns = 5 * NS_PER_S};
	int rc = cli_run(&o, CLI_NO_CLIENT, try_key, s);

	mem_free(key);
	return rc;
}

/* ---- after a failure ---- */

/* The directory was blank, so the node has made all that its user owns. */
static void restore_directory(const struct setup *s, const char *path, const struct taken_dir *d)
{
	node_data_delete(d->fd, s->uid);
	if (fchown(d->fd, d->before.st_uid, d->before.st_gid) == 0 &&
	    fchmod(d->fd, d->before.st_mode & ALLPERMS) == 0 && node_data_is_blank(path) &&
	    (!d->made || rmdir(path) == 0))
		fprintf(stderr, "%s %s again\n", d->made ? "removed" : "emptied", path);
	else
		cli_error(0, "%s still has files, which this run may not have made", path);
}

/* check_store() has seen that no older pin has the address. */
static void unpin(const struct setup *s)
{
	struct keyring *k = NULL;

	if (keyring_open(NULL, &k, NULL) != 0)
		return;
	for (struct pin *p = k->pins.v; p && p < k->pins.v + k->pins.count; p++)
		if (net_public_is_set(&p->of.key) && pin_strip(p, s->node.address))
			(void)pin_save(p, k->dir, NULL);
	keyring_close(k);
}

/* A node gets the cluster's key right after the store has bound the token to the node's own. If it
 * fails in between, the next join needs a new token. */
static bool may_own_token(const struct setup *s)
{
	struct keyring *k = NULL;
	bool may = !s->node_failed || keyring_open_node(s->node.dir, &k, &(struct msg){""}) != 0 ||
		   net_public_is_set(&k->file.cluster);

	keyring_close(k);
	return may;
}

/* For a directory that this run has found blank. Nobody has a token of a new store yet. */
static void give_back_directory(const struct setup *s)
{
	if (s->token_file && datadir_state(s->node.dir) != DATADIR_IS_EMPTY && may_own_token(s)) {
		fprintf(stderr, "kept %s: the store may have bound the token to its key\n",
			s->node.dir);
		return;
	}
	if (file_exists(s->node.drop_ins, NODE_SERVICE_DROP_IN)) /* its start may be pending */
		(void)service_ctl("stop", s->node.unit);
	if (!s->token_file)
		unpin(s);
	(void)node_data_delete_blocks(s->data_dir.fd, DATADIR_BLOCKS, s->uid, NULL);
	if (s->blocks_dir.was_blank)
		restore_directory(s, s->node.blocks, &s->blocks_dir);
	restore_directory(s, s->node.dir, &s->data_dir);
}

/* ---- the first run ---- */

static void exec_node(struct setup *s, const struct child *c, int ready)
{
	char fd[16], token[KV_TOKEN_SIZE];
	const char *pairs[] = {"--blocks", s->node.blocks, s->label ? "--label" : NULL, s->label,
			       NULL,	   NULL};
	const char *const *more = s->node.blocks[0] ? pairs : pairs + 2;

	snprintf(fd, sizeof(fd), "%d", ready);
	if (dup2(memfd_create("token", MFD_CLOEXEC), 0) < 0 ||
	    (s->token_file && write(0, token, kv_token_format(&s->token, token)) < 0))
		return;
	if (setgroups(0, NULL) != 0 || setgid(s->gid) != 0 || setuid(s->uid) != 0 || chdir("/") != 0)
		return;
	child_follow_parent(c);
	execl("/proc/self/exe", "paxfs", "node", "--listen", s->node.address, "--data", s->node.dir,
	      "--ready-fd", fd, s->token_file ? "--token-file=/proc/self/fd/0" : "--id=1",
	      more[0], more[1], more[2], more[3], (char *)NULL);
}

/* After an interrupted join, a node may have an id and report that before it is a member. */
static bool await_node(const struct setup *s, pid_t pid, int ready)
{
	uint64_t limit_ms = s->access.options.timeout_ns / NS_PER_MS;

	for (uint64_t ms = 0; !limit_ms || ms < limit_ms; ms += LOOK_MS) {
		siginfo_t end = {0};

		if (waitid(P_PID, (id_t)pid, &end, WEXITED | WNOHANG | WNOWAIT) != 0 || end.si_pid)
			return false;
		if (lseek(ready, 0, SEEK_CUR) > 0 && (!s->token_file || is_member(s)))
			return true;
		(void)poll(NULL, 0, LOOK_MS);
	}
	return false;
}

static int create(struct cli_session *session, void *ctx)
{
	const struct setup *s = ctx;
	uint64_t timeout_ns = session->options->timeout_ns;
	struct cluster_create c = {
		.endpoints = session->endpoints,
		.options = {.groups = (uint32_t)u64_max(CLUSTER_GROUPS_DEFAULT,
							3 * s->nodes *
								SIBLINGS_GROUPS), /* 3 machines */
			    .replicas = 1, /* grows to three with the nodes */
			    .standby = s->standby,
			    .timeout_ns = timeout_ns ? timeout_ns : 3600 * NS_PER_S}};
	struct cli_admin admin;
	struct msg m = {""};
	int err = cluster_create(cli_admin_of(&admin, session), &c, &m);

	cluster_create_release(&c);
	if (err)
		return cli_failure(session, err, &m);
	fputs("made a closed store, with you as its admin\n", stderr);
	keyring_tell_files(session->keyring);
	return CLI_OK;
}

static int tell_log(const struct setup *s, FILE *log)
{
	char line[2 * MSG_SIZE];

	(void)fseek(log, 0, SEEK_SET);
	while (fgets(line, sizeof(line), log))
		if (!strstr(line, LOG_INFO_MARK))
			fputs(line, stderr);
	return cli_error(CLI_FAILED, "the node has not %s%s; the same command tries again",
			 s->token_file ? "joined the store at " : "started", s->token.endpoints);
}

static int first_run(struct setup *s)
{
	int ready = memfd_create("ready", 0), rc = CLI_OK;
	FILE *log = tmpfile();
	struct child c = {.stdio = CHILD_STDIO(CHILD_SAME, CHILD_SAME, log ? fileno(log) : CHILD_SAME),
			  .death_signal = SIGTERM};
	pid_t pid = ready >= 0 && log ? child_start(&c) : -1;

	if (pid == 0) {
		exec_node(s, &c, ready);
		_exit(cli_error(CLI_FAILED, "cannot run the node: %s", strerror(errno)));
	} else if (pid < 0) {
		rc = cli_error(CLI_FAILED, "cannot start a process: %s", strerror(errno));
	} else {
		bool runs = await_node(s, pid, ready);

		if (runs && !s->token_file)
			rc = cli_run(&s->access.options, CLI_NO_CLIENT, create, s);
		s->node_failed = child_stop(pid, SIGTERM) == CLI_FAILED;
		rc = runs ? rc : tell_log(s, log);
	}
	if (ready >= 0)
		close(ready);
	if (log)
		(void)fclose(log);
	return rc;
}

/* ---- the service ---- */

/* With the "-", a missing directory lets the node run, which then names it. */
static char *drop_in_text(const struct node_service *n)
{
	char *blocks = mem_must_printf(NODE_SERVICE_BLOCKS "%s\n[Unit]\nRequiresMountsFor=%s\n\n"
							   "[Service]\nReadWritePaths=-%s\n",
				       n->blocks, n->blocks, n->blocks);
	char *text = mem_must_printf("[Unit]\nRequiresMountsFor=%s\n\n"
				     "[Service]\nType=notify\nTimeoutStartSec=infinity\n"
				     "ReadWritePaths=-%s\nExecStart=" NODE_SERVICE_START
				     "%s --data %s $OPTIONS\n%s",
				     n->dir, n->dir, n->address, n->dir, n->blocks[0] ? blocks : "");

	mem_free(blocks);
	return text;
}

static int install(struct setup *s)
{
	const char *dir = s->node.drop_ins;
	char *settings = mem_must_printf(
		"# more options of `paxfs node`, separated by spaces\nOPTIONS=%s%s\n",
		s->label ? "--label " : "", s->label ? s->label : "");
	char *text = drop_in_text(&s->node);
	struct service_file files[] = {
		{.dir = dir, .name = NODE_SERVICE_DROP_IN, .text = text},
		{.dir = SERVICE_SETTINGS, .name = s->node.settings, .text = settings}};
	int rc = s->label ? check_label(s) : CLI_OK;

	if (rc == CLI_OK &&
	    !node_service_of_dir(s->node.dir, &s->node)) /* a file in another form */
		rc = service_check_file(files, text);
	if (rc == CLI_OK && file_exists(s->node.dir, DATADIR_LEFT))
		rc = cli_error(CLI_FAILED,
			       "the node in %s has left its store: first run `paxfs leave --data "
			       "%s --delete-data`",
			       s->node.dir, s->node.dir);
	if (rc == CLI_OK)
		rc = check_store(s);
	if (rc == CLI_OK && s->token_file && is_member(s))
		rc = check_membership(s);
	/* On a lost disk, systemd keeps starting the service, which would disturb the first run. */
	if (rc == CLI_OK && file_exists(dir, files->name) && !is_member(s) &&
	    !service_ctl("is-active", s->node.unit))
		(void)service_ctl("stop", s->node.unit);
	if (rc == CLI_OK)
		rc = take_directories(s);
	if (rc == CLI_OK && !(file_exists(dir, files->name) && is_member(s)))
		rc = first_run(s);
	if (rc == CLI_OK) {
		fprintf(stderr, "the node at %s keeps its data in %s%s%s\n", s->node.address,
			s->node.dir, s->node.blocks[0] ? " and " : "", s->node.blocks);
		rc = service_install(s->node.unit, files, 2);
	}
	if (rc == CLI_OK)
		(void)service_needs_restart(s->node.unit, s->node.settings, "OPTIONS");
	if (rc != CLI_OK && s->data_dir.was_blank && !service_ctl("is-active", s->node.unit))
		give_back_directory(s);
	if (s->data_dir.fd >= 0)
		close(s->data_dir.fd);
	if (s->blocks_dir.fd >= 0)
		close(s->blocks_dir.fd);
	mem_free(text);
	mem_free(settings);
	return rc;
}

/* ---- tokens ---- */

static int change(struct access_args *a, struct kv_access_request q, const struct kv_pass *p)
{
	return passes_change_one(a->session, a->session->endpoints, q, p);
}

/* The store keeps no token's secret, so a second run cannot print the same one. */
static int offer(struct access_args *a, struct kv_pass p, const char *step)
{
	const struct kv_pass *old = kv_access_by_name(&a->census->roster.access, p.name);
	struct net_secret *secret;
	char text[KV_TOKEN_SIZE];
	int rc;

	if (old && old->state == KV_PASS_VALID)
		return CLI_OK;
	if (old && old->state == KV_PASS_OFFERED) {
		rc = change(a, (struct kv_access_request){.op = KV_ACCESS_REVOKE}, old);
		if (rc != CLI_OK)
			return rc;
		fprintf(stderr, "revoked the unused token of %s\n", p.name);
	}
	secret = net_secret_random();
	p.token = net_secret_public(secret);
	rc = change(a, (struct kv_access_request){.op = KV_ACCESS_GRANT}, &p);
	if (rc == CLI_OK) {
		passes_token(a->session, &a->census->roster, secret, text);
		access_say(a, "\nOn %s, and paste this token (%s):\n%s\n", step, p.name, text);
		json_put_text(json_object_get(a->result, "tokens"), p.name, text);
		explicit_bzero(text, sizeof(text));
	}
	net_secret_free(secret);
	return rc;
}

static int offer_all(struct access_args *a)
{
	int rc;

	json_object_set_new(a->result, "tokens", json_object());
	rc = offer(a, (struct kv_pass){.name = "node2", .role = KV_ROLE_NODE},
		   "the second server, run `paxfs join`");
	if (rc == CLI_OK)
		rc = offer(a, (struct kv_pass){.name = "node3", .role = KV_ROLE_NODE},
			   "the third server, run `paxfs join`");
	if (rc == CLI_OK)
		rc = offer(a, (struct kv_pass){.name = "mount1", .role = KV_ROLE_MOUNT},
			   "a client, run `paxfs mount --token-file - --persist DIR`");
	if (rc == CLI_OK)
		access_say(a, "\nKeep a second admin key on another machine. If all are "
			      "lost,\n" KEYRING_NEW_ADMIN ".\n");
	return rc;
}

/* ---- the commands ---- */

/* A second run does not create the store, which may be no standby. */
static int confirm_standby(struct cli_session *session, void *ctx)
{
	struct msg m = {""};
	int err = kv_site_make_standby(session->client, &m);

	(void)ctx;
	if (err)
		return cli_failure(session, err, &m);
	fputs("the store is a standby: run `paxfs access grant mirror NAME` on its source, and give "
	      "that token to `paxfs mirror follow` here\n",
	      stderr);
	return CLI_OK;
}

static json_t *describe(json_t *o, const struct node_service *n)
{
	json_put_text(o, "unit", n->unit);
	json_put_text(o, "address", n->address);
	json_put_text(o, "data", n->dir);
	if (n->blocks[0])
		json_put_text(o, "blocks", n->blocks);
	return o;
}

static int add_sibling(const struct setup *first, unsigned index, json_t *nodes)
{
	struct setup s = {.command = first->command,
			  .data = first->data,
			  .blocks = first->blocks,
			  .label = first->label,
			  .token_file = "",
			  .access.options = first->access.options,
			  .data_dir.fd = -1,
			  .blocks_dir.fd = -1,
			  .nodes = first->nodes,
			  .index = index};
	int rc;

	memcpy(s.node.address, first->node.address, sizeof(s.node.address));
	node_service_set_port(s.node.address, first->node.number + index);
	rc = choose_directories(&s);
	if (rc == CLI_OK)
		rc = choose_service(&s);
	if (rc == CLI_OK)
		rc = siblings_token(&first->node, &s.access.options, &s.node, &s.token);
	if (rc == CLI_OK)
		rc = install(&s);
	json_array_append_new(nodes, describe(json_object(), &s.node));
	kv_token_release(&s.token);
	return rc;
}

static int add_siblings(const struct setup *first)
{
	json_t *nodes = json_pack("[o]", describe(json_object(), &first->node));
	int rc = CLI_OK;

	json_object_set_new(first->access.result, "nodes", nodes);
	for (unsigned i = 1; rc == CLI_OK && i < first->nodes; i++)
		rc = add_sibling(first, i, nodes);
	return rc == CLI_OK ? siblings_add_groups(&first->node, &first->access.options) : rc;
}

static int run(struct setup *s)
{
	int rc = service_check("paxfs-node@.service");

	if (rc == CLI_OK && s->token_file)
		rc = access_read_token(s->token_file, &s->token);
	if (rc == CLI_OK)
		rc = choose_host(s);
	if (rc == CLI_OK)
		rc = node_service_check_reachable(s->node.address, s->token.endpoints);
	/* A second command at the same time would fail, and clear the directory of the first. */
	if (rc == CLI_OK)
		rc = node_service_lock();
	if (rc == CLI_OK)
		rc = choose_directories(s);
	if (rc == CLI_OK)
		rc = choose_service(s);
	s->access.options.endpoints = s->node.address;
	if (rc == CLI_OK)
		rc = install(s);
	if (rc == CLI_OK && s->standby)
		rc = cli_run(&s->access.options, CLI_ADMIN, confirm_standby, NULL);
	if (rc == CLI_OK && s->nodes > 1)
		rc = add_siblings(s);
	if (rc != CLI_OK)
		return rc;
	siblings_suggest();
	(void)describe(s->access.result, &s->node);
	rc = s->token_file ? CLI_OK : access_as_admin(&s->access, offer_all);
	if (rc == CLI_OK && s->access.options.json)
		rc = json_print(json_incref(s->access.result), JSON_COMPACT);
	return rc;
}

int cmd_setup(int argc, char **argv)
{
	struct setup s = {.command = argv[0],
			  .data_dir.fd = -1,
			  .blocks_dir.fd = -1,
			  .nodes = 1,
			  .token_file = strcmp(argv[0], "join") == 0 ? "-" : NULL,
			  .access.options.timeout_ns = 30 * NS_PER_S};
	struct cli_client_options *o = &s.access.options;
	const struct cli_option options[] = {
		{"--token-file FILE", "read the token from FILE (default: standard input)",
		 .text = &s.token_file, .offers = "@files", .commands = "join"},
		{"-d, --data DIR", "data directory (default " NODE_SERVICE_STATE "/PORT)",
		 .text = &s.data, .offers = "@dirs"},
		{"--blocks DIR",
		 "keep the data of large files on this other disk, with\n"
		 "ext4 or XFS: a hard disk beside the SSD of --data",
		 .text = &s.blocks, .offers = "@dirs"},
		{"-l, --listen ADDRESS",
		 "HOST or HOST:PORT (default: this machine's address,\n"
		 "port " ADDRESS_DEFAULT_PORT "; `join --data` takes the next free one)",
		 .text = &s.listen},
		{"--nodes N",
		 "run N nodes, for a machine with many cores. They take\n"
		 "the next ports, and the subdirectories 1 to N",
		 .u64 = &s.nodes, .rule = {.min = 1, .max = SIBLINGS_MAX}},
		{"--standby", "make a standby without files, for `paxfs mirror follow`",
		 .set = &s.standby, .commands = "setup"},
		{"--label KEY=VALUE", "copies avoid nodes with the same label, like rack=a",
		 .take = node_service_take_label, .to = &s.label},
		{CLI_TIMEOUT("limit for each step (default 30s; 0: none)", &o->timeout_ns),
		 .set = &o->timeout_given},
		{CLI_OUTPUT("", &o->json)},
		{0}};
	struct cli_line l = {s.token_file ? help_join : help_setup, options,
			     .words_max = s.token_file ? INT_MAX : 0};
	int rc;

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (l.count)
		return cli_usage("join",
				 "give the token on standard input: others can see arguments");
	s.access.result = json_object();
	service_limit_starts(o->timeout_ns);
	rc = run(&s);
	kv_token_release(&s.token);
	json_decref(s.access.result);
	return rc;
}
