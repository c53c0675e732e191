/* `paxfs local up`: starts what is not running yet.
 *
 * It can end at any point, by a signal or by an error, and be run again. What it needs for that:
 * - local.json is there before the first process is; a process has its pid file before it begins;
 * - a node whose port was never written down is started anew (port 0: the one that it had, if any);
 * - a mount point and its options are kept only once it is mounted.
 * Signals that can be caught take back what this run has started. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/cluster_init.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "mount/mount.h"
#include "mount/mount_refusal.h"
#include "observe/exporter.h"
#include "tools/cli/caller.h"
#include "tools/ask/census.h"
#include "tools/ask/interrupt.h"
#include "tools/cli/cli_admin.h"
#include "tools/local/local.h"
#include "tools/local/local_metrics.h"
#include "tools/local/process.h"

#define START_NS   (60 * NS_PER_S)
#define STOP_NS	   (15 * NS_PER_S)
#define LOOK_NS	   (100 * NS_PER_MS)
#define PORT_TRIES 4u /* for metrics; then the process starts without them */

/* ---- processes ---- */

static int stop_first(const char *pid, struct msg *m)
{
	if (process_denied(pid))
		return msg_set(m, ERR_ACCESS,
			       "the process belongs to another user, perhaps root: use sudo");
	if (process_stop(pid, STOP_NS, NULL, NULL) == PROCESS_STAYS)
		return msg_set(m, ERR_BUSY, "the old process does not end even after SIGKILL");
	return 0;
}

/* Adds the option for metrics to @argv, which has room for it. */
static int launch(struct local_store *s, uint32_t id, const char **argv, char line[256],
		  struct msg *m)
{
	char *pid = local_store_pid_path(s, id), *log = local_store_log_path(s, id), option[64];
	uint16_t *port = local_metrics_port(s, id), wanted = *port;
	size_t argc = 0;
	int err = wanted ? 0 : local_metrics_move(s, port, m);

	while (argv[argc])
		argc++;
	for (unsigned tries = 1; !err; tries++) {
		snprintf(option, sizeof(option), "%smetrics=" LOCAL_METRICS, id ? "--" : "-o",
			 *port);
		argv[argc] = *port ? option : NULL;
		err = process_start((char *const *)(uintptr_t)argv, log, pid, START_NS, line, m);
		if (!err || !*port || !strstr(m->text, EXPORTER_FAILED))
			break;
		if (*port == wanted || tries == PORT_TRIES)
			cli_error(0, "%s%.0u: %s; %s", id ? "node " : "mount", id, m->text,
				  tries < PORT_TRIES ? "trying another port"
						     : "starting without them");
		m->text[0] = '\0';
		*port = 0;
		err = tries < PORT_TRIES ? local_metrics_move(s, port, m) : local_store_save(s, m);
	}
	argv[argc] = NULL;
	mem_free(pid);
	mem_free(log);
	return err;
}

static int resume(pid_t pid, uint32_t id, struct msg *m)
{
	if (kill(pid, SIGCONT) != 0)
		return msg_set(m, ERR_ACCESS, "its process is frozen: run `sudo kill -CONT %d`",
			       pid);
	printf("%s%.0u was frozen, and is resumed\n", id ? "node " : "the mount", id);
	return 0;
}

/* The node's own advice is for nodes that are started by hand. */
static void advise_replacing(const struct local_store *s, uint32_t id, const char *dir,
			     struct msg *m)
{
	char *advice = strstr(m->text, LOCAL_REPLACE_IT), *endpoints = local_store_members(s);
	char *command = caller_command(), *data = caller_quoted(s->data), *old = caller_quoted(dir);

	if (advice) {
		*advice = '\0';
		cli_error(0, "%s; replace it:", m->text);
		fprintf(stderr,
			"  %smv %s %s.damaged && "
			"%s%s local grow --data %s --nodes %u && "
			"%s nodes replace %u --wait --endpoints %s\n",
			caller_sudo(), old, old, caller_sudo(), command, data, s->node_count + 1,
			command, id, endpoints);
		m->text[0] = '\0';
	}
	mem_free(endpoints);
	mem_free(command);
	mem_free(data);
	mem_free(old);
}

/* One that runs is left alone, unless it is of no use: @useful says what only the caller knows. */
static int start(struct local_run *u, uint32_t id, bool useful, const char **argv, char line[256],
		 struct msg *m)
{
	char *pid = local_store_pid_path(&u->store, id);
	pid_t runs = process_running(pid);
	int err = 0;

