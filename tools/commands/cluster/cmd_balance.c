/* `paxfs balance`: the planner's next steps, and its two settings. */
#include <stdio.h>

#include "kv/roster/plan/plan.h"
#include "tools/commands/commands.h"
#include "tools/output/status_text.h"
#include "tools/cli/steering.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs balance [--off | --on | --replicas N] [--dry-run | --wait]\n\n"
	"The store spreads leaders and replicas over its nodes, and shards over its\n"
	"groups. This command shows what it will split, merge or move, and why.\n\n";

struct listing {
	bool prints;
	json_t *steps;
	uint64_t bytes;
	json_t *shard_steps; /* and births of groups */
	uint64_t shard_bytes;
};

static void print_step(const struct listing *l, const struct kv_step *step, const char *kind,
		       const char *what, bool copies)
{
	static const struct table table = TABLE(1, {"group", -5}, {"change", -7},
						{"from      to", -19}, {"copy", 6}, {"why", 0});

	if (!l->prints)
		return;
	if (json_array_size(l->steps) + json_array_size(l->shard_steps) == 0)
		table_head(stdout, &table);
	table_row(stdout, &table,
		  CELLS(CELL_NUMBER(step->group), kind, what, copies ? CELL_SIZE(step->bytes) : "-",
			step->why));
}

static void add_shard_step(struct listing *l, const struct kv_step *step)
{
	static const char *const kinds[] = {[KV_STEP_SPLIT] = "split",
					    [KV_STEP_MERGE] = "merge",
					    [KV_STEP_MOVE] = "move",
					    [KV_STEP_GROUP] = "add"};
	json_t *o = json_pack("{s:s, s:i, s:I}", "kind", kinds[step->kind], "group", (int)step->group,
			      "bytes", (json_int_t)step->bytes);
	char members[MEMBERS_TEXT_SIZE];
	struct msg what;

	if (step->kind == KV_STEP_GROUP) {
		json_object_set_new(o, "members", steering_members_json(&step->members));
		msg_set(&what, 0, "group on %s", members_text(&step->members, members));
	} else if (step->kind == KV_STEP_MOVE) {
		json_object_set_new(o, "target", json_integer(step->target));
		msg_set(&what, 0, "%04x to group %u", step->from, step->target);
	} else {
		json_object_set_new(o, "place", json_sprintf("%04x", step->place));
		msg_set(&what, 0, "%04x %s %04x", step->from, step->kind == KV_STEP_SPLIT ? "at" : "and",
			step->place);
	}
	if (step->kind != KV_STEP_GROUP)
		json_object_set_new(o, "shard", json_sprintf("%04x", step->from));
	json_put_text(o, "why", step->why);
	print_step(l, step, kinds[step->kind], what.text, step->kind == KV_STEP_MOVE);
	json_array_append_new(l->shard_steps, o);
	l->shard_bytes += step->bytes;
}

static void add_group_step(struct listing *l, const struct kv_step *step,
			   const struct kv_members *before, uint32_t leader_before)
{
	const struct kv_members leader = {1, {leader_before}}, heir = {1, {step->leader}};
	bool leads = step->kind == KV_STEP_LEAD;
	const struct kv_members *from = leads ? &leader : before, *to = leads ? &heir : &step->members;
	const char *kind = leads ? "leader" : "members";
	char from_text[MEMBERS_TEXT_SIZE], to_text[MEMBERS_TEXT_SIZE];
	json_t *o = json_pack("{s:i, s:s, s:o, s:o, s:I}", "group", (int)step->group, "kind", kind,
			      "from", steering_members_json(from), "to", steering_members_json(to),
			      "bytes", (json_int_t)step->bytes);
	struct msg what;

	msg_set(&what, 0, "%-9s %s", members_text(from, from_text), members_text(to, to_text));
	print_step(l, step, kind, what.text, !leads);
	json_put_text(o, "why", step->why);
	json_array_append_new(l->steps, o);
	l->bytes += step->bytes;
}

static void add_step(void *ctx, const struct kv_step *step, const struct kv_members *before,
		     uint32_t leader_before)
{
	if (step->kind == KV_STEP_LEAD || step->kind == KV_STEP_MEMBERS)
		add_group_step(ctx, step, before, leader_before);
	else
		add_shard_step(ctx, step);
}

/* What keeps the store from the balance that one would expect. */
static void tell_limits(const struct census *c, struct msg *m)
{
	const struct kv_roster *r = &c->roster;
	uint32_t pinned = 0, active = 0;

	for (uint32_t i = 0; i < r->group_count; i++)
		pinned += r->groups[i].pinned || r->groups[i].leader;
	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		active += n->state == KV_NODE_ACTIVE;
		if (n->state == KV_NODE_ACTIVE && !c->survey.of[n->id])
			msg_add(m, "; node %u does not answer", n->id);
	}
	if (!r->balance)
		msg_add(m, "; the balancer is off, except for repairs");
	if (pinned)
		msg_add(m, "; %u group%s pinned until --on", pinned, pinned == 1 ? " is" : "s are");
	if (active < r->replicas)
		msg_add(m, "; %u copies need %u nodes: add %u", r->replicas, r->replicas,
			r->replicas - active);
}

