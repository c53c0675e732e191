/* `paxfs node`: one server; with --mount also the mount (an embedded store: one process). */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "admin/cluster_init.h"
#include "base/address_list.h"
#include "base/err.h"
#include "base/heap.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/trace.h"
#include "fs/volume.h"
#include "kv/access/token.h"
#include "kv/node/node.h"
#include "kv/roster/roster.h"
#include "mount/mount.h"
#include "net/net.h"
#include "net/offload.h"
#include "observe/console/console.h"
#include "observe/exporter.h"
#include "observe/recording/board.h"
#include "observe/recording/chronicle.h"
#include "observe/recording/recorder.h"
#include "observe/topic.h"
#include "serve/serve.h"
#include "tools/cli/caller.h"
#include "tools/cli/cli_admin.h"
#include "tools/cli/host_names.h"
#include "tools/cli/node_service.h"
#include "tools/cli/passes.h"
#include "tools/cli/restart.h"
#include "tools/commands/commands.h"
#include "tools/commands/deploy/data_disks.h"
#include "tools/commands/deploy/node_data.h"
#include "tools/commands/deploy/node_successor.h"
#include "tools/commands/deploy/service.h"
#include "tools/local/local_privacy.h"

static const char help[] =
	"usage: paxfs node --id N --listen ADDRESS --data DIR [--join A,B,C] [OPTIONS]\n"
	"       paxfs node --join ANY --data DIR [OPTIONS]\n\n"
	"Runs one server in the foreground. SIGTERM and SIGINT stop it cleanly: it first\n"
	"hands its leaderships to other nodes. The first form is for the nodes of\n"
	"`paxfs create`. The second adds a node to a cluster: it gets an id and a share.\n"
	"After `touch DIR/replace`, it puts its files aside and joins as a new node.\n\n";

struct node_args {
	struct kv_node_config cfg;
	char listen[ADDRESS_SIZE_MAX], advertise[ADDRESS_SIZE_MAX]; /* numeric */
	char *join, *typed_join; /* numeric, and with names; owned; each may be NULL */
	const char *token_file, *metrics;
	struct kv_token token;
	struct node_successor successor;
	int ready_fd;
	uint64_t slow_ns;
	uint32_t bootstrap_groups;
	bool standby;
	struct fs_cred owner; /* of what bootstrap makes */
	const char *mountpoint, *mount_options;
	bool verbose;
};

struct node_run {
	struct node_args args;
	struct loop *loop;
	struct kv_node *node;
	enum kv_node_failure failure;
	struct serve *serve;
	struct local_privacy privacy;
	struct recorder *recorder;
	struct exporter *exporter;
	struct console *console;
	struct chronicle chronicle;
	struct topics topics;
	struct board *board;
	struct kv_transport *transport; /* for bootstrap only */
	struct keyring *keyring;	/* of the mount's thread */
	pthread_t mount_thread;
	bool mounting, stopping;
	struct mount *mount; /* set once mounted; guarded by lock */
	pthread_mutex_t lock;
	struct loop_async *mount_ended;
	struct mount_options mount_options;
	char *endpoint;
	int exit_code;
};

static void tell_ready(struct node_run *r)
{
	char line[ADDRESS_SIZE_MAX + 1];
	int n = snprintf(line, sizeof(line), "%s\n", kv_node_address(r->node));

	service_ready();
	if (r->args.ready_fd < 0)
		return;
	if (write(r->args.ready_fd, line, (size_t)n) != n)
		log_warn("cannot write to --ready-fd: %s", err_text(ERR_IO));
	pthread_mutex_lock(&r->lock);
	close(r->args.ready_fd);
	r->args.ready_fd = -1;
	pthread_mutex_unlock(&r->lock);
}

/* ---- the embedded mount, on a thread and loop of its own ---- */