	if (runs && useful && !process_stopping(pid)) {
		err = process_frozen(runs) ? resume(runs, id, m) : 0;
		u->spared[id] = true;
		for (uint32_t i = 0; i < u->started_count; i++) /* a node gets only one start */
			u->spared[id] &= u->started[i] != id;
		goto out;
	}
	if (runs)
		err = stop_first(pid, m);
	if (!err && id == local_store_mounter(&u->store))
		err = mount_check_point(u->store.mount, m);
	if (!err)
		err = launch(&u->store, id, argv, line, m);
	if (!err && u->started_count <= LOCAL_NODES_MAX)
		u->started[u->started_count++] = id;
out:
	mem_free(pid);
	return err;
}

static int start_node(struct local_run *u, struct local_node *n, struct msg *m)
{
	struct local_store *s = &u->store;
	struct fs_cred c = caller_cred();
	char *dir = local_store_node_dir(s, n->id), *id = mem_must_printf("%u", n->id);
	char *groups = mem_must_printf("%u", s->groups);
	char *owner = mem_must_printf("%u:%u", c.uid, c.gid), *members = local_store_members(s);
	char *token = local_store_token_path(s, n->id), *master = mem_must_printf("%u", s->owner);
	const char *argv[23] = {
		"paxfs",  "node", "--id",     id,
		"--data", dir,	  "--listen", n->address[0] ? n->address : "127.0.0.1:0"};
	bool useful = n->address[0] && (n->id != local_store_mounter(s) || u->mounted);
	unsigned argc = 8;
	char line[256] = "";
	int err;

	if (!useful && n->id == local_store_mounter(s))
		s->embedded = false; /* a node that needs others cannot wait for its mount */
	argv[argc++] = "--store-owner";
	argv[argc++] = master;
	if (access(token, F_OK) == 0) {
		argv[argc++] = "--token-file";
		argv[argc++] = token;
	}
	if (s->changed) {
		argv[argc++] = "--join";
		argv[argc++] = members;
	} else if (s->node_count == 1) {
		argv[argc++] = "--bootstrap";
		argv[argc++] = groups;
		argv[argc++] = "--owner";
		argv[argc++] = owner;
		if (u->standby)
			argv[argc++] = "--standby";
	}
	if (n->id == local_store_mounter(s)) {
		argv[argc++] = "--mount";
		argv[argc++] = s->mount;
		argv[argc] = s->mount_options ? "--mount-options" : NULL;
		argv[argc + 1] = s->mount_options;
	}
	err = start(u, n->id, useful, argv, line, m);
	if (err) {
		msg_wrap(m, err, "node %u", n->id);
		advise_replacing(s, n->id, dir, m);
	} else if (line[0]) {
		snprintf(n->address, sizeof(n->address), "%s", line);
	}
	mem_free(dir);
	mem_free(id);
	mem_free(groups);
	mem_free(owner);
	mem_free(members);
	mem_free(token);
	mem_free(master);
	return err;
}

static int start_mount(struct local_run *u, struct msg *m)
{
	char *endpoints = local_store_endpoints(&u->store);
	const char *more = u->store.mount_options;
	char *options = mem_must_printf("store_owner=%u,keyfile=%s%s", u->store.owner,
					more ? "," : "", more ? more : "");
	const char *argv[9] = {"paxfs", "mount", "-f", endpoints, u->store.mount, "-o", options};
	int err = start(u, 0, u->mounted, argv, NULL, m);

	if (err)
		msg_wrap(m, err, "mount");
	mem_free(options);
	mem_free(endpoints);
	return err;
}

/* The cluster has forgotten it, or has given its id to another node before it could join. */
static bool has_left(const struct local_store *s, const struct local_node *n,
		     const struct kv_roster *r)
{
	const struct kv_roster_node *known = kv_roster_node(r, n->id);

	return known &&
	       (known->state == KV_NODE_GONE || (local_store_state(s, n->id) < DATADIR_IS_MEMBER &&
						 strcmp(known->address, n->address) != 0));
}

