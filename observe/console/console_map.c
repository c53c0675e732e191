/* A census as the page needs it: nodes, groups with the role of each copy, shards, and the balancer. */
#include "base/err.h"
#include "kv/roster/plan/plan.h"
#include "observe/console/console_internal.h"
#include "observe/health/census_shards.h"
#include "observe/recording/calls.h"
#include "observe/recording/chronicle.h"

#define STEPS_MAX 5u /* a whole plan for a large store would hold the node's loop up */
#define LISTED_MAX 2048u /* of a larger map, the page gets only those that move */

/* The roster's texts need not be UTF-8. */
static json_t *text_json(const char *text)
{
	json_t *s = json_string(text);

	return s ? s : json_string("?");
}

/* ---- nodes ---- */

static json_t *node_json(const struct census *c, const struct kv_roster_node *n, json_t *host)
{
	const struct kv_report *r = &c->nodes[n->id].report;
	struct census_share s = census_share(c, n->id);
	struct msg note = {""};
	json_t *o;

	if (n->state == KV_NODE_ACTIVE && s.replicas + s.arriving == 0)
		(void)census_tell_trouble(c, n->id, &note); /* to say why would take a plan a group */
	else
		census_tell_node(c, n, &note);
	o = json_pack("{s:i, s:o, s:o, s:s, s:b, s:o, s:o, s:I, s:I, s:I, s:I, s:I, s:I}", "id",
		      (int)n->id, "address", text_json(n->address), "label", text_json(n->label),
		      "state", census_state_name(n->state), "up", c->survey.of[n->id] != NULL,
		      "note", text_json(note.text), "version", text_json(c->nodes[n->id].version),
		      "uptime_seconds", (json_int_t)(r->uptime_ns / NS_PER_S), "disk_total_bytes",
		      (json_int_t)r->disk_total, "disk_free_bytes", (json_int_t)r->disk_free, "bytes",
		      (json_int_t)s.bytes, "load", (json_int_t)s.load, "disk_used_bytes",
		      (json_int_t)c->nodes[n->id].disk_used);
	json_object_set(o, "host", host);
	health_put_space(o, r);
	return o;
}

json_t *console__nodes(const struct census *c, json_t *const hosts[NODES_MAX])
{
	const struct kv_roster *r = &c->roster;
	json_t *list = json_array();

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++)
		if (n->state != KV_NODE_GONE)
			json_array_append_new(list, node_json(c, n, hosts[n->id]));
	return list;
}

/* ---- groups ---- */

static bool is_unheard(const struct kv_group_report *lead, uint32_t node)
{
	for (uint32_t i = 0; i < lead->members.count; i++)
		if (lead->members.ids[i] == node)
			return lead->silent_ns[i] > HEALTH_LAG_SILENCE_NS;
	return false;
}

static json_t *copy_json(const struct census *c, uint32_t group, uint32_t leader, uint32_t node)
{
	const struct kv_roster_group *g = &c->roster.groups[group];
	const struct kv_group_report *lead = kv_survey_replica(&c->survey, leader, group);
	const struct kv_report *r = c->survey.of[node];
	const struct kv_group_report *own = r ? kv_report_group(r, group) : NULL;
	uint64_t lag = own && lead && lead->commit > own->applied ? lead->commit - own->applied : 0;
	const char *role = "follows";

	if (!own || (!r->fenced && !own->repair && kv_members_have(&g->members, node) &&
		     node != leader && census_counts_as_down(c, node, group)))
		role = "down";
	else if (r->fenced || own->holds == KV_HOLDS_DAMAGED || own->repair)
		role = "damaged";
	else if (node == leader)
		role = "leads";
	else if (!kv_members_have(&g->members, node))
		role = "learns";
	else if (own->holds != KV_HOLDS_STATE || lag > HEALTH_LAG_SLOTS ||
		 (lag > 0 && is_unheard(lead, node)))
		role = "lags";
	else if (g->move == KV_MOVE_COPYING && !kv_members_have(&g->target, node))
		role = "leaves";
	return json_pack("{s:i, s:s, s:I}", "node", (int)node, "role", role, "lag", (json_int_t)lag);
}

