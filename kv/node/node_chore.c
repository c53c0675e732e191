/* Fibers in which a node is a client of its own cluster. */
#include "base/err.h"
#include "kv/node/node_internal.h"

#define CALL_NS	   (2 * NS_PER_S)
#define SESSION_NS (10 * NS_PER_S)

/* The address by which others reach this node may lead nowhere from here. */
static int call(struct kv_transport *t, const char *address, uint8_t type, const struct slice *parts,
		unsigned part_count, uint64_t deadline_ns, struct buf *reply)
{
	struct node_chore *k = container_of(t, struct node_chore, transport);
	const struct kv_node *n = k->node;
	const struct kv_request q = {.type = type, .parts = parts, .part_count = part_count};
	/* A page of a moving shard may be on a slow link for longer than any of its timeouts. */
	struct net_wait w = {.until_ns = deadline_ns, .quiet_ns = CALL_NS, .deadline_ns = UINT64_MAX};

	if (n->stopping)
		return ERR_INTERRUPTED;
	if (n->cfg.advertise && strcmp(address, n->address) == 0)
		address = net_listener_address(n->listener);
	return k->net->call_waiting(k->net, address, &q, &w, reply);
}

static void chore_main(void *arg)
{
	struct node_chore *k = arg;
	struct kv_node *n = k->node;
	const struct kv_client_config cfg = {.endpoints = n->address,
					     .transport = &k->transport,
					     .env = n->env,
					     .fibers = loop_fibers(n->loop),
					     .timeout_ns = CALL_NS,
					     .connect_timeout_ns = CALL_NS,
					     .name = k->session,
					     .session = k->session != NULL,
					     .knows_volumes = k->session != NULL,
					     .session_ns = k->session ? SESSION_NS : 0};
	struct kv_client *c = NULL;
	struct msg m;

	k->fiber = fiber_self();
	if (kv_transport_net_new(n->loop, &k->net) == 0) {
		kv_transport_net_fail_fast(k->net);
		kv_transport_net_guard(k->net, kv_node_guard(n));
		if (kv_client_open(&cfg, &c, &m) == 0)
			k->fn(n, c);
		kv_client_close(c);
		kv_transport_net_free(k->net);
	}
	*k = (struct node_chore){0};
}

void kv__chore_start_as(struct kv_node *n, struct node_chore *k,
			void (*fn)(struct kv_node *n, struct kv_client *c), const char *session)
{
	if (k->running || n->stopping)
		return;
	*k = (struct node_chore){.node = n, .fn = fn, .transport.call = call, .session = session};
	k->running = kv__fiber_start(n, chore_main, k);
}

void kv__chore_start(struct kv_node *n, struct node_chore *k,
		     void (*fn)(struct kv_node *n, struct kv_client *c))
{
	kv__chore_start_as(n, k, fn, NULL);
}
