/* `paxfs access`: the command line. */
#include "tools/commands/access/cmd_access.h"

#include <limits.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/address_list.h"
#include "tools/cli/caller.h"
#include "tools/commands/commands.h"

#define GO_ON (-1)

static const char help[] =
	"usage: paxfs access [ls]\n"
	"       paxfs access grant ROLE NAME [--key KEY | --make-key FILE] [OPTIONS]\n"
	"       paxfs access grant ROLE --keys FILE [OPTIONS]\n"
	"       paxfs access use < TOKEN\n"
	"       paxfs access revoke NAME... [--yes]\n"
	"       paxfs access close [--yes] [--without NAMES] [--expect KEYS]\n"
	"       paxfs access key\n"
	"       paxfs access forget CLUSTER-KEY | --endpoints A,B,C\n\n"
	"Decides who may use a store.\n\n"
	"  ls      lists the credentials: names, roles and keys.\n"
	"  grant   makes a credential, and prints a token that one key can redeem.\n"
	"          ROLE is admin, mount, user (commands like `get`, with the rights of\n"
	"          files) or node (for `paxfs join` or `paxfs node --token-file`).\n"
	"  use     shows a token to its store, and trusts that store from then on.\n"
	"  revoke  ends credentials, with their connections and sessions.\n"
	"  close   closes a store in use. It lists the mounts and asks first.\n"
	"  key     prints your public key. The first run makes it.\n"
	"  forget  drops what you know about a cluster, or about these addresses.\n\n"
	"      --key KEY          grant to this public key; the token holds no secret\n"
	"      --keys FILE        the same for each line of `paxfs access key` in FILE\n"
	"      --make-key FILE    write a ready key file for PAXFS_KEY_FILE; no token\n"
	"      --read-only        a mount or user that cannot write\n"
	"      --uid USER         the user as whom the key acts, by number or name\n"
	"                         (default: the key is a machine's, and acts as whoever\n"
	"                         runs the command)\n"
	"      --gid GROUP        that user's group (default for a name: the primary one)\n"
	"      --groups A,B,C     that user's further groups\n"
	"      --no-root-squash   let root of that machine act as root, not as nobody\n"
	"      --prefix DIR       the user sees only this directory of the store\n"
	"      --without NAMES    with `close`: give these mounts no credential\n"
	"      --expect KEYS      with `close`: fail unless each node has one of these\n"
	"  -y, --yes              close without asking; revoke even the last admin\n" CLI_CLIENT_HELP;

static const struct option longs[] = {{"key", required_argument, NULL, 'k'},
				      {"keys", required_argument, NULL, 'K'},
				      {"make-key", required_argument, NULL, 'M'},
				      {"read-only", no_argument, NULL, 'r'},
				      {"uid", required_argument, NULL, 'u'},
				      {"gid", required_argument, NULL, 'g'},
				      {"groups", required_argument, NULL, 'G'},
				      {"no-root-squash", no_argument, NULL, 'S'},
				      {"prefix", required_argument, NULL, 'p'},
				      {"without", required_argument, NULL, 'w'},
				      {"expect", required_argument, NULL, 'x'},
				      {"yes", no_argument, NULL, 'y'},
				      CLI_CLIENT_OPTIONS,
				      {0}};

static const struct subcommand {
	const char *name, *options;
	int words_min, words_max;
	const char *words;
	int (*main)(struct access_args *a);
} subcommands[] = {
	{"ls", "", 0, 0, "no argument", access_ls},
	{"grant", "kKMrugGSp", 1, 2, "a role and a name", access_grant},
	{"use", "", 0, 0, "its token from standard input: others can see arguments", access_use},
	{"revoke", "y", 1, INT_MAX, "the names of credentials", access_revoke},
	{"close", "wxy", 0, 0, "no argument", access_close},
	{"key", "", 0, 0, "no argument", access_key},
	{"forget", "", 0, 1, "one cluster key", access_forget},
};

/* ---- for the subcommands ---- */

void access_say(const struct access_args *a, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	if (!a->options.json)
		vprintf(fmt, ap);
	va_end(ap);
}

int access_need_closed(const struct access_args *a)
{
	if (a->census->roster.access.door == KV_DOOR_CLOSED)
		return CLI_OK;
	return cli_error(CLI_FAILED,
			 "only a closed store has credentials: first run `paxfs access close`");
}

