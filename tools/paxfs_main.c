/* The `paxfs` command: one binary, a table of subcommands; called as mount.paxfs it is the helper
 * of mount(8). */
#include <stdio.h>
#include <string.h>

#include "base/version.h"
#include "mount/handover/anchor_parent.h"
#include "tools/cli/cli.h"
#include "tools/commands/commands.h"
#include "tools/ask/interrupt.h"
#include "tools/cli/suggest.h"
#include "tools/output/table.h"

/* A row without a name is a heading of --help. */
static const struct cli_command commands[] = {
	{.summary = "Get started"},
	{"local", cmd_local, "try a store on this machine; also local down, grow, status"},
	{"setup", cmd_setup, "start the first server of a new store as a service"},
	{"join", cmd_setup, "add this machine to a store, as a service"},
	{"mount", cmd_mount, "mount the file system"},
	{"umount", cmd_umount, "unmount, and wait until all changes are stored"},
	{.summary = "Transactions, snapshots and backups"},
	{"txn", cmd_txn, "run any command as one atomic transaction"},
	{"snapshot", cmd_snapshot, "take, list, compare or restore snapshots"},
	{"backup", cmd_backup, "write all files to an archive, or check one"},
	{"restore", cmd_restore, "make the files of a backup in an empty directory"},
	{"mirror", cmd_mirror, "keep a second site up to date, and switch to it"},
	{.summary = "Keys and values"},
	{"get", cmd_get, "print the value of a key"},
	{"put", cmd_put, "store a value under a key"},
	{"del", cmd_del, "delete keys"},
	{"ls", cmd_ls, "list the keys in a directory"},
	{"mget", cmd_mget, "read several keys as they were at one moment"},
	{"mput", cmd_mput, "change several keys, all or none"},
	{"cas", cmd_cas, "replace a value only if it is the expected one"},
	{"swap", cmd_swap, "exchange two keys"},
	{"watch", cmd_watch, "print each new version of a file"},
	{.summary = "Monitor the store"},
	{"health", cmd_health, "say in one sentence whether the store is well"},
	{"status", cmd_status, "show nodes, groups, leaders and replicas that lag"},
	{"top", cmd_top, "show the load by mount, call, directory and group"},
	{"slow", cmd_slow, "list slow calls, and where they waited"},
	{"clients", cmd_clients, "list sessions, or close one"},
	{"locks", cmd_locks, "list locks and the processes that wait for them"},
	{"where", cmd_where, "show which group and nodes store a file"},
	{"bench", cmd_bench, "measure the speed of the key-value store"},
	{.summary = "Manage the store"},
	{"access", cmd_access, "list, grant or revoke access; close an open store"},
	{"volume", cmd_volume, "make or list directories with a quota"},
	{"nodes", cmd_nodes, "list, drain, replace or forget servers"},
	{"leave", cmd_leave, "drain the node of this machine, and remove its service"},
	{"readdress", cmd_readdress, "give the node of this machine another address"},
	{"relocate", cmd_relocate, "move the block files of a node to another disk"},
	{"groups", cmd_groups, "list, add or drain groups; choose a leader or members"},
	{"shards", cmd_shards, "list, split, merge or move shards"},
	{"balance", cmd_balance, "show what will move and why; set the number of copies"},
	{"upgrade", cmd_upgrade, "show which versions run, or finish an upgrade"},
	{.summary = "Check and repair"},
	{"fsck", cmd_fsck, "check the file system while it is in use"},
	{"scrub", cmd_scrub, "check all copies on the disks, and repair damaged ones"},
	{"rescue", cmd_rescue, "go on after a majority of nodes is lost for good"},
	{"bundle", cmd_bundle, "pack status, logs and stacks of all nodes for a bug report"},
	{.summary = "Run servers by hand"},
	{"node", cmd_node, "run one server"},
	{"create", cmd_init, "make running servers into a closed cluster"},
	{"init", cmd_init, "make running servers into a cluster that is open to all"},
};
#define COMMAND_COUNT (sizeof(commands) / sizeof(commands[0]))

