/* The command line of paxfs-csi. */
#include <errno.h>
#include <getopt.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/env.h"
#include "base/err.h"
#include "base/parse.h"
#include "base/version.h"
#include "csi/csi_config.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define REGISTRY     "/var/lib/kubelet/plugins_registry"
#define SETTING_BASE 256 /* getopt's code of the first setting */

enum { ANCHOR = 1, NODE = 2, CONTROLLER = 4 };

static const struct role {
	const char *name;
	unsigned bit;
	int (*run)(const struct csi_config *c, struct msg *m);
	const char *summary;
} roles[] = {
	{"anchor", ANCHOR, csi_anchor_run, "Keeps the mounts of this machine while `node` restarts."},
	{"node", NODE, csi_node_run, "Serves kubelet, and runs the mounts of this machine."},
	{"controller", CONTROLLER, csi_controller_run, "Creates, expands and deletes volumes."},
};

static struct csi_config config;
static const char *key_file, *interval;

static const struct setting {
	const char *name, *argument;
	unsigned roles;
	const char **value;
	const char *preset, *help;
} settings[] = {
	{"endpoints", "A,B,C", NODE | CONTROLLER, &config.endpoints, NULL,
	 "nodes of the store; also -e (default: $PAXFS_ENDPOINTS, or the key file)"},
	{"key-file", "FILE", NODE | CONTROLLER, &key_file, NULL,
	 "the key to the store (default: $PAXFS_KEY_FILE)"},
	{"name", "NAME", NODE | CONTROLLER, &config.name, "paxfs.csi", "the driver's name"},
	{"paxfs", "PROGRAM", NODE | CONTROLLER, &config.paxfs, "paxfs", "the paxfs command"},
	{"shared-addresses", "DIR", NODE | CONTROLLER, &config.shared_addresses, NULL,
	 "where the pod sees the controller's --config-map"},
	{"state-dir", "DIR", ANCHOR | NODE, &config.state_dir, "/run/paxfs-csi",
	 "the directory that `anchor` and `node` share"},
	{"node-id", "NAME", NODE, &config.node_id, NULL, "this machine's name in Kubernetes (required)"},
	{"socket", "PATH", NODE, &config.socket, NULL,
	 "where to listen (default: " REGISTRY "/NAME.sock)"},
	{"ready-file", "FILE", ANCHOR | NODE, &config.ready_file, NULL,
	 "create FILE once this process has all mounts, and listens"},
	{"registered-file", "FILE", NODE, &config.registered_file, NULL,
	 "FILE exists while kubelet has the driver registered"},
	{"prefix", "PATH", CONTROLLER, &config.prefix, "/kubernetes",
	 "the store's directory for new volumes"},
	{"api-server", "URL", CONTROLLER, &config.api_server, NULL,
	 "the API server (default: from the pod's environment)"},
	{"account-dir", "DIR", CONTROLLER, &config.account_dir,
	 "/var/run/secrets/kubernetes.io/serviceaccount", "token and CA"},
	{"config-map", "NAMESPACE/NAME", CONTROLLER, &config.config_map, NULL,
	 "note the servers' addresses in this ConfigMap"},
	{"interval", "TIME", CONTROLLER, &interval, "3s", "how often to act on claims and volumes"},
};

[[noreturn]] static void help(const struct role *role)
{
	printf("usage: paxfs-csi %s [OPTION...]\n\n%s\n\n", role ? role->name : "COMMAND",
	       role ? role->summary : "Gives Kubernetes volumes in a paxfs store.");
	for (size_t i = 0; !role && i < COUNT(roles); i++)
		printf("  %-11s %s\n", roles[i].name, roles[i].summary);
	for (const struct setting *s = settings; role && s < settings + COUNT(settings); s++) {
		if (!(s->roles & role->bit))
			continue;
		printf("  --%s %s\n      %s", s->name, s->argument, s->help);
		if (s->preset)
			printf(" (default: %s)", s->preset);
		putchar('\n');
	}
	printf("\nSee %spaxfs-csi(8).\n", role ? "" : "`paxfs-csi COMMAND --help` and ");
	exit(0);
}