static int with_census(struct cli_session *s, void *ctx)
{
	struct reach_way way = cli_way(s);
	struct access_args *a = ctx;
	struct msg m = {""};
	int err = census_take(&way, &a->census, &m), rc;

	if (err)
		return cli_reach_error(s, err, &m);
	a->session = s;
	s->role = s->keyring->trust.who.role;
	rc = s->role < KV_ROLE_ADMIN ? cli_lacks_role(s, "admin") : a->run(a);
	census_free(a->census);
	return rc;
}

int access_as_admin(struct access_args *a, int (*run)(struct access_args *a))
{
	a->run = run;
	return cli_run(&a->options, CLI_NO_CLIENT, with_census, a);
}

/* ---- the command line ---- */

static int take_groups(const char *list, struct kv_export *x)
{
	char item[ADDRESS_SIZE_MAX];

	for (const char *rest = list; address_list_next(&rest, item);) {
		if (x->group_count == KV_MEMBERS_OF_MAX)
			return cli_usage("access", "--groups takes at most %u ids", KV_MEMBERS_OF_MAX);
		if (caller_take_group("access", "each of --groups", item, &x->groups[x->group_count++]))
			return CLI_USAGE;
	}
	return CLI_OK;
}

static int take_option(struct access_args *a, char **argv, int c, const char *arg)
{
	struct kv_export *x = &a->pass.export;
	bool ok = true, has_gid = strchr(a->given, 'g') != NULL;

	if (!strchr(a->given, c))
		a->given[strlen(a->given)] = (char)c;
	else if (arg)
		return cli_bad_option("access", argv, longs, c); /* the first value would get lost */
	switch (c) {
	case 'u': return caller_take_user("access", "--uid", arg, &x->uid, has_gid ? NULL : &x->gid);
	case 'g': return caller_take_group("access", "--gid", arg, &x->gid);
	case 'G': return take_groups(arg, x);
	case 'k': ok = net_public_parse(arg, &a->pass.key); break;
	case 'p': ok = arg && arg[0] && memccpy(x->prefix, arg, '\0', sizeof(x->prefix)); break;
	case 'K': a->keys = arg; break;
	case 'M': a->make_key = arg; break;
	case 'w': a->without = arg; break;
	case 'x': a->expect = arg; break;
	case 'r': x->read_only = true; break;
	case 'S': x->root_squash = false; break;
	case 'y': a->agreed = true; break;
	default: ok = false;
	}
	return ok ? CLI_OK : cli_bad_option("access", argv, longs, c);
}

static int parse(struct access_args *a, int argc, char **argv)
{
	int c;

	while ((c = getopt_long(argc, argv, "y" CLI_CLIENT_SHORT, longs, NULL)) != -1) {
		int handled = cli_client_option("access", &a->options, c, optarg);

		if (c == 'h')
			return fputs(help, stdout) < 0 ? CLI_FAILED : CLI_OK;
		if (handled < 0 || (!handled && take_option(a, argv, c, optarg)))
			return CLI_USAGE;
	}
	return GO_ON;
}

static int dispatch(struct access_args *a, const char *name)
{
	for (size_t i = 0; i < sizeof(subcommands) / sizeof(subcommands[0]); i++) {
		const struct subcommand *sub = &subcommands[i];

		if (!parse_is_verb(name, sub->name))
			continue;
		for (const struct option *o = longs; o->name; o++)
			if (strchr(a->given, o->val) && !strchr(sub->options, o->val))
				return cli_usage("access", "`%s` does not take --%s", name, o->name);
		if (a->word_count < sub->words_min || a->word_count > sub->words_max)
			return cli_usage("access", "`%s` takes %s", name, sub->words);
		return sub->main(a);
	}
	return cli_usage("access",
			 "the first argument must be ls, grant, use, revoke, close, key or forget");
}

int cmd_access(int argc, char **argv)
{
	struct access_args a = {.pass.export = {.uid = KV_NO_UID, .gid = KV_NO_UID, .root_squash = true},
				.without = "",
				.result = json_object()};
	int rc;

	cli_client_options_init(&a.options);
	rc = parse(&a, argc, argv);
	if (rc == GO_ON) {
		const char *name = optind < argc ? argv[optind++] : "ls";

		a.words = argv + optind;
		a.word_count = argc - optind;
		rc = dispatch(&a, name);
		if (rc == CLI_OK && a.options.json)
			rc = json_print(json_incref(a.result), JSON_INDENT(2));
		if (rc == CLI_OK)
			rc = cli_flush(rc);
	}
	json_decref(a.result);
	cli_client_options_release(&a.options);
	return rc;
}
