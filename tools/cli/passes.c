#include "tools/cli/passes.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "net/address.h"
#include "tools/output/table.h"

struct msg passes_put_volumes(json_t *o, const struct kv_pass *p)
{
	json_t *list = json_array();
	struct msg text = {""};

	for (uint32_t i = 0; i < p->tenancy.count; i++) {
		struct slice path = kv_tenancy_path(&p->tenancy, i);
		char shown[UTF8_ESCAPED_SIZE(KV_TENANCY_SIZE)];

		utf8_escape(path, utf8_printable, shown);
		msg_add(&text, "%s%s", i ? ", " : "", shown);
		json_array_append_new(list, json_string(shown));
	}
	json_object_set_new(o, "volumes", list); /* frees it without an object */
	return text;
}

json_t *passes_key_json(const struct net_public *k)
{
	char text[NET_KEY_TEXT_SIZE];

	net_public_format(k, text);
	return net_public_is_set(k) ? json_string(text) : json_null();
}

/* ---- confirmation ---- */

void passes_tell_unconfirmed(const struct kv_roster *r, const bool confirmed[NODES_MAX], json_t *result)
{
	json_t *ids = json_array();

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		if (confirmed[n->id])
			continue;
		cli_error(0, "node %u at %s has not confirmed; it obeys once it hears from the others",
			  n->id, n->address);
		json_array_append_new(ids, json_integer(n->id));
	}
	if (result)
		json_object_set(result, "unconfirmed", ids);
	json_decref(ids);
}

void passes_confirm(struct cli_session *s, const struct kv_roster *r, json_t *result)
{
	bool confirmed[NODES_MAX];
	struct cli_admin a;

	admin_confirm(cli_admin_of(&a, s), r, confirmed);
	passes_tell_unconfirmed(r, confirmed, result);
}

int passes_change(struct cli_session *s, const char *addresses, const struct kv_access_request *q,
		  json_t *result)
{
	struct admin_outcome outcome;
	struct cli_admin a;
	struct msg m = {""};
	int err = admin_change(cli_admin_of(&a, s), addresses, q, &outcome, &m);

	if (err)
		return cli_failure(s, err, &m);
	passes_tell_unconfirmed(&outcome.roster, outcome.confirmed, result);
	kv_roster_release(&outcome.roster);
	return CLI_OK;
}

int passes_change_one(struct cli_session *s, const char *addresses, struct kv_access_request q,
		      const struct kv_pass *pass)
{
	int rc;

	admin_add_pass(&q.with, pass);
	rc = passes_change(s, addresses, &q, NULL);
	kv_access_release(&q.with);
	return rc;
}

void passes_tell_closed(const struct cli_session *s, const struct enrolment *e,
			const struct admin_outcome *o, json_t *result)
{
	static const struct table table = TABLE(1, {"  owner", -10}, {"key", 0});
	json_t *nodes = json_array();
	char key[NET_KEY_TEXT_SIZE];

	passes_tell_unconfirmed(&o->roster, o->confirmed, result);
	json_object_set_new(result, "cluster_key", passes_key_json(&e->cluster));
	net_public_format(&e->cluster, key);
	if (!s->options->json)
		table_row(stdout, &table, CELLS("cluster", key));
	for (const struct enrolled *n = e->nodes; n < e->nodes + e->count; n++) {
		net_public_format(&n->key, key);
		json_array_append_new(nodes, json_pack("{s:i, s:s}", "id", (int)n->id, "key", key));
		if (!s->options->json)
			table_row(stdout, &table, CELLS(CELL("node %u", n->id), key));
	}
	json_object_set_new(result, "node_keys", nodes);
	if (!s->options->json)
		printf("The store is closed. Your key is %s; `paxfs access grant` lets others in.\n",
		       s->keyring->key_path);
}

/* ---- secrets ---- */

/* A token holds only visible ASCII, and "localhost" means another machine to its reader. */
static bool is_portable_name(const char *name)
{
	for (const char *c = name; *c; c++)
		if (*c <= ' ' || *c > '~')
			return false;
	return !address_is_numeric(name) && strncasecmp(name, "localhost", strlen("localhost")) != 0;
}

/* The names leave at least half of the space to the numbers. The caller's. */
static char *host_names_in(const char *typed)
{
	char name[ADDRESS_SIZE_MAX], *names = mem_must_strdup("");

	while (address_list_next(&typed, name))
		if (is_portable_name(name) && strlen(names) + strlen(name) < KV_ENDPOINTS_SIZE / 2)
			address_list_add(&names, name);
	return names;
}

/* The numbers come first: `paxfs join` finds its interface by the first address, without a lookup. */
void passes_endpoints(const struct cli_session *s, const struct kv_roster *r,
		      char out[KV_ENDPOINTS_SIZE])
{
	char *all = admin_addresses(r, 0), *names = host_names_in(s->keyring->endpoints);
	size_t len = strnlen(all, KV_ENDPOINTS_SIZE - 2 - strlen(names));

	while (len > 0 && all[len] && all[len] != ',')
		len--;
	snprintf(out, KV_ENDPOINTS_SIZE, "%.*s%s%s", (int)len, all, names[0] ? "," : "", names);
	mem_free(names);
	mem_free(all);
}

void passes_token(const struct cli_session *s, const struct kv_roster *r, struct net_secret *secret,
		  char out[KV_TOKEN_SIZE])
{
	struct net_secret none = {{0}};
	struct kv_token t = {.cluster = r->access.cluster, .secret = secret ? secret : &none};

	passes_endpoints(s, r, t.endpoints);
	kv_token_format(&t, out);
}

int passes_read_token(int fd, struct kv_token *out)
{
	char text[4 * KV_TOKEN_SIZE];
	size_t len = 0, line = 0;
	int err = ERR_NOT_FOUND;
	ssize_t got = 0;

	while (err && len < sizeof(text) && (got = read(fd, text + len, 1)) > 0) {
		if (text[len++] != '\n')
			continue;
		err = kv_token_parse(slice_of(text, len), out);
		if (err == ERR_INVAL && isatty(fd)) {
			if (len == line + 1)
				break;
			if (poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) == 0)
				fputs("Paste the rest, or end with an empty line: ", stderr);
		}
		line = len;
	}
	if (err)
		err = got < 0 ? ERR_IO : kv_token_parse(slice_of(text, len), out);
	explicit_bzero(text, len);
	return err;
}

int passes_write_secret(const char *path, char *text)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600), rc = CLI_OK;
	size_t len = strlen(text);

	if (fd < 0 || write(fd, text, len) != (ssize_t)len || fsync(fd) != 0)
		rc = cli_error(CLI_FAILED, "cannot create %s: %s", path, strerror(errno));
	explicit_bzero(text, len);
	if (fd >= 0 && rc != CLI_OK)
		(void)unlink(path);
	if (fd >= 0)
		close(fd);
	return rc;
}
