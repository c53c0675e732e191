#include "tools/ask/checkup.h"

#include <stdio.h>

#include "tools/ask/asking.h"

#define LOOK_NS (100 * NS_PER_MS)

int checkup_ask_vitals(const struct reach_way *w, struct reach *r, uint32_t window_s, json_t *out)
{
	struct asking a = {w->loop, w->transport, KV_VITALS, .wait_ns = w->wait_ns};
	char window[16];
	int err;

	snprintf(window, sizeof(window), "%u", window_s);
	a.body = slice_str(window);
	for (uint32_t i = 0; i < r->count; i++)
		if (!r->nodes[i].err)
			asking_add(&a, r->nodes[i].address);
	err = asking_run(&a);
	for (uint32_t i = 0, asked = 0; i < r->count && asked < a.count; i++) {
		const struct asked *q = &a.items[asked];

		if (r->nodes[i].err)
			continue;
		r->nodes[i].vitals_err = health_take_vitals(out, q->err, buf_slice(&q->reply));
		asked++;
	}
	asking_release(&a);
	return err;
}

static uint64_t now_ns(const struct reach_way *w)
{
	return env_mono_ns(loop_env(w->loop));
}

/* *@unsettled: the judgement may only show that a leader is changing. */
static int look(const struct reach_way *w, uint32_t window_s, struct checkup *out, bool *unsettled,
		struct msg *m)
{
	struct health_facts f = {.reach = &out->reach, .backup_age_s_max = out->backup_age_s_max};
	int err = reach_ask(w, &out->reach, m);
	uint64_t begin_ns;
	json_t *vitals;

	if (err)
		return err;
	f.electing = health_is_electing(&out->elections, &out->reach, now_ns(w));
	f.census_err = census_of_reach(w, &out->reach, &out->census);
	f.census = out->census;
	f.vitals = vitals = json_array();
	begin_ns = now_ns(w);
	err = checkup_ask_vitals(w, &out->reach, window_s, vitals);
	f.asking_ms = (now_ns(w) - begin_ns) / NS_PER_MS;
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
	uint64_t until_ns = now_ns(w) + HEALTH_ELECTION_NS;

	while (!err && unsettled && !is_last) {
		checkup_release(out);
		err = fiber_sleep(LOOK_NS);
		is_last = now_ns(w) >= until_ns;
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
