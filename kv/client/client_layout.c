/* The client's copy of the layout. It fetches a newer one when an answer names a higher version, and
 * when all members of a group have failed it. */
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/ask.h"
#include "kv/client/client_internal.h"

#define SEARCH_NS (250 * NS_PER_MS) /* between questions that may be in vain */

static int fetch_layout(struct kv_client *c, const char *address, uint64_t deadline_ns,
			struct kv_layout *out)
{
	const struct kv_question q = {c->cfg.transport, .type = KV_MAP};
	uint64_t until = env_mono_ns(c->cfg.env) + ATTEMPT_NS_MIN;
	struct kv_answer a = {0};
	int err = kv_ask(&q, address, until < deadline_ns ? until : deadline_ns, &a);

	if (!err)
		err = kv_layout_decode(a.e.body, out);
	kv_answer_release(&a);
	return err;
}

/* A rescue may have undone what this client has seen, and it has closed every session. */
bool kv__layout_meet(struct kv_client *c, uint64_t version)
{
	if (version > c->version_told)
		c->version_told = version;
	if (KV_CLUSTER_NUMBER(version) > c->number) {
		c->number = KV_CLUSTER_NUMBER(version);
		memset(c->leader, 0, sizeof(c->leader));
		kv__lease_forget(c);
		if (c->id)
			kv__session_refused(c, c->id);
	}
	return KV_CLUSTER_NUMBER(version) == c->number;
}

/* Takes @l, and keeps it if it is a newer one of this cluster. */
static void adopt_layout(struct kv_client *c, struct kv_layout *l)
{
	if (c->has_layout && (l->version <= c->layout.version ||
			      memcmp(l->cluster, c->layout.cluster, sizeof(l->cluster)) != 0)) {
		kv_layout_release(l);
		return;
	}
	kv_layout_release(&c->layout);
	c->layout = *l;
	c->has_layout = true;
	if (c->cfg.memory)
		c->cfg.memory->learn(c->cfg.memory, &c->layout);
	(void)kv__layout_meet(c, l->version);
}

/* The address to ask for the layout next: the endpoints given, then the nodes of the layout. A copy,
 * because the layout may be replaced meanwhile. */
static void map_address(struct kv_client *c, char out[ADDRESS_SIZE_MAX])
{
	unsigned known = c->has_layout ? c->layout.node_count : 0;
	unsigned i = c->endpoint_next++ % (c->endpoint_count + known);

	snprintf(out, ADDRESS_SIZE_MAX, "%s",
		 i < c->endpoint_count ? c->endpoints[i]
				       : c->layout.nodes[i - c->endpoint_count].address);
}

static void look_up_again(struct kv_client *c)
{
	char *endpoints = c->cfg.look_up ? c->cfg.look_up() : NULL;

	if (endpoints)
		kv__set_endpoints(c, endpoints);
	mem_free(endpoints);
	CHECK(c->endpoint_count > 0);
}

static int try_next_address(struct kv_client *c, uint64_t deadline_ns, struct msg *m)
{
	struct kv_memory *known = c->cfg.memory;
	bool remembered = known && c->endpoint_next % c->endpoint_count >= c->endpoints_given;
	char address[ADDRESS_SIZE_MAX];
	struct kv_layout l;
	int err;

	map_address(c, address);
	err = fetch_layout(c, address, deadline_ns, &l);
	if (err)
		return msg_set(m, err, "%s: %s", address, err_text(err));
	if (remembered && memcmp(l.cluster, known->cluster, sizeof(l.cluster)) != 0)
		err = msg_set(m, ERR_UNREACHABLE, "%s: %s", address, err_text(ERR_UNREACHABLE));
	else if (known)
		err = known->check(known, &l, m);
	if (err) {
		kv_layout_release(&l);
		return err;
	}
	if (remembered)
		known->used(known);
	adopt_layout(c, &l);
	return 0;
}

int kv__layout_fetch_first(struct kv_client *c, uint64_t deadline_ns, struct msg *m)
{
	uint64_t backoff = BACKOFF_NS_MIN, begin_ns = env_mono_ns(c->cfg.env);
	unsigned tried = 0, impostors = 0;
	int err;

	c->stats.map_refreshes++;
	for (;;) {
		err = try_next_address(c, deadline_ns, m);
		if (!err || err == ERR_INTERRUPTED)
			return err;
		tried++;
		look_up_again(c);
		if (err == ERR_NOT_READY && tried >= c->endpoint_count)
			return err;
		impostors = err == ERR_UNTRUSTED ? impostors + 1 : 0;
		if ((err == ERR_ACCESS ? tried : impostors) > c->endpoint_count &&
		    env_mono_ns(c->cfg.env) - begin_ns >= REFUSED_NS)
			return err;
		if (tried % c->endpoint_count == 0 && kv__pause(c, &backoff, deadline_ns) != 0)
			return err == ERR_TIMEOUT || err == ERR_CLOSED || err == ERR_REFUSED
				       ? ERR_UNREACHABLE
				       : err;
	}
}

int kv__layout_fetch(struct kv_client *c, const char *address)
{
	struct kv_layout l;
	int err = fetch_layout(c, address, UINT64_MAX, &l);

	if (!err)
		adopt_layout(c, &l);
	return err;
}

/* ---- beside the calls ---- */

static void fetch_main(void *arg)
{
	struct kv_client *c = arg;
	const struct kv_layout_node *n = kv_layout_node(&c->layout, c->layout_source);
	char address[ADDRESS_SIZE_MAX];

	if (n)
		snprintf(address, sizeof(address), "%s", n->address);
	else
		map_address(c, address);
	c->search_ns = env_mono_ns(c->cfg.env) + SEARCH_NS;
	(void)kv__layout_fetch(c, address);
	c->fetching = false;
}

void kv__layout_fetch_soon(struct kv_client *c, uint32_t node)
{
	if (c->fetching || c->closing || (!node && env_mono_ns(c->cfg.env) < c->search_ns))
		return;
	c->stats.map_refreshes++;
	c->layout_source = node;
	if (!node)
		look_up_again(c);
	c->fetching = kv__background_start(c, fetch_main, c) == 0;
}
