/* `paxfs readdress`: restarts the service of a node at another address. */
#include <errno.h>
#include <stdio.h>

#include "base/address_list.h"
#include "base/mem.h"
#include "tools/ask/census.h"
#include "tools/ask/interrupt.h"
#include "tools/commands/commands.h"
#include "tools/commands/deploy/node_data.h"
#include "tools/cli/node_service.h"
#include "tools/commands/deploy/service.h"
#include "tools/output/json_out.h"

#define JOIN	" --join "
#define LOOK_NS (100 * NS_PER_MS)

static const char help[] =
	"usage: paxfs readdress ADDRESS [--data DIR] [--join A,B]\n\n"
	"Restarts a node of `paxfs setup` or `paxfs join` at ADDRESS (HOST or HOST:PORT),\n"
	"and waits until the store knows it there. Run it as root on that machine.\n\n";

struct readdress {
	const char *dir, *typed_join;
	struct cli_client_options options;
	struct node_service service;
	struct node_data data;
	char address[ADDRESS_SIZE_MAX];
	char *join; /* numeric; owned; may be NULL */
};

static int resolve_join(struct readdress *r)
{
	char *list = address_list_with_ports(r->typed_join);
	struct msg m = {""};

	r->join = cli_resolve_list(list, &m);
	mem_free(list);
	if (!r->join)
		return cli_usage("readdress", "--join %s", m.text);
	return strstr(r->join, "unix:") ? cli_usage("readdress", "--join needs HOST or HOST:PORT")
					: CLI_OK;
}

static int check_address(const struct readdress *r)
{
	int error = node_service_bind_errno(r->address);

	if (strcmp(r->address, r->service.address) == 0)
		return CLI_OK;
	if (node_service_check_reachable(r->address, r->data.peers) != CLI_OK)
		return CLI_FAILED;
	for (struct node_service n = {0}; node_service_next(&n);)
		if (strcmp(n.address, r->address) == 0)
			return cli_error(CLI_FAILED, "the node in %s has %s: give another port",
					 n.dir, r->address);
	if (error)
		return cli_error(CLI_FAILED, "cannot listen at %s: %s; give %s", r->address,
				 strerror(error),
				 error == EADDRINUSE ? "another port" : "one of `hostname -I`");
	return CLI_OK;
}

/* Keeps whatever an operator has added to the file. The caller's. */
static char *edit(const struct readdress *r, const char *old)
{
	const char *address = strstr(old, NODE_SERVICE_START), *rest;

	if (!address)
		return NULL;
	address += strlen(NODE_SERVICE_START);
	rest = address + strcspn(address, " \n");
	if (r->join && strncmp(rest, JOIN, strlen(JOIN)) == 0)
		rest += strlen(JOIN) + strcspn(rest + strlen(JOIN), " \n");
	return mem_must_printf("%.*s%s%s%s%s", (int)(address - old), old, r->address,
			       r->join ? JOIN : "", r->join ? r->join : "", rest);
}

/* The stop comes first: an active service then always has the address of its file. */
static bool start_with(const struct node_service *n, const char *text, bool changes)
{
	if (changes && !(service_ctl("stop", n->unit) &&
			 settings_file_replace(n->drop_ins, NODE_SERVICE_DROP_IN, text) == CLI_OK))
		return false;
	return service_ctl("daemon-reload", NULL) && service_start(n->unit) == 0;
}

static int restart(const struct readdress *r)
{
	const struct node_service *n = &r->service;
	char *old = settings_file_read(n->drop_ins, NODE_SERVICE_DROP_IN), *text = edit(r, old);
	bool changes = text && strcmp(old, text) != 0;
	int rc = CLI_OK;

	if (!start_with(n, text, changes)) {
		(void)start_with(n, old, changes);
		rc = cli_error(CLI_FAILED,
			       "the service failed, and keeps the address %s: see `journalctl -u "
			       "%s`, and " SERVICE_SETTINGS "/%s",
			       n->address, n->unit, n->settings);
	}
	mem_free(text);
	mem_free(old);
	return rc;
}

