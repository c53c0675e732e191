/* `paxfs local`: a whole store on this machine, started and stopped with one command. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/mem.h"
#include "observe/recording/calls.h"
#include "tools/cli/caller.h"
#include "tools/commands/commands.h"
#include "tools/local/local.h"
#include "tools/local/local_metrics.h"
#include "tools/local/process.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs local up     [--nodes N] [--groups G] [--data DIR] [--mount MNT]\n"
	"                          [--mount-options O] [--try-mount] [--standby]\n"
	"       paxfs local down   [--data DIR] [--force]\n"
	"       paxfs local grow   [--data DIR] [--nodes N]\n"
	"       paxfs local status [--data DIR] [-o json]\n"
	"       paxfs local chown  [--data DIR]\n\n"
	"Runs a store on this machine.\n\n"
	"  up      starts the store. The first run creates it. With one node and a\n"
	"          mount, a single process runs both.\n"
	"  grow    adds nodes until there are 3, or N, and waits until they have their\n"
	"          share. The mount stays.\n"
	"  down    unmounts the store and stops its processes. The data stays. If\n"
	"          programs use the mount, the command names them and asks whether to go\n"
	"          on; without a terminal it gives them 10 seconds to finish.\n"
	"  status  lists the store's processes; in JSON also where they serve metrics.\n"
	"  chown   makes the store's top directory yours. In stores made by version 0.1.0\n"
	"          it belongs to root.\n\n";

static json_t *process_json(const struct local_store *s, uint32_t id, const char *address,
			    uint16_t port)
{
	char *pid = local_store_pid_path(s, id), *dir = local_store_node_dir(s, id);
	char *log = local_store_log_path(s, id);
	pid_t p = process_running(pid);
	json_t *o = json_object();

	json_object_set_new(o, "kind",
			    json_string(id == 0			       ? "mount"
					: id == local_store_mounter(s) ? "node+mount"
								       : "node"));
	json_object_set_new(o, "id", id ? json_integer(id) : json_null());
	json_object_set_new(o, "pid", p ? json_integer(p) : json_null());
	json_object_set_new(o, "frozen", json_boolean(p && process_frozen(p)));
	json_object_set_new(o, "address", json_string(address));
	json_object_set_new(o, "data", json_string(id ? dir : s->mount));
	json_object_set_new(o, "log", json_string(log));
	json_object_set_new(o, "metrics", port ? json_sprintf(LOCAL_METRICS, port) : json_null());
	mem_free(pid);
	mem_free(dir);
	mem_free(log);
	return o;
}

static json_t *all_json(const struct local_store *s)
{
	json_t *list = json_array();

	for (const struct local_node *n = s->nodes; n < s->nodes + s->node_count; n++)
		json_array_append_new(list, process_json(s, n->id, n->address, n->metrics_port));
	if (s->mount && !local_store_embedded(s)) {
		char *endpoints = local_store_endpoints(s);

		json_array_append_new(list, process_json(s, 0, endpoints, s->mount_metrics_port));
		mem_free(endpoints);
	}
	return list;
}

static void advise_up(const struct local_store *s, const json_t *list)
{
	char *command = caller_command(), *data = caller_quoted(s->data);

	fflush(stdout);
	for (size_t i = 0; i < json_array_size(list); i++)
		if (json_is_true(json_object_get(json_array_get(list, i), "frozen")))
			cli_error(0, "process %lld is frozen by a signal",
				  json_integer_value(
					  json_object_get(json_array_get(list, i), "pid")));
	cli_error(0, "not all processes run: use `%s%s local up --data %s`", caller_sudo(), command,
		  data);
	mem_free(command);
	mem_free(data);
}

static int status(const struct local_args *a)
{
	static const struct table table =
		TABLE(1, {"kind", -10}, {"id", 4}, {"pid", 8}, {" address", -24}, {"data", 0});
	struct local_store s;
	struct msg m = {""};
	json_t *list, *o;
	size_t i;
	int err = local_store_load(&s, a->data, &m), rc = CLI_OK;

	if (err)
		return cli_error(CLI_FAILED, "%s", m.text);
	list = all_json(&s);
	if (a->json) {
		json_dumpf(list, stdout, JSON_INDENT(2));
		putchar('\n');
	} else {
		table_head(stdout, &table);
	}
	json_array_foreach(list, i, o)
	{
		json_int_t pid = json_integer_value(json_object_get(o, "pid"));
		json_int_t id = json_integer_value(json_object_get(o, "id")); /* 0: the mount */

		if (!pid || json_is_true(json_object_get(o, "frozen")))
			rc = CLI_FAILED;
		if (a->json)
			continue;
		table_start(stdout, &table,
			    CELLS(calls_text(o, "kind"), id ? CELL_NUMBER(id) : "-",
				  pid ? CELL_NUMBER(pid) : "down",
				  id ? calls_text(o, "address") : "-", ""));
		puts(calls_text(o, "data"));
	}
	if (rc != CLI_OK && !a->json)
		advise_up(&s, list);
	json_decref(list);
	local_store_release(&s);
	return rc;
}

