/* What a copy may give and take. */
#include "base/check.h"
#include "base/err.h"
#include "kv/repair/copy.h"

bool copy_is_damaged(const struct copy *c)
{
	return c->is.condition == COPY_UNREADABLE || c->is.condition == COPY_DISCARDED ||
	       c->is.condition == COPY_LOST;
}

/* Every record that it can read has passed its checksum. */
static bool reads_right(const struct copy *c)
{
	return c->is.condition == COPY_SOUND || c->is.condition == COPY_UNREADABLE;
}

/* A tombstone keeps its slot. A state from before a rescue may have another history. */
static bool fits_patches(const struct copy *c)
{
	return reads_right(c) && c->is.held && !c->is.halted && !c->is.outdated;
}

static bool is_fit(const struct copy *c, enum copy_purpose purpose)
{
	if (purpose == COPY_FOR_PATCH || purpose == COPY_FOR_LEARNER_PATCH)
		return fits_patches(c);
	if (c->is.halted)
		return false;
	if (purpose == COPY_FOR_MEND)
		return reads_right(c) || c->is.condition == COPY_LOST;
	return c->is.held &&
	       (purpose == COPY_FOR_SHARD ? reads_right(c) : c->is.condition == COPY_SOUND);
}

int copy_may_give(const struct copy *c, enum copy_purpose purpose, uint32_t to)
{
	CHECK(purpose < COPY_PURPOSES);
	if (!is_fit(c, purpose))
		return ERR_AMNESIA;
	if (purpose == COPY_FOR_LEARNER_PATCH || purpose == COPY_FOR_LEARNER_WHOLE)
		return 0; /* a learner has nothing to lose */
	if (c->is.doubtful || dispute_keeps(&c->dispute))
		return ERR_CORRUPT;
	if (purpose == COPY_FOR_SHARD && dispute_first_rival(&c->dispute))
		return ERR_CORRUPT;
	/* A rival may have missed the news that it differs. */
	return purpose == COPY_FOR_WHOLE && dispute_has_rival(&c->dispute, to) ? ERR_CORRUPT : 0;
}

bool copy_may_drop(const struct copy *c)
{
	return c->is.condition != COPY_FORKED && !dispute_keeps(&c->dispute);
}

/* A loss proves nothing. If its own side refills a lost copy, that copy differs as before. */
bool copy_withdraws(const struct copy *c)
{
	return c->is.member && (c->is.condition != COPY_LOST || c->stage == COPY_ALONE);
}

bool copy_may_patch(const struct copy *c)
{
	return fits_patches(c) && copy_may_drop(c);
}

/* A rescue takes no stuck copy, and only a round frees one. */
bool copy_may_mend(const struct copy *c)
{
	if (c->is.halted && (!c->is.salvaged || c->is.outdated))
		return false;
	return reads_right(c) && c->is.held && !c->is.leaving && !c->is.fetching;
}

/* Damage without a name needs a whole copy in any case, unless no peer can give one. */
bool copy_wants_mends(const struct copy *c)
{
	return copy_may_mend(c) && c->is.bad_keys && (!c->is.unnamed || c->stage == COPY_ALONE);
}
