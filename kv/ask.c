#include "kv/ask.h"

#include <stdio.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/fiber_group.h"
#include "base/mem.h"
#include "base/u64.h"

#define PROBE_NS_MAX (5 * NS_PER_S) /* the kernel repeats its attempt ever more rarely */

/* ---- one node ---- */

int kv_answer_fail(struct kv_answer *a, int err)
{
	const char *why = err ? err_text(err) : "";

	a->frozen = a->listens && err == ERR_TIMEOUT;
	if (a->frozen)
		why = KV_WHY_FROZEN;
	else if (a->listens && (err == ERR_CLOSED || err == ERR_PROTO || err == ERR_UNREACHABLE))
		why = "answers, but not like a paxfs node";
	else if (err == ERR_IDENTITY)
		why = "another node answers at its address";
	snprintf(a->why, sizeof(a->why), "%s", why);
	return a->err = err;
}

int kv_ask(const struct kv_question *q, const char *address, uint64_t deadline_ns, struct kv_answer *a)
{
	const struct slice parts[] = {q->body, q->more};
	struct kv_transport *t = q->transport;
	struct kv_envelope e;
	int err;

	a->e = (struct kv_envelope){0};
	a->listens = a->frozen = false;
	if (q->probes && t->probe) {
		uint64_t begin_ns = env_mono_ns(fiber_env()), took_ns;

		a->err = t->probe(address, u64_min(deadline_ns, begin_ns + PROBE_NS_MAX), a->why);
		if (a->err)
			return a->err;
		a->listens = true;
		took_ns = env_mono_ns(fiber_env()) - begin_ns;
		deadline_ns += u64_min(took_ns, UINT64_MAX - deadline_ns);
	}
	err = t->call(t, address, q->type, parts, q->more.len ? 2 : 1, deadline_ns, &a->frame);
	/* A frozen node ends no handshake, so the call never leaves. Other servers fail it early. */
	if (a->listens && err == ERR_UNREACHABLE && env_mono_ns(fiber_env()) >= deadline_ns) {
		kv_answer_fail(a, ERR_TIMEOUT);
		return a->err = err;
	}
	if (!err && (err = kv_envelope_decode(buf_slice(&a->frame), &e)) == 0)
		a->e = e;
	return kv_answer_fail(a, err ? err : a->e.err);
}

void kv_answer_release(struct kv_answer *a)
{
	if (a->frame.data)
		explicit_bzero(a->frame.data, a->frame.len);
	buf_release(&a->frame);
}

/* ---- many nodes ---- */

void kv_answers_add(struct kv_answers *all, uint32_t node, const char *address)
{
	all->of = mem_must_realloc(all->of, sizeof(*all->of) * (all->count + 1));
	all->of[all->count] = (struct kv_answer){.node = node};
	snprintf(all->of[all->count].address, ADDRESS_SIZE_MAX, "%s", address);
	kv_answer_fail(&all->of[all->count++], ERR_NOMEM); /* if its fiber does not start */
}

void kv_answers_add_list(struct kv_answers *all, const char *addresses)
{
	char address[ADDRESS_SIZE_MAX];

	while (address_list_next(&addresses, address))
		kv_answers_add(all, 0, address);
}

void kv_answers_add_layout(struct kv_answers *all, const struct kv_layout *l)
{
	for (uint32_t i = 0; i < l->node_count; i++)
		kv_answers_add(all, l->nodes[i].id, l->nodes[i].address);
}

struct round {
	const struct kv_question *question;
	uint64_t wait_ns;
	struct kv_answers *all;
	uint32_t next;
};

static void ask_next(void *arg)
{
	struct round *r = arg;
	struct kv_answer *a = &r->all->of[r->next++];

	if (kv_ask(r->question, a->address, env_mono_ns(fiber_env()) + r->wait_ns, a) == 0)
		r->all->answered_ns = env_mono_ns(fiber_env());
	r->all->heard |= !a->err || a->e.err;
}

int kv_ask_all(const struct kv_question *q, uint64_t wait_ns, struct kv_answers *all)
{
	struct round r = {.question = q, .wait_ns = wait_ns, .all = all};
	struct fiber_group calls = {0};

	all->asked_ns = all->answered_ns = env_mono_ns(fiber_env());
	for (uint32_t i = 0; i < all->count; i++)
		(void)fiber_group_start(&calls, fiber_sched_self(), ask_next, &r);
	fiber_group_join_forwarding(&calls);
	return fiber_interrupted() ? ERR_INTERRUPTED : 0;
}

void kv_answers_release(struct kv_answers *all)
{
	for (uint32_t i = 0; i < all->count; i++)
		kv_answer_release(&all->of[i]);
	mem_free(all->of);
	*all = (struct kv_answers){0};
}
