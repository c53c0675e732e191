/* `paxfs status`: what an operator wants to see at a glance, and why something is not well. */
#include <jansson.h>
#include <stdio.h>

#include "base/err.h"
#include "observe/health/health.h"
#include "tools/ask/checkup.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/output/status_json.h"
#include "tools/output/status_text.h"
#include "tools/output/table.h"

#define LOOK_NS (100 * NS_PER_MS)

static const char help[] =
	"usage: paxfs status [--endpoints A,B,C] [-o json]\n\n"
	"Shows the nodes, and for each group its leader, members and estimated size, and\n"
	"replicas that lag behind, with the reason. Exit status 1 if a node does not\n"
	"answer, or a group lacks a copy or a leader that serves. A member is no copy\n"
	"while it must fetch a patch or the whole group, or has no contact with its\n"
	"leader. The last line then estimates the bytes and the time that remain.\n\n";

/* The widest of any node. */
static enum kv_door door_of(const struct reach *r, enum kv_door door)
{
	for (const struct reach_node *n = r->nodes; n < r->nodes + r->count; n++)
		if (!n->err && n->status.door < door)
			door = n->status.door;
	return door;
}

static void print_access(const struct reach *r, enum kv_door door)
{
	const char *lead = "; refused:";
	struct msg m;

	msg_set(&m, 0, "access: %s", kv_door_name(door));
	for (enum kv_refusal why = 0; why < KV_REFUSALS; why++) {
		unsigned long long sum = 0;

		for (uint32_t i = 0; i < r->count; i++)
			sum += r->nodes[i].err ? 0 : r->nodes[i].status.refused[why];
		if (sum == 0)
			continue;
		msg_add(&m, "%s %s=%llu", lead, kv_refusal_name(why), sum);
		lead = "";
	}
	if (door != KV_DOOR_OPEN || !lead[0])
		status_paragraph(stdout, m.text);
}

static uint64_t figure(const json_t *node, const char *disk, const char *field)
{
	const json_t *figures = json_object_get(json_object_get(node, "disks"), disk);

	return (uint64_t)json_integer_value(json_object_get(figures, field));
}

static void print_disks(const json_t *nodes)
{
	static const struct table t =
		TABLE(1, {"disks of", -9}, {"--data", 8}, {"free", 7}, {"stall s", 7},
		      {"--blocks", 10}, {"free", 7}, {"stall s", 7});
	bool any = false;

	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const json_t *n = json_array_get(nodes, i);

		if (!json_object_get(n, "disks"))
			continue;
		if (!any) {
			putchar('\n');
			table_head(stdout, &t);
		}
		any = true;
		table_row(stdout, &t,
			  CELLS(CELL("node %lld", json_integer_value(json_object_get(n, "id"))),
				CELL_SIZE(figure(n, "data", "total_bytes")),
				CELL_SIZE(figure(n, "data", "free_bytes")),
				CELL_NUMBER(figure(n, "data", "stall_seconds")),
				CELL_SIZE(figure(n, "blocks", "total_bytes")),
				CELL_SIZE(figure(n, "blocks", "free_bytes")),
				CELL_NUMBER(figure(n, "blocks", "stall_seconds"))));
	}
}

static void add_disks(const struct reach_way *way, struct reach *r, json_t *nodes)
{
	struct kv_answers a = {0};
	json_t *vitals = json_array();

	(void)checkup_ask_vitals(way, r, 1, &a);
	for (uint32_t i = 0; i < a.count; i++)
		(void)health_take_vitals(vitals, a.of[i].err, a.of[i].e.body);
	kv_answers_release(&a);
	health_put_disks(nodes, vitals);
	json_decref(vitals);
}

/* Right after a start or an election, a member's first answer may still be on its way. */
static void await_contact(struct census *c)
{
	struct env *env = fiber_env();
	uint64_t until_ns = env_mono_ns(env) + c->way.wait_ns;
	struct msg m = {""};

	while (!census_lacks_copies(c, &m) && census_lacks_contact(c, &m))
		if (env_mono_ns(env) >= until_ns || fiber_sleep(LOOK_NS) != 0 ||
		    census_refresh(c) != 0)
			return;
}

static int run(struct cli_session *s, void *ctx)
{
	struct reach_way way = cli_way(s);
	struct msg m = {""}, copies = {""}, upgrade = {""}, left = {""};
	struct census_backlog backlog = {0};
	bool lacks = true;
	enum kv_door door;
	struct census *c;
	struct reach r;
	json_t *root;
	int err = reach_ask(&way, &r, &m), rc = CLI_OK;

	(void)ctx;
	if (err)
		return cli_reach_error(s, err, &m);
	if (census_of_reach(&way, &r, &c) == 0) {
		await_contact(c);
		lacks = census_lacks_copies(c, &copies) || census_lacks_contact(c, &copies);
		(void)census_lacks_members(c, &copies);
		census_tell_upgrade(c, &upgrade);
		backlog = census_backlog(c, 0);
		census_free(c);
	} else if (reach_judge(&r, &m) == 0) {
		msg_add(&copies, "no node reports its copies: ask again");
	}
	door = door_of(&r, s->keyring->trust.who.door);
	if (door == KV_DOOR_OPEN && !s->options->json)
		cli_error(0, KEYRING_OPEN_STORE);
	root = status_json(&r, door, copies.text);
	add_disks(&way, &r, json_object_get(root, "nodes"));
	if (s->options->json) {
		json_object_set_new(root, "backlog", health_backlog_json(backlog));
		if (upgrade.text[0])
			json_put_text(root, "upgrade", upgrade.text);
		rc = json_print(root, JSON_INDENT(2));
	} else {
		status_text(stdout, &r);
		print_disks(json_object_get(root, "nodes"));
		json_decref(root);
		print_access(&r, door);
		status_paragraph(stdout, upgrade.text);
		status_paragraph(stdout, copies.text);
		census_tell_backlog(backlog, &left);
		status_paragraph(stdout, left.text);
	}
	if (reach_judge(&r, &m) != 0 || lacks)
		rc = CLI_FAILED;
	for (uint32_t i = 0; i < r.count; i++)
		rc = r.nodes[i].err ? CLI_FAILED : rc;
	reach_release(&r);
	return rc;
}

int cmd_status(int argc, char **argv)
{
	struct cli_client_options o = {.as_node_if_keyless = true};
	struct cli_line l = {help, .client = &o};

	return cli_parse(&l, argc, argv) ? cli_run(&o, CLI_NO_CLIENT, run, NULL) : l.status;
}
