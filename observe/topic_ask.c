#include "base/err.h"
#include "observe/topic.h"

#define DEPTH_MAX 32 /* jansson recurses up to 2,048 levels, which no fiber's stack holds */

int topic_ask(struct kv_transport *t, const struct kv_layout *l, const char *request, uint64_t wait_ns,
	      struct kv_answers *out)
{
	const struct kv_question q = {t, KV_OBSERVE, slice_str(request), .probes = true};

	*out = (struct kv_answers){0};
	kv_answers_add_layout(out, l);
	return kv_ask_all(&q, wait_ns, out);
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

json_t *topic_json(const struct kv_answer *a)
{
	return a->err ? NULL : topic_parse(a->e.body);
}

json_t *topic_missing(const struct kv_answers *a)
{
	json_t *list = json_array();

	for (const struct kv_answer *x = a->of; x < a->of + a->count; x++)
		if (x->err)
			json_array_append_new(list, json_pack("{s:i, s:s, s:s}", "node", (int)x->node,
							      "address", x->address, "why", x->why));
	return list;
}
