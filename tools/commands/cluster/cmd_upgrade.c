/* `paxfs upgrade`: which levels the nodes speak, and the step to the next one. */
#include <stdio.h>

#include "base/err.h"
#include "base/u64.h"
#include "observe/recording/calls.h"
#include "tools/commands/cluster/upgrade_fs.h"
#include "tools/commands/commands.h"
#include "tools/cli/sessions.h"
#include "tools/cli/steering.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs upgrade [--check | --finish] [--without ID]\n"
	"       paxfs upgrade --file-system [--check] [--without ID]\n\n"
	"Shows which version each node and mount runs, and what holds the next level\n"
	"back. Restart the nodes with the new program one by one. Until --finish they may\n"
	"go back. Only admins see the mounts.\n\n"
	"After --finish, --file-system makes writes to new large files faster. It waits\n"
	"until no mount or command of 0.6 or older is left, and refuses those for good.\n"
	"Then run --finish again, for the levels above 8.\n\n"
	"If the store is below level 5:\n"
	"Check your data BEFORE --finish. Up to 0.4.0, a damaged disk could leave copies\n"
	"that lack records. Until the store has compared the copies, a move or a catch-up\n"
	"can replace a whole copy by a short one. So keep this order:\n"
	"  1. Restart the nodes with the new program and --scrub-interval 0.\n"
	"  2. Check each copy: see docs/reference/release-notes.md#check-your-data.\n"
	"  3. Remove that option, and run --finish.\n\n";

static bool is_passed_over(const struct kv_steer *q, uint32_t id)
{
	for (uint32_t i = 0; i < q->without_count; i++)
		if (q->without[i] == id)
			return true;
	return false;
}

static bool find_obstacles(const struct steering *s, struct msg *m)
{
	const struct kv_roster *r = &s->census->roster;

	if (census_level(s->census) >= s->request.number)
		return false;
	for (uint32_t i = 0; i < r->node_count; i++) {
		uint32_t id = r->nodes[i].id;
		const struct kv_report *report = s->census->survey.of[id];
		const char *gap = m->text[0] ? "; " : "";

		if (r->nodes[i].state == KV_NODE_GONE)
			continue;
		if (report && report->level < s->request.number)
			msg_add(m, "%snode %u runs an older paxfs: restart it with this one", gap, id);
		else if (!report && !is_passed_over(&s->request, id))
			msg_add(m, "%snode %u does not answer: start it, or add --without %u", gap, id,
				id);
	}
	return m->text[0] != '\0';
}

static json_t *list_nodes(const struct census *c, bool prints)
{
	static const struct table table =
		TABLE(1, {"node", -4}, {"version", -9}, {"level", 5}, {"address", 0}, {"", 0});
	json_t *nodes = json_array();

	if (prints)
		table_head(stdout, &table);
	for (uint32_t i = 0; i < c->roster.node_count; i++) {
		const struct kv_roster_node *n = &c->roster.nodes[i];
		const struct census_node *x = &c->nodes[n->id];
		json_t *o;

		if (n->state == KV_NODE_GONE)
			continue;
		o = json_pack("{s:i, s:b, s:i}", "id", (int)n->id, "up", x->report.level > 0, "level",
			      (int)x->report.level);
		json_put_text(o, "version", x->version);
		json_put_text(o, "address", n->address);
		json_array_append_new(nodes, o);
		if (prints && x->report.level)
			table_row(stdout, &table,
				  CELLS(CELL_NUMBER(n->id), x->version,
					CELL_NUMBER(x->report.level), n->address));
		else if (prints)
			table_row(stdout, &table,
				  CELLS(CELL_NUMBER(n->id), "-", "-", CELL("%s:", n->address),
					x->why));
	}
	return nodes;
}

/* NULL: the mounts are unknown. */
static json_t *list_mounts(const struct steering *s, bool prints)
{
	static const struct table table = TABLE(1, {"version", -9}, {"mount", 0}, {"", 0});
	json_t *reports, *report, *mounts;
	struct kv_layout layout;
	size_t i;

	if (s->changes || reach_layout(&s->census->way, &layout, NULL) != 0)
		return NULL;
	reports = sessions_ask_mounts(s->session, &layout);
	kv_layout_release(&layout);
	mounts = reports ? json_array() : NULL;
	if (prints && json_array_size(reports) > 0)
		table_head(stdout, &table);
	json_array_foreach(reports, i, report) {
		const char *name = calls_text(report, "mount");
		const char *version = calls_text(report, "version");
		bool silent = calls_flag(report, "silent");

		json_array_append_new(mounts, json_pack("{s:s, s:s, s:b}", "name", name, "version",
							version, "silent", silent));
		if (prints)
			table_row(stdout, &table, CELLS(version, name, silent ? "(silent)" : NULL));
	}
	json_decref(reports);
	return mounts;
}

