#include "tools/ask/checkup.h"

#include <stdio.h>

#include "tools/ask/asking.h"

static int ask_vitals(const struct reach_way *w, struct reach *r, uint32_t window_s, json_t *out)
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

int checkup_take(const struct reach_way *w, uint32_t window_s, struct checkup *out, struct msg *m)
{
	int err = reach_ask(w, &out->reach, m), census_err;
	uint64_t begin_ns, ms;
	json_t *vitals;

	if (err)
		return err;
	census_err = census_of_reach(w, &out->reach, &out->census);
	vitals = json_array();
	begin_ns = env_mono_ns(loop_env(w->loop));
	err = ask_vitals(w, &out->reach, window_s, vitals);
	ms = (env_mono_ns(loop_env(w->loop)) - begin_ns) / NS_PER_MS;
	if (err)
		checkup_release(out);
	else
		health_judge(&(struct health_facts){&out->reach, out->census, vitals, ms, census_err},
			     &out->health);
	json_decref(vitals);
	return err;
}

void checkup_release(struct checkup *c)
{
	census_free(c->census);
	reach_release(&c->reach);
}
