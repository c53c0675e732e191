/* `paxfs rescue`: a store that has lost a majority for good goes on with its survivors. */
#include <unistd.h>

#include "base/address_list.h"
#include "base/err.h"
#include "tools/cli/cli.h"
#include "tools/commands/commands.h"
#include "tools/output/rescue_text.h"

static const char help[] =
	"usage: paxfs rescue --dead ID,ID [--empty GROUP,GROUP] [--dry-run | --yes]\n\n"
	"Makes a store serve again when most members of a group are lost for good. It\n"
	"LOSES the changes that only the dead nodes have; it shows how much, and asks.\n"
	"All other nodes must run. If it is interrupted, run it again.\n\n"
	"  -d, --dead ID,ID       the nodes to give up; they can never come back.\n"
	"                         \"none\" ends a salvage without giving up a node\n"
	"  -E, --empty GROUP,...  start these groups empty if no survivor has a copy\n"
	"  -n, --dry-run          only show what may be lost\n"
	"  -y, --yes              do not ask\n" CLI_CLIENT_HELP;

struct rescue_args {
	struct cli_client_options o;
	struct kv_rescue_config cfg;
	bool has_dead, dry_run, yes;
};

static int confirm(const struct rescue_args *a)
{
	if (!isatty(STDIN_FILENO))
		return cli_error(CLI_FAILED, "nothing was changed: add --yes to accept these losses");
	if (kv_id_set_is_empty(&a->cfg.dead))
		return cli_confirm("This cannot be undone. Type \"yes\" to accept these losses: ");
	return cli_confirm("This cannot be undone. Type \"yes\" to give up the dead nodes: ");
}

static int carry_out(const struct rescue_args *a, struct kv_rescue *r)
{
	struct msg m = {""};
	int err = kv_rescue_gather(r, &m);

	if (!err) {
		if (r->doubts.len > 0)
			fputs("The survivors are halted. This list is final:\n",
			      a->o.json ? stderr : stdout);
		rescue_print_doubts(a->o.json ? stderr : stdout, r);
		err = kv_rescue_finish(r, &m);
	}
	if (!err)
		return CLI_OK;
	return cli_error(cli_exit_code(err), "%s%s", m.text,
			 r->halt.token ? "; the rescue is unfinished: run this command again" : "");
}

/* The root directory may have been lost with its group, and fsck needs one. */
static int ensure_root(struct cli_session *s, const struct kv_rescue *r)
{
	struct kv_client_config cfg = {.endpoints = r->survivors[0].address,
				       .memory = s->memory, /* it learns the cluster number */
				       .transport = s->transport,
				       .env = r->cfg.env,
				       .fibers = loop_fibers(s->loop),
				       .timeout_ns = r->cfg.timeout_ns,
				       .connect_timeout_ns = r->cfg.timeout_ns,
				       .name = "paxfs rescue"};
	int err = kv_client_open(&cfg, &s->client, NULL);

	if (!err) {
		fs_backend_kv(&s->backend, s->client, cfg.env, cfg.fibers);
		err = fs_format(&s->backend, &(struct fs_cred){.uid = getuid(), .gid = getgid()});
	}
	if (!err)
		return cli_error(CLI_OK, "the root directory was lost, and is new: remount all mounts");
	if (err == ERR_EXISTS)
		return CLI_OK;
	return cli_error(cli_exit_code(err),
			 "the store is rescued, but does not serve yet (%s): see `paxfs status`, then "
			 "run this command again", err_text(err));
}

static int decide(struct cli_session *s, const struct rescue_args *a, struct kv_rescue *r)
{
	struct msg m = {""};
	int rc = CLI_OK;

	if (!r->needed && !r->repeated)
		return cli_error(CLI_FAILED, "every group still has a majority: use `paxfs nodes "
					     "replace`, which loses nothing");
	rescue_print_plan(a->o.json ? stderr : stdout, r);
	if (a->dry_run && a->o.json)
		rc = rescue_print_json(r, false);
	if (kv_rescue_check(r, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	if (a->dry_run)
		return rc;
	if (r->needed && !a->yes)
		rc = confirm(a);
	if (r->needed && rc == CLI_OK)
		rc = carry_out(a, r);
	if (rc == CLI_OK)
		rc = ensure_root(s, r);
	if (rc != CLI_OK)
		return rc;
	if (a->o.json)
		return rescue_print_json(r, true);
	rescue_print_next_steps(r);
	return CLI_OK;
}

static int run(struct cli_session *s, void *ctx)
{
	struct rescue_args *a = ctx;
	struct kv_rescue *r;
	struct msg m = {""};
	int err, rc;

	a->cfg.transport = s->transport;
	a->cfg.env = loop_env(s->loop);
	a->cfg.endpoints = s->endpoints;
	a->cfg.timeout_ns = a->o.timeout_ns;
	err = kv_rescue_survey(&a->cfg, &r, &m);
	rc = err ? cli_error(cli_exit_code(err), "%s", m.text) : decide(s, a, r);
	kv_rescue_free(r);
	return rc;
}

/* -1: go on; else the exit code. */
static int parse_ids(const char *name, const char *what, uint64_t min, struct kv_id_set *out)
{
	char word[ADDRESS_SIZE_MAX];
	const char *rest = optarg;
	bool ok = false;
	uint64_t id;

	while (address_list_next(&rest, word) && (ok = cli_parse_u64(word, min, NODES_MAX - 1, &id)))
		out->has[id] = true;
	return ok && !parse_list_has_gap(optarg) ? -1 : cli_bad_list("rescue", name, optarg, what);
}

int cmd_rescue(int argc, char **argv)
{
	static const struct option longs[] = {{"dead", required_argument, NULL, 'd'},
					      {"empty", required_argument, NULL, 'E'},
					      {"dry-run", no_argument, NULL, 'n'},
					      {"yes", no_argument, NULL, 'y'},
					      CLI_CLIENT_OPTIONS,
					      {0}};
	struct rescue_args a = {.yes = false};
	int c, rc = -1;

	cli_client_options_init(&a.o);
	while (rc < 0 && (c = getopt_long(argc, argv, "d:E:ny" CLI_CLIENT_SHORT, longs, NULL)) != -1) {
		int handled = cli_client_option("rescue", &a.o, c, optarg);

		a.has_dead |= c == 'd';
		a.dry_run |= c == 'n';
		a.yes |= c == 'y';
		if (c == 'h')
			rc = fputs(help, stdout) < 0 ? CLI_FAILED : CLI_OK;
		else if (handled < 0)
			rc = CLI_USAGE;
		else if (c == 'd')
			rc = parse_is(optarg, "none")
				     ? -1
				     : parse_ids("--dead", "node ids", 1, &a.cfg.dead);
		else if (c == 'E')
			rc = parse_ids("--empty", "group numbers", 0, &a.cfg.empty);
		else if (!handled && c != 'n' && c != 'y')
			rc = cli_bad_option("rescue", argv, longs, c);
	}
	if (rc < 0 && optind < argc)
		rc = cli_unexpected("rescue", argv[optind]);
	if (rc < 0 && !a.has_dead)
		rc = cli_usage("rescue", "name the lost nodes with --dead");
	if (rc < 0)
		rc = cli_run(&a.o, CLI_NO_CLIENT, run, &a);
	cli_client_options_release(&a.o);
	return rc;
}