static void help(FILE *to)
{
	static const struct table table = TABLE(2, {"  command", -9}, {"summary", 0});

	fputs("usage: paxfs COMMAND [OPTIONS] [ARGUMENTS]\n\n"
	      "A replicated, transactional file system and key-value store. The key is the\n"
	      "path of a file, the value is its content.\n",
	      to);
	for (const struct cli_command *c = commands; c < commands + COMMAND_COUNT; c++) {
		const char *shown = c->main == cmd_local ? "local up" : c->name;

		if (shown)
			table_row(to, &table, CELLS(shown, c->summary));
		else
			fprintf(to, "\n%s:\n", c->summary);
	}
	fputs("\n`paxfs COMMAND --help` describes a command; see also paxfs(1), mount.paxfs(8).\n"
	      "A SIZE is like 512M or 1.5GiB, a TIME like 30s or 10m (without a unit: seconds).\n"
	      "Exit status: 0 success, 1 failure, 2 wrong usage, 3 store unreachable.\n",
	      to);
}

static const char *base_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

/* What people type who know other tools. */
static const struct {
	const char *word, *meant;
} elsewhere[] = {
	{"cat", "get"},		{"read", "get"},       {"set", "put"},	   {"write", "put"},
	{"rm", "del"},		{"mv", "swap"},	       {"up", "local up"}, {"start", "local up"},
	{"down", "local down"}, {"stop", "local down"}, {"unmount", "umount"},
};

static int no_command(const char *name)
{
	struct suggest s;

	if (name[0] == '-')
		return cli_error(CLI_USAGE,
				 "options come after the command: paxfs COMMAND %s ...; see "
				 "paxfs --help",
				 name);
	suggest_begin(&s, name);
	for (size_t i = 0; i < COMMAND_COUNT; i++)
		if (commands[i].name)
			suggest_try(&s, commands[i].name);
	for (size_t i = 0; i < sizeof(elsewhere) / sizeof(elsewhere[0]); i++)
		if (strcmp(elsewhere[i].word, name) == 0)
			s.best = elsewhere[i].meant;
	if (s.best)
		return cli_error(CLI_USAGE, "there is no command \"%s\"; did you mean `paxfs %s`?",
				 name, s.best);
	return cli_error(CLI_USAGE, "there is no command \"%s\"; see paxfs --help", name);
}

/* argv[0] names the command. */
static int run_command(int argc, char **argv)
{
	static char own_name[16];

	for (size_t i = 0; i < COMMAND_COUNT; i++) {
		if (!commands[i].name || !parse_is_verb(argv[0], commands[i].name))
			continue;
		snprintf(own_name, sizeof(own_name), "%s", commands[i].name);
		argv[0] = own_name; /* commands look at their name */
		return interrupt_end(commands[i].main(argc, argv));
	}
	return no_command(argv[0]);
}

int main(int argc, char **argv)
{
	const char *name;

	if (argc > 2 && strncmp(argv[2], ANCHOR_FD_OPTION, strlen(ANCHOR_FD_OPTION)) == 0)
		return run_command(argc - 1, argv + 1); /* a mount's server, under any name */
	if (argc > 0 && (strcmp(base_name(argv[0]), "mount.paxfs") == 0 ||
			 strcmp(base_name(argv[0]), "mount.fuse.paxfs") == 0))
		return interrupt_end(cmd_mount_helper(argc, argv));
	if (argc > 0 && strcmp(base_name(argv[0]), "umount.fuse.paxfs") == 0)
		return cmd_umount_helper(argc, argv);
	name = argc > 1 ? argv[1] : "";
	if (strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0 || parse_is(name, "help")) {
		if (argc > 2 && argv[2][0] != '-' && !parse_is(argv[2], "help") &&
		    !parse_is(argv[2], "version"))
			return run_command(2, (char *[]){argv[2], (char[]){"--help"}, NULL});
		help(stdout);
		return CLI_OK;
	}
	if (strcmp(name, "--version") == 0 || strcmp(name, "-V") == 0 || parse_is(name, "version")) {
		puts("paxfs " PAXFS_VERSION);
		return CLI_OK;
	}
	if (*name)
		return run_command(argc - 1, argv + 1);
	help(stderr);
	return CLI_USAGE;
}
