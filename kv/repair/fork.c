/*   NONE --a rival leads, or nobody does--> KEPT --operator--> DISCARDED --rival beyond--> PASSED
 *
 * Each stage returns to NONE when the copy is replaced, leads, or agrees with a leader. */
#include "kv/repair/fork.h"

#include "base/check.h"

static void forget(struct fork *f, uint32_t node)
{
	for (uint32_t i = f->rivals.count; i > 0; i--)
		if (f->rivals.ids[i - 1] == node)
			f->rivals.ids[i - 1] = f->rivals.ids[--f->rivals.count];
	CHECK(!kv_members_have(&f->rivals, node));
}

static void differs(struct fork *f, const struct fork_event *e, uint64_t now_ns)
{
	CHECK(e->node != 0);
	if (f->rivals.count == 0)
		f->backed_ns = now_ns;
	forget(f, e->node);
	if (f->rivals.count == GROUP_REPLICAS_MAX)
		forget(f, f->rivals.ids[0]);
	f->rivals.ids[f->rivals.count++] = e->node;
	if (f->stage == FORK_NONE && (e->leads || now_ns >= f->backed_ns + FORK_LEADER_NS))
		f->stage = FORK_KEPT;
	if (!e->leads || !e->succeeds)
		return;
	f->successor_ns = now_ns;
	if (f->stage == FORK_DISCARDED && e->beyond) {
		f->stage = FORK_PASSED;
		f->floor = e->commit;
	}
}

static void back(struct fork *f, uint64_t now_ns)
{
	f->stage = FORK_NONE;
	f->backed_ns = now_ns;
	f->successor_ns = f->floor = 0;
}

void fork_step(struct fork *f, const struct fork_event *e, uint64_t now_ns)
{
	enum fork_stage before = f->stage;

	switch (e->kind) {
	case FORK_DIFFERS:
		differs(f, e, now_ns);
		break;
	case FORK_COVERS:
		forget(f, e->node);
		f->covered = e->commit;
		f->covered_ns = now_ns;
		f->covered_by = e->node;
		if (e->leads)
			back(f, now_ns);
		break;
	case FORK_RESOLVED:
		forget(f, e->node);
		break;
	case FORK_LEADS:
		back(f, now_ns);
		break;
	case FORK_DISCARD:
		f->stage = before == FORK_KEPT ? FORK_DISCARDED : before;
		break;
	default:
		CHECK(e->kind == FORK_REPLACED);
		*f = (struct fork){0};
	}
	CHECK(f->stage == FORK_NONE || f->stage == before || f->stage == before + 1);
	CHECK(before != FORK_KEPT || f->stage <= FORK_KEPT || e->kind == FORK_DISCARD);
	CHECK((f->stage == FORK_PASSED) == (f->floor != 0));
}

bool fork_keeps(const struct fork *f)
{
	return f->stage == FORK_KEPT || f->stage == FORK_DISCARDED;
}

bool fork_may_discard(const struct fork *f, uint64_t now_ns)
{
	return f->stage != FORK_KEPT || (f->successor_ns && now_ns < f->successor_ns + FORK_LEADER_NS);
}

bool fork_may_retire(const struct fork *f, const struct kv_members *members, uint64_t commit,
		     uint64_t now_ns)
{
	bool counts = now_ns < f->covered_ns + FORK_COVER_NS && kv_members_have(members, f->covered_by);
	uint64_t covered = counts ? f->covered : 0;

	return f->stage == FORK_NONE ? covered >= commit : f->stage == FORK_PASSED;
}
