/* The invariants of README.md. */
#include "kv/repair/copy.h"

static const char *audit_action(const struct copy *c, enum copy_action action)
{
	bool overwrites = action == COPY_PATCH || action == COPY_WHOLE;

	if (action == COPY_WAIT || action == COPY_REBUILD)
		return NULL;
	if (c->is.condition == COPY_FORKED || c->is.condition == COPY_FENCED)
		return "a forked or fenced copy does not wait";
	if (overwrites && dispute_keeps(&c->dispute))
		return "a kept copy is overwritten";
	if (overwrites && c->is.condition == COPY_SOUND)
		return "a sound copy is repaired";
	if (action != COPY_WHOLE && c->is.condition > COPY_UNREADABLE)
		return "a discarded or lost copy builds on its state";
	if (action == COPY_RESUME && (c->is.stuck || c->stage == COPY_COPYING))
		return "a copy resumes while it is stuck, or takes another state";
	if (action == COPY_MEND && (c->is.mending || c->is.fetching))
		return "a round of mends begins beside another repair";
	return NULL;
}

const char *copy_audit(const struct copy *c, enum copy_action action)
{
	if (c->is.condition >= COPY_CONDITIONS || c->stage >= COPY_STAGES)
		return "the state is unknown";
	if (c->pause_ns > COPY_PAUSE_NS_MAX || c->mends.pause_ns > COPY_MEND_PAUSE_NS_MAX)
		return "a pause exceeds its limit";
	if (!dispute_ok(&c->dispute))
		return "the dispute contradicts itself";
	return audit_action(c, action);
}
