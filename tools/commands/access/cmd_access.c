/* `paxfs access`: the command line. */
#include "tools/commands/access/cmd_access.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/address_list.h"
#include "tools/cli/caller.h"
#include "tools/commands/commands.h"

#define LIFETIME_S_MAX (3650ull * 86400)

static const char help[] =
	"usage: paxfs access [ls]\n"
	"       paxfs access grant ROLE NAME [--key KEY | --make-key FILE] [OPTIONS]\n"
	"       paxfs access grant ROLE --keys FILE [OPTIONS]\n"
	"       paxfs access use < TOKEN\n"
	"       paxfs access revoke NAME... [--yes] [--force]\n"
	"       paxfs access close [--yes] [--without NAMES] [--expect KEYS]\n"
	"       paxfs access rotate [--without IDS] [--revoke NAMES] [OPTIONS]\n"
	"       paxfs access rotate --finish [--without IDS] [--yes]\n"
	"       paxfs access key\n"
	"       paxfs access forget CLUSTER-KEY | [--lost] --endpoints A,B,C\n\n"
	"Decides who may use a store.\n\n"
	"  ls      lists the credentials: names, roles and keys.\n"
	"  grant   makes a credential, and prints a token that one key can redeem.\n"
	"          ROLE is admin, mount, user (commands like `get`, with the rights of\n"
	"          files), mirror (reads snapshots, for a standby or for backups) or\n"
	"          node (for `paxfs join` or `paxfs node --token-file`).\n"
	"  use     shows a token to its store, and trusts that store from then on.\n"
	"  revoke  ends credentials, with their connections and sessions.\n"
	"  close   closes a store in use. It lists the mounts and asks first.\n"
	"  rotate  gives the cluster a new key, so that old disks and backups of nodes\n"
	"          no longer open it. Mounts go on. It shows its plan and asks first.\n"
	"  key     prints your public key. The first run makes it.\n"
	"  forget  drops what you know about a cluster, or about these addresses.\n\n";