static void on_mounted(void *ctx, struct mount *mt)
{
	struct node_run *r = ctx;

	pthread_mutex_lock(&r->lock);
	r->mount = mt;
	pthread_mutex_unlock(&r->lock);
	if (keyring_is_open_store(r->keyring))
		log_info(KEYRING_OPEN_STORE);
	tell_ready(r);
}

static void on_mount_ending(void *ctx)
{
	struct node_run *r = ctx;

	pthread_mutex_lock(&r->lock);
	r->mount = NULL;
	pthread_mutex_unlock(&r->lock);
}

static void *mount_main(void *arg)
{
	struct node_run *r = arg;
	struct mount_config cfg = {.endpoints = r->endpoint,
				   .mountpoint = r->args.mountpoint,
				   .options = &r->mount_options,
				   .exporter = r->exporter,
				   .ending = on_mount_ending,
				   .connect_timeout_ns = 30 * NS_PER_S};
	struct msg m = {""};
	int err = keyring_open_node(r->args.cfg.dir, &r->keyring, &m);

	if (!err)
		err = keyring_aim(r->keyring, r->endpoint, r->endpoint, &m);
	if (!err) {
		keyring_for_mount(r->keyring);
		cfg.trust = &r->keyring->trust;
		err = mount_run(&cfg, false, on_mounted, r, &m);
	}
	keyring_close(r->keyring);
	if (err) {
		cli_error(CLI_FAILED, "%s", m.text[0] ? m.text : err_text(err));
		r->exit_code = CLI_FAILED;
	}
	loop_async_send(r->mount_ended);
	return NULL;
}

static void start_mount(struct node_run *r)
{
	r->mounting = thread_start("mount", THREAD_SAME_SIGNALS, mount_main, r, &r->mount_thread) == 0;
	if (!r->mounting) {
		r->exit_code = cli_error(CLI_FAILED, "cannot start the mount's thread");
		loop_stop(r->loop);
	}
}

/* ---- stopping: the mount first, then HTTP and file calls, then the node ---- */

static void on_stopped(void *ctx)
{
	struct node_run *r = ctx;

	loop_stop(r->loop);
}

static void on_served(void *ctx)
{
	struct node_run *r = ctx;

	recorder_stop(r->recorder);
	kv_node_stop(r->node, 500 * NS_PER_MS, on_stopped, r);
}

static void stop_main(void *arg)
{
	struct node_run *r = arg;

	exporter_stop(r->exporter);
	console_close(r->console);
	r->console = NULL;
	chronicle_stop(&r->chronicle);
	serve_stop(r->serve, on_served, r);
}

static void stop_node(struct node_run *r)
{
	if (fiber_start(loop_fibers(r->loop), stop_main, r) != 0)
		logger_die("out of memory for the stop");
}

static void on_mount_ended(void *ctx)
{
	struct node_run *r = ctx;

	if (!r->mounting)
		return;
	pthread_join(r->mount_thread, NULL);
	r->mounting = false;
	r->stopping = true;
	stop_node(r); /* an embedded store lives as long as its mount */
}

static void on_signal(void *ctx, int signum)
{
	struct node_run *r = ctx;

	if (r->stopping)
		return;
	log_info("signal %d: stopping", signum);
	if (!r->mounting) {
		r->stopping = true;
		stop_node(r);
		return;
	}
	pthread_mutex_lock(&r->lock);
	if (r->mount)
		mount_stop(r->mount); /* on_mount_ended goes on */
	pthread_mutex_unlock(&r->lock);
}

/* ---- a cluster of one ---- */

static void bootstrap_main(void *arg)
{
	struct node_run *r = arg;
	struct cluster_init_options o = {.groups = r->args.bootstrap_groups,
					 .replicas = 1,
					 .owner = r->args.owner,
					 .standby = r->args.standby,
					 .timeout_ns = 30 * NS_PER_S};
	struct cluster_init_result res;
	struct msg m = {""};
	struct cli_admin a;
	int err;

	r->transport->probe = net_probe;
	err = cluster_init(cli_admin_init(&a, r->loop, r->transport), r->endpoint, &o, &res, &m);
	if (err) {
		r->exit_code = cli_error(CLI_FAILED, "cannot start the cluster: %s",
					 m.text[0] ? m.text : err_text(err));
		r->stopping = true;
		stop_node(r);
	} else if (r->args.mountpoint) {
		start_mount(r);
	} else {
		tell_ready(r);
	}
}