static bool is_recorded(const struct readdress *r, struct cli_session *session)
{
	struct reach_way way = cli_way(session);
	const struct kv_roster_node *listed;
	struct msg m = {""};
	struct census *c;
	bool is;

	if (census_take(&way, &c, &m) != 0)
		return false;
	listed = kv_roster_node(&c->roster, r->data.id);
	is = listed && strcmp(listed->address, r->address) == 0;
	census_free(c);
	return is;
}

static int await_record(struct cli_session *session, void *ctx)
{
	const struct readdress *r = ctx;
	struct env *env = loop_env(session->loop);
	uint64_t begin_ns = env_mono_ns(env), limit_ns = r->options.timeout_ns;

	while (!is_recorded(r, session))
		if (interrupt_came() || fiber_sleep(LOOK_NS) != 0 ||
		    (limit_ns && env_mono_ns(env) - begin_ns > limit_ns))
			return cli_error(CLI_UNREACHABLE,
					 "node %u runs at %s, but no majority has recorded that "
					 "yet: if other nodes move too, run `paxfs readdress "
					 "ADDRESS --join %s` on their machines",
					 r->data.id, r->address, r->address);
	fprintf(stderr, "the store knows node %u at %s\n", r->data.id, r->address);
	return CLI_OK;
}

/* --metrics or --advertise may have it. The node would not start once that address is gone. */
static void warn_of_old_host(const struct readdress *r)
{
	const char *old = r->service.address, *colon = strrchr(old, ':');
	char *host = mem_must_printf("%.*s", colon ? (int)(colon - old) : INT_MAX, old);

	if (strncmp(old, r->address, strlen(host) + 1) != 0 &&
	    node_service_has_setting(&r->service, host))
		cli_error(0, "warning: " SERVICE_SETTINGS "/%s still names %s", r->service.settings,
			  host);
	mem_free(host);
}

static int prepare(struct readdress *r, const char *typed)
{
	int rc = node_service_resolve("readdress", typed, r->address);
	struct msg m = {""};

	if (rc == CLI_OK && r->typed_join)
		rc = resolve_join(r);
	if (rc == CLI_OK)
		rc = service_check("paxfs-node@.service");
	if (rc == CLI_OK)
		rc = node_service_lock();
	if (rc == CLI_OK)
		rc = node_service_choose("readdress", r->dir, &r->service);
	if (rc != CLI_OK)
		return rc;
	if (node_data_read(r->service.dir, &r->data, &m) != 0)
		return cli_error(CLI_FAILED, "%s: is its disk mounted?", m.text);
	if (node_service_port(r->address) == 0)
		node_service_set_port(r->address, node_service_port(r->service.address));
	return check_address(r);
}

static int run(struct readdress *r, const char *typed)
{
	int rc = prepare(r, typed);
	json_t *result;

	if (rc != CLI_OK)
		return rc;
	warn_of_old_host(r);
	node_data_extend_pin(r->service.address, r->address);
	if (restart(r) != CLI_OK)
		return CLI_FAILED;
	r->options.endpoints = r->address;
	r->options.key_file = r->data.key_file;
	rc = cli_run(&r->options, CLI_NO_CLIENT, await_record, r);
	if (rc != CLI_OK || !r->options.json)
		return rc;
	result = json_pack("{s:s, s:s}", "unit", r->service.unit, "address", r->address);
	json_put_text(result, "data", r->service.dir);
	return json_print(result, JSON_COMPACT);
}

int cmd_readdress(int argc, char **argv)
{
	struct readdress r = {.options.timeout_ns = 30 * NS_PER_S};
	const struct cli_option options[] = {
		{"-d, --data DIR", "the node's data directory, if this machine has several",
		 .text = &r.dir, .offers = "@dirs"},
		{"-j, --join A,B", "new addresses of other nodes, if all move at once",
		 .text = &r.typed_join},
		{CLI_TIMEOUT("wait so long for the store (default 30s; 0: for ever)",
			     &r.options.timeout_ns)},
		{CLI_OUTPUT("", &r.options.json)},
		{0}};
	struct cli_line l = {help, options, .words_max = 1};

	if (cli_parse(&l, argc, argv))
		l.status = l.count ? run(&r, l.words[0])
				   : cli_usage("readdress", "give the node's new address");
	node_data_release(&r.data);
	mem_free(r.join);
	return l.status;
}
