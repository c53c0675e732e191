/* `paxfs snapshot`: the command line. */
#include "tools/commands/snapshots/cmd_snapshot.h"

#include <limits.h>
#include <stdio.h>

#include "base/mem.h"
#include "tools/commands/commands.h"

#define GO_ON	       (-1)
#define MEMORY_DEFAULT (1ull << 30)

static const char help[] =
	"usage: paxfs snapshot [ls]\n"
	"       paxfs snapshot create NAME\n"
	"       paxfs snapshot rm [--with-older] NAME...\n"
	"       paxfs snapshot publish NAME [--revoke]\n"
	"       paxfs snapshot schedule [--hourly N] [--daily N] [--weekly N]\n"
	"                               [--monthly N] [--publish | --no-publish]\n"
	"       paxfs snapshot diff NAME [LATER-NAME] [--path PATH]\n"
	"       paxfs snapshot restore NAME PATH [--to NEW-PATH] [--dry-run | --yes]\n\n"
	"A snapshot is the whole store at one moment, read-only. Taking one copies\n"
	"nothing. Mounts show it at MNT/.paxfs/snapshots/NAME.\n\n"
	"  ls        lists the snapshots, and estimates the space that they hold.\n"
	"  create    takes one. NAME consists of letters, digits and . _ - : @ +\n"
	"  rm        deletes snapshots. Their space returns in the background.\n"
	"  publish   lets all users in, with the permissions that the files had then.\n"
	"  schedule  shows or sets how many the store takes and keeps by itself.\n"
	"  diff      lists what has changed since, up to now or up to a later snapshot.\n"
	"  restore   makes a file or tree as it was, in one transaction. It deletes and\n"
	"            overwrites what is newer; at a terminal it asks first.\n\n"
	"PATH is a path inside a mount, or a key; / is the whole store.\n\n"
	"      --with-older       with `rm`: delete all older snapshots, too\n"
	"      --revoke           with `publish`: make the snapshot private again\n"
	"      --hourly N         take one each hour, and keep the last N (0: stop)\n"
	"      --daily N          take one each day, and keep the last N (0: stop)\n"
	"      --weekly N         take one each week, and keep the last N (0: stop)\n"
	"      --monthly N        take one each month, and keep the last N (0: stop)\n"
	"      --publish          publish the snapshots that the schedule takes from now\n"
	"      --no-publish       leave them private (the default)\n"
	"      --path PATH        with `diff`: compare only this file or directory\n"
	"      --to NEW-PATH      restore to this new name, and leave PATH alone\n"
	"  -n, --dry-run          list what `restore` would change\n"
	"  -y, --yes              restore without asking\n"
	"      --memory SIZE      for the transaction of `restore` (default 1G)\n" CLI_CLIENT_HELP;

static const struct option longs[] = {{"with-older", no_argument, NULL, 'O'},
				      {"revoke", no_argument, NULL, 'R'},
				      {"hourly", required_argument, NULL, 'H'},
				      {"daily", required_argument, NULL, 'D'},
				      {"weekly", required_argument, NULL, 'W'},
				      {"monthly", required_argument, NULL, 'L'},
				      {"publish", no_argument, NULL, 'U'},
				      {"no-publish", no_argument, NULL, 'N'},
				      {"path", required_argument, NULL, 'P'},
				      {"to", required_argument, NULL, 'T'},
				      {"dry-run", no_argument, NULL, 'n'},
				      {"yes", no_argument, NULL, 'y'},
				      {"memory", required_argument, NULL, 'M'},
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
	{"rm", "O", 1, INT_MAX, "the names of snapshots", CLI_ADMIN, snapshot_rm},
	{"publish", "R", 1, 1, "the name of one snapshot", CLI_ADMIN, snapshot_publish},
	{"schedule", "HDWLUN", 0, 0, "options such as --daily N", CLI_CLIENT, snapshot_schedule},
	{"diff", "P", 1, 2, "the names of one or two snapshots", CLI_CLIENT, snapshot_diff},
	{"restore", "TnyM", 2, 2, "the name of a snapshot, and a path", CLI_CLIENT,
	 snapshot_restore},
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
	static const struct parse_rule memory = {PARSE_SIZE, .min = 64u << 10, .example = "4G"};

	if (c == '?')
		return cli_bad_option("snapshot", argv, longs, c);
	if (!snapshot_given(a, (char)c))
		a->given[strlen(a->given)] = (char)c;
	if (c == 'H')
		return take_count("--hourly", optarg, &a->schedule.hourly);
	if (c == 'D')
		return take_count("--daily", optarg, &a->schedule.daily);
	if (c == 'W')
		return take_count("--weekly", optarg, &a->schedule.weekly);
	if (c == 'L')
		return take_count("--monthly", optarg, &a->schedule.monthly);
	if (snapshot_given(a, 'U') && snapshot_given(a, 'N'))
		return cli_usage("snapshot", "--publish and --no-publish exclude each other");
	if (c == 'M')
		return cli_value("snapshot", "--memory", optarg, &memory, &a->memory);
	if (c == 'P')
		a->path = optarg;
	if (c == 'T')
		a->to = optarg;
	return CLI_OK;
}