static int parse_options(const struct role *role, int argc, char **argv, struct msg *m)
{
	struct option known[COUNT(settings) + 2] = {{"help", no_argument, NULL, 'h'}};
	int code;

	for (size_t i = 0; i < COUNT(settings); i++) {
		known[i + 1] = (struct option){settings[i].name, required_argument, NULL,
					       SETTING_BASE + (int)i};
		*settings[i].value = settings[i].preset;
	}
	config.endpoints = getenv("PAXFS_ENDPOINTS");
	for (int at = 1; (code = getopt_long(argc, argv, "+:he:", known, NULL)) != -1; at = optind) {
		const struct setting *s = &settings[code < SETTING_BASE ? 0 : code - SETTING_BASE];

		if (code == 'h')
			help(role);
		if (code == '?' || (code != ':' && !(s->roles & role->bit)))
			return msg_set(m, ERR_USAGE, "%s has no option %s", role->name, argv[at]);
		if (code == ':' || !optarg[0])
			return msg_set(m, ERR_USAGE, "%s needs a value", argv[at]);
		*s->value = optarg;
	}
	return optind < argc ? msg_set(m, ERR_USAGE, "unexpected argument \"%s\"", argv[optind]) : 0;
}

static int complete_config(const struct role *role, struct msg *m)
{
	static const struct parse_rule rule = {
		.kind = PARSE_DURATION, .min = 10, .max = 3600000, .example = "3s", .unit = NS_PER_MS};
	static char socket[PATH_MAX];
	size_t name_len = strspn(config.name, "abcdefghijklmnopqrstuvwxyz0123456789.-");

	if (config.name[name_len] || name_len > 63 || strchr(".-", config.name[0]))
		return msg_set(m, ERR_USAGE, "--name needs a domain name of up to 63 characters");
	if (config.endpoints && !config.endpoints[0])
		config.endpoints = NULL;
	if (role->bit != ANCHOR && !config.endpoints && !key_file && !getenv("PAXFS_KEY_FILE"))
		return msg_set(m, ERR_USAGE, "name the store with --key-file or --endpoints");
	if (role->bit == NODE && !config.node_id)
		return msg_set(m, ERR_USAGE, "node needs --node-id");
	if (config.config_map && !strchr(config.config_map, '/'))
		return msg_set(m, ERR_USAGE, "--config-map needs NAMESPACE/NAME");
	if (parse_value(&rule, "--interval", interval, &config.interval_ms, m))
		return ERR_USAGE;
	snprintf(socket, sizeof(socket), REGISTRY "/%s.sock", config.name);
	if (!config.socket)
		config.socket = socket;
	if ((config.endpoints && setenv("PAXFS_ENDPOINTS", config.endpoints, 1) != 0) ||
	    (key_file && setenv("PAXFS_KEY_FILE", key_file, 1) != 0))
		return msg_set(m, ERR_NOMEM, "out of memory");
	if (config.ready_file)
		unlink(config.ready_file);
	if (role->bit != CONTROLLER && mkdir(config.state_dir, 0700) != 0 && errno != EEXIST)
		return msg_set(m, ERR_IO, "cannot create %s: %s", config.state_dir, strerror(errno));
	return 0;
}

static int run(int argc, char **argv, struct msg *m)
{
	const char *word = argc > 1 ? argv[1] : "";

	if (parse_is(word, "--help") || parse_is(word, "-h") || parse_is(word, "help"))
		help(NULL);
	if (parse_is(word, "--version")) {
		puts("paxfs-csi " PAXFS_VERSION);
		return 0;
	}
	for (const struct role *role = roles; role < roles + COUNT(roles); role++) {
		int err;

		if (!parse_is(word, role->name))
			continue;
		err = parse_options(role, argc - 1, argv + 1, m);
		if (!err)
			err = complete_config(role, m);
		return err ? err : role->run(&config, m);
	}
	return msg_set(m, ERR_USAGE, "the command must be anchor, node or controller");
}

int main(int argc, char **argv)
{
	struct msg m = {""};
	int err = run(argc, argv, &m);

	if (err)
		fprintf(stderr, "paxfs-csi: %s%s\n", m.text, err == ERR_USAGE ? " (see --help)" : "");
	return err == ERR_USAGE ? 2 : err != 0;
}
