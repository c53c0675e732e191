#include "admin/mirror/mirror_decide.h"

#include "base/check.h"

bool mirror_doubts_phase(const struct kv_site *s, const struct mirror_facts *f)
{
	return s->number != f->number || f->went_back;
}

/* If only the base is gone, the keys below the cursor stay right. A group that lacks the latest step
 * may lack any key. */
static enum mirror_action go_on(const struct kv_site *s, const struct mirror_facts *f)
{
	bool builds_on_base = s->phase == MIRROR_COPYING && mirror_has_had_step(s);

	if (f->lacks_next || (builds_on_base && f->lacks_latest))
		return MIRROR_ABANDON;
	if (f->copied)
		return MIRROR_COMMIT;
	if (builds_on_base && f->base != MIRROR_BASE_KEPT)
		return MIRROR_COMPARE;
	return s->phase == MIRROR_COPYING ? MIRROR_COPY : MIRROR_COMPARE;
}

static enum mirror_action begin(const struct kv_site *s, const struct mirror_facts *f)
{
	CHECK(!f->copied);
	if (!mirror_has_had_step(s))
		return s->phase == MIRROR_IDLE && !f->repairs ? MIRROR_COPY : MIRROR_COMPARE;
	if (f->base == MIRROR_BASE_FORGOTTEN || f->source_number != s->source_number)
		return MIRROR_DISTRUST;
	if (f->repairs || f->base != MIRROR_BASE_KEPT || f->lacks_latest)
		return MIRROR_COMPARE;
	return s->phase == MIRROR_IDLE ? MIRROR_COPY : MIRROR_UNDO;
}

enum mirror_action mirror_decide(const struct kv_site *s, const struct mirror_facts *f)
{
	if (s->state != KV_SITE_STANDBY || s->phase > MIRROR_OWN)
		return MIRROR_WAIT;
	if (s->renumber > f->number)
		return MIRROR_RENUMBER;
	if (mirror_doubts_phase(s, f) || s->phase == MIRROR_OWN)
		return MIRROR_ABANDON;
	return mirror_is_under_way(s) ? go_on(s, f) : begin(s, f);
}

bool mirror_may_enter(const struct kv_site *s, enum mirror_phase phase)
{
	bool may_copy = s->state == KV_SITE_STANDBY && s->next.source_id && s->renumber <= s->number;

	switch (phase) {
	case MIRROR_IDLE: return mirror_is_under_way(s) || (s->phase == MIRROR_TORN && s->latest_id);
	case MIRROR_COPYING: return may_copy && s->phase == MIRROR_IDLE;
	case MIRROR_COMPARING: return may_copy && s->phase != MIRROR_OWN;
	case MIRROR_TORN: return kv_site_is_standby(s);
	case MIRROR_OWN: return s->state == KV_SITE_DEMOTED;
	}
	return false;
}

void mirror_enter(struct kv_site *s, enum mirror_phase phase)
{
	bool was_under_way = mirror_is_under_way(s);

	CHECK(mirror_may_enter(s, phase));
	s->phase = phase;
	if (!mirror_is_under_way(s))
		s->next = (struct kv_site_step){0};
	if (!mirror_is_under_way(s) || !was_under_way)
		s->cursor_len = 0;
}
