#include "observe/recording/chronicle.h"

#include <stdio.h>

#include "base/err.h"
#include "kv/node/node_throughput.h"

const char *const chronicle_series[] = {"read", "write", "sync", NULL};

static void read_totals(void *ctx, struct timeline_totals *out)
{
	const struct chronicle *c = ctx;
	struct kv_throughput served = kv_node_throughput(c->node);

	kv_node_times(c->node, &out->times[0], &out->times[1], &out->times[2]);
	out->bytes[TIMELINE_READ] = served.read_bytes;
	out->bytes[TIMELINE_WRITTEN] = served.written_bytes;
}

static int answer_history(void *ctx, struct slice argument, struct buf *out)
{
	const struct timeline_recorder *r = ctx;
	uint32_t steps = TIMELINE_STEPS;

	if (topic_number(argument, &steps) != 0)
		return ERR_INVAL;
	return topic_put_json(out, timeline_json(&r->history, steps, env_mono_ns(r->env)));
}

static void keep_decision(void *ctx, const char *line)
{
	struct chronicle *c = ctx;
	uint64_t at = c->decided++ % CHRONICLE_DECISIONS;

	c->decisions[at].ns = env_mono_ns(c->recorder.env);
	snprintf(c->decisions[at].text, sizeof(c->decisions[at].text), "%s", line);
}

static int answer_decisions(void *ctx, struct slice argument, struct buf *out)
{
	const struct chronicle *c = ctx;
	uint64_t now = env_mono_ns(c->recorder.env);
	json_t *list = json_array();

	(void)argument;
	for (uint64_t back = 1; back <= c->decided && back <= CHRONICLE_DECISIONS; back++) {
		uint64_t at = (c->decided - back) % CHRONICLE_DECISIONS;
		double age = metric_seconds(now - c->decisions[at].ns);

		json_array_append_new(list, json_pack("{s:f, s:s}", "age_seconds", age, "text",
						      c->decisions[at].text));
	}
	return topic_put_json(out, json_pack("{s:o}", "decisions", list));
}

void chronicle_start(struct chronicle *c, struct env *env, struct kv_node *n, struct topics *t)
{
	c->node = n;
	c->recorder.env = env;
	c->recorder.read = read_totals;
	c->recorder.ctx = c;
	c->recorder.history.names = chronicle_series;
	timeline_start(&c->recorder);
	kv_node_on_decision(n, keep_decision, c);
	topics_add(t, (struct topic){"history", answer_history, &c->recorder});
	topics_add(t, (struct topic){"decisions", answer_decisions, c});
}

void chronicle_stop(struct chronicle *c)
{
	timeline_stop(&c->recorder);
}
