/* What runs in the process of a fixture's node. */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/metric.h"
#include "kv/access/token.h"
#include "tests/lib/kv_fixture.h"

#ifdef __SANITIZE_ADDRESS__
int __lsan_do_recoverable_leak_check(void);
#endif

struct child {
	struct loop *loop;
	struct kv_node *node;
	struct kv_observe_hook hook;
};

static int on_observe(struct kv_observe_hook *h, struct slice request, struct buf *out)
{
	struct metrics m = {0};

	if (!slice_eq(request, slice_str("metrics")))
		return ERR_UNSUPPORTED;
	kv_node_metrics(container_of(h, struct child, hook)->node, &m);
	metrics_print(&m, METRICS_OPEN, out);
	metrics_release(&m);
	return 0;
}

static void on_stopped(void *ctx)
{
	struct child *c = ctx;

	loop_stop(c->loop);
}

static void on_term(void *ctx, int signum)
{
	struct child *c = ctx;

	(void)signum;
	kv_node_stop(c->node, 500 * NS_PER_MS, on_stopped, c);
}

/* The test starts it again. */
static void on_restart(void *ctx)
{
	(void)ctx;
	_exit(0);
}

static void tell(int fd, int code, const char *text)
{
	char line[MSG_SIZE + 32];
	int n = snprintf(line, sizeof(line), "%d %s\n", code, text);

	if (write(fd, line, (size_t)n) != n)
		_exit(3);
	close(fd);
}

static uint64_t same_draw(struct env *e)
{
	(void)e;
	return 0x5a5a5a5a5a5a5a5au;
}

static int start_node(struct child *c, const struct kv_node_config *cfg, struct msg *m)
{
	struct env *env = loop_env(c->loop), before = *env;
	int err;

	if (getenv(KVF_SAME_DRAWS))
		env->random = same_draw;
	err = kv_node_start(cfg, c->loop, &c->node, NULL, m);
	*env = before;
	return err;
}

static int child_main(const struct kv_node_config *given, int fd)
{
	struct child c = {.hook.answer = on_observe};
	struct kv_node_config cfg = *given;
	struct loop_signal *term = NULL;
	struct msg m = {""};
	int err;

	cfg.observe = &c.hook;
	cfg.restart = on_restart;
	if (loop_new(&c.loop, &m) != 0)
		return 2;
	err = loop_signal_new(c.loop, SIGTERM, on_term, &c, &term);
	if (!err)
		err = start_node(&c, &cfg, &m);
	tell(fd, err, err ? m.text : kv_node_address(c.node));
	if (err)
		log_error("cannot start: %s", m.text);
	else
		loop_run(c.loop);
	kv_node_free(c.node);
	loop_signal_free(term);
	loop_free(c.loop);
#ifdef __SANITIZE_ADDRESS__
	if (__lsan_do_recoverable_leak_check() != 0)
		return 4;
#endif
	return 0;
}

/* What a child is told: its configuration and where to log, as words. A child is this program again, run
 * afresh: a forked libuv has descriptors and threads of its parent's. */
#define CHILD_VARIABLE "PAXFS_KVF_NODE"
#define CHILD_FD       3

static const char *word(const char *s)
{
	return s ? s : "-";
}

void kvf__exec_node(const struct kv_node_config *cfg, int pipe_fd, const char *log_path)
{
	char text[2 * KV_TOKEN_SIZE], token[KV_TOKEN_SIZE] = "-";

	if (cfg->token)
		kv_token_format(cfg->token, token);
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	snprintf(text, sizeof(text), "%u %s %s %s %s %s %llu %llu %d %llu %llu %u %llu %u %s", cfg->id,
		 log_path, cfg->listen, word(cfg->advertise), cfg->dir, word(cfg->join),
		 (unsigned long long)cfg->memory_bytes, (unsigned long long)cfg->log_bytes,
		 cfg->leases, (unsigned long long)cfg->flush_bytes,
		 (unsigned long long)cfg->retain_bytes, cfg->segment_bytes,
		 (unsigned long long)cfg->dead_after_ns, cfg->has_owner ? cfg->owner : KV_NO_UID, token);
	if (setenv(CHILD_VARIABLE, text, 1) != 0 || dup2(pipe_fd, CHILD_FD) != CHILD_FD ||
	    fcntl(CHILD_FD, F_SETFD, 0) != 0 || close_range(CHILD_FD + 1, ~0u, 0) != 0)
		_exit(3);
	execl("/proc/self/exe", "kvf-node", (char *)NULL);
	_exit(3);
}

static const char *unword(const char *s)
{
	return strcmp(s, "-") != 0 ? s : NULL;
}

/* Before main(): is this a child? */
__attribute__((constructor)) static void run_as_child(void)
{
	const char *text = getenv(CHILD_VARIABLE);
	unsigned long long dead_after;
	struct kv_node_config cfg;
	char listen[256], advertise[256], dir[256], join[512], log_path[256], tag[32];
	unsigned long long memory, log, flush, retain;
	struct kv_token token = {0};
	int leases;

	if (!text)
		return;
	kv_node_config_default(&cfg);
	if (sscanf(text, "%u %255s %255s %255s %255s %511s %llu %llu %d %llu %llu %u %llu %u", &cfg.id,
		   log_path, listen, advertise, dir, join, &memory, &log, &leases, &flush, &retain,
		   &cfg.segment_bytes, &dead_after, &cfg.owner) != 14)
		_exit(3);
	cfg.has_owner = cfg.owner != KV_NO_UID;
	if (kv_token_parse(slice_str(strrchr(text, ' ')), &token) == 0)
		cfg.token = &token;
	cfg.dead_after_ns = dead_after;
	cfg.listen = listen;
	cfg.advertise = unword(advertise);
	cfg.dir = dir;
	cfg.join = unword(join);
	cfg.memory_bytes = memory;
	cfg.log_bytes = log;
	cfg.leases = leases != 0;
	cfg.flush_bytes = flush;
	cfg.retain_bytes = retain;
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	snprintf(tag, sizeof(tag), "node=%u", cfg.id);
	logger_set_tag(tag);
	if (!freopen(log_path, "a", stderr) || logger_open(log_path, NULL) != 0)
		_exit(3);
	_exit(child_main(&cfg, CHILD_FD));
}