static void drop_node(struct local_store *s, uint32_t at)
{
	uint32_t id = s->nodes[at].id;
	char *pid = local_store_pid_path(s, id);
	struct msg m = {""};
	int err = stop_first(pid, &m);

	mem_free(pid);
	if (!err) {
		local_store_change(s);
		s->node_count--;
		memmove(s->nodes + at, s->nodes + at + 1,
			sizeof(s->nodes[0]) * (s->node_count - at));
		err = local_store_save(s, &m);
	}
	if (err)
		cli_error(0, "node %u: %s", id, m.text);
	else
		printf("node %u has left the store; its files stay in %s/n%u\n", id, s->data, id);
}

static void follow_roster(struct cli_session *cs, struct local_store *s)
{
	struct reach_way way = cli_way(cs);
	struct census *c;

	if (!local_store_is_marked(s) || census_take(&way, &c, NULL) != 0)
		return;
	for (uint32_t i = s->node_count; i-- > 0;) {
		uint32_t id = s->nodes[i].id;

		if (has_left(s, &s->nodes[i], &c->roster)) {
			if (s->node_count > 1 && id != local_store_mounter(s))
				drop_node(s, i);
		} else if (local_store_has_lost(s, id)) {
			cli_error(
				0,
				"node %u has lost its directory: restore it, or add a node (`paxfs "
				"local grow --nodes N`) and run `paxfs nodes replace %u`",
				id, id);
		}
	}
	census_free(c);
}

/* A node that another program has told to stop looks like a sound one, until it ends. */
static bool spared_node_has_ended(const struct local_run *u)
{
	bool has_ended = false;

	for (uint32_t i = 0; i < u->store.node_count && !has_ended; i++) {
		char *pid = local_store_pid_path(&u->store, u->store.nodes[i].id);

		has_ended = u->spared[u->store.nodes[i].id] && !process_running(pid);
		mem_free(pid);
	}
	return has_ended;
}

struct lookout {
	struct env_timer timer;
	struct env *env;
	const struct local_run *run;
	struct fiber *waiter;
};

static void look_out(struct env_timer *t)
{
	struct lookout *l = container_of(t, struct lookout, timer);

	if (spared_node_has_ended(l->run))
		fiber_interrupt(l->waiter);
	else
		env_timer_set(l->env, t, env_mono_ns(l->env) + LOOK_NS);
}

static int run_init(struct cli_session *cs, void *ctx)
{
	struct local_run *u = ctx;
	struct cluster_init_options o = {.groups = u->store.groups,
					 .replicas = u->store.node_count >= 3 ? 3 : 1,
					 .timeout_ns = START_NS,
					 .standby = u->standby,
					 .owner = caller_cred()};
	struct cluster_init_result res;
	struct msg m = {""};
	struct lookout l = {{.fire = look_out}, loop_env(cs->loop), u, fiber_self()};
	struct cli_admin a;
	int err;

	env_timer_set(l.env, &l.timer, env_mono_ns(l.env) + LOOK_NS);
	err = cluster_init(cli_admin_of(&a, cs), cs->endpoints, &o, &res, &m);
	env_timer_cancel(l.env, &l.timer);
	if (!interrupt_came() && spared_node_has_ended(u))
		return CLI_OK; /* the caller starts it, and comes again */
	if (!err && res.existed)
		follow_roster(cs, &u->store);
	u->interrupted = fiber_interrupted() || err == ERR_INTERRUPTED;
	if (err && !u->interrupted)
		return cli_error(cli_exit_code(err), "cannot initialise the store: %s",
				 m.text[0] ? m.text : err_text(err));
	return u->interrupted ? CLI_FAILED : CLI_OK;
}

static int initialise(struct local_run *u)
{
	struct cli_client_options o;
	char *endpoints;
	int rc;

	if (u->store.node_count == 1 && !u->store.changed && !u->standby)
		return CLI_OK;
	endpoints = local_store_is_marked(&u->store) ? local_store_members(&u->store)
						     : local_store_endpoints(&u->store);
	o = local_store_options(&u->store, endpoints);
	rc = cli_run(&o, CLI_NO_CLIENT, run_init, u);
	mem_free(endpoints);
	process_catch_signals();
	return rc;
}

/* ---- the whole ---- */

int local_start_nodes(struct local_run *u, struct msg *m)
{
	struct local_store *s = &u->store;
	int err = local_store_save(s, m);
	char *endpoints;

	memset(u->spared, 0, sizeof(u->spared));
	for (uint32_t i = 0; i < s->node_count && !err; i++) {
		if (!local_store_has_lost(s, s->nodes[i].id))
			err = start_node(u, &s->nodes[i], m);
		if (!err)
			err = local_store_save(s, m);
	}
	endpoints = local_store_endpoints(s);
	keyring_note_local(s->data, endpoints, s->owner);
	mem_free(endpoints);
	return err;
}