/* ---- starting ---- */

static void tag_log(uint32_t id)
{
	char tag[16];

	snprintf(tag, sizeof(tag), "node=%u", id);
	logger_set_tag(id ? tag : NULL);
}

static void begin_service(struct node_run *r)
{
	tag_log(kv_node_id(r->node));
	board_set_node(r->board, kv_node_id(r->node));
	if (r->args.mountpoint)
		start_mount(r);
	else
		tell_ready(r);
}

static void on_join(void *ctx, int err, const struct msg *why)
{
	struct node_run *r = ctx;

	if (err) {
		r->exit_code = cli_error(CLI_FAILED, "cannot join the cluster: %s", why->text);
		if (!r->mounting) { /* else the mount fails, and that ends the node */
			r->stopping = true;
			stop_node(r);
		}
	} else if (!r->args.cfg.id) {
		begin_service(r);
	}
}

/* Any thread. A node that is not ready yet passes --ready-fd on. Otherwise that number may belong to
 * another file by now: the last such option counts. */
static void restart(void *ctx)
{
	struct node_run *r = ctx;
	int null = open("/dev/null", O_WRONLY);
	char fd[16];

	pthread_mutex_lock(&r->lock);
	snprintf(fd, sizeof(fd), "%d", r->args.ready_fd >= 0 ? r->args.ready_fd : null);
	restart_process("--ready-fd", fd);
	pthread_mutex_unlock(&r->lock);
	if (null >= 0) /* it has failed */
		close(null);
}

/* A node has two sockets for each other node, and one for each client. */
static void raise_file_limit(void)
{
	struct rlimit files;

	if (getrlimit(RLIMIT_NOFILE, &files) != 0)
		return;
	files.rlim_cur = files.rlim_max;
	(void)setrlimit(RLIMIT_NOFILE, &files);
}

static void start_recorder(struct node_run *r)
{
	r->recorder = recorder_new(&(struct recorder_config){.env = loop_env(r->loop),
							     .node = r->node,
							     .board = r->board,
							     .topics = &r->topics,
							     .settings = &r->args.cfg,
							     .metrics = r->args.metrics,
							     .mountpoint = r->args.mountpoint,
							     .mount_options = r->args.mount_options});
}

/* Files in the data directory may have named other addresses than --join. */
static int start_with_names(struct node_run *r, struct msg *m)
{
	struct node_args *a = &r->args;
	char *named = mem_must_printf("%s,%s", a->typed_join ? a->typed_join : "",
				      a->cfg.join && a->cfg.join != a->join ? a->cfg.join : "");

	a->cfg.look_up = host_names_init(named, a->join ? a->join : "") ? host_names_look_up : NULL;
	if (a->cfg.look_up && !a->cfg.join)
		a->cfg.join = "";
	mem_free(named);
	return kv_node_start(&a->cfg, r->loop, &r->node, &r->failure, m);
}

static int start_node(struct node_run *r, struct msg *m)
{
	int err = start_with_names(r, m);

	if (!node_successor_follows(&r->args.cfg, err, &r->args.successor))
		return err;
	r->args.bootstrap_groups = 0;
	m->text[0] = '\0';
	return start_with_names(r, m);
}

