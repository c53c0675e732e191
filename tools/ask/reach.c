/* Asking: see reach.h. What the answers mean: reach_judge.c. */
#include "tools/ask/reach.h"

#include "base/err.h"
#include "base/mem.h"

#define PAUSE_NS   (100 * NS_PER_MS)
#define FOLLOW_MAX 3u /* layouts, each of which led to a node with a newer one */

int reach_all(const struct reach_way *w, uint8_t type, struct slice body, struct kv_answers *all)
{
	const struct kv_question q = {w->transport, type, body, .probes = true};

	return kv_ask_all(&q, w->wait_ns, all);
}

bool reach_tries_again(const struct reach_way *w, uint64_t begin_ns, int err)
{
	return err == ERR_UNREACHABLE && env_mono_ns(fiber_env()) - begin_ns < w->retry_ns &&
	       fiber_sleep(PAUSE_NS) == 0;
}

/* ---- the layout ---- */

/* The newest that anybody has; with @cluster, only of that one. */
static int take_layout(struct kv_answers *a, const uint8_t *cluster, struct kv_layout *out,
		       struct msg *m)
{
	bool have = false, fresh = false, frozen = false;
	int refusal = 0;
	struct kv_layout l;

	for (uint32_t i = 0; i < a->count; i++) {
		struct kv_answer *q = &a->of[i];

		if (!q->err)
			kv_answer_fail(q, kv_layout_decode(q->e.body, &l));
		fresh |= q->err == ERR_NOT_READY;
		if (q->err == ERR_ACCESS || q->err == ERR_UNTRUSTED)
			refusal = q->err;
		if (q->err == ERR_UNKNOWN_KEY && !refusal)
			refusal = q->err;
		frozen |= q->frozen;
		if (q->err)
			continue;
		if ((have && l.version <= out->version) ||
		    (cluster && memcmp(cluster, l.cluster, sizeof(l.cluster)) != 0)) {
			kv_layout_release(&l);
			continue;
		}
		if (have)
			kv_layout_release(out);
		*out = l;
		have = true;
		cluster = out->cluster;
	}
	if (have)
		return 0;
	if (refusal)
		return msg_set(m, refusal, "%s", err_text(refusal));
	if (fresh)
		return msg_set(m, ERR_NOT_READY, "not initialised");
	msg_set(m, 0, a->count == 1 ? "no node answers at" : "no node answers:");
	for (uint32_t i = 0; i < a->count; i++)
		msg_add(m, "%s %s: %s", i ? "," : "", a->of[i].address, a->of[i].why);
	msg_add(m, "%s", frozen ? REACH_IF_FROZEN : "");
	return ERR_UNREACHABLE;
}

static int ask_layout(const struct reach_way *w, const char *addresses, const uint8_t *cluster,
		      struct kv_layout *out, struct msg *m)
{
	struct kv_answers a = {0};
	int err;

	kv_answers_add_list(&a, addresses);
	err = reach_all(w, KV_MAP, (struct slice){0}, &a);
	if (!err)
		err = take_layout(&a, cluster, out, m);
	if (!err && w->memory && (err = w->memory->check(w->memory, out, m)) != 0)
		kv_layout_release(out);
	kv_answers_release(&a);
	return err;
}

int reach_layout(const struct reach_way *w, struct kv_layout *out, struct msg *m)
{
	struct kv_memory *known = w->memory;
	uint64_t begin_ns = env_mono_ns(fiber_env());
	int err;

	do {
		err = ask_layout(w, w->endpoints, NULL, out, m);
		if (err && err != ERR_INTERRUPTED && known &&
		    ask_layout(w, known->addresses, known->cluster, out, NULL) == 0) {
			known->used(known);
			err = 0;
		}
	} while (reach_tries_again(w, begin_ns, err));
	if (!err && known)
		known->learn(known, out);
	return err;
}

/* ---- the nodes ---- */

static void take_status(struct kv_answers *a, struct reach *out)
{
	out->count = a->count;
	out->nodes = mem_must_alloc(sizeof(*out->nodes) * (a->count + 1));
	for (uint32_t i = 0; i < a->count; i++)
		reach_take_status(&out->nodes[i], &a->of[i], out->layout.nodes[i].address);
}

/* Replaces @l if one of those asked has a newer layout. */
static bool follow(const struct reach_way *w, const struct kv_answers *a, struct kv_layout *l)
{
	struct kv_layout newer;

	for (const struct kv_answer *q = a->of; q < a->of + a->count; q++) {
		if (q->e.map_version <= l->version ||
		    ask_layout(w, q->address, l->cluster, &newer, NULL) != 0)
			continue;
		kv_layout_release(l);
		*l = newer;
		return true;
	}
	return false;
}

static int ask_status(const struct reach_way *w, const struct kv_layout *l, struct kv_answers *a)
{
	uint64_t begin_ns = env_mono_ns(fiber_env());
	int err;

	kv_answers_add_layout(a, l);
	do
		err = reach_all(w, KV_STATUS, slice_str(KV_STATUS_ACCESS), a);
	while (!err && !a->heard && reach_tries_again(w, begin_ns, ERR_UNREACHABLE));
	return err;
}

int reach_ask(const struct reach_way *w, struct reach *out, struct msg *m)
{
	int err;

	*out = (struct reach){.count = 0};
	err = reach_layout(w, &out->layout, m);
	for (unsigned round = 0; !err && !out->nodes; round++) {
		struct kv_answers a = {0};

		err = ask_status(w, &out->layout, &a);
		if (err)
			kv_layout_release(&out->layout);
		else if (round == FOLLOW_MAX || !follow(w, &a, &out->layout))
			take_status(&a, out);
		kv_answers_release(&a);
	}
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
