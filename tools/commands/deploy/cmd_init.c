/* `paxfs create` and `paxfs init`: they make running servers into a cluster. */
#include <stdio.h>
#include <unistd.h>

#include "admin/cluster_create.h"
#include "base/address_list.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "net/net.h"
#include "tools/cli/caller.h"
#include "tools/commands/commands.h"
#include "tools/cli/passes.h"

static const char help_create[] =
	"usage: paxfs create --endpoints A,B,C [--groups N] [--replicas N]\n\n"
	"Makes the running nodes at A,B,C into a closed cluster with an empty file\n"
	"system, and you its admin. It prints the keys that the nodes have logged.\n"
	"A second run completes an interrupted one and changes nothing else.\n\n";
static const char help_init[] =
	"usage: paxfs init --endpoints A,B,C [--groups N] [--replicas N]\n\n"
	"Makes the running nodes at A,B,C into a cluster with an empty file system, open\n"
	"to all who reach its ports; `paxfs create` makes a closed one. A second run\n"
	"completes an interrupted one and changes nothing else.\n\n";

struct init_args {
	struct cluster_init_options options;
	uint32_t groups, replicas; /* as asked for; 0: not given */
	const char *expect;
	char *nodes; /* one numeric address for each endpoint that was found; owned */
};

static uint32_t count_items(const char *list)
{
	struct slice item;
	uint32_t n = 0;

	while (parse_list_next(&list, &item))
		n++;
	return n;
}

/* Each name stands for one node here, even if its host has several addresses. */
static char *resolve_nodes(const char *typed)
{
	char *named = address_list_with_ports(typed), *nodes = mem_must_strdup("");
	char name[ADDRESS_SIZE_MAX], address[ADDRESS_SIZE_MAX];

	for (const char *rest = named; address_list_next(&rest, name);) {
		char *shorter = nodes;

		if (net_resolve(name, address, NULL) != 0)
			continue;
		nodes = mem_must_printf("%s%s%s", shorter, shorter[0] ? "," : "", address);
		mem_free(shorter);
	}
	mem_free(named);
	return nodes;
}

/* No failure: scripts run `init` at each start, and the cluster is usable. */
static void tell_ignored(const char *option, uint32_t asked, uint32_t has, const char *advice)
{
	if (asked && asked != has)
		cli_error(0, "the cluster has %s %u, not %u; %s", option, has, asked, advice);
}

static void tell_cluster(const struct cli_session *s, const struct init_args *a,
			 const struct cluster_init_result *res, json_t *result)
{
	char id[33];

	tell_ignored("--groups", a->groups, res->groups - 1, "`paxfs groups add` makes more");
	tell_ignored("--replicas", a->replicas, res->replicas,
		     "`paxfs balance --replicas` changes that");
	cluster_id_text(res->cluster, id);
	json_put_text(result, "cluster", id);
	json_object_set_new(result, "nodes", json_integer(res->nodes));
	json_object_set_new(result, "groups", json_integer(res->groups));
	json_object_set_new(result, "shards", json_integer(res->shards));
	json_object_set_new(result, "existed", json_boolean(res->existed));
	if (!s->options->json)
		printf("cluster %s%s: %u nodes, %u groups (group 0 is the cluster's own), "
		       "%u shards\n",
		       id, res->existed ? " was there already" : "", res->nodes, res->groups,
		       res->shards);
	if (keyring_is_open_store(s->keyring))
		cli_error(0, KEYRING_OPEN_STORE);
}

static int initialise(struct cli_session *s, const struct init_args *a, json_t *result)
{
	struct cluster_init_result res;
	struct cli_admin admin;
	struct msg m = {""};
	int err = cluster_init(cli_admin_of(&admin, s), a->nodes, &a->options, &res, &m);

	if (err)
		return cli_failure(s, err, &m);
	tell_cluster(s, a, &res, result);
	return CLI_OK;
}

struct creating {
	struct cluster_create create;
	const struct cli_session *session;
	const struct init_args *args;
	json_t *result;
};

