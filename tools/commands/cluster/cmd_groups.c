/* `paxfs groups`: lists the groups, adds and drains them, and moves one by hand. */
#include <stdio.h>

#include "observe/health/census_shards.h"
#include "tools/commands/cluster/groups_discard.h"
#include "tools/commands/commands.h"
#include "tools/output/status_text.h"
#include "tools/cli/steering.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs groups [-o json]\n"
	"       paxfs groups add [N]\n"
	"       paxfs groups drain ID [--wait] | resume ID\n"
	"       paxfs groups lead ID NODE\n"
	"       paxfs groups members ID A,B,C\n"
	"       paxfs groups discard ID NODE [--yes]\n\n"
	"Lists the groups: leader, members, epoch, estimated size, calls a second, shards,\n"
	"and the move under way. Exit status 1 if a group lacks a copy.\n\n"
	"  add      makes N empty groups (default 1); the balancer does so when it must\n"
	"  drain    moves all shards off group ID, and gives it no new ones\n"
	"  resume   ends a drain\n"
	"  lead     makes the member NODE the leader of group ID\n"
	"  members  moves group ID to 1, 3 or 5 nodes; its present members undo a move\n"
	"  discard  gives up the copy on NODE, which differs and was kept\n\n"
	"`lead` and `members` wait for the result. They pin it: the balancer leaves it\n"
	"alone until `paxfs balance --on`.\n\n";

/* ---- the list ---- */

static uint32_t leader_of(const struct census *c, uint32_t group)
{
	return kv_survey_leader(&c->survey, &c->roster, group);
}

static json_int_t load_of(const struct census *c, uint32_t group)
{
	const struct kv_group_report *x = kv_survey_replica(&c->survey, leader_of(c, group), group);

	return x ? (json_int_t)x->load : 0;
}

static json_t *group_json(const struct census *c, uint32_t id)
{
	static const char *const moves[] = {[KV_MOVE_STEADY] = "steady",
					    [KV_MOVE_COPYING] = "copying",
					    [KV_MOVE_UNDOING] = "undoing",
					    [KV_MOVE_SETTLING] = "settling"};
	const struct kv_roster_group *g = &c->roster.groups[id];

	return json_pack("{s:i, s:i, s:o, s:i, s:I, s:I, s:I, s:s, s:o, s:b, s:i, s:i, s:b}",
			 "group", (int)id, "leader", (int)leader_of(c, id), "members",
			 steering_members_json(&g->members), "copies", (int)census_copies(c, id),
			 "epoch", (json_int_t)g->epoch, "bytes",
			 (json_int_t)census_group_bytes(c, id), "load", load_of(c, id), "move",
			 moves[g->move], "target", steering_members_json(&g->target), "pinned",
			 g->pinned, "pinned_leader", (int)g->leader, "shards",
			 (int)kv_roster_count_shards(&c->roster, id), "draining", g->drains);
}

static const struct table table =
	TABLE(1, {"group", -5}, {"leader", -6}, {"members", -11}, {"epoch", 5}, {"~data", 6},
	      {"load", 5}, {"shards", 6}, {"", 0});

static void print_group(const struct census *c, uint32_t id)
{
	const struct kv_roster_group *g = &c->roster.groups[id];
	char members[MEMBERS_TEXT_SIZE];
	struct msg note = {""};

	census_tell_move(c, id, &note);
	if (!note.text[0])
		census_tell_group_shards(c, id, &note);
	if (!note.text[0] && (g->pinned || g->leader))
		msg_add(&note, "pinned: %s",
			!g->pinned ? "leader" : g->leader ? "members, leader" : "members");
	table_row(stdout, &table,
		  CELLS(CELL_NUMBER(id), leader_of(c, id) ? CELL_NUMBER(leader_of(c, id)) : "none",
			members_text(&g->members, members), CELL_NUMBER(g->epoch),
			CELL_SIZE(census_group_bytes(c, id)), CELL_NUMBER(load_of(c, id)),
			CELL_NUMBER(kv_roster_count_shards(&c->roster, id)),
			note.text[0] ? note.text : NULL));
}

static int list(struct steering *s)
{
	json_t *groups = json_array();

	if (!s->options.json)
		table_head(stdout, &table);
	for (uint32_t id = 0; id < s->census->roster.group_count; id++) {
		if (s->options.json)
			json_array_append_new(groups, group_json(s->census, id));
		else
			print_group(s->census, id);
	}
	return steering_end_list(s, "groups", groups);
}