static int finish(struct steering *s)
{
	int rc = steering_ask(s);

	if (rc != CLI_OK)
		return rc;
	/* An older controller grants the request, and stays at its own level. */
	if (census_refresh(s->census) != 0 || census_level(s->census) < s->request.number)
		return cli_error(CLI_FAILED, "not all groups confirm level %u: see `paxfs upgrade`, and "
				 "run this command again", s->request.number);
	return CLI_OK;
}

static int run_file_system(struct steering *s)
{
	struct msg m = {""};

	s->request.number = KV_LEVEL_NEAR_STRIPES;
	if (census_level(s->census) < KV_LEVEL_FINISHED)
		return cli_error(CLI_FAILED, "%s", err_text(ERR_LEVEL));
	return find_obstacles(s, &m) ? cli_error(CLI_FAILED, "%s", m.text) : upgrade_fs(s, finish);
}

static int run(struct steering *s)
{
	const struct census *c = s->census;
	struct msg m = {""};
	uint32_t level, goal = kv_level_to_finish(census_level(c));
	bool ready, prints = !s->options.json && !s->changes;
	int rc = CLI_OK;
	json_t *nodes;

	s->request.number = goal;
	ready = !find_obstacles(s, &m);
	if (s->changes)
		rc = ready ? finish(s) : cli_error(CLI_FAILED, "%s", m.text);
	if (rc != CLI_OK)
		return rc;
	level = census_level(c);
	if (level >= goal) /* nodes of this level may still run an older version */
		msg_add(&m, s->changes || level < KV_LEVEL ? "the upgrade is finished"
							   : "there is no newer level");
	else if (ready)
		msg_add(&m, "`paxfs upgrade --finish` %s level %u, for good",
			kv_survey_target(&c->survey, &c->roster) == level
				? "goes to"
				: "has begun: run it again for",
			goal);
	for (uint32_t id = 1; level >= goal && id < NODES_MAX; id++)
		if (census_is_cut_off(c, id))
			msg_add(&m, "; node %u runs an older paxfs: restart it with this one", id);
	if (level == KV_LEVEL_FINISHED)
		msg_add(&m, ". `paxfs upgrade --file-system` makes new large files faster, opens the "
			    "way to level %u, and refuses clients of 0.6 or older", KV_LEVEL);
	if (level < goal)
		msg_add(&m, ". Level %u enables %s", goal, kv_features_above(level, &(struct msg){0}));
	if (!kv_has(level, KV_FEATURE_TALLY_VOTES))
		msg_add(&m, ". Check your data first: see `paxfs upgrade --help`");
	nodes = list_nodes(c, prints);
	rc = steering_tell(s,
			   json_pack("{s:i, s:i, s:b, s:o, s:o?}", "level", (int)level,
				     "newest_level", (int)u64_max(level, goal), "ready",
				     ready, "nodes", nodes, "mounts", list_mounts(s, prints)),
			   "level %u is in force; %s", level, m.text);
	return s->looks && !ready ? CLI_FAILED : rc;
}

static int take_without(const char *command, const char *value, void *to)
{
	struct kv_steer *q = to;

	if (!steering_parse_ids(value, KV_WITHOUT_MAX, q->without, &q->without_count))
		return cli_bad_list(command, "--without", value, "node ids");
	return CLI_OK;
}

int cmd_upgrade(int argc, char **argv)
{
	struct steering s = {.run = run, .request = {.op = KV_STEER_FINISH}};
	bool file_system = false;
	const struct cli_option options[] = {
		{"--check",
		 "exit with status 1 if a node holds the next level back;\n"
		 "with --file-system, also if a client does",
		 .set = &s.looks},
		{"--finish",
		 "put the new level in force. Then the store has all\n"
		 "features, and older programs refuse its directories",
		 .set = &s.changes},
		{"--file-system", "give the file system version 3, and the store level 8",
		 .set = &file_system},
		{"--without ID", "skip this dead node; or several: 2,5", .take = take_without,
		 .to = &s.request},
		{0}};
	struct cli_line l = {help, options, .client = &s.options, .words_max = INT_MAX};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (s.looks && s.changes)
		return cli_usage("upgrade", "give either --check or --finish");
	if (file_system && s.changes)
		return cli_usage("upgrade", "run --finish first, and then --file-system");
	if (file_system)
		s.run = run_file_system;
	return l.count ? cli_unexpected("upgrade", l.words[0]) : steering_run(&s);
}
