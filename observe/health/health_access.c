/* Unfinished key rotations, and tokens that stay unused. Only admins and nodes get a membership that
 * lists tokens. */
#include "kv/roster/rotation.h"
#include "observe/health/health_internal.h"

#define UNUSED_S 86400

/* The controller has dated the tokens, so its clock tells their age. */
void health__judge_tokens(const struct health_facts *f, struct health *h)
{
	const struct kv_roster *r = &f->census->roster;
	uint32_t leader = r->access.pass_count ? kv_survey_leader(&f->census->survey, r, 0) : 0;
	json_int_t now_s = health__vital(f, leader, "clock_ms") / 1000;
	uint32_t count = 0;

	for (uint32_t i = 0; i < r->access.pass_count; i++) {
		const struct kv_pass *p = &r->access.passes[i];

		count += p->state == KV_PASS_OFFERED && p->offered_s &&
			 now_s - p->offered_s >= UNUSED_S;
	}
	if (count > 0)
		health__note(h,
			     "%u token%s stayed unused for over a day: see `paxfs access ls`, and "
			     "revoke those that nobody needs",
			     count, count == 1 ? " has" : "s have");
}

static bool has_stage(const struct health_facts *f, enum kv_rotation_stage stage)
{
	for (size_t i = 0; i < json_array_size(f->vitals); i++) {
		const json_t *node = json_array_get(f->vitals, i);

		if (json_integer_value(json_object_get(node, "rotation")) == stage)
			return true;
	}
	return false;
}

/* Only a note: clients may need days to learn the new key. */
void health__judge_rotation(const struct health_facts *f, struct health *h)
{
	if (has_stage(f, KV_ROTATION_PREPARED) || has_stage(f, KV_ROTATION_SWITCHED))
		health__note(h, "a key rotation is incomplete, and the old key may still give access: "
				"run `paxfs access rotate` again");
	else if (has_stage(f, KV_ROTATION_CONFIRMED))
		health__note(h, "a key rotation is unfinished: once all clients and key files have the "
				"new key, run `paxfs access rotate --finish`");
}