/* ---- changes ---- */

static int look_leader(struct steering *s, struct msg *text)
{
	uint32_t id = s->request.group, node = s->request.node;

	if (leader_of(s->census, id) == node)
		return CLI_OK;
	if (s->census->roster.groups[id].leader != node)
		return msg_set(text, CLI_FAILED, "another change of group %u came between: see "
			       "`paxfs groups`", id);
	return msg_set(text, STEERING_GO_ON, "group %u waits until node %u %s", id, node,
		       s->census->survey.of[node] ? "has run for 10 s and keeps up" : "answers");
}

static int look_members(struct steering *s, struct msg *text)
{
	uint32_t id = s->request.group;
	const struct kv_roster_group *g = &s->census->roster.groups[id];
	bool arrived = kv_members_same(&g->members, &s->request.members);
	char members[MEMBERS_TEXT_SIZE];

	if (arrived && (g->move == KV_MOVE_STEADY || g->move == KV_MOVE_COPYING))
		return CLI_OK;
	if (!arrived && !kv_members_same(&g->target, &s->request.members))
		return msg_set(text, CLI_FAILED,
			       "the move was undone, and group %u has the members %s: a new member was "
			       "full or silent, or another operator came between; see `paxfs nodes`",
			       id, members_text(&g->members, members));
	msg_set(text, 0, "group %u ", id);
	census_tell_move(s->census, id, text);
	return STEERING_GO_ON;
}

static int warn_of_fewer(const struct steering *s)
{
	const struct kv_roster *r = &s->census->roster;
	const struct kv_steer *q = &s->request;
	const struct kv_members *now = q->group < r->group_count ? &r->groups[q->group].members : NULL;
	char members[MEMBERS_TEXT_SIZE];
	struct msg m;

	if (!now || q->members.count >= now->count)
		return CLI_OK;
	msg_set(&m, 0, "group %u goes from %u copies to %u; `paxfs groups members %u %s` undoes that",
		q->group, now->count, q->members.count, q->group, members_text(now, members));
	return steering_warn(s, &m);
}

static int change(struct steering *s)
{
	const struct kv_steer *q = &s->request;
	bool leads = q->op == KV_STEER_LEAD;
	char nodes[MEMBERS_TEXT_SIZE];
	int rc = leads ? CLI_OK : warn_of_fewer(s);

	if (rc == CLI_OK)
		rc = steering_ask(s);
	if (rc == CLI_OK)
		rc = steering_await(s, leads ? look_leader : look_members);
	if (rc != CLI_OK)
		return rc;
	snprintf(nodes, sizeof(nodes), "%u", q->node);
	return steering_tell(s, group_json(s->census, q->group),
			     "group %u has the %s %s, pinned until `paxfs balance --on`", q->group,
			     leads ? "leader" : "members",
			     leads ? nodes : members_text(&q->members, nodes));
}

/* ---- adding and draining ---- */

static int look_born(struct steering *s, struct msg *text)
{
	for (uint32_t id = s->request.from; id <= s->request.number; id++)
		if (id >= s->census->roster.group_count || !leader_of(s->census, id))
			return msg_set(text, STEERING_GO_ON, "the new group %u has no leader yet", id);
	return CLI_OK;
}

static int add(struct steering *s)
{
	struct kv_steer *q = &s->request;
	struct msg names;
	json_t *groups;
	int rc;

	q->from = s->census->roster.group_count;
	q->number += q->from - 1;
	q->move = env_random(loop_env(s->session->loop)) | 1;
	rc = steering_ask(s);
	if (rc == CLI_OK)
		rc = steering_await(s, look_born);
	if (rc != CLI_OK)
		return rc;
	groups = json_array();
	for (uint32_t id = q->from; id <= q->number; id++)
		json_array_append_new(groups, group_json(s->census, id));
	msg_set(&names, 0, "group%s %u", q->number > q->from ? "s" : "", q->from);
	if (q->number > q->from)
		msg_add(&names, "-%u", q->number);
	return steering_tell(s, json_pack("{s:o}", "groups", groups), "added %s; %s", names.text,
			     s->census->roster.balance
				     ? "the balancer gives each its share of the keys"
				     : "the balancer is off, so use `paxfs shards move`");
}

