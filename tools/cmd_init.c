/* `paxfs init`: makes running servers into a cluster. */
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "tools/caller.h"
#include "tools/cluster_init.h"
#include "tools/commands.h"

static const char help[] =
	"usage: paxfs init --endpoints A,B,C [--groups N] [--replicas N]\n\n"
	"Makes the running nodes at A,B,C into a cluster with an empty file system.\n"
	"It is needed once per cluster. A second run completes an interrupted one and\n"
	"changes nothing else.\n\n"
	"  -g, --groups N         Paxos groups for data (default 16), besides group 0\n"
	"  -r, --replicas N       copies of each group: 1, 3 or 5 (default 3, or 1 if\n"
	"                         there are fewer than three nodes)\n"
	"      --owner UID:GID    owner of the file system's top directory (default: you)\n"
	"  -e, --endpoints A,B,C  addresses of all first nodes; more may join later\n"
	"  -t, --timeout SECONDS  give up after this time (default 30; 0: never)\n"
	"  -o, --output FORMAT    text (default) or json\n"
	"  -h, --help             print this summary\n";

struct init_args {
	struct cluster_init_options options;
	uint32_t groups, replicas; /* as asked for; 0: not given */
};

static uint32_t count_items(const char *list)
{
	uint32_t n = 0;

	for (const char *p = list; *p;) {
		size_t len = strcspn(p, ",");

		n += strspn(p, " \t") < len;
		p += len + (p[len] == ',');
	}
	return n;
}

/* No failure: scripts run `init` at each start, and the cluster is usable. */
static void tell_ignored(const char *option, uint32_t asked, uint32_t has, const char *advice)
{
	if (asked && asked != has)
		cli_error(0, "the cluster has %s %u, not %u; %s", option, has, asked, advice);
}

static int run(struct cli_session *s, void *ctx)
{
	struct init_args *a = ctx;
	struct cluster_init_result res;
	struct msg m = {""};
	char id[33];
	int err;

	/* Other commands need one node that they find; here a node left out would not be a member. */
	if (count_items(s->endpoints) != count_items(s->options->endpoints))
		return cli_error(CLI_FAILED, "not all addresses were found, but init needs all "
					     "nodes: correct --endpoints");
	err = cluster_init(s->loop, s->transport, s->endpoints, &a->options, &res, &m);
	if (err)
		return cli_error(cli_exit_code(err), "%s", m.text[0] ? m.text : err_text(err));
	tell_ignored("--groups", a->groups, res.groups - 1, "that cannot be changed");
	tell_ignored("--replicas", a->replicas, res.replicas, "`paxfs balance --replicas` changes that");
	cluster_id_text(res.cluster, id);
	if (s->options->json)
		printf("{\"cluster\":\"%s\",\"nodes\":%u,\"groups\":%u,\"shards\":%u,"
		       "\"existed\":%s}\n",
		       id, res.nodes, res.groups, res.shards, res.existed ? "true" : "false");
	else
		printf("cluster %s%s: %u nodes, %u groups (group 0 is the cluster's own), "
		       "%u shards\n",
		       id, res.existed ? " was there already" : "", res.nodes, res.groups,
		       res.shards);
	return CLI_OK;
}

int cmd_init(int argc, char **argv)
{
	static const struct option longs[] = {{"groups", required_argument, NULL, 'g'},
					      {"replicas", required_argument, NULL, 'r'},
					      {"owner", required_argument, NULL, 'O'},
					      CLI_CLIENT_OPTIONS,
					      {0}};
	struct cli_client_options o;
	struct init_args a = {.options = {.groups = CLUSTER_GROUPS_DEFAULT,
					  .owner = {.uid = geteuid(), .gid = getegid()}}};
	uint64_t n;
	int c, rc = CLI_USAGE;

	cli_client_options_init(&o);
	o.timeout_ns = 30 * NS_PER_S;
	while ((c = getopt_long(argc, argv, "g:r:" CLI_CLIENT_SHORT, longs, NULL)) != -1) {
		int handled = cli_client_option("init", &o, c, optarg);

		if (handled < 0)
			goto out;
		if (handled)
			continue;
		if (c == 'h') {
			fputs(help, stdout);
			rc = CLI_OK;
			goto out;
		} else if (c == 'g' && cli_parse_u64(optarg, 1, GROUPS_MAX - 1, &n)) {
			a.groups = a.options.groups = (uint32_t)n;
		} else if (c == 'r' && cli_parse_u64(optarg, 1, GROUP_REPLICAS_MAX, &n)) {
			a.replicas = a.options.replicas = (uint32_t)n;
		} else if (c == 'O' && caller_parse(optarg, &a.options.owner)) {
			continue;
		} else {
			rc = cli_bad_option("init", argv, longs, c);
			goto out;
		}
	}
	if (optind < argc) {
		rc = cli_usage("init", "unexpected argument \"%s\"", argv[optind]);
		goto out;
	}
	if (!o.endpoints) {
		rc = cli_usage("init", "give the addresses of all nodes with --endpoints");
		goto out;
	}
	if (a.options.replicas == 0)
		a.options.replicas = count_items(o.endpoints) >= 3 ? 3 : 1;
	a.options.timeout_ns = o.timeout_ns ? o.timeout_ns : 3600 * NS_PER_S;
	rc = cli_run(&o, CLI_NO_CLIENT, run, &a);
out:
	cli_client_options_release(&o);
	return rc;
}
