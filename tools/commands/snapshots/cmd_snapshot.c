/* `paxfs snapshot`: the command line. */
#include "tools/commands/snapshots/cmd_snapshot.h"

#include <stdio.h>

#include "base/mem.h"
#include "tools/commands/commands.h"

#define MEMORY_DEFAULT (1ull << 30)

static const char help[] =
	"usage: paxfs snapshot [ls]\n"
	"       paxfs snapshot create NAME\n"
	"       paxfs snapshot rm [--with-older] [--force] NAME...\n"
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
	"PATH is a path inside a mount, or a key; / is the whole store.\n\n";

static const struct subcommand {
	const char *name;
	int words_min, words_max;
	const char *words;
	enum cli_need need;
	int (*run)(struct cli_session *s, void *ctx);
} subcommands[] = {
	{"ls", 0, 0, "no argument", CLI_CLIENT, snapshot_ls},
	{"create", 1, 1, "one name", CLI_ADMIN, snapshot_create},
	{"rm", 1, INT_MAX, "the names of snapshots", CLI_ADMIN, snapshot_rm},
	{"publish", 1, 1, "the name of one snapshot", CLI_ADMIN, snapshot_publish},
	{"schedule", 0, 0, "options such as --daily N", CLI_CLIENT, snapshot_schedule},
	{"diff", 1, 2, "the names of one or two snapshots", CLI_CLIENT, snapshot_diff},
	{"restore", 2, 2, "the name of a snapshot, and a path", CLI_CLIENT, snapshot_restore},
};

static int check_publish(const char *command, const char *value, void *to)
{
	const struct snapshot_args *a = to;

	(void)value;
	if (a->schedule.publish && a->no_publish)
		return cli_usage(command, "--publish and --no-publish exclude each other");
	return CLI_OK;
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

static int start(struct snapshot_args *a, const struct cli_line *l, const struct subcommand *sub)
{
	int rc = cli_check_verb(l, sub->name, sub->name);

	if (rc != CLI_OK)
		return rc;
	if (a->word_count < sub->words_min || a->word_count > sub->words_max)
		return cli_usage("snapshot", "`%s` takes %s", sub->name, sub->words);
	if (sub->run == snapshot_restore)
		a->path = a->words[1];
	rc = take_paths(a, sub->run == snapshot_restore);
	if (rc != CLI_OK)
		return rc;
	a->o.finishes = sub->run == snapshot_create || sub->run == snapshot_restore;
	a->sets_schedule = sub->run == snapshot_schedule && l->given != 0;
	a->o.uses_live_files = sub->need == CLI_ADMIN || a->sets_schedule ||
			       sub->run == snapshot_restore ||
			       (sub->run == snapshot_diff && a->word_count == 1);
	return cli_run(&a->o, a->sets_schedule ? CLI_ADMIN : sub->need, sub->run, a);
}

static int dispatch(struct snapshot_args *a, struct cli_line *l)
{
	const char *name = cli_take_verb(l);

	a->words = l->words;
	a->word_count = l->count;
	for (size_t i = 0; i < sizeof(subcommands) / sizeof(subcommands[0]); i++)
		if (parse_is_verb(name, subcommands[i].name))
			return start(a, l, &subcommands[i]);
	return cli_usage("snapshot", "the first argument must be ls, create, rm, publish, schedule, "
			 "diff or restore, not \"%s\"", name);
}

int cmd_snapshot(int argc, char **argv)
{
	struct snapshot_args a = {.memory = MEMORY_DEFAULT, .root = FS_ROOT_INO};
	const struct cli_option options[] = {
		{"--with-older", "with `rm`: delete all older snapshots, too", .set = &a.with_older,
		 .verbs = "rm"},
		{"--force", "with `rm`: also delete snapshots that a mirror needs", .set = &a.force,
		 .verbs = "rm"},
		{"--revoke", "with `publish`: make the snapshot private again", .set = &a.revoke,
		 .verbs = "publish"},
		{"--hourly N", "take one each hour, and keep the last N (0: stop)",
		 .u32 = &a.schedule.hourly, .rule = {.max = KV_SNAPS_MAX}, .verbs = "schedule"},
		{"--daily N", "take one each day, and keep the last N (0: stop)",
		 .u32 = &a.schedule.daily, .rule = {.max = KV_SNAPS_MAX}, .verbs = "schedule"},
		{"--weekly N", "take one each week, and keep the last N (0: stop)",
		 .u32 = &a.schedule.weekly, .rule = {.max = KV_SNAPS_MAX}, .verbs = "schedule"},
		{"--monthly N", "take one each month, and keep the last N (0: stop)",
		 .u32 = &a.schedule.monthly, .rule = {.max = KV_SNAPS_MAX}, .verbs = "schedule"},
		{"--publish", "publish the snapshots that the schedule takes from now",
		 .set = &a.schedule.publish, .take = check_publish, .to = &a, .verbs = "schedule"},
		{"--no-publish", "leave them private (the default)", .set = &a.no_publish,
		 .take = check_publish, .to = &a, .verbs = "schedule"},
		{"--path PATH", "with `diff`: compare only this file or directory", .text = &a.path,
		 .offers = "@files", .verbs = "diff"},
		{"--to NEW-PATH", "restore to this new name, and leave PATH alone", .text = &a.to,
		 .offers = "@files", .verbs = "restore"},
		{"-n, --dry-run", "list what `restore` would change", .set = &a.dry_run,
		 .verbs = "restore"},
		{"-y, --yes", "restore without asking", .set = &a.yes, .verbs = "restore"},
		{"--memory SIZE", "for the transaction of `restore` (default 1G)", .u64 = &a.memory,
		 .rule = {PARSE_SIZE, 64u << 10, .example = "4G"}, .verbs = "restore"},
		{0}};
	struct cli_line l = {help, options, .client = &a.o, .words_max = INT_MAX};
	int rc;

	a.schedule.hourly = a.schedule.daily = a.schedule.weekly = a.schedule.monthly = UINT32_MAX;
	if (!cli_parse(&l, argc, argv))
		return l.status;
	rc = dispatch(&a, &l);
	mounted_release(&a.found);
	mounted_release(&a.to_found);
	mem_free(a.key);
	mem_free(a.to_key);
	return rc;
}
