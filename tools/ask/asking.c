#include "tools/ask/asking.h"

#include <errno.h>
#include <stdio.h>

#include "base/err.h"
#include "base/fiber_group.h"
#include "base/mem.h"
#include "kv/wire.h"
#include "observe/health/reach_judge.h"
#include "tools/ask/interrupt.h"

void asking_add(struct asking *a, const char *addresses)
{
	for (size_t len; *addresses; addresses += len + (addresses[len] == ',')) {
		len = strcspn(addresses, ",");
		if (len == 0)
			continue;
		a->probes = mem_must_realloc(a->probes, sizeof(*a->probes) * (a->count + 1));
		snprintf(a->probes[a->count++].address, ADDRESS_SIZE_MAX, "%.*s", (int)len, addresses);
	}
}

static int call(const struct asking *a, struct asked *q)
{
	struct buf raw = BUF_INIT;
	struct kv_envelope e;
	struct env *env = loop_env(a->loop);
	uint64_t deadline_ns = env_mono_ns(env) + a->wait_ns;
	int err = a->transport->call(a->transport, q->at->address, a->type, &a->body, 1, deadline_ns,
				     &raw);

	/* A frozen node ends no handshake, so the call never leaves. Other servers fail it early. */
	q->silent = err == ERR_UNREACHABLE && env_mono_ns(env) >= deadline_ns;
	if (!err)
		err = kv_envelope_decode(buf_slice(&raw), &e);
	if (!err) {
		q->map_version = e.map_version;
		err = e.err ? e.err : buf_set(&q->reply, e.body);
	}
	buf_release(&raw);
	return err;
}

static void ask_one(void *arg)
{
	struct asked *q = arg;

	q->err = call(q->all, q);
}

/* Those first that take a connection: a call to any other would only wait for its time to pass. */
int asking_run(struct asking *a)
{
	struct fiber_group calls = {0};

	probe_all(a->probes, a->count, (int)(a->wait_ns / NS_PER_MS));
	a->items = mem_must_alloc(sizeof(*a->items) * (a->count + 1));
	for (uint32_t i = 0; i < a->count; i++) {
		struct asked *q = &a->items[i];

		*q = (struct asked){.all = a, .at = &a->probes[i], .err = ERR_UNREACHABLE};
		if (!q->at->error)
			q->err = fiber_group_start(&calls, loop_fibers(a->loop), ask_one, q);
	}
	fiber_group_join_forwarding(&calls);
	return fiber_interrupted() || interrupt_came() ? ERR_INTERRUPTED : 0;
}

void asking_release(struct asking *a)
{
	for (uint32_t i = 0; a->items && i < a->count; i++)
		buf_release(&a->items[i].reply);
	mem_free(a->items);
	mem_free(a->probes);
}

void asking_explain(const struct asked *q, char out[64])
{
	if (q->at->error == ETIMEDOUT)
		snprintf(out, 64, "no answer");
	else if (q->at->error)
		snprintf(out, 64, "%s", strerror(q->at->error));
	else if (q->silent || q->err == ERR_TIMEOUT)
		snprintf(out, 64, REACH_FROZEN);
	else if (q->err == ERR_CLOSED || q->err == ERR_PROTO || q->err == ERR_UNREACHABLE)
		snprintf(out, 64, "answers, but not like a paxfs node");
	else if (q->err == ERR_IDENTITY)
		snprintf(out, 64, "another node answers at its address");
	else
		snprintf(out, 64, "%s", err_text(q->err));
	if (out[0] >= 'A' && out[0] <= 'Z' && out[1] >= 'a')
		out[0] = (char)(out[0] - 'A' + 'a');
}