static int check_options(const char *command, const char *value, void *to)
{
	struct msg m = {""};

	(void)to;
	return local_check_options(value, &m) ? cli_usage(command, "%s", m.text) : CLI_OK;
}

int cmd_local(int argc, char **argv)
{
	struct local_args a = {.data = CLI_LOCAL_DATA};
	bool has_data = false;
	const struct cli_option options[] = {
		{"-n, --nodes N", "number of servers, 1 to 31 (default 3)", .u64 = &a.nodes,
		 .rule = {.min = 1, .max = LOCAL_NODES_MAX}},
		{"-g, --groups G", "data groups to begin with (default 16)", .u64 = &a.groups,
		 .rule = {.min = 1, .max = GROUPS_MAX - 1}},
		{"-d, --data DIR", "where the servers keep their data (default ./run/data)",
		 .set = &has_data, .text = &a.data, .offers = "@dirs"},
		{"-m, --mount MNT",
		 "mount the store on this directory; later runs mount it\n"
		 "there again without this option (default for a new store\n"
		 "without --data: ./run/mnt)",
		 .text = &a.mount, .offers = "@dirs"},
		{"--mount-options O",
		 "options of that mount, see mount.paxfs(8); later runs\n"
		 "keep them, and `defaults` clears them",
		 .text = &a.mount_options, .take = check_options, .offers = "@mount"},
		{"--try-mount",
		 "without /dev/fuse or the right to mount, start the store\n"
		 "without a mount instead of failing",
		 .set = &a.mount_optional},
		{"--standby", "make a standby without files, for `paxfs mirror follow`",
		 .set = &a.standby},
		{"-f, --force", "with `down`: neither ask nor wait", .set = &a.force},
		{CLI_OUTPUT("with `status`: ", &a.json)},
		{0}};
	struct cli_line l = {help, options, .column = 23, .words_max = INT_MAX};
	const char *word;

	if (!cli_parse(&l, argc, argv))
		return l.status;
	a.default_mount = has_data ? NULL : "run/mnt";
	if (l.count != 1)
		return cli_usage("local",
				 "the first argument must be up, down, grow, status or chown");
	word = l.words[0];
	if (a.force && !parse_is(word, "down"))
		return cli_usage("local", "--force works only with `down`");
	if (a.mount_options && !parse_is(word, "up"))
		return cli_usage("local", "--mount-options works only with `up`");
	if (a.standby && !parse_is(word, "up"))
		return cli_usage("local", "--standby works only with `up`");
	if (a.mount_optional && !parse_is(word, "up"))
		return cli_usage("local", "--try-mount works only with `up`");
	if (parse_is(word, "up"))
		return local_up(&a);
	if (parse_is(word, "grow") && !a.groups && !a.mount)
		return local_grow(&a);
	if (a.nodes || a.groups || a.mount)
		return cli_usage("local",
				 "--nodes, --groups and --mount work only with `up`; `grow` "
				 "takes --nodes");
	if (parse_is(word, "down"))
		return local_down(&a);
	if (parse_is(word, "status"))
		return status(&a);
	if (parse_is(word, "chown"))
		return local_chown(&a);
	return cli_usage("local",
			 "the first argument must be up, down, grow, status or chown, not \"%s\"",
			 word);
}