static int start(struct node_run *r)
{
	static const int signals[] = {SIGINT, SIGTERM};
	struct loop_signal *s;
	struct msg m = {""};
	int err = loop_new(&r->loop, &m);

	raise_file_limit();
	if (!err)
		err = net_use_workers(r->loop);
	if (!err)
		err = exporter_new(r->loop, r->args.metrics, &r->exporter, &m);
	if (!err) {
		r->serve = serve_new(r->loop);
		r->privacy.node_dir = r->args.cfg.dir;
		serve_screen_users(r->serve, local_privacy_admits, &r->privacy);
		r->args.cfg.files = serve_hook(r->serve);
		r->args.cfg.quotas = true;
		r->args.cfg.weigh_deleted = fs_volumes_weigh_deleted;
		r->args.cfg.janitor = fs_volumes_be_janitor;
		topics_init(&r->topics);
		r->args.cfg.observe = &r->topics.hook;
		r->board = board_new(loop_env(r->loop), r->args.slow_ns);
		board_attach(r->board, &r->args.cfg, &r->topics, &r->node);
		err = start_node(r, &m);
		node_data_advise_owner(r->args.cfg.dir, err, &m);
	}
	if (err)
		return node_successor_advise(r->args.cfg.dir, r->failure,
					     m.text[0] ? m.text : err_text(err));
	r->args.cfg.id = kv_node_id(r->node);
	tag_log(r->args.cfg.id);
	exporter_add_node(r->exporter, r->node, &r->topics);
	exporter_add_board(r->exporter, board_metrics, r->board);
	chronicle_start(&r->chronicle, loop_env(r->loop), r->node, &r->topics);
	if (r->args.metrics)
		r->console = console_open(r->loop, exporter_http(r->exporter), r->node);
	if (r->args.metrics && r->args.cfg.has_owner)
		http_set_owner(exporter_http(r->exporter), r->args.cfg.owner);
	board_set_node(r->board, r->args.cfg.id);
	r->endpoint = mem_must_strdup(kv_node_address(r->node));
	start_recorder(r);
	for (size_t i = 0; i < sizeof(signals) / sizeof(signals[0]) && !err; i++)
		err = loop_signal_new(r->loop, signals[i], on_signal, r, &s);
	if (!err)
		err = loop_async_new(r->loop, on_mount_ended, r, &r->mount_ended);
	if (!err && r->args.bootstrap_groups) {
		err = kv_transport_net_new(r->loop, &r->transport);
		if (!err) {
			kv_transport_net_guard(r->transport, kv_node_guard(r->node));
			err = fiber_start(loop_fibers(r->loop), bootstrap_main, r);
		}
	} else if (!err && r->args.cfg.id) {
		begin_service(r);
	}
	return err ? cli_error(CLI_FAILED, "%s", err_text(err)) : CLI_OK;
}

/* ---- the command line ---- */

static int take_machine(const char *command, const char *value, void *to)
{
	const char **machine = to;

	if (*machine || !kv_is_plain_name(value))
		return cli_usage(command, "give one --machine like host1, of at most %u characters",
				 KV_LABEL_SIZE - 1);
	*machine = value;
	return CLI_OK;
}

static int take_store_owner(const char *command, const char *value, void *to)
{
	return caller_take_user(command, "--store-owner", value, to, NULL);
}

static int open_log(const char *command, const char *value, void *to)
{
	struct msg m = {""};

	(void)command;
	(void)to;
	return logger_open(value, &m) ? cli_error(CLI_FAILED, "%s", m.text) : CLI_OK;
}