static json_t *group_json(const struct census *c, uint32_t id)
{
	const struct kv_roster_group *g = &c->roster.groups[id];
	uint32_t leader = kv_survey_leader(&c->survey, &c->roster, id);
	const struct kv_group_report *lead = kv_survey_replica(&c->survey, leader, id);
	json_t *copies = json_array();
	struct msg move = {""}, shards = {""};

	for (uint32_t i = 0; i < g->members.count; i++)
		json_array_append_new(copies, copy_json(c, id, leader, g->members.ids[i]));
	for (uint32_t i = 0; i < g->target.count; i++)
		if (!kv_members_have(&g->members, g->target.ids[i]))
			json_array_append_new(copies, copy_json(c, id, leader, g->target.ids[i]));
	census_tell_move(c, id, &move);
	census_tell_group_shards(c, id, &shards);
	return json_pack("{s:i, s:i, s:o, s:s, s:b, s:I, s:I, s:i, s:b, s:s}", "id", (int)id, "leader",
			 (int)leader, "copies", copies, "move", move.text, "pinned",
			 g->pinned || g->leader, "bytes", (json_int_t)census_group_bytes(c, id), "load",
			 (json_int_t)(lead ? lead->load : 0), "shards",
			 (int)kv_roster_count_shards(&c->roster, id), "drains", g->drains, "note",
			 shards.text);
}

json_t *console__groups(const struct census *c)
{
	json_t *list = json_array();

	for (uint32_t id = 0; id < c->roster.group_count; id++)
		json_array_append_new(list, group_json(c, id));
	return list;
}

json_t *console__shards(const struct census *c)
{
	const struct kv_roster *r = &c->roster;
	json_t *list = json_array();

	for (uint32_t i = 0; i < r->shard_count; i++)
		if (r->shard_count <= LISTED_MAX || kv_roster_move_at(r, r->shards[i].from))
			json_array_append_new(list, census_shard_json(c, i));
	return list;
}

/* ---- the balancer ---- */

static void tell_step(const struct kv_step *s, struct msg *m)
{
	char members[MEMBERS_TEXT_SIZE];

	members_text(&s->members, members);
	if (s->kind == KV_STEP_LEAD)
		msg_set(m, 0, "Node %u will lead group %u", s->leader, s->group);
	else if (s->kind == KV_STEP_MEMBERS)
		msg_set(m, 0, "Group %u will move to the nodes %s", s->group, members);
	else if (s->kind == KV_STEP_SPLIT)
		msg_set(m, 0, "Shard %04x will split at %04x", s->from, s->place);
	else if (s->kind == KV_STEP_MERGE)
		msg_set(m, 0, "Shards %04x and %04x will merge", s->from, s->place);
	else if (s->kind == KV_STEP_MOVE)
		msg_set(m, 0, "Shard %04x will move to group %u", s->from, s->target);
	else
		msg_set(m, 0, "Group %u will begin on the nodes %s", s->group, members);
}

static void add_step(void *ctx, const struct kv_step *step, const struct kv_members *before,
		     uint32_t leader_before)
{
	struct msg what;

	(void)before;
	(void)leader_before;
	tell_step(step, &what);
	json_array_append_new(ctx, json_pack("{s:s, s:I, s:o}", "what", what.text, "bytes",
					     (json_int_t)step->bytes, "why", text_json(step->why)));
}

json_t *console__balancer(const struct census *c, const struct kv_answers *decisions)
{
	json_t *steps = json_array(), *decided = json_array();

	kv_plan_first(&c->roster, &c->survey, STEPS_MAX, add_step, steps);
	for (uint32_t i = 0; i < decisions->count; i++) { /* any node may have been the steward */
		json_t *answer = topic_json(&decisions->of[i]);

		json_array_extend(decided, json_object_get(answer, "decisions"));
		json_decref(answer);
	}
	calls_sort(decided, "age_seconds", false);
	while (json_array_size(decided) > CHRONICLE_DECISIONS)
		json_array_remove(decided, json_array_size(decided) - 1);
	return json_pack("{s:b, s:b, s:o, s:o}", "on", c->roster.balance, "can_move",
			 c->roster.level > 1, "steps", steps, "decisions", decided);
}
