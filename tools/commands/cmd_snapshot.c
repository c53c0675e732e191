/* `paxfs snapshot`: the command line. */
#include "tools/commands/cmd_snapshot.h"

#include <limits.h>
#include <stdio.h>

#include "tools/commands/commands.h"

#define GO_ON (-1)

static const char help[] =
	"usage: paxfs snapshot [ls]\n"
	"       paxfs snapshot create NAME\n"
	"       paxfs snapshot rm NAME...\n"
	"       paxfs snapshot publish NAME [--revoke]\n"
	"       paxfs snapshot schedule [--hourly N] [--daily N]\n\n"
	"A snapshot is the whole store at one moment, read-only. Taking one copies\n"
	"nothing. Mounts show it at MNT/.paxfs/snapshots/NAME.\n\n"
	"  ls        lists the snapshots, and estimates the space that they hold.\n"
	"  create    takes one. NAME consists of letters, digits and . _ - : @ +\n"
	"  rm        deletes snapshots. Their space returns in the background.\n"
	"  publish   lets all users in, with the permissions that the files had then.\n"
	"  schedule  shows or sets how many the store takes and keeps by itself.\n\n"
	"      --revoke           with `publish`: make the snapshot private again\n"
	"      --hourly N         take one each hour, and keep the last N (0: stop)\n"
	"      --daily N          take one each day, and keep the last N (0: stop)\n" CLI_CLIENT_HELP;

static const struct option longs[] = {{"revoke", no_argument, NULL, 'R'},
				      {"hourly", required_argument, NULL, 'H'},
				      {"daily", required_argument, NULL, 'D'},
				      CLI_CLIENT_OPTIONS,
				      {0}};

static const struct subcommand {
	const char *name, *options;
	int words_min, words_max;
	const char *words;
	enum cli_need need;
	int (*run)(struct cli_session *s, void *ctx);
} subcommands[] = {
	{"ls", "", 0, 0, "no argument", CLI_CLIENT, snapshot_ls},
	{"create", "", 1, 1, "one name", CLI_ADMIN, snapshot_create},
	{"rm", "", 1, INT_MAX, "the names of snapshots", CLI_ADMIN, snapshot_rm},
	{"publish", "R", 1, 1, "the name of one snapshot", CLI_ADMIN, snapshot_publish},
	{"schedule", "HD", 0, 0, "--hourly N and --daily N", CLI_CLIENT, snapshot_schedule},
};

static int take_count(const char *name, const char *text, uint32_t *out)
{
	uint64_t n;

	if (cli_number("snapshot", name, text, 0, KV_SNAPS_MAX, &n))
		return CLI_USAGE;
	*out = (uint32_t)n;
	return CLI_OK;
}

static int take_option(struct snapshot_args *a, char **argv, int c)
{
	if (c == '?')
		return cli_bad_option("snapshot", argv, longs, c);
	if (!snapshot_given(a, (char)c))
		a->given[strlen(a->given)] = (char)c;
	if (c == 'H')
		return take_count("--hourly", optarg, &a->schedule.hourly);
	if (c == 'D')
		return take_count("--daily", optarg, &a->schedule.daily);
	return CLI_OK;
}

static int parse(struct snapshot_args *a, int argc, char **argv)
{
	int c;

	while ((c = getopt_long(argc, argv, CLI_CLIENT_SHORT, longs, NULL)) != -1) {
		int handled = cli_client_option("snapshot", &a->o, c, optarg);

		if (c == 'h')
			return fputs(help, stdout) < 0 ? CLI_FAILED : CLI_OK;
		if (handled < 0 || (!handled && take_option(a, argv, c)))
			return CLI_USAGE;
	}
	return GO_ON;
}

static int start(struct snapshot_args *a, const struct subcommand *sub)
{
	bool sets_schedule = sub->run == snapshot_schedule && a->given[0];

	for (const struct option *o = longs; o->name; o++)
		if (snapshot_given(a, (char)o->val) && !strchr(sub->options, o->val))
			return cli_usage("snapshot", "`%s` does not take --%s", sub->name, o->name);
	if (a->word_count < sub->words_min || a->word_count > sub->words_max)
		return cli_usage("snapshot", "`%s` takes %s", sub->name, sub->words);
	a->o.finishes = sub->run == snapshot_create;
	return cli_run(&a->o, sets_schedule ? CLI_ADMIN : sub->need, sub->run, a);
}

static int dispatch(struct snapshot_args *a, const char *name)
{
	for (size_t i = 0; i < sizeof(subcommands) / sizeof(subcommands[0]); i++)
		if (parse_is(name, subcommands[i].name))
			return start(a, &subcommands[i]);
	return cli_usage("snapshot",
			 "the first argument must be ls, create, rm, publish or schedule, not \"%s\"",
			 name);
}

int cmd_snapshot(int argc, char **argv)
{
	struct snapshot_args a = {.word_count = 0};
	int rc;

	cli_client_options_init(&a.o);
	rc = parse(&a, argc, argv);
	if (rc == GO_ON) {
		const char *name = optind < argc ? argv[optind++] : "ls";

		a.words = argv + optind;
		a.word_count = argc - optind;
		rc = dispatch(&a, name);
	}
	cli_client_options_release(&a.o);
	return rc;
}
