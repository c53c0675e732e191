/* `paxfs nodes`: lists the nodes, and lets them leave. */
#include <stdio.h>

#include "kv/roster/plan/plan.h"
#include "observe/health/census_ready.h"
#include "observe/health/health.h"
#include "tools/commands/commands.h"
#include "tools/commands/deploy/node_data.h"
#include "tools/output/status_text.h"
#include "tools/cli/steering.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs nodes [-o json]\n"
	"       paxfs nodes drain|replace ID|MACHINE [--wait]\n"
	"       paxfs nodes resume|forget ID|MACHINE\n"
	"       paxfs nodes ready ID | --data DIR\n\n"
	"Lists the nodes: state, address, version, replicas, the groups that each leads,\n"
	"stored data (an estimate), used and free disk space, calls a second, how full\n"
	"the disk is, and how much new data the node can take. Exit status 1 if a group\n"
	"lacks a copy. `paxfs node --join` adds a node. MACHINE is an IP address or the\n"
	"name from --machine, and stands for all its nodes.\n\n"
	"  drain    moves all replicas off a running node\n"
	"  replace  gives a dead node up now: other nodes get copies of its groups.\n"
	"           Exit status 1 if some fit nowhere; the others still move\n"
	"  resume   ends a drain or a replacement; the node gets its share again\n"
	"  forget   removes a node that holds nothing from the list, for good\n"
	"  ready    exit status 0 if the node has caught up, so that the next one may\n"
	"           restart; meant as the readiness probe of a container\n\n";

/* ---- the list ---- */

static const char *state_text(const struct census *c, const struct kv_roster_node *n)
{
	if (n->state == KV_NODE_ACTIVE && !c->survey.of[n->id])
		return "silent";
	if (n->state == KV_NODE_ACTIVE && census_share(c, n->id).replicas == 0)
		return "joined";
	return census_state_name(n->state);
}

static json_t *node_json(const struct census *c, const struct kv_roster_node *n)
{
	const struct kv_report *r = c->survey.of[n->id];
	struct census_share s = census_share(c, n->id);
	json_t *o = json_pack("{s:i, s:s, s:b, s:i, s:i, s:I, s:I}", "id", (int)n->id, "state",
			      state_text(c, n), "up", r != NULL, "replicas", (int)s.replicas, "leaders",
			      (int)s.leaders, "bytes", (json_int_t)s.bytes, "load", (json_int_t)s.load);
	struct slice machine = kv_survey_machine(&c->survey, n);
	struct msg why = {""}, name;

	msg_set(&name, 0, "%.*s", (int)machine.len, machine.p);
	json_put_text(o, "address", n->address);
	json_put_text(o, "machine", name.text);
	json_put_text(o, "label", n->label);
	if (r) {
		json_put_text(o, "version", c->nodes[n->id].version);
		json_object_set_new(o, "level", json_integer(r->level));
		json_object_set_new(o, "disk_total_bytes", json_integer((json_int_t)r->disk_total));
		json_object_set_new(o, "disk_used_bytes",
				    json_integer((json_int_t)c->nodes[n->id].disk_used));
		json_object_set_new(o, "disk_free_bytes", json_integer((json_int_t)r->disk_free));
		health_put_space(o, r);
	}
	if (n->state != KV_NODE_GONE)
		census_tell_node(c, n, &why);
	json_put_text(o, "why", why.text);
	return o;
}

static void print_node(const struct census *c, const struct kv_roster_node *n,
		       const struct table *t)
{
	const struct kv_report *r = c->survey.of[n->id];
	struct census_share s = census_share(c, n->id);
	struct msg why = {""};

	table_start(stdout, t,
		    CELLS(CELL_NUMBER(n->id), state_text(c, n), n->address,
			  r ? c->nodes[n->id].version : "-", CELL_NUMBER(s.replicas),
			  CELL_NUMBER(s.leaders), CELL_SIZE(s.bytes),
			  r ? CELL_SIZE(c->nodes[n->id].disk_used) : "-",
			  r ? CELL_SIZE(r->disk_free) : "-", CELL_NUMBER(s.load),
			  r && r->disk_total ? CELL("%u%%", census_full_percent(r)) : "-",
			  r && r->account.known ? CELL_SIZE(census_writable(r)) : "-",
			  n->label[0] ? n->label : NULL));
	if (r && r->machine[0])
		printf(" on %s", r->machine);
	putchar('\n');
	msg_add(&why, "     ");
	census_tell_node(c, n, &why);
	if (why.text[5])
		status_wrapped(stdout, why.text, 5);
}

