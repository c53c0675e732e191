/* When group 0 may go to another leader (docs/internals/balancing.md). Other groups rest after a
 * failed hand-over. For group 0, each hand-over ends the steward. */
#include "base/u64.h"
#include "kv/roster/steward_internal.h"

#define PAUSE_NS_MIN (5 * NS_PER_S)
#define PAUSE_NS_MAX (640 * NS_PER_S)
#define FORGET_NS    (3600 * NS_PER_S)

static_assert(FORGET_NS > (GROUP_REPLICAS_MAX - 1) * PAUSE_NS_MAX,
	      "a node remembers its try while the other members have theirs");

/* 0 unless an earlier reign has lately handed the group to the same process. */
static uint64_t earned_pause_ns(const struct kv_steward *s, uint32_t node)
{
	const struct kv_heir *heir = &s->cfg.heirs[node];

	if (heir->boot != s->nodes[node].report.boot || heir->ordered_ns > s->began_ns ||
	    s->began_ns - heir->ordered_ns > FORGET_NS)
		return 0;
	return heir->pause_ns;
}

bool steward__heir_waits(const struct kv_steward *s, uint32_t node)
{
	const struct kv_group_report *replica = kv_survey_replica(&s->survey, node, 0);
	uint64_t pause_ns = earned_pause_ns(s, node);

	if (!replica || replica->applied < s->cfg.commit)
		return true;
	/* The pinned leader may just have given up, after another node's try. */
	if (node == s->cfg.roster->groups[0].leader)
		pause_ns = u64_max(pause_ns, PAUSE_NS_MIN);
	return node != s->urged && s->now_ns < s->began_ns + pause_ns;
}

void steward__note_heir(struct kv_steward *s, uint32_t node)
{
	uint64_t pause_ns = node == s->urged ? 0 : 2 * earned_pause_ns(s, node);

	CHECK(!s->survey.heir_waits[node]);
	if (s->cfg.heirs[node].ordered_ns > s->began_ns)
		return;
	s->cfg.heirs[node] = (struct kv_heir){
		.boot = s->nodes[node].report.boot,
		.ordered_ns = s->now_ns,
		.pause_ns = u64_min(u64_max(pause_ns, PAUSE_NS_MIN), PAUSE_NS_MAX)};
}
