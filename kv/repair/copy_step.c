/* The way of a damaged copy to its repair. README.md has the diagram. */
#include "base/check.h"
#include "base/err.h"
#include "base/u64.h"
#include "kv/repair/copy.h"

#define HELPED_NS (10 * NS_PER_S) /* without another transfer: the last one has helped */

static bool can_resume(const struct copy *c)
{
	return c->is.condition == COPY_UNREADABLE && c->is.stopped && !c->is.stuck &&
	       c->stage != COPY_COPYING;
}

static bool takes_whole(const struct copy *c)
{
	return copy_is_damaged(c) && copy_may_drop(c);
}

static void changed(struct copy *c, uint64_t now_ns)
{
	if (c->is.condition == COPY_UNREADABLE) {
		c->mends.next_ns = c->mends.stalled_ns = 0;
		c->mends.may_copy = false;
	}
	if (c->stage == COPY_ALONE)
		c->stage = COPY_SEEKING;
	c->source_ns = u64_max(c->source_ns, now_ns);
	c->no_room = false;
}

/* ---- ticks ---- */

/* A lost learner is like any learner, and lacks nothing. */
static bool lacks_source(const struct copy *c, uint64_t now_ns)
{
	return copy_is_damaged(c) && (c->is.member || c->is.condition != COPY_LOST) &&
	       c->stage != COPY_COPYING && (c->is.only_copy || now_ns >= c->source_ns + COPY_ALONE_NS);
}

/* After a hopeless round, a whole copy gets one turn, unless the peers have changed. */
static bool mends_have_turn(struct copy *c, uint64_t peers)
{
	struct copy_mends *m = &c->mends;
	bool yields = m->may_copy && peers == m->peers && copy_is_damaged(c);

	if (peers != m->peers)
		m->next_ns = m->stalled_ns = 0;
	m->peers = peers;
	m->may_copy = false;
	return !yields;
}

static enum copy_action tick(struct copy *c, uint64_t peers, uint64_t now_ns)
{
	if (lacks_source(c, now_ns)) {
		c->stage = COPY_ALONE;
		if (can_resume(c))
			return COPY_RESUME;
	}
	if (c->is.mending || c->is.fetching || c->is.leaving || (c->is.halted && !c->is.salvaged))
		return COPY_WAIT;
	if (copy_wants_mends(c) && mends_have_turn(c, peers))
		return now_ns >= c->mends.next_ns ? COPY_MEND : COPY_WAIT;
	return takes_whole(c) && !c->is.halted && now_ns >= c->next_ns ? COPY_WHOLE : COPY_WAIT;
}

/* ---- mends ---- */

/* The earlier of two copies catches up: by the log if it can, else by a patch. */
static enum copy_action catch_up(struct copy *c, uint64_t now_ns)
{
	struct copy_mends *m = &c->mends;

	c->source_ns = now_ns;
	if (!copy_may_drop(c) || c->is.halted || (!c->is.stuck && now_ns < m->stalled_ns + COPY_LOG_NS))
		return can_resume(c) ? COPY_RESUME : COPY_WAIT;
	m->may_copy = m->patched_from == c->is.applied + 1; /* the last patch has failed */
	m->patched_from = m->may_copy ? 0 : c->is.applied + 1;
	return m->may_copy ? COPY_WAIT : COPY_PATCH;
}

static enum copy_action round_failed(struct copy *c, const struct copy_event *e, uint64_t now_ns)
{
	struct copy_mends *m = &c->mends;
	bool hopes;

	if (!m->stalled_ns || e->round.mended)
		m->stalled_ns = now_ns;
	hopes = (e->round.hopes || e->round.mended) && now_ns < m->stalled_ns + COPY_HOPE_NS;
	m->pause_ns = u64_min((hopes ? 0 : 2 * m->pause_ns) + COPY_TICK_NS, COPY_MEND_PAUSE_NS_MAX);
	m->next_ns = e->round.asked ? now_ns + m->pause_ns : UINT64_MAX;
	m->may_copy = !hopes;
	return e->round.behind && c->is.condition == COPY_UNREADABLE ? catch_up(c, now_ns) : COPY_WAIT;
}

/* ---- whole copies ---- */

/* A source that does not catch up must not keep this copy stopped. */
static enum copy_action offered(struct copy *c, const struct copy_event *e, uint64_t now_ns)
{
	if (!takes_whole(c) || (e->offer.lags && e->offer.slot < c->lag_slot))
		return COPY_WAIT;
	if (e->offer.lags)
		c->lag_slot = e->offer.slot + 1;
	if (now_ns > c->next_ns + HELPED_NS)
		c->pause_ns = 0;
	c->stage = e->offer.lags ? COPY_SEEKING : COPY_COPYING;
	c->no_room = false;
	return COPY_WHOLE;
}

static void fetched(struct copy *c, int err, uint64_t now_ns)
{
	c->no_room |= err == ERR_NOSPACE;
	if (c->stage == COPY_COPYING || err == ERR_BUSY)
		c->source_ns = now_ns;
	if (c->stage != COPY_COPYING) {
		c->next_ns = now_ns + (c->no_room ? NS_PER_S : COPY_TICK_NS);
		return;
	}
	if (err != ERR_BUSY) /* also after a success: the new state may fail at once */
		c->pause_ns = u64_min(2 * c->pause_ns + COPY_TICK_NS, COPY_PAUSE_NS_MAX);
	c->next_ns = now_ns + c->pause_ns;
	c->stage = COPY_SEEKING;
}

/* A rebuild leaves out a group that it cannot read. */
static bool allows_rebuild(const struct copy *c, bool was_copied)
{
	if (c->is.condition == COPY_FORKED)
		return !c->is.bad_keys && !c->is.unnamed && !c->is.stuck;
	return !copy_is_damaged(c) ||
	       (was_copied && copy_may_drop(c) && !c->is.only_copy && !c->is.fetching);
}

static enum copy_action dispatch(struct copy *c, const struct copy_event *e, uint64_t now_ns)
{
	switch (e->kind) {
	case COPY_CHANGED:
		changed(c, now_ns);
		break;
	case COPY_TICK:
		return tick(c, e->peers, now_ns);
	case COPY_KEY_FOUND:
		c->mends.next_ns = 0;
		break;
	case COPY_KEY_MENDED:
		c->source_ns = now_ns;
		break;
	case COPY_KEYS_SOUND:
		c->mends = (struct copy_mends){0};
		break;
	case COPY_ROUND_FAILED:
		return round_failed(c, e, now_ns);
	case COPY_PATCH_PUT_OFF:
		c->mends.patched_from = 0;
		break;
	case COPY_NO_ROOM:
		c->no_room = true;
		break;
	case COPY_OFFERED:
		return offered(c, e, now_ns);
	case COPY_FETCHED:
		fetched(c, e->err, now_ns);
		break;
	default:
		CHECK(e->kind == COPY_ENGINE_BROKEN);
		return allows_rebuild(c, e->was_copied) ? COPY_REBUILD : COPY_WAIT;
	}
	return COPY_WAIT;
}

enum copy_action copy_step(struct copy *c, const struct copy_event *e, uint64_t now_ns)
{
	enum copy_action action = dispatch(c, e, now_ns);

	CHECK(copy_audit(c, action) == NULL);
	return action;
}