static struct node_args parsed; /* the table is too long for a function */
static const struct cli_option options[] = {
	{"-i, --id N", "the node's number in the cluster, 1 to 1023", .u32 = &parsed.cfg.id,
	 .rule = {.min = 1, .max = NODES_MAX - 1}},
	{"-l, --listen ADDRESS",
	 "HOST (port 7400), HOST:PORT or unix:/PATH; port 0 is\n"
	 "the one that the cluster knows, or else any free one\n"
	 "(default: port 0 of the interface that leads to --join)",
	 .text = &parsed.cfg.listen},
	{"-a, --advertise ADDR", "where others reach the node (default: where it listens)",
	 .text = &parsed.cfg.advertise},
	{"-d, --data DIR", "data directory, created if it is missing", .text = &parsed.cfg.dir,
	 .offers = "@dirs"},
	{"--blocks DIR",
	 "keep the data of large files on this other disk, with\n"
	 "ext4 or XFS; later starts remember it",
	 .text = &parsed.cfg.blocks, .offers = "@dirs"},
	{"-j, --join A,B,C", "addresses of other nodes", .text = &parsed.cfg.join},
	{"--token-file FILE",
	 "a token from `paxfs access grant`, to enter a closed\n"
	 "store; later starts do not need it",
	 .text = &parsed.token_file, .offers = "@files"},
	{"--store-owner UID",
	 "make the store local: only root, this user and the\n"
	 "node's own user have all rights",
	 .set = &parsed.cfg.has_owner, .take = take_store_owner, .to = &parsed.cfg.owner},
	{"--machine NAME",
	 "the machine of this node (default: its IP address);\n"
	 "the copies of a group avoid sharing one",
	 .take = take_machine, .to = &parsed.cfg.machine},
	{"--label KEY=VALUE",
	 "nodes with the same label (rack=a) may fail together,\n"
	 "so the copies of a group avoid sharing one",
	 .take = node_service_take_label, .to = &parsed.cfg.label},
	{"--dead-after TIME", "replace a node that is silent so long (default 10m)",
	 .u64 = &parsed.cfg.dead_after_ns, .rule = {PARSE_DURATION, NS_PER_S, .example = "10m"}},
	{"--move-rate SIZE",
	 "bytes a second at which this node fetches groups that\n"
	 "move to it, and sends shards (default 16M, or more to\n"
	 "restore lost copies within a day; 0: no limit)",
	 .set = &parsed.cfg.fixed_move_rate, .u64 = &parsed.cfg.move_rate,
	 .rule = {PARSE_SIZE, 64 << 10, 0, "16M", .or_zero = true}},
	{"--scrub-interval TIME",
	 "scrub the groups that this node leads so often\n"
	 "(default 7d; 0: only on request)",
	 .u64 = &parsed.cfg.scrub_interval_ns,
	 .rule = {PARSE_DURATION, NS_PER_S, 0, "7d", .or_zero = true}},
	{"--scrub-rate SIZE",
	 "bytes a second that this node reads for scrubs\n"
	 "(default 32M; 0: no limit)",
	 .u64 = &parsed.cfg.scrub_rate, .rule = {PARSE_SIZE, 64 << 10, 0, "16M", .or_zero = true}},
	{"-m, --memory SIZE",
	 "memory for caches and write buffers (default 96M,\n"
	 "growing with the store up to an eighth of the RAM)",
	 .u64 = &parsed.cfg.memory_bytes, .rule = {PARSE_SIZE, 16 << 20, .example = "1G"}},
	{"-L, --log FILE",
	 "append log lines to FILE instead of standard error;\n"
	 "SIGHUP reopens it",
	 .take = open_log, .offers = "@files"},
	{"-v, --verbose", "log debug messages, too", .set = &parsed.verbose},
	{"--metrics ADDRESS", "serve metrics and the console by HTTP at HOST:PORT",
	 .text = &parsed.metrics},
	{"--slow TIME", "keep and log calls that take so long (default 1s)", .u64 = &parsed.slow_ns,
	 .rule = {PARSE_DURATION, 0, 86400 * NS_PER_S, .example = "500ms"}},
	{"--no-leases", "confirm each read with a majority; lease out nothing",
	 .clear = &parsed.cfg.leases},
	{"--max-grants N",
	 "files that all mounts together may lease from this node\n"
	 "(default 1000000)",
	 .u64 = &parsed.cfg.grants_max, .rule = {.max = UINT32_MAX}},
	/* three for bench/paxos.sh */
	{"--no-batching", .set = &parsed.cfg.no_batching},
	{"--no-pipelining", .set = &parsed.cfg.no_pipelining},
	{"--no-stable-leader", .set = &parsed.cfg.no_stable_leader},
	{"--ready-fd FD",
	 "write the address and a newline to FD once the node\n"
	 "listens and has an id",
	 .fd = &parsed.ready_fd, .rule = {.max = 65535}},
	{"--bootstrap N", "make a new node a cluster of one, with N data groups",
	 .u32 = &parsed.bootstrap_groups, .rule = {.min = 1, .max = GROUPS_MAX - 1}},
	{"--standby", "with --bootstrap: make a standby without files", .set = &parsed.standby},
	{"--owner UID:GID",
	 "with --bootstrap: owner of the top directory (default:\n"
	 "you)",
	 .take = caller_take_owner, .to = &parsed.owner},
	{"--mount DIR", "also mount the store on DIR, from the same process",
	 .text = &parsed.mountpoint, .offers = "@dirs"},
	{"--mount-options O", "options of that mount; see mount.paxfs(8)",
	 .text = &parsed.mount_options, .offers = "@mount"},
	{0}};

