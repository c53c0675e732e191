/* A node's console. Only a viewer starts a round, and all viewers share its view. */
#include <stdlib.h>

#include "base/check.h"
#include "base/fiber_group.h"
#include "base/list.h"
#include "base/mem.h"
#include "net/net.h"
#include "observe/console/console_internal.h"
#include "observe/recording/chronicle.h"

#define INTERVAL_NS_PER_CALL (10 * NS_PER_MS) /* a large store gets fewer rounds: they cost more */
#define INTERVAL_NS_PER_BYTE (30 * NS_PER_US)
#define INTERVAL_NS_MAX	     (30 * NS_PER_S)
#define PATIENCE_NS	     (200 * NS_PER_MS) /* then a viewer gets the view before */
#define IDLE_NS		     (10 * NS_PER_S)   /* without a viewer: connections and copies go */

struct console {
	struct loop *loop;
	struct console_way way;
	struct console_view view;
	uint64_t next_ns; /* no round begins earlier */
	struct fiber_group asker; /* the fiber of a round, or none */
	struct env_timer idle;
};

static uint64_t now_ns(const struct console *c)
{
	return env_mono_ns(c->way.env);
}

/* ---- rounds ---- */

static uint64_t interval_ns(const struct console *c)
{
	uint64_t ns = c->way.calls * INTERVAL_NS_PER_CALL + c->way.bytes * INTERVAL_NS_PER_BYTE;

	if (ns > INTERVAL_NS_MAX)
		return INTERVAL_NS_MAX;
	return ns > CONSOLE_INTERVAL_NS ? ns : CONSOLE_INTERVAL_NS;
}

static void forget(struct env_timer *t)
{
	struct console *c = container_of(t, struct console, idle);

	if (c->way.reader.count > 0) {
		fiber_group_interrupt(&c->way.reader);
		env_timer_set(c->way.env, t, now_ns(c) + PATIENCE_NS);
		return;
	}
	kv_transport_net_free(c->way.transport);
	c->way.transport = NULL;
	for (uint32_t id = 0; id < NODES_MAX; id++) {
		mem_free(c->way.pasts[id]);
		c->way.pasts[id] = NULL;
	}
	console__view_release(&c->view);
}

static void asker_main(void *arg)
{
	struct console *c = arg;
	struct console_view view = {.taken_ns = now_ns(c)};
	uint64_t interval;

	env_timer_cancel(c->way.env, &c->idle);
	if (!c->way.transport) {
		CHECK(kv_transport_net_new(c->loop, &c->way.transport) == 0);
		kv_transport_net_guard(c->way.transport, kv_node_guard(c->way.node));
		kv_transport_net_fail_fast(c->way.transport);
		c->way.transport->probe = net_probe;
	}
	console__round(&c->way, &view);
	interval = interval_ns(c);
	c->next_ns = view.taken_ns + interval;
	json_object_set_new(view.common, "interval_ms",
			    json_integer((json_int_t)(interval / NS_PER_MS)));
	console__view_release(&c->view);
	c->view = view;
	env_timer_set(c->way.env, &c->idle, now_ns(c) + interval + IDLE_NS);
}

static void refresh(struct console *c)
{
	uint64_t deadline_ns = now_ns(c) + PATIENCE_NS;
	int err = 0;

	if (c->asker.count == 0 && now_ns(c) >= c->next_ns)
		(void)fiber_group_start(&c->asker, loop_fibers(c->loop), asker_main, c);
	while (c->asker.count > 0 && !err)
		err = fiber_cond_wait(&c->asker.ended, deadline_ns);
	while (c->asker.count > 0 && !c->view.common && !fiber_interrupted())
		(void)fiber_cond_wait(&c->asker.ended, FIBER_NO_DEADLINE);
}

/* ---- routes ---- */

static void serve_state(void *ctx, struct http_call *call)
{
	struct console *c = ctx;

	refresh(c);
	if (call->is_admin)
		console__read_paths(&c->way, c->view.volumes);
	console__answer_view(call, &c->view, now_ns(c));
}

/* A sum ends with the newest step that all answering nodes have; else its end would dip. */
static uint64_t common_end(const struct console *c)
{
	uint64_t end = 0;

	for (uint32_t id = 0; id < NODES_MAX; id++) {
		const struct console_past *p = c->way.pasts[id];

		if (p && p->is_live && (!end || p->history.newest < end))
			end = p->history.newest;
	}
	return end;
}

static void serve_history(void *ctx, struct http_call *call)
{
	const char *node = http_argument(call, "node");
	unsigned long only = node ? strtoul(node, NULL, 10) : 0;
	struct timeline *sum = mem_must_alloc(sizeof(*sum));
	struct console *c = ctx;

	refresh(c);
	sum->names = chronicle_series;
	sum->newest = common_end(c);
	for (uint32_t id = 0; id < NODES_MAX; id++)
		if (c->way.pasts[id] && (!node || id == only))
			timeline_add(sum, &c->way.pasts[id]->history);
	console__answer_json(call, timeline_json(sum, TIMELINE_STEPS, now_ns(c)));
	mem_free(sum);
}

struct console *console_open(struct loop *l, struct http *h, struct kv_node *n)
{
	struct console *c = mem_must_alloc(sizeof(*c));

	c->loop = l;
	c->way.env = loop_env(l);
	c->way.node = n;
	c->idle.fire = forget;
	c->asker.ended.newest_first = true;
	console__route(h, serve_state, serve_history, c);
	return c;
}

void console_close(struct console *c)
{
	if (!c)
		return;
	while (c->asker.count + c->way.reader.count > 0) {
		fiber_group_interrupt(&c->way.reader);
		fiber_group_interrupt(&c->asker);
		(void)fiber_sleep(NS_PER_MS); /* the reader's client may need the loop to close */
	}
	env_timer_cancel(c->way.env, &c->idle);
	forget(&c->idle);
	for (uint32_t id = 0; id < NODES_MAX; id++)
		json_decref(c->way.hosts[id]);
	json_decref(c->way.paths);
	mem_free(c);
}
