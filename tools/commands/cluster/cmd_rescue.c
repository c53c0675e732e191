/* `paxfs rescue`: a store that has lost a majority for good goes on with its survivors. */
#include <unistd.h>

#include "base/err.h"
#include "tools/cli/steering.h"
#include "tools/commands/commands.h"
#include "tools/output/rescue_text.h"

static const char help[] =
	"usage: paxfs rescue --dead ID,ID [--empty GROUP,GROUP] [--dry-run | --yes]\n\n"
	"Makes a store serve again when most members of a group are lost for good. It\n"
	"LOSES the changes that only the dead nodes have; it shows how much, and asks.\n"
	"All other nodes must run. If it is interrupted, run it again.\n\n";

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

/* The rescue may have lost the file system's version, or its counter. A standby has no version. */
static int ensure_version(struct cli_session *s, const struct kv_rescue *r)
{
	struct msg m = {""};
	int err = 0;

	if (r->mark > KV_LEVEL_NEAR_STRIPES) /* the upgrade was finished */
		err = fs_raise_version(&s->backend, &m);
	if (!err || err == ERR_RANGE)
		err = fs_restore_version(&s->backend, &m);
	if (!err || err == ERR_READ_ONLY)
		return CLI_OK;
	return cli_error(cli_exit_code(err),
			 "the store is rescued, but its file system may lack its version (%s): run "
			 "this command again", m.text);
}

static int decide(struct cli_session *s, const struct rescue_args *a, struct kv_rescue *r)
{
	struct msg m = {""};
	int rc = CLI_OK;

	if (!r->needed && !r->repeated && kv_id_set_is_empty(&a->cfg.dead))
		return cli_error(CLI_FAILED, "nothing to rescue: no node is dead or salvaged");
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
	if (rc == CLI_OK)
		rc = ensure_version(s, r);
	if (rc != CLI_OK)
		return rc;
	if (a->o.json)
		return rescue_print_json(r, true);
	rescue_print_next_steps(r);
	return CLI_OK;
}

static int run(struct cli_session *s, void *ctx)
{
	struct reach_way way = cli_way(s);
	struct kv_layout layout;
	struct rescue_args *a = ctx;
	struct kv_rescue *r;
	struct msg m = {""};
	int err, rc;

	a->cfg.transport = s->transport;
	a->cfg.env = loop_env(s->loop);
	a->cfg.endpoints = s->endpoints;
	a->cfg.timeout_ns = a->o.timeout_ns;
	a->cfg.knocks_twice = a->o.timeout_given;
	err = kv_rescue_survey(&a->cfg, &r, &m);
	/* The survey takes a refused key for silence. This wait ends at a refusal. */
	if (err == ERR_UNREACHABLE && way.retry_ns && reach_layout(&way, &layout, NULL) == 0) {
		kv_layout_release(&layout);
		kv_rescue_free(r);
		err = kv_rescue_survey(&a->cfg, &r, &m);
	}
	rc = err ? cli_error(cli_exit_code(err), "%s", m.text) : decide(s, a, r);
	kv_rescue_free(r);
	return rc;
}

static int take_empty(const char *command, const char *value, void *to)
{
	if (steering_parse_set(value, 0, to))
		return CLI_OK;
	return cli_bad_list(command, "--empty", value, "group numbers");
}

int cmd_rescue(int argc, char **argv)
{
	struct rescue_args a = {.yes = false};
	const struct cli_option options[] = {
		{"-d, --dead ID,ID",
		 "the nodes to give up; they can never come back.\n"
		 "\"none\" ends a salvage without giving up a node",
		 .set = &a.has_dead, .take = steering_take_dead, .to = &a.cfg.dead},
		{"-E, --empty GROUP,...", "start these groups empty if no survivor has a copy",
		 .take = take_empty, .to = &a.cfg.empty},
		{"-n, --dry-run", "only show what may be lost", .set = &a.dry_run},
		{"-y, --yes", "do not ask", .set = &a.yes},
		{0}};
	struct cli_line l = {help, options, .client = &a.o};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (!a.has_dead)
		return cli_usage("rescue", "name the lost nodes with --dead");
	return cli_run(&a.o, CLI_NO_CLIENT, run, &a);
}
