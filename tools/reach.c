/* Asking: see reach.h. What the answers mean: reach_judge.c. */
#include "tools/reach.h"

#include <errno.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/kv.h"
#include "tools/interrupt.h"
#include "tools/probe_port.h"

/* ---- the same call to many nodes ---- */

struct asked {
	struct asking *all;
	struct fiber *fiber; /* NULL before it runs, and when it is done */
	struct probe *at;
	int err;
	struct buf reply;
};

struct asking {
	struct loop *loop;
	struct kv_transport *transport;
	uint8_t type;
	struct slice body;
	uint64_t wait_ns;
	struct probe *probes;
	struct asked *items;
	uint32_t count, left;
	struct fiber *waiter;
	bool interrupted;
};

static void ask_one(void *arg)
{
	struct asked *q = arg;
	struct asking *a = q->all;

	q->fiber = fiber_self();
	if (a->interrupted)
		fiber_interrupt(q->fiber);
	q->err = kv_client_admin(a->transport, loop_env(a->loop), q->at->address, a->type,
				 a->body, a->wait_ns, &q->reply);
	q->fiber = NULL;
	if (--a->left == 0)
		fiber_wake(a->waiter);
}

static void pass_interrupt(struct asking *a)
{
	a->interrupted = true;
	for (uint32_t i = 0; i < a->count; i++)
		if (a->items[i].fiber)
			fiber_interrupt(a->items[i].fiber);
}

/* Those first that take a connection: a call to any other would only wait for its time to pass. */
static int ask_all(struct asking *a)
{
	probe_all(a->probes, a->count, (int)(a->wait_ns / NS_PER_MS));
	a->items = mem_must_alloc(sizeof(*a->items) * (a->count + 1));
	a->waiter = fiber_self();
	a->left = 0;
	for (uint32_t i = 0; i < a->count; i++) {
		struct asked *q = &a->items[i];

		*q = (struct asked){.all = a, .at = &a->probes[i], .err = ERR_UNREACHABLE};
		if (q->at->error)
			continue;
		q->err = fiber_start(loop_fibers(a->loop), ask_one, q);
		a->left += q->err == 0;
	}
	while (a->left > 0) { /* the others use this frame */
		if (fiber_interrupted() && !a->interrupted)
			pass_interrupt(a);
		fiber_park();
	}
	return a->interrupted || fiber_interrupted() || interrupt_came() ? ERR_INTERRUPTED : 0;
}

static void asking_release(struct asking *a)
{
	for (uint32_t i = 0; a->items && i < a->count; i++)
		buf_release(&a->items[i].reply);
	mem_free(a->items);
	mem_free(a->probes);
}

static void explain(const struct asked *q, char out[64])
{
	if (q->at->error == ETIMEDOUT)
		snprintf(out, 64, "no answer");
	else if (q->at->error)
		snprintf(out, 64, "%s", strerror(q->at->error));
	else if (q->err == ERR_TIMEOUT)
		snprintf(out, 64, "accepts connections, but does not answer");
	else if (q->err == ERR_CLOSED || q->err == ERR_PROTO || q->err == ERR_UNREACHABLE)
		snprintf(out, 64, "answers, but not like a paxfs node");
	else
		snprintf(out, 64, "%s", err_text(q->err));
	if (out[0] >= 'A' && out[0] <= 'Z' && out[1] >= 'a')
		out[0] = (char)(out[0] - 'A' + 'a');
}

/* ---- the layout ---- */

static uint32_t split(const char *endpoints, struct probe **out)
{
	char *copy = mem_must_strdup(endpoints), *rest = copy, *item;
	uint32_t n = 0;

	*out = NULL;
	while ((item = strsep(&rest, ",")) != NULL) {
		if (*item == '\0')
			continue;
		*out = mem_must_realloc(*out, sizeof(**out) * (n + 1));
		snprintf((*out)[n++].address, ADDRESS_SIZE_MAX, "%s", item);
	}
	mem_free(copy);
	return n;
}

/* The newest that anybody has. */
static int take_layout(struct asking *a, struct kv_layout *out, struct msg *m)
{
	bool have = false, fresh = false;
	struct kv_layout l;

	for (uint32_t i = 0; i < a->count; i++) {
		struct asked *q = &a->items[i];

		if (!q->err)
			q->err = kv_layout_decode(buf_slice(&q->reply), &l);
		fresh |= q->err == ERR_NOT_READY;
		if (q->err)
			continue;
		if (have && l.version <= out->version) {
			kv_layout_release(&l);
			continue;
		}
		if (have)
			kv_layout_release(out);
		*out = l;
		have = true;
	}
	if (have)
		return 0;
	if (fresh)
		return msg_set(m, ERR_NOT_READY, "not initialised");
	msg_set(m, 0, a->count == 1 ? "no node answers at" : "no node answers:");
	for (uint32_t i = 0; i < a->count; i++) {
		char why[64];

		explain(&a->items[i], why);
		msg_add(m, "%s %s: %s", i ? "," : "", a->probes[i].address, why);
	}
	return ERR_UNREACHABLE;
}

static int ask_layout(struct asking *a, const char *endpoints, struct kv_layout *out, struct msg *m)
{
	int err;

	a->type = KV_MAP;
	a->count = split(endpoints, &a->probes);
	err = ask_all(a);
	if (!err)
		err = take_layout(a, out, m);
	asking_release(a);
	return err;
}

/* ---- the nodes ---- */

static void take_status(struct asking *a, struct reach *out)
{
	out->count = a->count;
	out->nodes = mem_must_alloc(sizeof(*out->nodes) * (a->count + 1));
	for (uint32_t i = 0; i < a->count; i++) {
		struct reach_node *n = &out->nodes[i];
		struct asked *q = &a->items[i];

		*n = (struct reach_node){.id = out->layout.nodes[i].id,
					 .address = out->layout.nodes[i].address,
					 .err = q->err};
		if (!n->err)
			n->err = kv_node_status_decode(buf_slice(&q->reply), &n->status);
		if (n->err)
			explain(q, n->why);
	}
}

int reach_ask(struct loop *l, struct kv_transport *t, const char *endpoints, uint64_t wait_ns,
	      struct reach *out, struct msg *m)
{
	struct asking a = {.loop = l, .transport = t, .wait_ns = wait_ns}, b = a;
	int err;

	*out = (struct reach){.count = 0};
	err = ask_layout(&a, endpoints, &out->layout, m);
	if (err)
		return err;
	b.type = KV_STATUS;
	b.body = slice_str(KV_STATUS_LEASES);
	b.count = out->layout.node_count;
	b.probes = mem_must_alloc(sizeof(*b.probes) * (b.count + 1));
	for (uint32_t i = 0; i < b.count; i++)
		snprintf(b.probes[i].address, ADDRESS_SIZE_MAX, "%s", out->layout.nodes[i].address);
	err = ask_all(&b);
	if (!err)
		take_status(&b, out);
	asking_release(&b);
	if (err)
		kv_layout_release(&out->layout);
	return err;
}

void reach_release(struct reach *r)
{
	for (uint32_t i = 0; i < r->count; i++)
		if (!r->nodes[i].err)
			kv_node_status_release(&r->nodes[i].status);
	mem_free(r->nodes);
	kv_layout_release(&r->layout);
	*r = (struct reach){.count = 0};
}
