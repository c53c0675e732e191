#include "observe/exporter.h"

#include <pthread.h>
#include <time.h>

#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/version.h"
#include "net/net.h"
#include "observe/topic.h"

#define PROBE_NS      (5 * NS_PER_S)
#define MOUNT_WAIT_MS 250u /* then a scrape takes the mount's last figures */
#define REST_TIMES    20u  /* a scrape's own time, before the next: anybody may ask */
#define REST_NS_MAX   (200 * NS_PER_MS)

struct exporter {
	struct env *env;
	struct http *http;
	uint64_t started_ns; /* wall clock */
	struct kv_node *node;
	exporter_fn *board; /* or NULL */
	void *board_ctx;
	struct env_timer probe;
	struct fiber_mutex scraping;
	uint64_t rested_ns;

	pthread_mutex_t lock; /* of `mount` */
	struct {
		struct loop_async *wake; /* NULL: there is none */
		exporter_fn *fn;
		void *ctx;
		uint64_t asked, answered;
		struct metrics last;
	} mount;
};

/* ---- the mount ---- */

static void on_mount_asked(void *ctx)
{
	struct exporter *e = ctx;

	pthread_mutex_lock(&e->lock);
	metrics_release(&e->mount.last);
	e->mount.fn(e->mount.ctx, &e->mount.last);
	e->mount.answered = e->mount.asked;
	pthread_mutex_unlock(&e->lock);
}

int exporter_add_mount(struct exporter *e, struct loop *l, exporter_fn *fn, void *ctx)
{
	int err;

	if (!e)
		return 0;
	pthread_mutex_lock(&e->lock);
	e->mount.fn = fn;
	e->mount.ctx = ctx;
	err = loop_async_new(l, on_mount_asked, e, &e->mount.wake);
	pthread_mutex_unlock(&e->lock);
	return err;
}

void exporter_drop_mount(struct exporter *e)
{
	if (!e)
		return;
	pthread_mutex_lock(&e->lock);
	loop_async_free(e->mount.wake);
	e->mount.wake = NULL;
	metrics_release(&e->mount.last);
	pthread_mutex_unlock(&e->lock);
}

/* Returns a ticket. */
static uint64_t ask_mount(struct exporter *e)
{
	uint64_t ticket;

	pthread_mutex_lock(&e->lock);
	ticket = ++e->mount.asked;
	if (e->mount.wake)
		loop_async_send(e->mount.wake);
	pthread_mutex_unlock(&e->lock);
	return ticket;
}

static bool mount_owes(struct exporter *e, uint64_t ticket)
{
	bool owes;

	pthread_mutex_lock(&e->lock);
	owes = e->mount.wake && e->mount.answered < ticket;
	pthread_mutex_unlock(&e->lock);
	return owes;
}

/* ---- a scrape ---- */

static void put_process(const struct exporter *e, struct metrics *m)
{
	static const char *const parts[DAMAGES] = {"network", "log", "engine", "snapshot"};
	struct net_stats net;

	net_stats_get(&net);
	metrics_put(m, METRIC_build_info, PAXFS_VERSION, NULL, 1);
	metrics_put_seconds(m, METRIC_start_time_seconds, NULL, metric_seconds(e->started_ns));
	metrics_put_seconds(m, METRIC_cpu_seconds, NULL, (double)clock() / CLOCKS_PER_SEC);
	metrics_put(m, METRIC_resident_memory_bytes, NULL, NULL, kv_resident_bytes());
	metrics_put(m, METRIC_network_bytes, "received", NULL, net.bytes_in);
	metrics_put(m, METRIC_network_bytes, "sent", NULL, net.bytes_out);
	for (enum metric_damage d = 0; d < DAMAGES; d++)
		metrics_put(m, METRIC_checksum_failures, parts[d], NULL, metric_damages(d));
}

