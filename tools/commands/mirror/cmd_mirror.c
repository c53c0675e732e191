/* `paxfs mirror`: the command line. */
#include "tools/commands/mirror/cmd_mirror.h"

#include "base/err.h"
#include "tools/commands/commands.h"

#define DAY_NS (86400 * NS_PER_S)

static const char help[] =
	"usage: paxfs mirror [status]\n"
	"       paxfs mirror follow [--every TIME] [--keep TIME] [--rate SIZE]\n"
	"                           [--once | --foreground] [--from ENDPOINTS] [< TOKEN]\n"
	"       paxfs mirror verify [--repair]\n"
	"       paxfs mirror demote [--to STANDBY] [--force]\n"
	"       paxfs mirror promote [--at NAME] [--force [--yes]]\n"
	"       paxfs mirror keep STEP NAME\n"
	"       paxfs mirror forget STANDBY\n\n"
	"A standby is a store at a second site that follows a source in steps. Each\n"
	"step is a snapshot that shows one moment of the source.\n\n"
	"  status   shows this store's state, the lag, and the last error.\n"
	"  follow   installs a service on the standby that copies what has changed.\n"
	"           TOKEN comes from `paxfs access grant mirror NAME` at the source.\n"
	"           Later runs remember the source and the options.\n"
	"  verify   compares the latest step with the source. It sends checksums.\n"
	"  demote   makes the source refuse writes. Once its standby is promoted,\n"
	"           `follow` makes it a standby, and keeps unsent changes as a snapshot.\n"
	"  promote  fetches the demoted source's last changes, and then takes writes.\n"
	"  keep     renames a step, or `latest`, and keeps it until you delete it.\n"
	"  forget   drops the snapshots that the source keeps for a retired standby.\n\n";

static const struct subcommand {
	const char *name;
	int words;
	enum cli_need need;
	int (*run)(struct cli_session *s, void *ctx);
} subcommands[] = {
	{"status", 0, CLI_CLIENT, mirror_run_status},
	{"follow", 0, CLI_NO_CLIENT, mirror_run_follow},
	{"verify", 0, CLI_NO_CLIENT, mirror_run_verify},
	{"demote", 0, CLI_NO_CLIENT, mirror_run_demote},
	{"promote", 0, CLI_NO_CLIENT, mirror_run_promote},
	{"keep", 2, CLI_NO_CLIENT, mirror_run_keep},
	{"forget", 1, CLI_NO_CLIENT, mirror_run_forget},
};

int mirror_open(struct cli_session *s, struct mirror *mi)
{
	struct msg m = {""};
	int err;

	mi->config = cli_client_config(s);
	mi->config.name = "paxfs mirror";
	err = mirror_connect(mi, &m);
	s->role = s->keyring->trust.who.role;
	if (err == ERR_NOT_READY)
		return cli_reach_error(s, err, &m);
	if (cli_exit_code(err) == CLI_UNREACHABLE)
		return cli_store_error(s, NULL, err);
	return err ? cli_failure(s, err, &m) : CLI_OK;
}

/* Meta's leader also changes the record, and so may the last request of a killed command. */
bool mirror_starts_over(struct mirror *mi, int *err, uint32_t *tries, struct msg *m)
{
	const uint32_t tries_max = 5;

	if (*err != ERR_CONDITION || ++*tries >= tries_max)
		return false;
	mirror_close(mi);
	*err = mirror_connect(mi, m);
	return *err == 0;
}

static int start(struct mirror_args *a, const struct cli_line *l, const struct subcommand *sub)
{
	int rc = cli_check_verb(l, sub->name, sub->name);

	if (rc != CLI_OK)
		return rc;
	if (a->word_count > sub->words)
		return cli_unexpected("mirror", a->words[sub->words]);
	if (a->word_count < sub->words && sub->run == mirror_run_keep)
		return cli_usage("mirror", "give a step of `paxfs snapshot ls`, and its new name");
	if (a->word_count < sub->words)
		return cli_usage("mirror", "name the standby, as `paxfs mirror` lists it");
	if (a->once && (a->foreground || a->every_ns))
		return cli_usage("mirror", "--once excludes --every and --foreground");
	if ((a->from && !a->from[0]) || (a->key_file && !a->key_file[0]))
		return cli_usage("mirror", "--from and --from-key take no empty value");
	a->foreground |= a->is_service;
	a->o.as_node_if_keyless = true;
	a->o.finishes = sub->need == CLI_NO_CLIENT;
	return cli_run(&a->o, sub->need, sub->run, a);
}

static int dispatch(struct mirror_args *a, struct cli_line *l)
{
	const char *name = cli_take_verb(l);

	if (parse_is_verb(name, "ls"))
		name = "status";
	a->words = l->words;
	a->word_count = l->count;
	for (size_t i = 0; i < sizeof(subcommands) / sizeof(subcommands[0]); i++)
		if (parse_is_verb(name, subcommands[i].name))
			return start(a, l, &subcommands[i]);
	return cli_usage("mirror", "there is no subcommand \"%s\"", name);
}

int cmd_mirror(int argc, char **argv)
{
	struct mirror_args a = {0};
	const struct cli_option options[] = {
		{"--every TIME", "begin a step so often (default 1m)", .u64 = &a.every_ns,
		 .rule = {PARSE_DURATION, NS_PER_S, 31 * DAY_NS, "5m"}, .verbs = "follow"},
		{"--keep TIME", "keep older steps so long (default: 60 intervals)",
		 .set = &a.has_keep, .u64 = &a.keep_ns, .rule = {PARSE_DURATION, .example = "12h"},
		 .verbs = "follow"},
		{"--rate SIZE", "copy at most so many bytes a second (0: no limit)",
		 .set = &a.has_rate, .u64 = &a.rate,
		 .rule = {PARSE_SIZE, 16u << 10, .example = "20M", .or_zero = true},
		 .verbs = "follow"},
		{"--once", "catch up with the source, and install no service", .set = &a.once,
		 .verbs = "follow"},
		{"-f, --foreground", "follow until a signal comes, and install no service",
		 .set = &a.foreground, .verbs = "follow"},
		{"--service", NULL, .set = &a.is_service, .verbs = "follow"},
		{"--from ENDPOINTS", "the source; with your own key, instead of a token",
		 .text = &a.from, .verbs = "follow verify"},
		{"--from-key FILE", "a key file for the source, instead of a token",
		 .text = &a.key_file, .offers = "@files", .verbs = "follow verify"},
		{"--repair", "with `verify`: copy what differs, as a new step", .set = &a.repair,
		 .verbs = "verify"},
		{"--to STANDBY", "with `demote`: which of several standbys takes over", .text = &a.to,
		 .verbs = "demote"},
		{"--at NAME", "with `promote`: go back to this step or snapshot", .text = &a.at,
		 .verbs = "promote"},
		{"--force",
		 "promote without asking the other site, and perhaps\n"
		 "without its last changes; demote without a standby,\n"
		 "or beside mounts, whose open files may lose writes",
		 .set = &a.force, .verbs = "demote promote"},
		{"-y, --yes", "with `promote --force`: do not ask", .set = &a.yes, .verbs = "promote"},
		{0}};
	struct cli_line l = {help, options, .client = &a.o, .words_max = INT_MAX};

	return cli_parse(&l, argc, argv) ? dispatch(&a, &l) : l.status;
}