static int list(struct steering *s)
{
	const struct kv_roster *r = &s->census->roster;
	const struct kv_roster_node *n, *end = r->nodes + r->node_count;
	json_t *nodes = json_array();
	struct table table = TABLE(1, {"node", -4}, {"state", -8}, {"address", 0}, {"version", -9},
				   {"replicas", 8}, {"leads", 5}, {"~data", 6}, {"disk", 6},
				   {"free", 6}, {"load", 5}, {"full", 4}, {"writable", 8}, {"", 0});

	for (n = r->nodes; n < end; n++)
		if (n->state != KV_NODE_GONE)
			table_fit(&table, 2, n->address);
	if (!s->options.json)
		table_head(stdout, &table);
	for (n = r->nodes; n < end; n++) {
		if (n->state == KV_NODE_GONE)
			continue;
		if (s->options.json)
			json_array_append_new(nodes, node_json(s->census, n));
		else
			print_node(s->census, n, &table);
	}
	return steering_end_list(s, "nodes", nodes);
}

/* ---- readiness ---- */

static int tell_readiness(struct steering *s)
{
	uint32_t id = s->request.node;
	struct msg why = {""};
	bool ready = census_is_ready(s->census, id, &why);
	int rc = steering_tell(s, json_pack("{s:i, s:b}", "id", (int)id, "ready", ready),
			       "node %u is %s%s", id, ready ? "ready" : "not ready: ", why.text);

	return ready ? rc : CLI_FAILED;
}

/* With @dir, it needs neither a name server nor a key of the caller. */
static int check_readiness(struct steering *s, const char *dir, int count, char **word)
{
	struct node_data data = {0};
	struct msg m = {""};
	uint32_t ids = 0;
	int rc;

	if (s->waits || count != (dir ? 1 : 2) ||
	    (!dir && !steering_parse_ids(word[1], 1, &s->request.node, &ids)))
		return cli_usage("nodes", "`ready` takes only the id of one node, or --data");
	s->run = tell_readiness;
	if (!dir)
		return steering_run(s);
	if (node_data_read(dir, &data, &m) != 0)
		return cli_error(CLI_FAILED, "found no member of a store: %s", m.text);
	s->request.node = data.id;
	s->options.key_file = data.key_file;
	if (!s->options.endpoints)
		s->options.endpoints = data.address;
	rc = steering_run(s);
	node_data_release(&data);
	return rc;
}

/* ---- changes ---- */

static bool lacks_space(const struct steering *s, struct msg *why)
{
	return s->request.op == KV_STEER_REPLACE &&
	       kv_plan_count_unfit(&s->census->roster, &s->census->survey, s->request.node, why) > 0;
}

/* Once its group has replaced a silent node, nobody knows of that node's kept copy any more. */
static int check_kept_copy(const struct steering *s)
{
	uint32_t id = s->request.node;
	struct msg why;

	if (!steering_has_kept_copy(s->census, id, &why))
		return CLI_OK;
	if (s->request.op == KV_STEER_FORGET && s->census->survey.of[id])
		return cli_error(CLI_FAILED,
				 "%s: first see `paxfs health`, or stop the node and keep its directory",
				 why.text);
	if (s->request.op == KV_STEER_REPLACE)
		cli_error(CLI_OK, "warning: %s: keep that node's directory", why.text);
	return CLI_OK;
}

static int await_change(struct steering *s)
{
	struct msg unfit;

	if (s->waits)
		return steering_await(s, steering_look_empty);
	return lacks_space(s, &unfit) ? steering_await(s, steering_look_fitting) : CLI_OK;
}

static const char *outcome_for_machine(const struct steering *s)
{
	if (s->waits)
		return "hold nothing any more";
	if (s->request.op == KV_STEER_RESUME)
		return "are active";
	if (s->request.op == KV_STEER_FORGET)
		return "are forgotten";
	return "give their replicas away; --wait shows the progress";
}

/* After a disk has died, a machine has old and new nodes. Each change concerns only one kind. */
static bool concerns(const struct steering *s, uint32_t id)
{
	enum kv_node_state state = kv_roster_node(&s->census->roster, id)->state;
	const struct kv_report *report = s->census->survey.of[id];
	bool serves = report && !report->fenced;

	if (s->request.op == KV_STEER_REPLACE)
		return !serves;
	if (s->request.op == KV_STEER_RESUME)
		return serves;
	if (s->request.op == KV_STEER_FORGET)
		return state != KV_NODE_ACTIVE;
	return state == KV_NODE_ACTIVE || state == KV_NODE_DRAINING;
}

static int choose_nodes(const struct steering *s, const char *name, uint32_t ids[NODES_MAX],
			uint32_t *count)
{
	uint32_t all = 0;
	int rc = steering_find_machine(s->census, name, NODES_MAX, ids, &all);

	for (uint32_t i = 0; i < all; i++)
		if (concerns(s, ids[i]))
			ids[(*count)++] = ids[i];
	if (rc != CLI_OK || *count > 0)
		return rc;
	return cli_error(CLI_FAILED, "%s has no node that %s: see `paxfs nodes`", name,
			 s->request.op == KV_STEER_REPLACE  ? "is silent"
			 : s->request.op == KV_STEER_FORGET ? "was drained or replaced"
							    : "runs");
}