/* 0; an exit code + 1 to leave with. */
static int parse(int argc, char **argv, struct node_args *a)
{
	struct cli_line l = {help, options, .words_max = INT_MAX};

	parsed = *a;
	if (!cli_parse(&l, argc, argv))
		return 1 + l.status;
	*a = parsed;
	if (a->verbose)
		logger_set_level(LOG_DEBUG_);
	if (l.count)
		return 1 + cli_usage("node", "unexpected argument \"%s\"", l.words[0]);
	if (!a->cfg.dir || (!a->cfg.listen && !a->cfg.join && !a->token_file))
		return 1 + cli_usage("node", "give --listen and --data, or --join and --data");
	return 0;
}

/* Operators delete or empty the file once it has served, and leave the option where it is. */
static int read_token(struct node_args *a)
{
	int fd = open(a->token_file, O_RDONLY | O_CLOEXEC), rc = CLI_OK;
	int err = fd >= 0 ? passes_read_token(fd, &a->token) : errno == ENOENT ? ERR_NOT_FOUND : ERR_IO;

	a->cfg.never_open = true;
	if (err == ERR_IO)
		rc = cli_error(CLI_FAILED, "cannot read %s: %s", a->token_file, strerror(errno));
	else if (err == ERR_NOT_FOUND)
		log_info(LOG_NAME " is missing or empty", a->token_file);
	else if (err)
		rc = cli_error(CLI_FAILED, "%s holds no token of `paxfs access grant`", a->token_file);
	else
		a->cfg.token = &a->token;
	if (a->cfg.token && (!a->cfg.join || !a->cfg.join[0]))
		a->cfg.join = a->token.endpoints;
	if (fd >= 0)
		close(fd);
	return rc;
}

/* Without --listen, the node listens on the interface that leads to the first address of --join. */
static void warn_of_loopback(const struct node_args *a)
{
	char typed[ADDRESS_SIZE_MAX], numeric[ADDRESS_SIZE_MAX];
	const char *join = a->cfg.join;

	if (a->cfg.listen)
		net_warn_of_loopback("--listen", a->cfg.listen, a->listen);
	else if (address_list_next(&join, typed) && net_resolve(typed, numeric, NULL) == 0)
		net_warn_of_loopback("the node listens towards --join, but", typed, numeric);
	if (a->cfg.advertise)
		net_warn_of_loopback("--advertise", a->cfg.advertise, a->advertise);
}

