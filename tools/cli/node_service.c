#include "tools/cli/node_service.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/mem.h"
#include "kv/roster/report.h"
#include "net/address.h"
#include "net/net.h"
#include "tools/cli/settings_file.h"

#define LOCK	 "/run/paxfs-setup.lock"
#define UNITS	 "/etc/systemd/system/"
#define TEMPLATE "paxfs-node@"

void node_service_name(struct node_service *n, unsigned number)
{
	n->number = number;
	snprintf(n->unit, sizeof(n->unit), TEMPLATE "%u.service", number);
	snprintf(n->drop_ins, sizeof(n->drop_ins), UNITS TEMPLATE "%u.service.d", number);
	snprintf(n->settings, sizeof(n->settings), "node-%u.conf", number);
}

static bool word_behind(const char *text, const char *prefix, char *out, size_t size)
{
	const char *at = text ? strstr(text, prefix) : NULL;

	if (!at)
		return false;
	at += strlen(prefix);
	return snprintf(out, size, "%.*s", (int)strcspn(at, " \r\n"), at) > 0;
}

static bool load(unsigned number, struct node_service *n)
{
	const char *line;
	bool loaded;
	char *text;

	node_service_name(n, number);
	text = settings_file_read(n->drop_ins, NODE_SERVICE_DROP_IN);
	line = strstr(text, NODE_SERVICE_START);
	loaded = word_behind(line, NODE_SERVICE_START, n->address, sizeof(n->address)) &&
		 word_behind(line, " --data ", n->dir, sizeof(n->dir));
	if (!word_behind(text, NODE_SERVICE_BLOCKS, n->blocks, sizeof(n->blocks)))
		n->blocks[0] = '\0';
	mem_free(text);
	return loaded;
}

bool node_service_next(struct node_service *n)
{
	unsigned last = n->number, least = UINT_MAX;
	struct node_service found;
	glob_t files;

	if (glob(UNITS TEMPLATE "*.service.d/" NODE_SERVICE_DROP_IN, 0, NULL, &files) != 0)
		return false;
	for (size_t i = 0; i < files.gl_pathc; i++) {
		unsigned long number =
			strtoul(files.gl_pathv[i] + strlen(UNITS TEMPLATE), NULL, 10);

		if (number > last && number < least && load((unsigned)number, &found)) {
			least = found.number;
			*n = found;
		}
	}
	globfree(&files);
	return least != UINT_MAX;
}

bool node_service_of_dir(const char *dir, struct node_service *out)
{
	char real[PATH_MAX];

	if (!realpath(dir, real)) /* its disk may be gone */
		real[0] = '\0';
	for (struct node_service n = {0}; node_service_next(&n);) {
		if (strcmp(n.dir, dir) == 0 || strcmp(n.dir, real) == 0) {
			*out = n;
			return true;
		}
	}
	return false;
}

int node_service_choose(const char *command, const char *data, struct node_service *out)
{
	struct msg all = {""};
	unsigned count = 0;

	if (data && node_service_of_dir(data, out))
		return CLI_OK;
	for (out->number = 0; node_service_next(out); count++)
		msg_add(&all, "%s--data %s", count ? " or " : "", out->dir);
	if (count == 0)
		return cli_error(CLI_FAILED,
				 "this machine has no node of `paxfs setup` or `paxfs join`");
	if (data)
		return cli_error(CLI_FAILED, "no service of this machine keeps its data in %s",
				 data);
	if (count > 1)
		return cli_usage(command, "this machine has several nodes: give %s%s",
				 strcmp(command, "leave") == 0 ? "--all or " : "", all.text);
	return CLI_OK;
}

bool node_service_has_setting(const struct node_service *n, const char *text)
{
	char *settings = settings_file_read(SERVICE_SETTINGS, n->settings);
	bool has = false;

	for (char *rest = settings; rest;) {
		const char *at = strsep(&rest, "\r\n");

		if (strchr("#;", at[strspn(at, " \t")])) /* a comment, or a blank line */
			continue;
		while (!has && (at = strstr(at, text)) != NULL) {
			at += strlen(text);
			has = strchr(" :\"'", *at) != NULL;
		}
	}
	mem_free(settings);
	return has;
}

int node_service_lock(void)
{
	static int lock = -1;

	if (lock < 0)
		lock = open(LOCK, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
	if (lock < 0)
		return cli_error(CLI_FAILED, LOCK ": %s", strerror(errno));
	if (flock(lock, LOCK_EX | LOCK_NB) != 0)
		return cli_error(CLI_FAILED,
				 "another setup, join, leave, readdress or relocate runs on "
				 "this machine");
	return CLI_OK;
}

int node_service_take_label(const char *command, const char *value, void *to)
{
	const char **label = to, *equals = strchr(value, '=');

	if (*label || !kv_is_plain_name(value) || !equals || equals == value || !equals[1])
		return cli_usage(command, "give one --label like rack=a, of at most %u characters",
				 KV_LABEL_SIZE - 1);
	*label = value;
	return CLI_OK;
}

/* ---- addresses ---- */

int node_service_resolve(const char *command, const char *typed, char out[ADDRESS_SIZE_MAX])
{
	const char *what = strcmp(command, "readdress") == 0 ? "ADDRESS" : "--listen";
	char *whole = address_with_port(typed);
	bool has_port = strcmp(whole, typed) == 0;
	struct msg m = {""};
	struct address a;
	int err = net_resolve(whole, out, &m);

	if (!err)
		net_warn_of_loopback(what, whole, out);
	mem_free(whole);
	if (err || address_parse(out, &a, &m) != 0)
		return cli_usage(command, "%s %s", what, m.text);
	if (address_port(&a) < NODES_MAX || address_is_any(&a))
		return cli_usage(command, "%s needs one address, and a port from %u on", what,
				 NODES_MAX);
	if (!has_port)
		node_service_set_port(out, 0);
	return CLI_OK;
}

unsigned node_service_port(const char *address)
{
	char *whole = address_with_port(address); /* somebody may have edited the service */
	const char *colon = strrchr(whole, ':');
	unsigned port = colon ? (unsigned)strtoul(colon + 1, NULL, 10) : 0;

	mem_free(whole);
	return port;
}

void node_service_set_port(char address[ADDRESS_SIZE_MAX], unsigned port)
{
	size_t host_len = (size_t)(strrchr(address, ':') - address);

	snprintf(address + host_len, ADDRESS_SIZE_MAX - host_len, ":%u", port);
}

int node_service_bind_errno(const char *address)
{
	int fd, on = 1, error = 0;
	struct address a;

	if (address_parse(address, &a, NULL) != 0)
		return EINVAL;
	fd = socket(a.sock.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return errno;
	if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
	    bind(fd, &a.sock.any, sizeof(a.sock.storage)) != 0)
		error = errno;
	close(fd);
	return error;
}

int node_service_check_reachable(const char *address, const char *peers)
{
	char peer[ADDRESS_SIZE_MAX];

	while (address_is_local(address) && address_list_next(&peers, peer))
		if (address_is_numeric(peer) && !address_is_local(peer))
			return cli_error(CLI_FAILED,
					 "%.*s is a loopback address, and the store at %s is on "
					 "the network: give one of `hostname -I`",
					 (int)(strrchr(address, ':') - address), address, peer);
	return CLI_OK;
}
