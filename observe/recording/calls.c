#include "observe/recording/calls.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"

double calls_number(const json_t *o, const char *field)
{
	return json_number_value(json_object_get(o, field));
}

const char *calls_text(const json_t *o, const char *field)
{
	const char *text = json_string_value(json_object_get(o, field));

	return text ? text : "";
}

bool calls_flag(const json_t *o, const char *field)
{
	return json_is_true(json_object_get(o, field));
}

static bool same(const json_t *a, const char *a_field, const json_t *b, const char *b_field)
{
	return json_equal(json_object_get(a, a_field), json_object_get(b, b_field));
}

struct sorted {
	json_t *item;
	const char *text;
	double number;
	size_t index;
};

static int compare(const void *a, const void *b)
{
	const struct sorted *x = a, *y = b;
	int order = (x->number > y->number) - (x->number < y->number);

	if (!order)
		order = strcmp(x->text, y->text);
	return order ? order : (x->index > y->index) - (x->index < y->index);
}

void calls_sort(json_t *list, const char *field, bool largest_first)
{
	size_t count = json_array_size(list);
	struct sorted *all = mem_must_alloc(sizeof(*all) * (count + 1));

	for (size_t i = 0; i < count; i++) {
		json_t *item = json_incref(json_array_get(list, i));

		all[i] = (struct sorted){item, calls_text(item, field),
					 calls_number(item, field) * (largest_first ? -1 : 1), i};
	}
	qsort(all, count, sizeof(*all), compare);
	for (size_t i = 0; i < count; i++)
		json_array_set_new(list, i, all[i].item);
	mem_free(all);
}

/* ---- several nodes may have a digest of one mount ---- */

static const char *instance_of(const json_t *item, char key[24])
{
	snprintf(key, 24, "%" JSON_INTEGER_FORMAT,
		 json_integer_value(json_object_get(item, "instance")));
	return key;
}

/* The items of all answers under @field; of each mount only those from its newest digest. */
static json_t *gather(const struct kv_answers *a, const char *field)
{
	json_t *all = json_array(), *newest = json_object(), *list = json_array(), *item;
	char key[24];
	size_t i;

	for (i = 0; i < a->count; i++) {
		json_t *answer = topic_json(&a->of[i]);

		json_array_extend(all, json_object_get(answer, field));
		json_decref(answer);
	}
	json_array_foreach(all, i, item) {
		double uptime = calls_number(item, "uptime_seconds");

		if (uptime > calls_number(newest, instance_of(item, key)))
			json_object_set_new(newest, key, json_real(uptime));
	}
	json_array_foreach(all, i, item)
		if (!json_object_get(item, "instance") ||
		    calls_number(item, "uptime_seconds") >= calls_number(newest, instance_of(item, key)))
			json_array_append(list, item);
	json_decref(all);
	json_decref(newest);
	return list;
}

json_t *calls_newest_mounts(const struct kv_answers *mounts)
{
	json_t *all = gather(mounts, "mounts"), *list = json_array(), *m;
	size_t i;

	calls_sort(all, "age_seconds", false);
	calls_sort(all, "mount", false);
	json_array_foreach(all, i, m) {
		bool replaced = i > 0 && same(m, "mount", json_array_get(all, i - 1), "mount");

		if (!calls_flag(m, "ended") && !(replaced && calls_flag(m, "silent")))
			json_array_append(list, m);
	}
	json_decref(all);
	return list;
}

/* ---- slow calls ---- */

/* A call's waits of one kind count together: a client tries several nodes in turn. */
static json_t *main_wait(const json_t *record)
{
	json_t *waits = json_object_get(record, "waits"), *best = NULL, *w, *other;
	double most = -1;
	size_t i, k;

	json_array_foreach(waits, i, w) {
		double sum = 0;

		json_array_foreach(waits, k, other)
			sum += same(w, "where", other, "where") ? calls_number(other, "seconds") : 0;
		if (sum > most) {
			most = sum;
			best = w;
		}
	}
	return best;
}

static bool is(const json_t *o, const char *field, const char *text)
{
	return strcmp(calls_text(o, field), text) == 0;
}

/* Why the group of @wait has not voted, or its node has not answered; NULL if no record says so. */
static json_t *reason_of(const json_t *wait, const json_t *records)
{
	json_t *r;
	size_t i;

	json_array_foreach(records, i, r) {
		json_t *its = main_wait(r);

		if (is(wait, "where", "other_group") && same(r, "group", wait, "group") &&
		    is(r, "call", "prepare"))
			return its;
		if (is(wait, "where", "network") && same(r, "node", wait, "node") &&
		    is(its, "where", "node"))
			return its;
	}
	return NULL;
}

static json_t *join(json_t *records, const json_t *mounts)
{
	json_t *call = json_copy(json_array_get(records, 0)), *m;
	json_t *wait = main_wait(call), *reason = reason_of(wait, records);
	size_t i;

	if (reason && is(wait, "where", "network")) {
		wait = reason;
		reason = NULL;
	}
	json_object_set_new(call, "where", json_string(calls_text(wait, "where")));
	json_object_set_new(call, "text",
			    json_sprintf("%s%s%s", calls_text(wait, "text"), reason ? ": " : "",
					 calls_text(reason, "text")));
	json_array_foreach(mounts, i, m)
		if (same(m, "session", reason ? reason : wait, "holder"))
			json_object_set(call, "holder_mount", json_object_get(m, "mount"));
	json_object_set(call, "records", records);
	return call;
}

/* The caller's record comes first, then that of the leader that it asked. */
static int depth_of(const json_t *record)
{
	if (!json_object_get(record, "group"))
		return 0;
	return is(record, "call", "accept") ? 3 : is(record, "call", "prepare") ? 2 : 1;
}

json_t *calls_join_records(const json_t *records, const json_t *mounts)
{
	json_t *by_id = json_object(), *list = json_array(), *r, *of_id;
	const char *id;
	size_t i;

	json_array_foreach(records, i, r) {
		size_t at = 0;

		id = calls_text(r, "id");
		if (!json_object_get(by_id, id))
			json_object_set_new(by_id, id, json_array());
		of_id = json_object_get(by_id, id);
		while (at < json_array_size(of_id) && depth_of(json_array_get(of_id, at)) <= depth_of(r))
			at++;
		json_array_insert(of_id, at, r);
	}
	json_object_foreach(by_id, id, of_id)
		json_array_append_new(list, join(of_id, mounts));
	json_decref(by_id);
	calls_sort(list, "age_seconds", false);
	return list;
}

json_t *calls_join_slow(const struct kv_answers *slow, const json_t *mounts)
{
	json_t *records = gather(slow, "records"), *list = calls_join_records(records, mounts);

	json_decref(records);
	return list;
}
