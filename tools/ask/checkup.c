#include "tools/ask/checkup.h"

#include <stdio.h>

#define LOOK_NS (100 * NS_PER_MS)

int checkup_ask_vitals(const struct reach_way *w, const struct reach *r, uint32_t window_s,
		       struct kv_answers *out)
{
	char window[16];

	snprintf(window, sizeof(window), "%u", window_s);
	for (uint32_t i = 0; i < r->count; i++)
		if (!r->nodes[i].err)
			kv_answers_add(out, r->nodes[i].id, r->nodes[i].address);
	return reach_all(w, KV_VITALS, slice_str(window), out);
}

/* *@unsettled: the judgement may only show that a leader is changing. */
static int look(const struct reach_way *w, uint32_t window_s, struct checkup *out, bool *unsettled,
		struct msg *m)
{
	struct health_facts f = {.backup_age_s_max = out->backup_age_s_max};
	int err = reach_ask(w, &out->reach, m);
	struct kv_answers answers = {0};
	json_t *vitals;

	if (err)
		return err;
	f.census_err = census_of_reach(w, &out->reach, &out->census);
	err = checkup_ask_vitals(w, &out->reach, window_s, &answers);
	vitals = health_fill_facts(&f, &out->reach, out->census, &answers, &out->elections);
	kv_answers_release(&answers);
	if (err)
		checkup_release(out);
	else
		health_judge(&f, &out->health);
	json_decref(vitals);
	*unsettled = out->health.level != HEALTH_CRITICAL &&
		     (f.electing || (f.backup_age_s_max > 0 && !out->health.backup_known));
	return err;
}

int checkup_take(const struct reach_way *w, uint32_t window_s, struct checkup *out, struct msg *m)
{
	bool unsettled = false, is_last = false;
	int err = look(w, window_s, out, &unsettled, m);
	uint64_t until_ns = env_mono_ns(fiber_env()) + HEALTH_ELECTION_NS;

	while (!err && unsettled && !is_last) {
		checkup_release(out);
		err = fiber_sleep(LOOK_NS);
		is_last = env_mono_ns(fiber_env()) >= until_ns;
		if (!err)
			err = look(w, window_s, out, &unsettled, m);
	}
	return err;
}

void checkup_release(struct checkup *c)
{
	census_free(c->census);
	c->census = NULL;
	reach_release(&c->reach);
}
