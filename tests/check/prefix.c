#include "tests/check/prefix.h"

#include <inttypes.h>

static void describe(struct verdict *v, const struct prefix_event *e)
{
	static const char *const kinds[] = {"change", "sync", "loss", "seen", "missed"};

	verdict_add(v, "%s, from %" PRIu64, kinds[e->kind], e->invoke_ns);
	if (e->return_ns != HISTORY_NEVER)
		verdict_add(v, " to %" PRIu64, e->return_ns);
	if (e->kind == PREFIX_CHANGE && e->stored_ns == HISTORY_NEVER)
		verdict_add(v, ", lost");
	else if (e->kind == PREFIX_CHANGE && e->stored_ns)
		verdict_add(v, ", stored at %" PRIu64, e->stored_ns);
	verdict_add(v, "%s%s\n", e->what ? ": " : "", e->what ? e->what : "");
}

static bool is_look(const struct prefix_event *e)
{
	return e->kind == PREFIX_SEEN || e->kind == PREFIX_MISSED;
}

static bool precedes(const struct prefix_event *a, const struct prefix_event *b)
{
	return a->outcome == HISTORY_OK && a->return_ns < b->invoke_ns;
}

/* These two return the name of a broken rule, or NULL. */

static const char *judge_look(const struct prefix_event *change, const struct prefix_event *look)
{
	if (look->kind == PREFIX_SEEN)
		return change->stored_ns > look->return_ns ? "seen early" : NULL;
	return precedes(change, look) && change->stored_ns != HISTORY_NEVER ? "stale" : NULL;
}

static const char *judge_pair(const struct prefix_event *a, const struct prefix_event *b)
{
	bool succeeded = b->outcome == HISTORY_OK;

	if (!precedes(a, b))
		return NULL;
	if (a->kind == PREFIX_LOSS)
		return succeeded ? "goes on" : NULL;
	if (a->kind != PREFIX_CHANGE)
		return NULL;
	if (b->kind == PREFIX_SYNC)
		return succeeded && a->stored_ns > b->return_ns ? "not durable" : NULL;
	return a->stored_ns > (b->stored_ns ? b->stored_ns : HISTORY_NEVER - 1) ? "no prefix"
										: NULL;
}

static void judge(const struct prefix_event *events, size_t count, const struct prefix_event *e,
		  struct verdict *v)
{
	const struct prefix_event *other = NULL;
	const char *broken = NULL;

	if (is_look(e)) {
		other = &events[e->change];
		broken = judge_look(other, e);
	} else if (e->kind == PREFIX_CHANGE && e->outcome == HISTORY_FAILED) {
		broken = e->stored_ns != HISTORY_NEVER ? "refused" : NULL;
	} else if (e->kind != PREFIX_LOSS) {
		for (size_t i = 0; i < count && !broken; i++) {
			other = &events[i];
			broken = judge_pair(other, e);
		}
	}
	if (!broken)
		return;
	verdict_set(v, VERDICT_WRONG, broken);
	if (other)
		describe(v, other);
	describe(v, e);
}

void prefix_check(const struct prefix_event *events, size_t count, struct verdict *v)
{
	verdict_init(v);
	for (; v->checked < count && v->code == VERDICT_OK; v->checked++) {
		const struct prefix_event *e = &events[v->checked];

		if (e->return_ns < e->invoke_ns ||
		    (is_look(e) &&
		     (e->change >= count || events[e->change].kind != PREFIX_CHANGE))) {
			verdict_set(v, VERDICT_UNFIT, "unfit");
			describe(v, e);
		} else {
			judge(events, count, e, v);
		}
	}
}
