/* Findings about a second site, from the field "site" in the vitals of meta's leader. */
#include "observe/health/health_internal.h"

#define LATE_INTERVALS 5 /* as in the alert PaxfsMirrorLagging */

static json_int_t number_in(const json_t *o, const char *field)
{
	return json_integer_value(json_object_get(o, field));
}

static const char *text_in(const json_t *o, const char *field)
{
	const char *text = json_string_value(json_object_get(o, field));

	return text ? text : "";
}

static bool is_in_state(const json_t *site, const char *state)
{
	return strcmp(text_in(site, "state"), state) == 0;
}

json_t *health_site_json(const json_t *vitals)
{
	for (size_t i = 0; i < json_array_size(vitals); i++) {
		json_t *site = json_object_get(json_array_get(vitals, i), "site");

		if (site)
			return json_incref(site);
	}
	return NULL;
}

static struct msg tell_lag(const json_t *standby, bool is_own)
{
	json_int_t lag = number_in(standby, "lag_seconds");
	struct msg m = {"this standby"}, span;

	if (lag < 120)
		msg_set(&span, 0, "%lld s", lag);
	else if (lag < 7200)
		msg_set(&span, 0, "%lld minutes", lag / 60);
	else
		msg_set(&span, 0, "%lld hours", lag / 3600);
	if (!is_own)
		msg_set(&m, 0, "standby %s", text_in(standby, "id"));
	if (json_is_true(json_object_get(standby, "has_step")))
		msg_add(&m, " is %s behind", span.text);
	else
		msg_add(&m, " has no complete copy after %s", span.text);
	return m;
}

static void judge_standby(const json_t *standby, bool is_own, struct health *h)
{
	json_int_t lag = number_in(standby, "lag_seconds");
	json_int_t every = number_in(standby, "interval_seconds");
	struct msg told = tell_lag(standby, is_own);

	if (json_is_true(json_object_get(standby, "base_dropped")))
		health__find(h, HEALTH_WARNING, HEALTH_MIRROR, 0,
			     "the store was short of space, and has dropped the snapshots for "
			     "standby %s: free some space; the next step then compares both stores",
			     text_in(standby, "id"));
	if (every > 0 && lag / LATE_INTERVALS >= every)
		health__find(h, HEALTH_WARNING, HEALTH_MIRROR, 0, "%s: see `paxfs mirror`%s",
			     told.text, is_own ? "" : " at its site");
	if (lag > h->mirror_lag_s) {
		h->mirror_lag_s = lag;
		h->mirror = told;
	}
}

static void judge_state(const json_t *site, struct health *h)
{
	if (is_in_state(site, "demoting") || is_in_state(site, "promoting"))
		health__find(h, HEALTH_WARNING, HEALTH_SWITCH, 0,
			     "`paxfs mirror %s` has not finished: if it no longer runs, run it again "
			     "with the same options",
			     is_in_state(site, "demoting") ? "demote" : "promote");
	if (is_in_state(site, "demoted"))
		health__find(h, HEALTH_WARNING, HEALTH_SWITCH, 0,
			     "the store is demoted, and refuses writes: promote its standby, and then "
			     "run `paxfs mirror follow` here");
	if (is_in_state(site, "standby") && json_array_size(json_object_get(site, "standbys")) == 0)
		health__note(h, "this standby follows no store: run `paxfs mirror follow`");
}

void health__judge_mirror(const struct health_facts *f, struct health *h)
{
	json_t *site = health_site_json(f->vitals);
	const json_t *standbys = json_object_get(site, "standbys");
	bool is_own = is_in_state(site, "standby") || is_in_state(site, "promoting");

	h->mirror_lag_s = -1;
	judge_state(site, h);
	if (number_in(site, "awaited_session"))
		health__find(h, HEALTH_WARNING, HEALTH_MIRROR, 0,
			     "the mirror waits for the silent mount of session %lld: find it with "
			     "`paxfs clients`",
			     number_in(site, "awaited_session"));
	for (size_t i = 0; i < json_array_size(standbys); i++)
		judge_standby(json_array_get(standbys, i), is_own, h);
	json_decref(site);
}