static int look_empty(struct steering *s, struct msg *text)
{
	const struct kv_roster *r = &s->census->roster;
	uint32_t id = s->request.group;

	if (!r->groups[id].drains)
		return msg_set(text, CLI_FAILED,
			       "somebody has resumed group %u: see `paxfs groups`", id);
	if (kv_roster_count_shards(r, id) == 0 && !kv_roster_move_of(r, id))
		return CLI_OK;
	msg_set(text, 0, "group %u: ", id);
	census_tell_group_shards(s->census, id, text);
	return STEERING_GO_ON;
}

static int drain(struct steering *s)
{
	uint32_t id = s->request.group;
	int rc = steering_ask(s);
	json_t *group;

	if (rc == CLI_OK && s->waits)
		rc = steering_await(s, look_empty);
	if (rc != CLI_OK)
		return rc;
	group = group_json(s->census, id);
	if (!s->request.number)
		return steering_tell(s, group, "group %u takes shards again", id);
	if (kv_roster_count_shards(&s->census->roster, id) == 0)
		return steering_tell(s, group, "group %u is empty until `paxfs groups resume %u`",
				     id, id);
	return steering_tell(s, group,
			     "the shards of group %u move away; --wait shows the progress", id);
}

/* ---- the command line ---- */

static int words_of_add(struct steering *s, int count, char **word)
{
	uint64_t n = 1;

	if (count > 2 || (count == 2 && !cli_parse_u64(word[1], 1, GROUPS_MAX - 1, &n)))
		return cli_usage("groups", "give the number of new groups, 1 to %u: paxfs groups add 2",
				 GROUPS_MAX - 1);
	s->request = (struct kv_steer){.op = KV_STEER_GROUPS, .number = (uint32_t)n};
	s->run = add;
	return STEERING_GO_ON;
}

static int words_of_drain(struct steering *s, int count, char **word)
{
	uint64_t group;

	if (count != 2 || !cli_parse_u64(word[1], 0, UINT32_MAX, &group))
		return cli_usage("groups", "give the id of one group: paxfs groups %s 7", word[0]);
	s->request = (struct kv_steer){.op = KV_STEER_DRAIN_GROUP,
				       .group = (uint32_t)group,
				       .number = parse_is(word[0], "drain")};
	s->run = drain;
	return STEERING_GO_ON;
}

static int words(struct steering *s, int count, char **word)
{
	struct kv_steer *q = &s->request;
	uint64_t group = 0;
	uint32_t ids = 0;
	bool ok = count == 3 && cli_parse_u64(word[1], 0, GROUPS_MAX - 1, &group);

	if (s->waits && (count == 0 || !parse_is(word[0], "drain")))
		return cli_usage("groups", "--wait works only with `drain`");
	if (count > 0 && parse_is(word[0], "add"))
		return words_of_add(s, count, word);
	if (count > 0 && (parse_is(word[0], "drain") || parse_is(word[0], "resume")))
		return words_of_drain(s, count, word);
	s->run = count ? change : list;
	q->group = (uint32_t)group;
	if (count > 0 && parse_is(word[0], "lead")) {
		q->op = KV_STEER_LEAD;
		if (!ok || !steering_parse_ids(word[2], 1, &q->node, &ids))
			return cli_usage("groups", "give a group and a node: paxfs groups lead 7 2");
	} else if (count > 0 && parse_is(word[0], "members")) {
		q->op = KV_STEER_MEMBERS;
		if (!ok ||
		    !steering_parse_ids(word[2], GROUP_REPLICAS_MAX, q->members.ids,
					&q->members.count) ||
		    !kv_members_ok(&q->members))
			return cli_usage("groups", "give a group and 1, 3 or 5 different nodes: paxfs "
					 "groups members 7 1,2,4");
	} else if (count > 0 && parse_is(word[0], "discard")) {
		s->run = groups_discard;
		if (!ok || !steering_parse_ids(word[2], 1, &q->node, &ids))
			return cli_usage("groups", "give a group and a node: paxfs groups discard 7 2");
	} else if (count > 0) {
		return cli_unexpected("groups", word[0]);
	}
	return STEERING_GO_ON;
}

int cmd_groups(int argc, char **argv)
{
	struct steering s = {0};
	const struct cli_option options[] = {
		{"-w, --wait", "show progress until the drained group is empty", .set = &s.waits},
		{"-y, --yes", "do not ask before a copy is deleted", .set = &s.agreed},
		{0}};
	struct cli_line l = {help, options, .client = &s.options, .words_max = INT_MAX,
			     .lists = true};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	return words(&s, l.count, l.words) == STEERING_GO_ON ? steering_run(&s) : CLI_USAGE;
}
