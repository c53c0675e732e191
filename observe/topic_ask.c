#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/kv.h"
#include "kv/wire.h"
#include "observe/topic.h"

#define DEPTH_MAX 32 /* jansson recurses up to 2,048 levels, which no fiber's stack holds */

struct question {
	const struct topic_way *way;
	const char *request;
	struct topic_answers *answers;
};

static int ask_one(void *ctx, uint32_t index)
{
	const struct question *q = ctx;
	struct topic_answer *a = &q->answers->of[index];

	a->err = kv_client_admin(q->way->transport, q->way->env, a->address, KV_OBSERVE,
				 slice_str(q->request), q->way->wait_ns, &a->body);
	return 0;
}

int topic_ask(const struct topic_way *w, const char *request, struct topic_answers *out)
{
	struct question q = {w, request, out};

	out->count = w->layout->node_count;
	out->of = mem_must_alloc(sizeof(*out->of) * (out->count + 1));
	for (uint32_t i = 0; i < out->count; i++) {
		out->of[i].node = w->layout->nodes[i].id;
		out->of[i].err = ERR_NOMEM; /* if its fiber does not start */
		snprintf(out->of[i].address, ADDRESS_SIZE_MAX, "%s", w->layout->nodes[i].address);
	}
	(void)kv_fan_out(out->count, ask_one, &q);
	return fiber_interrupted() ? ERR_INTERRUPTED : 0;
}

void topic_answers_release(struct topic_answers *a)
{
	for (uint32_t i = 0; i < a->count; i++)
		buf_release(&a->of[i].body);
	mem_free(a->of);
	*a = (struct topic_answers){0};
}

json_t *topic_parse(struct slice text)
{
	bool quoted = false;
	int depth = 0;

	for (size_t i = 0; i < text.len && depth <= DEPTH_MAX; i++) {
		uint8_t c = text.p[i];

		if (c == '"')
			quoted = !quoted;
		else if (quoted)
			i += c == '\\';
		else
			depth += (c == '[' || c == '{') - (c == ']' || c == '}');
	}
	return depth > DEPTH_MAX ? NULL : json_loadb((const char *)text.p, text.len, 0, NULL);
}

json_t *topic_json(const struct topic_answer *a)
{
	return a->err ? NULL : topic_parse(buf_slice(&a->body));
}

json_t *topic_missing(const struct topic_answers *a)
{
	json_t *list = json_array();

	for (const struct topic_answer *x = a->of; x < a->of + a->count; x++) {
		const char *why =
			x->err == ERR_UNSUPPORTED ? "it runs an older paxfs" : err_text(x->err);

		if (x->err)
			json_array_append_new(list, json_pack("{s:i, s:s, s:s}", "node", (int)x->node,
							      "address", x->address, "why", why));
	}
	return list;
}
