/* `paxfs upgrade`: which levels the nodes speak, and the step to the newest level and file system. */
#include <stdio.h>

#include "base/err.h"
#include "base/u64.h"
#include "observe/recording/calls.h"
#include "tools/commands/commands.h"
#include "tools/cli/sessions.h"
#include "tools/cli/steering.h"
#include "tools/output/table.h"

#define LOOK_NS (3 * NS_PER_S) /* for the file system's version */

static const char help[] =
	"usage: paxfs upgrade [--check | --finish] [--without ID|MACHINE]\n\n"
	"Shows which version each node and mount runs, and what holds the next level\n"
	"back. Restart the nodes with the new program one by one. Until --finish they may\n"
	"go back to the last release. Only admins see the mounts.\n\n"
	"--finish also gives the file system version 3, which makes writes to new large\n"
	"files faster. If it is interrupted, run it again.\n\n"
	"If the nodes run 0.4.0 or older, begin to check your data before you stop\n"
	"them: see docs/reference/release-notes.md#check-your-data.\n\n";

struct file_system {
	uint32_t version; /* 0: unknown, as on a standby */
	bool is_raised;
};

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

	if (census_level(s->census) >= KV_LEVEL)
		return false;
	for (uint32_t i = 0; i < r->node_count; i++) {
		uint32_t id = r->nodes[i].id;
		const struct kv_report *report = s->census->survey.of[id];
		const char *gap = m->text[0] ? "; " : "";

		if (r->nodes[i].state == KV_NODE_GONE)
			continue;
		if (report && report->level < KV_LEVEL)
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

/* The listing needs no majority, and no role. So a failure only leaves the version unknown. */
static struct file_system look_at_file_system(struct steering *s)
{
	struct cli_session *c = s->session;
	struct kv_client_config cfg = cli_client_config(c);
	struct file_system f = {0};
	struct kv_client *client;
	struct fs_backend b;

	for (uint32_t i = 0; i < s->census->roster.group_count; i++)
		if (!kv_survey_leader(&s->census->survey, &s->census->roster, i))
			return f;
	cfg.timeout_ns = cfg.connect_timeout_ns = u64_min(cfg.timeout_ns, LOOK_NS);
	cfg.outwaits_claims = false;
	if (kv_client_open(&cfg, &client, NULL) != 0)
		return f;
	fs_backend_kv(&b, client, cfg.env, cfg.fibers);
	(void)fs_read_upgrade(&b, &f.version, &f.is_raised, NULL);
	kv_client_close(client);
	return f;
}

/* ---- finishing ---- */

static int raise_level(struct steering *s, uint32_t level)
{
	int rc;

	s->request.number = level;
	rc = steering_ask(s);
	if (rc == CLI_OK && (census_refresh(s->census) != 0 || census_level(s->census) < level))
		return cli_error(CLI_FAILED, "not all groups confirm level %u: see `paxfs upgrade`, and "
				 "run this command again", level);
	return rc;
}

/* A standby takes its source's version, and a blank store has none. */
static int raise_file_system(struct cli_session *c, struct file_system *f, struct msg *m)
{
	int err;

	fs_backend_kv(&c->backend, c->client, loop_env(c->loop), loop_fibers(c->loop));
	err = fs_raise_version(&c->backend, m);
	if (!err)
		err = fs_raise_both(&c->backend, m);
	if (!err)
		*f = (struct file_system){FS_VERSION_NEAR, true};
	return err == ERR_READ_ONLY || err == ERR_NOT_READY ? 0 : err;
}

/* The newest level comes last, because `health` knows only the level. A file system that cannot
 * rise does not hold that level back. */
static int finish(struct steering *s, struct file_system *f)
{
	struct cli_session *c = s->session;
	int err, rc = cli_connect(c, CLI_ADMIN);
	struct msg m = {""};

	if (rc == CLI_OK && c->role < KV_ROLE_ADMIN)
		rc = cli_lacks_role(c, "admin");
	if (rc == CLI_OK && census_level(s->census) < KV_LEVEL_NEAR_STRIPES)
		rc = raise_level(s, KV_LEVEL_NEAR_STRIPES);
	if (rc != CLI_OK)
		return rc;
	err = raise_file_system(c, f, &m);
	if (err && err != ERR_RANGE && err != ERR_NOSPACE)
		return cli_failure(c, err, &m);
	rc = raise_level(s, KV_LEVEL);
	if (rc == CLI_OK && err)
		return cli_error(CLI_FAILED, "level %u is in force, but %s", KV_LEVEL, m.text);
	return rc;
}

/* ---- the command ---- */

static void tell_state(const struct steering *s, struct file_system f, bool ready, struct msg *m)
{
	const struct census *c = s->census;
	uint32_t level = census_level(c);
	bool is_due = f.version && !f.is_raised;

	if (level < KV_LEVEL) {
		if (ready)
			msg_add(m, "`paxfs upgrade --finish` %s level %u%s, for good",
				kv_survey_target(&c->survey, &c->roster) == level
					? "goes to"
					: "has begun: run it again for",
				KV_LEVEL, is_due ? " and version 3 of the file system" : "");
		msg_add(m, ". Level %u enables " CENSUS_NEWEST_FEATURES, KV_LEVEL);
		return;
	}
	if (is_due)
		msg_add(m, "the upgrade is unfinished: `paxfs upgrade --finish` gives the file system "
			   "version 3");
	else if (!s->changes) /* nodes of this level may still run an older version */
		msg_add(m, "there is no newer level");
	else
		msg_add(m, "the upgrade is finished%s",
			f.version ? ", and the file system has version 3" : "");
	for (uint32_t id = 1; id < NODES_MAX; id++)
		if (census_is_cut_off(c, id))
			msg_add(m, "; node %u runs an older paxfs: restart it with this one", id);
}

static int run(struct steering *s)
{
	struct msg m = {""};
	bool ready = !find_obstacles(s, &m), prints = !s->options.json && !s->changes;
	struct file_system f = {0};
	int rc = CLI_OK;
	uint32_t level;
	json_t *nodes;

	if (s->changes)
		rc = ready ? finish(s, &f) : cli_error(CLI_FAILED, "%s", m.text);
	else
		f = look_at_file_system(s);
	if (rc != CLI_OK)
		return rc;
	level = census_level(s->census);
	tell_state(s, f, ready, &m);
	nodes = list_nodes(s->census, prints);
	/* `older_clients` is a released field. The nodes refuse such clients, so it is empty. */
	rc = steering_tell(s,
			   json_pack("{s:i, s:i, s:o?, s:b, s:[], s:o, s:o?}", "level", (int)level,
				     "newest_level", (int)u64_max(level, KV_LEVEL), "file_system",
				     f.version ? json_integer(f.version) : NULL, "ready", ready,
				     "older_clients", "nodes", nodes, "mounts", list_mounts(s, prints)),
			   "level %u is in force; %s", level, m.text);
	return s->looks && !ready ? CLI_FAILED : rc;
}

static int take_without(const char *command, const char *value, void *to)
{
	struct steering *s = to;
	struct kv_steer *q = &s->request;
	const char **machine = s->ctx;

	if (!*machine && steering_is_machine(value))
		*machine = value;
	else if (!steering_parse_ids(value, KV_WITHOUT_MAX, q->without, &q->without_count))
		return cli_bad_list(command, "--without", value, "node ids");
	return CLI_OK;
}

static int run_without_machine(struct steering *s)
{
	const char *const *machine = s->ctx;
	struct kv_steer *q = &s->request;

	if (*machine && steering_find_machine(s->census, *machine, KV_WITHOUT_MAX, q->without,
					      &q->without_count) != CLI_OK)
		return CLI_FAILED;
	return run(s);
}

int cmd_upgrade(int argc, char **argv)
{
	const char *machine = NULL;
	struct steering s = {
		.run = run_without_machine, .request = {.op = KV_STEER_FINISH}, .ctx = &machine};
	bool file_system = false;
	const struct cli_option options[] = {
		{"--check", "exit with status 1 if a node holds the next level back",
		 .set = &s.looks},
		{"--finish",
		 "put the new level in force. Then the store has all\n"
		 "features, and older programs refuse its directories",
		 .set = &s.changes},
		{"--file-system", "another name for --finish; --check overrides it",
		 .set = &file_system},
		{"--without ID", "skip this dead node; several: 2,5; all of a machine: 10.0.0.2",
		 .take = take_without, .to = &s},
		{0}};
	struct cli_line l = {help, options, .client = &s.options, .words_max = INT_MAX};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (s.looks && s.changes)
		return cli_usage("upgrade", "give either --check or --finish");
	s.changes |= file_system && !s.looks;
	return l.count ? cli_unexpected("upgrade", l.words[0]) : steering_run(&s);
}