static void on_initialised(struct cluster_create *create, const struct cluster_init_result *res)
{
	const struct creating *c = container_of(create, struct creating, create);

	tell_cluster(c->session, c->args, res, c->result);
}

static int create(struct cli_session *s, const struct init_args *a, json_t *result)
{
	struct creating c = {.create = {.endpoints = a->nodes,
					.expected = a->expect,
					.options = a->options,
					.on_initialised = on_initialised},
			     .session = s,
			     .args = a,
			     .result = result};
	struct cli_admin admin;
	struct msg m = {""};
	int err = cluster_create(cli_admin_of(&admin, s), &c.create, &m);

	if (!err)
		passes_tell_closed(s, &c.create.enrolment, &c.create.outcome, result);
	cluster_create_release(&c.create);
	return err ? cli_failure(s, err, &m) : CLI_OK;
}

static int run(struct cli_session *s, void *ctx)
{
	const struct init_args *a = ctx;
	json_t *result;
	int rc;

	/* Other commands need one node that they find; here a node left out would not be a member. */
	if (count_items(a->nodes) != count_items(s->options->endpoints))
		return cli_error(CLI_FAILED, "not all addresses were found, but %s needs all nodes: "
				 "correct --endpoints", a->options.closed ? "create" : "init");
	result = json_object();
	rc = a->options.closed ? create(s, a, result) : initialise(s, a, result);
	if (rc == CLI_OK && s->options->json)
		return json_print(result, JSON_COMPACT);
	json_decref(result);
	return rc;
}

int cmd_init(int argc, char **argv)
{
	bool closed = strcmp(argv[0], "create") == 0;
	struct cli_client_options o = {.timeout_ns = 30 * NS_PER_S};
	struct init_args a = {
		.options = {.closed = closed, .owner = {.uid = geteuid(), .gid = getegid()}}};
	const struct cli_option options[] = {
		{"--expect KEYS", "fail unless each node has one of these keys", .text = &a.expect,
		 .commands = "create"},
		{"-g, --groups N",
		 "data groups to begin with (default 16); the balancer\n"
		 "adds more when it needs them",
		 .u32 = &a.groups, .rule = {.min = 1, .max = GROUPS_MAX - 1}},
		{"-r, --replicas N",
		 "copies of each group: 1, 3 or 5 (default 3, or 1 if\n"
		 "there are fewer than three nodes)",
		 .u32 = &a.replicas, .rule = {.min = 1, .max = GROUP_REPLICAS_MAX},
		 .offers = "1 3 5"},
		{"--standby", "make a standby without files, for `paxfs mirror follow`",
		 .set = &a.options.standby},
		{"--owner UID:GID", "owner of the file system's top directory (default: you)",
		 .take = caller_take_owner, .to = &a.options.owner},
		{"-e, --endpoints A,B,C", "addresses of all first nodes; more may join later",
		 .text = &o.endpoints},
		{CLI_TIMEOUT("give up after this time (default 30s; 0: never)", &o.timeout_ns),
		 .set = &o.timeout_given},
		{0}};
	struct cli_line l = {closed ? help_create : help_init, options, .client = &o,
			     .words_max = INT_MAX};
	int rc;

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (l.count)
		return cli_usage(argv[0], "unexpected argument \"%s\"", l.words[0]);
	if (!o.endpoints)
		return cli_usage(argv[0], "give the addresses of all nodes with --endpoints");
	a.options.groups = a.groups ? a.groups : CLUSTER_GROUPS_DEFAULT;
	a.options.replicas = a.replicas ? a.replicas : count_items(o.endpoints) >= 3 ? 3 : 1;
	a.options.timeout_ns = o.timeout_ns ? o.timeout_ns : 3600 * NS_PER_S;
	a.nodes = resolve_nodes(o.endpoints);
	rc = cli_run(&o, CLI_NO_CLIENT, run, &a);
	mem_free(a.nodes);
	return rc;
}