int local_start_all(struct local_run *u, struct msg *m)
{
	struct local_store *s = &u->store;
	int rc;

	do {
		u->mounted = u->mounted && local_store_mount_runs(s); /* that node may have had it */
		rc = cli_exit_code(local_start_nodes(u, m));
		if (rc == CLI_OK)
			rc = initialise(u);
	} while (rc == CLI_OK && spared_node_has_ended(u));
	if (rc == CLI_OK && s->mount && !local_store_embedded(s))
		rc = cli_exit_code(start_mount(u, m));
	u->mounted |= rc == CLI_OK && s->mount;
	return rc;
}

/* The last one first: the mount ends while its store still answers. */
static void take_back(struct local_run *u)
{
	if (u->interrupted)
		fputs("interrupted: stopping the processes that were started\n", stderr);
	while (u->started_count > 0) {
		char *pid = local_store_pid_path(&u->store, u->started[--u->started_count]);

		(void)process_stop(pid, STOP_NS, NULL, NULL);
		mem_free(pid);
	}
}

/* The next run without options is not to meet again what has been refused now. */
static void forget_mount(struct local_run *u)
{
	struct msg m = {""};

	if (local_store_mount_runs(&u->store) && local_store_connection(&u->store))
		return;
	mem_free(u->store.mount);
	u->store.mount = u->old_mount;
	mem_free(u->store.mount_options);
	u->store.mount_options = u->old_options;
	u->old_mount = u->old_options = NULL;
	if (local_store_save(&u->store, &m) != 0)
		cli_error(0, "%s", m.text);
}

/* Drops an optional mount if the failure @m says that the machine allows none. Only the attempt can
 * tell: capabilities, seccomp, AppArmor and fusermount3 all have a say. */
static bool give_up_mount(struct local_run *u, const struct local_args *a, struct msg *m)
{
	static const char *const refusals[] = {MOUNT_NO_DEVICE, MOUNT_DEVICE_DENIED, MOUNT_DENIED};
	const char *why = NULL;

	for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]) && !why; i++)
		why = strstr(m->text, refusals[i]);
	if (!why || !a->mount_optional || !u->store.mount)
		return false;
	msg_set(&u->refusal, 0, "%s", why);
	m->text[0] = '\0';
	u->refused_mount = u->store.mount;
	u->store.mount = NULL;
	mem_free(u->store.mount_options);
	u->store.mount_options = u->old_options ? mem_must_strdup(u->old_options) : NULL;
	return true;
}

/* A single node holds the mount in its own process, so one that runs without it has to start again.
 * A mount process of its own first finds out whether that would be in vain. */
static int try_mount_before_restart(struct local_run *u, struct msg *m)
{
	struct local_store *s = &u->store;
	char *pid = local_store_pid_path(s, s->nodes[0].id);
	pid_t runs = process_running(pid);
	bool serves = runs && s->nodes[0].address[0] && !process_stopping(pid) && !process_frozen(runs);
	int err;

	mem_free(pid);
	if (!serves || u->old_mount || !local_store_embedded(s))
		return 0;
	err = local_store_save(s, m); /* after a kill, the next run must know this mount */
	if (!err)
		err = start_mount(u, m);
	take_back(u);
	return err;
}

struct shape {
	uint32_t level, groups; /* of data */
};

static int run_shape(struct cli_session *cs, void *ctx)
{
	struct reach_way way = cli_way(cs);
	struct census *c;

	if (census_take(&way, &c, NULL) != 0)
		return CLI_OK;
	*(struct shape *)ctx = (struct shape){census_level(c), c->roster.group_count - 1};
	census_free(c);
	return CLI_OK;
}

static struct shape shape_of(const struct local_store *s)
{
	struct shape shape = {KV_LEVEL, s->groups};
	char *endpoints = local_store_members(s);
	struct cli_client_options o = local_store_options(s, endpoints);

	(void)cli_run(&o, CLI_NO_CLIENT, run_shape, &shape);
	mem_free(endpoints);
	return shape;
}