/* The names of --join need not resolve yet: the node looks them up again. */
static int resolve_names(struct node_args *a)
{
	struct msg m = {""};

	if (a->cfg.join && cli_resolve(a->cfg.join, &a->join, &m) == ERR_INVAL)
		return cli_usage("node", "--join %s", m.text);
	if (!a->cfg.listen && (!a->join || !net_own_side(a->join, a->listen)))
		return cli_usage("node", "no interface leads to --join: correct it, or give --listen");
	if (a->cfg.listen && net_resolve(a->cfg.listen, a->listen, &m) != 0)
		return cli_usage("node", "--listen %s", m.text);
	if (a->cfg.advertise && net_resolve(a->cfg.advertise, a->advertise, &m) != 0)
		return cli_usage("node", "--advertise %s", m.text);
	warn_of_loopback(a);
	return CLI_OK;
}

static int resolve(struct node_args *a)
{
	char *join = a->cfg.join && a->cfg.join[0] ? address_list_with_ports(a->cfg.join) : NULL;
	char *own = a->cfg.listen ? address_with_port(a->cfg.listen) : NULL;
	char *advertised = a->cfg.advertise ? address_with_port(a->cfg.advertise) : NULL;
	int rc;

	a->cfg.join = join;
	a->cfg.listen = own;
	a->cfg.advertise = advertised;
	rc = resolve_names(a);
	a->cfg.join = a->join;
	a->cfg.listen = a->listen;
	a->cfg.advertise = advertised ? a->advertise : NULL;
	if (rc == CLI_OK)
		a->typed_join = join;
	else
		mem_free(join);
	mem_free(own);
	mem_free(advertised);
	return rc;
}

int cmd_node(int argc, char **argv)
{
	struct node_run r = {
		.args = {.ready_fd = -1, .owner = {.uid = geteuid(), .gid = getegid()}},
		.lock = PTHREAD_MUTEX_INITIALIZER};
	struct msg m = {""};
	int rc;

	signal(SIGPIPE, SIG_IGN);
	heap_keep_free();
	kv_node_config_default(&r.args.cfg);
	r.args.slow_ns = TRACE_SLOW_NS;
	rc = parse(argc, argv, &r.args);
	if (rc)
		return rc - 1;
	if (r.args.standby && !r.args.bootstrap_groups)
		return cli_usage("node", "--standby works only with --bootstrap");
	logger_heed_hangup();
	recorder_keep_log();
	rc = r.args.token_file ? read_token(&r.args) : CLI_OK;
	if (rc == CLI_OK)
		rc = resolve(&r.args);
	if (rc == CLI_OK)
		rc = data_disks_check(r.args.cfg.dir, r.args.cfg.blocks);
	if (rc == CLI_OK)
		rc = node_data_become_owner(r.args.cfg.dir, r.args.mountpoint != NULL);
	if (rc == CLI_OK)
		rc = node_successor_prepare(&r.args.cfg, &r.args.successor);
	if (rc == CLI_OK && !r.args.cfg.token)
		rc = node_data_check_service(r.args.cfg.dir);
	if (rc != CLI_OK)
		return rc;
	if (r.args.successor.exists)
		r.args.bootstrap_groups = 0;
	mount_options_default(&r.mount_options, geteuid() == 0);
	if (r.args.mount_options &&
	    mount_options_parse(&r.mount_options, r.args.mount_options, &m) != 0)
		return cli_usage("node", "%s", m.text);
	if (r.args.mountpoint && mount_check_point(r.args.mountpoint, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	tag_log(r.args.cfg.id);
	r.args.cfg.on_join = on_join;
	r.args.cfg.restart = r.args.mountpoint ? NULL : restart; /* a mount would not survive it */
	r.args.cfg.ctx = &r;
	rc = start(&r);
	kv_token_release(&r.args.token);
	kv_token_release(&r.args.successor.token);
	if (rc == CLI_OK) {
		loop_run(r.loop);
		rc = r.exit_code;
	}
	recorder_free(r.recorder);
	kv_node_free(r.node);
	serve_free(r.serve);
	exporter_free(r.exporter);
	board_free(r.board);
	mount_options_release(&r.mount_options);
	mem_free(r.args.join);
	mem_free(r.args.typed_join);
	mem_free(r.endpoint);
	return rc;
}