static int show(const struct steering *s)
{
	const struct kv_roster *r = &s->census->roster;
	struct listing l = {
		.prints = !s->options.json, .steps = json_array(), .shard_steps = json_array()};
	struct msg m = {"nothing to move"};
	size_t steps;
	int moving = 0;
	char size[16];

	kv_plan_all(r, &s->census->survey, add_step, &l);
	for (uint32_t i = 0; i < r->group_count; i++)
		moving += r->groups[i].move != KV_MOVE_STEADY;
	steps = json_array_size(l.steps) + json_array_size(l.shard_steps);
	status_size(size, l.bytes + l.shard_bytes);
	if (r->move_count)
		msg_set(&m, 0, "nothing more planned");
	if (steps || moving)
		msg_set(&m, 0, "%zu step%s planned, %s to copy", steps, steps == 1 ? "" : "s", size);
	if (moving)
		msg_add(&m, "; %d under way (`paxfs groups`)", moving);
	if (r->move_count)
		msg_add(&m, "; %u shard%s under way (`paxfs shards`)", r->move_count,
			r->move_count == 1 ? "" : "s");
	tell_limits(s->census, &m);
	return steering_tell(s,
			     json_pack("{s:b, s:i, s:i, s:I, s:o, s:i, s:I, s:o}", "on", r->balance,
				       "replicas", (int)r->replicas, "moving", moving, "bytes",
				       (json_int_t)l.bytes, "steps", l.steps, "shards_moving",
				       (int)r->move_count, "shard_bytes", (json_int_t)l.shard_bytes,
				       "shard_steps", l.shard_steps),
			     "%s", m.text);
}

static int look_rest(struct steering *s, struct msg *text)
{
	return census_at_rest(s->census, true, text) ? CLI_OK : STEERING_GO_ON;
}

/* --replicas changes the groups that are not pinned, and --on those that are. */
static int warn_of_fewer(const struct steering *s)
{
	const struct kv_roster *r = &s->census->roster;
	bool unpins = s->request.op == KV_STEER_BALANCE;
	uint32_t wanted = unpins ? r->replicas : s->request.number, most = 0;
	struct msg m;

	for (uint32_t i = 0; i < r->group_count; i++)
		if (r->groups[i].pinned == unpins && r->groups[i].members.count > most)
			most = r->groups[i].members.count;
	if (most <= wanted || s->request.number == 0)
		return CLI_OK;
	msg_set(&m, 0, "%sgroups go from %u copies to %u; `paxfs balance --replicas %u` restores them",
		unpins ? "pinned " : "", most, wanted, most);
	return steering_warn(s, &m);
}

static int run(struct steering *s)
{
	struct msg m = {""};
	int rc = CLI_OK;

	if (s->changes && !s->looks)
		rc = warn_of_fewer(s) == CLI_OK ? steering_ask(s) : CLI_FAILED;
	else if (s->changes && kv_steer_apply(&s->census->roster, &s->census->survey, &s->request, &m))
		rc = cli_error(CLI_FAILED, "%s", m.text);
	if (rc == CLI_OK && s->waits)
		rc = steering_await(s, look_rest);
	return rc == CLI_OK ? show(s) : rc;
}

/* Only --replicas has a value. */
static int take_change(const char *command, const char *value, void *to)
{
	struct steering *s = to;
	uint64_t n = 0;

	if (s->changes)
		return cli_usage(command, "give only one of --off, --on and --replicas");
	if (value && (!cli_parse_u64(value, 1, GROUP_REPLICAS_MAX, &n) || n % 2 == 0))
		return cli_usage(command, "--replicas must be 1, 3 or 5, not \"%s\"", value);
	s->changes = true;
	s->request.op = value ? KV_STEER_REPLICAS : KV_STEER_BALANCE;
	s->request.number = (uint32_t)n;
	return CLI_OK;
}

int cmd_balance(int argc, char **argv)
{
	struct steering s = {.run = run};
	bool on = false;
	const struct cli_option options[] = {
		{"--off", "move only what a drain or a repair needs", .take = take_change,
		 .to = &s},
		{"--on", "balance again, also what `paxfs groups` has pinned", .set = &on,
		 .take = take_change, .to = &s},
		{"-r, --replicas N", "keep 1, 3 or 5 copies of each group", .take = take_change,
		 .to = &s, .offers = "1 3 5"},
		{"-n, --dry-run", "change nothing: show what would move", .set = &s.looks},
		{"-y, --yes", "do not ask before a group gets fewer copies", .set = &s.agreed},
		{"-w, --wait", "show progress until nothing is left to move", .set = &s.waits},
		{0}};
	struct cli_line l = {help, options, .client = &s.options, .words_max = INT_MAX};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (on)
		s.request.number = 1;
	if (s.looks && s.waits)
		return cli_usage("balance", "give either --dry-run or --wait");
	return l.count ? cli_unexpected("balance", l.words[0]) : steering_run(&s);
}