static void print(struct exporter *e, enum metrics_format format, struct buf *out)
{
	struct metrics m = {0};

	put_process(e, &m);
	if (e->node)
		kv_node_metrics(e->node, &m);
	if (e->board)
		e->board(e->board_ctx, &m);
	pthread_mutex_lock(&e->lock);
	metrics_put_all(&m, &e->mount.last);
	pthread_mutex_unlock(&e->lock);
	metrics_print(&m, format, out);
	metrics_release(&m);
}

static void await_mount(struct exporter *e)
{
	uint64_t ticket = ask_mount(e);

	for (unsigned ms = 0; ms < MOUNT_WAIT_MS && mount_owes(e, ticket); ms++)
		if (fiber_sleep(NS_PER_MS) != 0)
			return;
}

static void on_scrape(void *ctx, struct http_call *call)
{
	struct exporter *e = ctx;
	bool is_open = strstr(call->accept, "application/openmetrics-text") != NULL;
	uint64_t now, rest;

	call->type = is_open ? "application/openmetrics-text; version=1.0.0; charset=utf-8"
			     : "text/plain; version=0.0.4; charset=utf-8";
	fiber_mutex_lock(&e->scraping);
	now = env_mono_ns(e->env);
	if (now < e->rested_ns)
		(void)fiber_sleep(e->rested_ns - now);
	await_mount(e);
	now = env_mono_ns(e->env);
	print(e, is_open ? METRICS_OPEN : METRICS_PROMETHEUS, &call->body);
	rest = (env_mono_ns(e->env) - now) * REST_TIMES;
	e->rested_ns = now + (rest < REST_NS_MAX ? rest : REST_NS_MAX);
	fiber_mutex_unlock(&e->scraping);
}

/* ---- the node ---- */

static int on_topic(void *ctx, struct slice argument, struct buf *out)
{
	(void)argument;
	print(ctx, METRICS_PROMETHEUS, out);
	return 0;
}

static void on_probe(struct env_timer *t)
{
	struct exporter *e = container_of(t, struct exporter, probe);

	if (e->http)
		kv_node_probe(e->node);
	(void)ask_mount(e); /* the topic cannot wait for it */
	env_timer_set(e->env, t, env_mono_ns(e->env) + PROBE_NS);
}

void exporter_add_node(struct exporter *e, struct kv_node *n, struct topics *t)
{
	e->node = n;
	topics_add(t, (struct topic){.word = "metrics", .answer = on_topic, .ctx = e});
	env_timer_set(e->env, &e->probe, env_mono_ns(e->env) + NS_PER_S);
}

void exporter_add_board(struct exporter *e, exporter_fn *fn, void *ctx)
{
	e->board = fn;
	e->board_ctx = ctx;
}

/* ---- start and end ---- */

int exporter_new(struct loop *l, const char *address, struct exporter **out, struct msg *m)
{
	char numeric[ADDRESS_SIZE_MAX];
	struct http *http = NULL;
	int err = address ? net_resolve(address, numeric, m) : 0;

	if (address && !err) {
		net_warn_of_loopback("the metrics address", address, numeric);
		err = http_listen(l, numeric, &http, m);
	}
	if (err)
		return msg_wrap(m, err, EXPORTER_FAILED);
	*out = mem_must_alloc(sizeof(**out));
	**out = (struct exporter){.env = loop_env(l),
				  .http = http,
				  .started_ns = env_wall_ns(loop_env(l)),
				  .probe.fire = on_probe,
				  .lock = PTHREAD_MUTEX_INITIALIZER};
	if (http) {
		http_route(http, "/metrics", on_scrape, *out);
		log_info("serving http://%s/metrics", http_address(http));
	}
	return 0;
}

struct http *exporter_http(struct exporter *e)
{
	return e->http;
}

void exporter_stop(struct exporter *e)
{
	struct http *http = e->http;

	env_timer_cancel(e->env, &e->probe);
	e->http = NULL;
	http_close(http);
}

void exporter_free(struct exporter *e)
{
	if (e)
		exporter_stop(e);
	mem_free(e);
}
