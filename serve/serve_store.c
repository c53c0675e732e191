/* The client and file system on which a node runs file calls. One fiber opens them for the first call,
 * and closes them when no calls come, after a rescue, and at the stop. */
#include "base/logger.h"
#include "serve/serve_internal.h"

#define IDLE_NS	   (10 * NS_PER_S)
#define OPEN_NS	   (5 * NS_PER_S)
#define CLOSE_NS   (5 * NS_PER_S)	/* for deleting old data; new calls are refused meanwhile */
#define REQUEST_NS SERVE_CALL_NS_MAX /* calls have their own deadlines */

static_assert(SERVE_WAIT_NS_MAX < REQUEST_NS, "a quiet watch is no timeout");

static uint32_t cluster_number(const struct serve *s)
{
	return KV_CLUSTER_NUMBER(kv_client_layout(s->client)->version);
}

static void enter(struct serve *s, enum serve_store_state state)
{
	s->state = state;
	s->state_ns = env_mono_ns(s->env);
	fiber_cond_broadcast(&s->state_changed);
}

/* One at a time, because a client tells only one file system of its sessions. */
int serve__store_open_tree(struct serve *s, struct msg *m)
{
	struct fs_backend backend;
	int err = 0;

	while (!err && s->opens_tree)
		err = fiber_cond_wait(&s->state_changed, FIBER_NO_DEADLINE);
	if (err || s->fs)
		return err;
	s->opens_tree = true;
	fs_backend_kv(&backend, s->client, s->env, loop_fibers(s->loop));
	err = fs_open(&backend, &(struct fs_options){0}, &s->fs, m);
	s->opens_tree = false;
	fiber_cond_broadcast(&s->state_changed);
	return err;
}

static int open_store(struct serve *s, struct kv_transport *transport, struct msg *m)
{
	struct kv_client_config cfg = {.endpoints = kv_node_address(s->node),
				       .transport = transport,
				       .env = s->env,
				       .fibers = loop_fibers(s->loop),
				       .timeout_ns = REQUEST_NS,
				       .connect_timeout_ns = OPEN_NS,
				       .name = "file calls of users"};
	int err;

	kv_transport_net_guard(transport, kv_node_guard(s->node));
	kv_transport_net_fail_fast(transport);
	err = kv_client_open(&cfg, &s->client, m);
	if (err)
		return err;
	s->cluster_number = cluster_number(s);
	err = serve__store_open_tree(s, m);
	return err == ERR_READ_ONLY ? 0 : err;
}

static void keeper_main(void *arg)
{
	static struct logger_limit limit;
	struct kv_transport *transport = NULL;
	struct serve *s = arg;
	struct msg m = {""};
	int err = kv_transport_net_new(s->loop, &transport);

	s->keeper = fiber_self();
	if (!err)
		err = open_store(s, transport, &m);
	if (err && !s->stop_ns)
		logger_write_limited(&limit, 1, LOG_WARN_, "cannot serve file calls: %s",
				     m.text[0] ? m.text : err_text(err));
	enter(s, err ? STORE_CLOSING : STORE_OPEN);
	while (s->state == STORE_OPEN || s->running > 0)
		fiber_park();
	fs_close(s->fs);
	kv_client_close(s->client);
	kv_transport_net_free(transport);
	s->fs = NULL;
	s->client = NULL;
	s->keeper = NULL;
	s->state = STORE_CLOSED;
}

int serve__store_await(struct serve *s)
{
	if (s->state == STORE_CLOSED && fiber_start(loop_fibers(s->loop), keeper_main, s) == 0)
		s->state = STORE_OPENING;
	while (s->state == STORE_OPENING && !fiber_interrupted())
		(void)fiber_cond_wait(&s->state_changed, FIBER_NO_DEADLINE);
	return s->state == STORE_OPEN ? 0 : ERR_NOT_READY;
}

void serve__store_tick(struct serve *s)
{
	uint64_t now = env_mono_ns(s->env);
	bool idle = s->running == 0 && now - s->used_ns >= IDLE_NS;

	if (s->state == STORE_OPEN && (idle || s->stop_ns || cluster_number(s) != s->cluster_number))
		enter(s, STORE_CLOSING);
	if (!s->keeper || s->running > 0)
		return;
	if ((s->stop_ns && now - s->stop_ns >= 2 * SERVE_STOP_NS) ||
	    (s->state == STORE_CLOSING && now >= s->state_ns + CLOSE_NS))
		fiber_interrupt(s->keeper);
	else if (s->state == STORE_CLOSING)
		fiber_wake(s->keeper);
}