/* All nodes begin before the first wait, because a node's replicas would move to its siblings. */
static int change_machine(struct steering *s)
{
	const char *name = s->ctx;
	uint32_t ids[NODES_MAX], count = 0;
	int rc = choose_nodes(s, name, ids, &count);
	json_t *nodes;

	if (rc == CLI_OK && s->request.op == KV_STEER_DRAIN)
		rc = steering_check_other_machines(s->census, ids[0],
						   "drain the nodes by their ids");
	for (uint32_t i = 0; rc == CLI_OK && i < count; i++) {
		s->request.node = ids[i];
		rc = check_kept_copy(s);
		rc = rc == CLI_OK ? steering_ask(s) : rc;
		if (rc != CLI_OK && i > 0)
			cli_error(0, "the nodes before node %u have changed: see `paxfs nodes`",
				  ids[i]);
	}
	for (uint32_t i = 0; rc == CLI_OK && i < count; i++) {
		s->request.node = ids[i];
		rc = await_change(s);
	}
	if (rc != CLI_OK)
		return rc;
	nodes = json_array();
	for (uint32_t i = 0; i < count; i++)
		json_array_append_new(
			nodes, node_json(s->census, kv_roster_node(&s->census->roster, ids[i])));
	return steering_tell(s, json_pack("{s:o}", "nodes", nodes), "%u nodes of %s %s", count,
			     name, outcome_for_machine(s));
}

static int change(struct steering *s)
{
	uint32_t id = s->request.node;
	const struct kv_roster_node *before = kv_roster_node(&s->census->roster, id);
	/* The directory of a node that was given up may hold lost changes, or a successor. */
	bool was_drained = before && before->state == KV_NODE_DRAINING;
	int rc = check_kept_copy(s);
	struct msg unfit;
	json_t *node;

	if (rc == CLI_OK)
		rc = steering_ask(s);
	if (rc == CLI_OK)
		rc = await_change(s);
	if (rc != CLI_OK && !(s->unfit && s->options.json && lacks_space(s, &unfit)))
		return rc;
	node = node_json(s->census, kv_roster_node(&s->census->roster, id));
	if (rc != CLI_OK) { /* the node's state has changed all the same */
		(void)steering_tell(s, node, "%s", unfit.text);
		return rc;
	}
	if (s->waits)
		return steering_tell(s, node, "node %u holds nothing any more: switch it off", id);
	if (s->request.op == KV_STEER_RESUME)
		return steering_tell(s, node, "node %u is active", id);
	if (s->request.op == KV_STEER_FORGET)
		return steering_tell(s, node, "node %u is forgotten%s", id,
				     was_drained ? ": you may delete its directory" : "");
	return steering_tell(s, node,
			     "the replicas of node %u move away; --wait shows the progress", id);
}

static int words(struct steering *s, int count, char **word)
{
	static const struct {
		const char *name;
		enum kv_steer_op op;
	} verbs[] = {{"drain", KV_STEER_DRAIN},
		     {"replace", KV_STEER_REPLACE},
		     {"resume", KV_STEER_RESUME},
		     {"forget", KV_STEER_FORGET}};
	uint32_t ids = 0;

	for (size_t i = 0; count > 0 && !s->changes && i < sizeof(verbs) / sizeof(verbs[0]); i++) {
		s->changes = parse_is(word[0], verbs[i].name);
		s->request.op = verbs[i].op;
	}
	if (count > 0 && !s->changes)
		return cli_unexpected("nodes", word[0]);
	if (s->changes && count == 2 && steering_is_machine(word[1]))
		s->ctx = word[1];
	else if (s->changes &&
		 (count != 2 || !steering_parse_ids(word[1], 1, &s->request.node, &ids)))
		return cli_usage("nodes", "give the id of one node, or a machine: paxfs nodes %s 3",
				 word[0]);
	if (s->waits && s->request.op != KV_STEER_DRAIN && s->request.op != KV_STEER_REPLACE)
		return cli_usage("nodes", "--wait works only with `drain` and `replace`");
	s->run = s->ctx ? change_machine : s->changes ? change : list;
	return STEERING_GO_ON;
}

int cmd_nodes(int argc, char **argv)
{
	struct steering s = {.options.as_node_if_keyless = true};
	const char *dir = NULL;
	const struct cli_option options[] = {
		{"-w, --wait", "show progress until the node holds nothing", .set = &s.waits},
		{"-d, --data DIR", "with `ready`: take id, address and key from DIR", .text = &dir,
		 .offers = "@dirs"},
		{0}};
	struct cli_line l = {help, options, .client = &s.options, .words_max = INT_MAX,
			     .lists = true};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (l.count > 0 && parse_is(l.words[0], "ready"))
		return check_readiness(&s, dir, l.count, l.words);
	if (dir)
		return cli_usage("nodes", "--data works only with `ready`");
	return words(&s, l.count, l.words) == STEERING_GO_ON ? steering_run(&s) : CLI_USAGE;
}