static const struct subcommand {
	const char *name;
	int words_min, words_max;
	const char *words;
	int (*main)(struct access_args *a);
} subcommands[] = {
	{"ls", 0, 0, "no argument", access_ls},
	{"grant", 1, 2, "a role and a name", access_grant},
	{"use", 0, 0, "its token from standard input: others can see arguments", access_use},
	{"revoke", 1, INT_MAX, "the names of credentials", access_revoke},
	{"close", 0, 0, "no argument", access_close},
	{"rotate", 0, 0, "no argument", access_rotate},
	{"key", 0, 0, "no argument", access_key},
	{"forget", 0, 1, "one cluster key", access_forget},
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

static int take_groups(const char *command, const char *list, void *to)
{
	struct kv_export *x = to;
	char item[ADDRESS_SIZE_MAX];

	for (const char *rest = list; address_list_next(&rest, item);) {
		if (x->group_count == KV_MEMBERS_OF_MAX)
			return cli_usage(command, "--groups takes at most %u ids",
					 KV_MEMBERS_OF_MAX);
		if (caller_take_group(command, "each of --groups", item,
				      &x->groups[x->group_count++]))
			return CLI_USAGE;
	}
	return CLI_OK;
}

static int take_uid(const char *command, const char *value, void *to)
{
	struct kv_export *x = to;

	return caller_take_user(command, "--uid", value, &x->uid,
				x->gid == KV_NO_UID ? &x->gid : NULL);
}

static int take_gid(const char *command, const char *value, void *to)
{
	return caller_take_group(command, "--gid", value, to);
}

static int take_key(const char *command, const char *value, void *to)
{
	(void)command;
	return net_public_parse(value, to) ? CLI_OK : CLI_BAD_VALUE;
}

static int take_prefix(const char *command, const char *value, void *to)
{
	struct kv_export *x = to;

	(void)command;
	return value[0] && memccpy(x->prefix, value, '\0', sizeof(x->prefix)) ? CLI_OK
									      : CLI_BAD_VALUE;
}

static int dispatch(struct access_args *a, struct cli_line *l)
{
	const char *name = cli_take_verb(l);

	a->words = l->words;
	a->word_count = l->count;
	for (size_t i = 0; i < sizeof(subcommands) / sizeof(subcommands[0]); i++) {
		const struct subcommand *sub = &subcommands[i];

		if (!parse_is_verb(name, sub->name))
			continue;
		if (cli_check_verb(l, sub->name, name) != CLI_OK)
			return CLI_USAGE;
		if (a->word_count < sub->words_min || a->word_count > sub->words_max)
			return cli_usage("access", "`%s` takes %s", name, sub->words);
		return sub->main(a);
	}
	return cli_usage("access",
			 "the first argument must be ls, grant, use, revoke, close, rotate, key "
			 "or forget");
}

static int run_and_print(struct access_args *a, struct cli_line *l)
{
	int rc;

	a->result = json_object();
	rc = dispatch(a, l);
	if (rc == CLI_OK && a->options.json)
		rc = json_print(json_incref(a->result), JSON_INDENT(2));
	json_decref(a->result);
	return rc == CLI_OK ? cli_flush(rc) : rc;
}

int cmd_access(int argc, char **argv)
{
	struct access_args a = {
		.pass.export = {.uid = KV_NO_UID, .gid = KV_NO_UID, .root_squash = true},
		.without = ""};
	struct kv_export *x = &a.pass.export;
	const struct cli_option options[] = {
		{"--key KEY", "grant to this public key; the token holds no secret",
		 .set = &a.has_key, .take = take_key, .to = &a.pass.key, .once = true,
		 .verbs = "grant"},
		{"--keys FILE", "the same for each line of `paxfs access key` in FILE",
		 .set = &a.has_key, .text = &a.keys, .once = true, .offers = "@files",
		 .verbs = "grant"},
		{"--make-key FILE", "write a ready key file for PAXFS_KEY_FILE; no token",
		 .text = &a.make_key, .once = true, .offers = "@files", .verbs = "grant"},
		{"--expires TIME", "the token expires if it stays unused for this time",
		 .u64 = &a.lifetime_s, .verbs = "grant",
		 .rule = {PARSE_DURATION, 1, LIFETIME_S_MAX, "24h", .unit = NS_PER_S}},
		{"--read-only", "a mount or user that cannot write", .set = &x->read_only,
		 .verbs = "grant"},
		{"--no-holds",
		 "a read-only mount takes no locks that others see, and\n"
		 "keeps no deleted file open",
		 .set = &a.pass.withholds, .verbs = "grant"},
		{"--volume PATH", "confine a mount to this volume; up to 8 times",
		 .take = access_take_volume, .to = &a, .offers = "@files", .verbs = "grant"},
		{"--cache-fsync",
		 "a confined mount may use cache=fsync, with which it\n"
		 "can hold up the files of other volumes",
		 .set = &a.pass.tenancy.claims, .verbs = "grant"},
		{"--uid USER", "the user as whom the key acts, by number or name",
		 .set = &a.has_ids, .take = take_uid, .to = x, .once = true, .verbs = "grant"},
		{"--gid GROUP", "that user's group (default for a name: the primary one)",
		 .set = &a.has_ids, .take = take_gid, .to = &x->gid, .once = true,
		 .verbs = "grant"},
		{"--groups A,B,C", "that user's further groups", .set = &a.has_ids,
		 .take = take_groups, .to = x, .once = true, .verbs = "grant"},
		{"--any-user",
		 "instead of --uid: the key is a machine's, and its\n"
		 "holder can act as any user but root",
		 .set = &a.any_user, .verbs = "grant"},
		{"--no-root-squash", "let root of that machine act as root, not as nobody",
		 .clear = &x->root_squash, .verbs = "grant"},
		{"--prefix DIR", "the user sees only this directory of the store",
		 .take = take_prefix, .to = x, .once = true, .verbs = "grant"},
		{"--without NAMES",
		 "with `close`: give these mounts no credential;\n"
		 "with `rotate`: give the nodes with these ids no key",
		 .text = &a.without, .once = true, .verbs = "close rotate"},
		{"--revoke NAMES", "with `rotate`: also revoke these credentials",
		 .text = &a.revoke, .once = true, .verbs = "rotate"},
		{"--finish", "with `rotate`: drop the old key; old pins then fail",
		 .set = &a.finish, .verbs = "rotate"},
		{"--lost", "with `forget`: drop the store's other addresses, too", .set = &a.lost,
		 .verbs = "forget"},
		{"--expect KEYS", "fail unless each node has one of these keys",
		 .text = &a.expect, .once = true, .verbs = "close rotate"},
		{"-y, --yes", "do not ask; revoke even the last admin", .set = &a.agreed,
		 .verbs = "close revoke rotate"},
		{"--force", "go on even if a group loses its majority", .set = &a.force,
		 .verbs = "revoke rotate"},
		{"--as-node", "for root on a server: use its node's key, not your own",
		 .set = &a.options.as_node, .verbs = "ls grant revoke rotate"},
		{0}};
	struct cli_line l = {help, options, .client = &a.options, .words_max = INT_MAX};

	return cli_parse(&l, argc, argv) ? run_and_print(&a, &l) : l.status;
}
