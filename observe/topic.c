#include "observe/topic.h"

#include "base/check.h"
#include "base/err.h"
#include "base/list.h"

static int answer(struct kv_observe_hook *h, struct slice request, struct buf *out)
{
	const struct topics *t = container_of(h, struct topics, hook);

	for (const struct topic *x = t->table; x < t->table + t->count; x++) {
		size_t len = strlen(x->word);

		if (request.len < len || memcmp(request.p, x->word, len) != 0)
			continue;
		if (request.len == len || request.p[len++] == ' ')
			return x->answer(x->ctx, slice_of(request.p + len, request.len - len), out);
	}
	return ERR_UNSUPPORTED;
}

void topics_init(struct topics *t)
{
	*t = (struct topics){.hook = {.answer = answer}};
}

void topics_add(struct topics *t, struct topic topic)
{
	CHECK(t->count < TOPICS_MAX);
	t->table[t->count++] = topic;
}

static int append(const char *bytes, size_t len, void *out)
{
	buf_add(out, bytes, len);
	return 0;
}

int topic_put_json(struct buf *out, json_t *json)
{
	int failed = json_dump_callback(json, append, out, JSON_COMPACT | JSON_REAL_PRECISION(13));

	json_decref(json);
	return failed || !buf_ok(out) ? ERR_NOMEM : 0;
}

int topic_number(struct slice argument, uint32_t *number)
{
	uint32_t value = argument.len ? 0 : *number;

	for (size_t i = 0; i < argument.len; i++) {
		if (argument.p[i] < '0' || argument.p[i] > '9' || value >= UINT32_MAX / 10)
			return ERR_INVAL;
		value = 10 * value + argument.p[i] - '0';
	}
	*number = value;
	return 0;
}