static int parse(struct snapshot_args *a, int argc, char **argv)
{
	int c;

	while ((c = getopt_long(argc, argv, "ny" CLI_CLIENT_SHORT, longs, NULL)) != -1) {
		int handled = cli_client_option("snapshot", &a->o, c, optarg);

		if (c == 'h')
			return fputs(help, stdout) < 0 ? CLI_FAILED : CLI_OK;
		if (handled < 0 || (!handled && take_option(a, argv, c)))
			return CLI_USAGE;
	}
	return GO_ON;
}

/* ---- paths ---- */

/* Drops surplus slashes. false: it has "." or "..", whose meaning only a mount could tell. */
static bool make_plain(char *key)
{
	char *to = key;

	for (const char *at = key + strspn(key, "/"); *at; at += strspn(at, "/")) {
		size_t n = strcspn(at, "/");

		if (n <= 2 && strspn(at, ".") == n)
			return false;
		if (to != key)
			*to++ = '/';
		memmove(to, at, n);
		to += n;
		at += n;
	}
	*to = '\0';
	return true;
}

/* @found and *@key are the caller's, also after a failure. The directory of -o subdir may have had
 * another path in the snapshot, so keys begin there. */
static int take_path(struct snapshot_args *a, const char *path, enum mounted_links links,
		     struct mounted_path *found, char **key)
{
	int rc;

	if (!path[0])
		return cli_usage("snapshot", "the path is empty; / is the whole store");
	rc = mounted_resolve(path, links, found);
	if (rc != CLI_OK)
		return rc;
	if (found == &a->found)
		a->root = found->top;
	*key = mem_must_strdup(found->key + (found->top == a->root ? found->top_len : 0));
	if (!make_plain(*key))
		return cli_usage("snapshot", "\"%s\" leads into no mount of paxfs, and has . or ..",
				 path);
	return CLI_OK;
}

static int take_paths(struct snapshot_args *a, bool restores)
{
	enum mounted_links links = !restores ? MOUNTED_FOLLOW : a->to ? MOUNTED_AS_NAME : MOUNTED_REFUSE;
	const struct mounted_path *from = &a->found, *to = &a->to_found;
	int rc = CLI_OK;

	if (a->path)
		rc = take_path(a, a->path, links, &a->found, &a->key);
	else
		a->key = mem_must_strdup("");
	if (rc == CLI_OK && a->to)
		rc = take_path(a, a->to, MOUNTED_REFUSE, &a->to_found, &a->to_key);
	if (rc == CLI_OK && from->source && a->to &&
	    (!to->source || strcmp(from->source, to->source) != 0 || from->top != to->top))
		rc = cli_usage("snapshot", "%s and %s must lie in one mount", a->path, a->to);
	mounted_choose_store(from->source ? from : to, &a->o);
	return rc;
}

/* ---- running ---- */

static int start(struct snapshot_args *a, const struct subcommand *sub)
{
	bool sets_schedule = sub->run == snapshot_schedule && a->given[0];
	int rc;

	for (const struct option *o = longs; o->name; o++)
		if (snapshot_given(a, (char)o->val) && !strchr(sub->options, o->val))
			return cli_usage("snapshot", "`%s` does not take --%s", sub->name, o->name);
	if (a->word_count < sub->words_min || a->word_count > sub->words_max)
		return cli_usage("snapshot", "`%s` takes %s", sub->name, sub->words);
	if (sub->run == snapshot_restore)
		a->path = a->words[1];
	rc = take_paths(a, sub->run == snapshot_restore);
	if (rc != CLI_OK)
		return rc;
	a->o.finishes = sub->run == snapshot_create || sub->run == snapshot_restore;
	return cli_run(&a->o, sets_schedule ? CLI_ADMIN : sub->need, sub->run, a);
}

static int dispatch(struct snapshot_args *a, const char *name)
{
	for (size_t i = 0; i < sizeof(subcommands) / sizeof(subcommands[0]); i++)
		if (parse_is_verb(name, subcommands[i].name))
			return start(a, &subcommands[i]);
	return cli_usage("snapshot", "the first argument must be ls, create, rm, publish, schedule, "
			 "diff or restore, not \"%s\"", name);
}

int cmd_snapshot(int argc, char **argv)
{
	struct snapshot_args a = {.memory = MEMORY_DEFAULT, .root = FS_ROOT_INO};
	int rc;

	cli_client_options_init(&a.o);
	rc = parse(&a, argc, argv);
	if (rc == GO_ON) {
		const char *name = optind < argc ? argv[optind++] : "ls";

		a.words = argv + optind;
		a.word_count = argc - optind;
		rc = dispatch(&a, name);
	}
	mounted_release(&a.found);
	mounted_release(&a.to_found);
	mem_free(a.key);
	mem_free(a.to_key);
	cli_client_options_release(&a.o);
	return rc;
}