static void tell_refusal(const struct local_run *u, const char *list, const char *command,
			 const char *data)
{
	char *mount = caller_quoted(u->refused_mount), *options = list ? caller_quoted(list) : NULL;

	printf("The store runs without a mount.\n"
	       "  reason     %s\n"
	       "  you need   /dev/fuse and the right to mount. Start a container with\n"
	       "             --device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined\n"
	       "  mount it   %s%s local up --data %s --mount %s%s%s\n",
	       u->refusal.text, geteuid() != 0 ? "sudo " : caller_sudo(), command, data, mount,
	       options ? " --mount-options " : "", options ? options : "");
	mem_free(mount);
	mem_free(options);
}

static void tell_keys(const char *command, const char *endpoints)
{
	printf("Files are also keys, which need no mount:\n"
	       "  export PAXFS_ENDPOINTS=%s\n"
	       "  %s put greeting hello\n"
	       "  %s get greeting\n"
	       "  %s mput app/host=db1 app/port=5432    # all or none\n",
	       endpoints, command, command, command);
}

void local_tell_up(const struct local_run *u, const struct local_args *a)
{
	const struct local_store *s = &u->store;
	char *endpoints = local_store_endpoints(s), *command = caller_command();
	char *data = caller_quoted(s->data);
	const char *sudo = local_denied(s) ? "sudo " : caller_sudo();
	struct shape shape = shape_of(s);

	printf("paxfs is up: %u node%s, %u data groups, data in %s\n", s->node_count,
	       s->node_count == 1 ? "" : "s", shape.groups, s->data);
	printf("  endpoints  %s\n", endpoints);
	if (s->mount)
		printf("  mounted at %s%s%s\n", s->mount, s->mount_options ? " with " : "",
		       s->mount_options ? s->mount_options : "");
	else if (!u->refused_mount)
		printf("  mount it   %s%s local up --data %s --mount %s.mnt\n", sudo, command, data,
		       data);
	if (s->nodes[0].metrics_port)
		printf("  console    http://" LOCAL_METRICS "/\n", s->nodes[0].metrics_port);
	if (a->standby)
		printf("  follow     %s%s mirror follow --once --endpoints %s --from SOURCE\n", sudo,
		       command, endpoints);
	printf("  look       %s status --endpoints %s\n", command, endpoints);
	printf("  stop       %s%s local down --data %s\n", sudo, command, data);
	if (shape.level < KV_LEVEL)
		printf("the upgrade is unfinished; read `paxfs upgrade --help` first.\n"
		       "This enables " CENSUS_NEWEST_FEATURES ", for good:\n"
		       "  %s%s upgrade --finish --endpoints %s\n",
		       sudo, command, endpoints);
	local_hint_owner(s);
	if (u->refused_mount) {
		tell_refusal(u, a->mount_options, command, data);
		tell_keys(command, endpoints);
	}
	mem_free(endpoints);
	mem_free(command);
	mem_free(data);
}

static int up_locked(const char *data, const struct local_args *a)
{
	struct local_run u = {.standby = a->standby};
	struct msg m = {""};
	int err = local_prepare(&u, data, a, &m), rc = cli_exit_code(err);

	if (!err || give_up_mount(&u, a, &m)) {
		err = a->mount_optional ? try_mount_before_restart(&u, &m) : 0;
		rc = err ? cli_exit_code(err) : local_start_all(&u, &m);
		if (rc != CLI_OK && give_up_mount(&u, a, &m))
			rc = local_start_all(&u, &m);
		u.interrupted = u.interrupted || process_interrupted();
		if (rc != CLI_OK && (u.interrupted || a->mount_options))
			take_back(&u);
		if (rc != CLI_OK && (a->mount || !u.interrupted)) /* else the default mount stays */
			forget_mount(&u);
		local_store_give(u.store.data, true);
	}
	if (rc == CLI_OK)
		local_tell_up(&u, a);
	else if (!u.interrupted && m.text[0])
		cli_error(0, "%s", m.text);
	local_run_release(&u);
	return rc;
}

int local_up(const struct local_args *a)
{
	struct msg m = {""};
	char *data = local_make_dir(a->data, &m);
	int lock, rc;

	if (!data)
		return cli_error(CLI_FAILED, "%s", m.text);
	lock = local_store_lock(data);
	process_catch_signals();
	rc = up_locked(data, a);
	local_store_unlock(lock);
	mem_free(data);
	return rc;
}
