#include "base/err.h"
#include "tools/commands/monitor/top.h"

struct round {
	struct reach_way way;
	const struct kv_layout *layout;
	const char *topic;
	struct top_answers *out;
};

static int ask_topic(void *ctx, uint32_t index)
{
	struct round *r = ctx;

	return topic_ask(r->way.transport, r->layout, index ? "mounts" : r->topic, r->way.wait_ns,
			 index ? &r->out->mounts : &r->out->other);
}

int top_ask(const struct reach_way *w, const struct kv_layout *l, const char *topic,
	    struct top_answers *out)
{
	uint64_t begin_ns = env_mono_ns(fiber_env());
	struct round r = {*w, l, topic, out};
	int err, why = ERR_UNREACHABLE;

	*out = (struct top_answers){0};
	do {
		top_answers_release(out);
		err = kv_fan_out(2, ask_topic, &r);
	} while (!err && !out->other.heard && reach_tries_again(w, begin_ns, ERR_UNREACHABLE));
	for (uint32_t i = 0; !err && why && i < out->other.count; i++) {
		int result = out->other.of[i].err;

		if (!result || result == ERR_ACCESS)
			why = result;
	}
	return err ? err : why;
}

int top_ask_failed(struct cli_session *s, int err)
{
	return cli_reach_error(s, err, &(struct msg){"no node answers"});
}

void top_answers_release(struct top_answers *a)
{
	kv_answers_release(&a->mounts);
	kv_answers_release(&a->other);
}

/* ---- the picture ---- */

static void add(json_t *sum, const char *field, double more)
{
	json_object_set_new(sum, field, json_real(calls_number(sum, field) + more));
}

static void add_calls(json_t *sum, double per_second, double mean)
{
	add(sum, "calls_per_second", per_second);
	if (per_second > 0)
		per_second /= calls_number(sum, "calls_per_second");
	add(sum, "mean_seconds", (mean - calls_number(sum, "mean_seconds")) * per_second);
}

static void merge_item(json_t *list, json_t *index, json_t *item, const char *field)
{
	static const char *const bytes[] = {"read_bytes_per_second", "written_bytes_per_second"};
	char key[32] = "";
	json_t *sum;

	(void)json_dumpb(json_object_get(item, field), key, sizeof(key) - 1, JSON_ENCODE_ANY);
	sum = json_object_get(index, key);
	if (!sum) {
		sum = json_copy(item);
		json_object_set(index, key, sum);
		json_array_append_new(list, sum);
		return;
	}
	add_calls(sum, calls_number(item, "calls_per_second"), calls_number(item, "mean_seconds"));
	for (size_t i = 0; i < 2; i++)
		add(sum, bytes[i], calls_number(item, bytes[i]));
}

/* Adds up the items of all mounts' @table that have the same @field. */
static json_t *merge(const json_t *mounts, const char *table, const char *field)
{
	json_t *list = json_array(), *index = json_object(), *m, *item;
	size_t i, k;

	json_array_foreach(mounts, i, m)
		json_array_foreach(json_object_get(m, table), k, item)
			merge_item(list, index, item, field);
	json_decref(index);
	calls_sort(list, "calls_per_second", true);
	return list;
}

/* 0 where the node was silent, or has started anew. */
static double growth(const json_t *before, const json_t *now, const char *field)
{
	double more = calls_number(now, field) - calls_number(before, field);

	return before && more > 0 ? more : 0;
}

static void add_node(json_t *groups, uint32_t node, const json_t *before, const json_t *now)
{
	double span = growth(before, now, "clock_seconds"), per_s = span > 0 ? 1 / span : 0;
	json_t *g, *sum;
	size_t i;

	json_array_foreach(json_object_get(now, "groups"), i, g) {
		const json_t *old = json_array_get(json_object_get(before, "groups"), i);
		double reads = growth(old, g, "reads"), writes = growth(old, g, "writes");

		if (i == json_array_size(groups))
			json_array_append_new(groups,
					      json_pack("{s:i, s:n}", "group", (int)i, "leader"));
		sum = json_array_get(groups, i);
		if (calls_flag(g, "leads"))
			json_object_set_new(sum, "leader", json_integer(node));
		add(sum, "reads_per_second", reads * per_s);
		add(sum, "writes_per_second", writes * per_s);
		add(sum, "running", calls_number(g, "running"));
		add_calls(sum, (reads + writes) * per_s,
			  reads + writes > 0 ? growth(old, g, "seconds") / (reads + writes) : 0);
	}
}

static json_t *answer_of(const struct kv_answers *a, uint32_t node)
{
	for (uint32_t i = 0; i < a->count; i++)
		if (a->of[i].node == node)
			return topic_json(&a->of[i]);
	return NULL;
}

static json_t *transactions_of(const json_t *mounts)
{
	json_t *list = json_array(), *m;
	size_t i;

	json_array_foreach(mounts, i, m) {
		json_t *row = json_copy(json_object_get(m, "transactions"));

		if (!row)
			continue;
		json_object_set(row, "mount", json_object_get(m, "mount"));
		json_array_append_new(list, row);
	}
	return list;
}

json_t *top_picture(const struct top_answers *before, const struct top_answers *now)
{
	json_t *mounts = calls_newest_mounts(&now->mounts), *groups = json_array();

	for (uint32_t i = 0; i < now->other.count; i++) {
		const struct kv_answer *a = &now->other.of[i];
		json_t *old = answer_of(&before->other, a->node), *new = topic_json(a);

		add_node(groups, a->node, old, new);
		json_decref(old);
		json_decref(new);
	}
	return json_pack("{s:o, s:o, s:o, s:o, s:o, s:o}", "mounts", mounts, "calls",
			 merge(mounts, "calls", "call"), "directories",
			 merge(mounts, "directories", "inode"), "groups", groups, "transactions",
			 transactions_of(mounts), "missing", topic_missing(&now->other));
}
