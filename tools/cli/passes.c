#include "tools/cli/passes.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/address_list.h"
#include "tools/ask/asking.h"

#define CONFIRM_NS (2 * NS_PER_S)
#define LOOK_NS	   (20 * NS_PER_MS)

struct kv_steer_route passes_route(const struct cli_session *s, const char *addresses)
{
	struct env *env = loop_env(s->loop);
	uint64_t timeout_ns = s->options->timeout_ns;

	return (struct kv_steer_route){s->transport, env, addresses,
				       timeout_ns ? env_mono_ns(env) + timeout_ns : UINT64_MAX};
}

char *passes_addresses(const struct kv_roster *r)
{
	char *list = mem_must_strdup("");

	for (uint32_t i = 0; i < r->node_count; i++)
		if (r->nodes[i].state != KV_NODE_GONE)
			address_list_add(&list, r->nodes[i].address);
	return list;
}

struct kv_pass *passes_add(struct kv_access *a, const struct kv_pass *p)
{
	a->passes = mem_must_realloc(a->passes, sizeof(*p) * (a->pass_count + 1));
	a->passes[a->pass_count] = *p;
	return &a->passes[a->pass_count++];
}

json_t *passes_key_json(const struct net_public *k)
{
	char text[NET_KEY_TEXT_SIZE];

	net_public_format(k, text);
	return net_public_is_set(k) ? json_string(text) : json_null();
}

/* ---- confirmation ---- */

/* False: none that is left takes connections. */
static bool ask_round(struct cli_session *s, const struct kv_roster *r, bool confirmed[NODES_MAX])
{
	struct asking a = {s->loop, s->transport, KV_WHO, .wait_ns = REACH_WAIT_NS};
	bool hope = false;
	struct kv_who who;

	for (uint32_t i = 0; i < r->node_count; i++)
		if (!confirmed[r->nodes[i].id])
			asking_add(&a, r->nodes[i].address);
	(void)asking_run(&a);
	for (const struct asked *q = a.items; q < a.items + a.count; q++) {
		if (!q->err && kv_who_decode(buf_slice(&q->reply), &who) == 0 && who.node < NODES_MAX &&
		    who.roster_saved >= r->version)
			confirmed[who.node] = true;
		else
			hope |= !q->at->error;
	}
	asking_release(&a);
	return hope;
}

void passes_confirm(struct cli_session *s, const struct kv_roster *r, json_t *result)
{
	uint64_t until = env_mono_ns(loop_env(s->loop)) + CONFIRM_NS;
	bool confirmed[NODES_MAX] = {false};
	json_t *ids = json_array();

	for (uint32_t i = 0; i < r->node_count; i++)
		confirmed[r->nodes[i].id] = r->nodes[i].state == KV_NODE_GONE;
	while (ask_round(s, r, confirmed) && env_mono_ns(loop_env(s->loop)) < until &&
	       fiber_sleep(LOOK_NS) == 0)
		continue;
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

int passes_change(struct cli_session *s, const char *addresses, const struct kv_access_request *q,
		  json_t *result)
{
	struct kv_steer_route route = passes_route(s, addresses);
	struct msg m = {""};
	struct kv_roster r;
	int err = kv_access_call(&route, q, &r, &m);

	if (err)
		return cli_failure(s, err, &m);
	passes_confirm(s, &r, result);
	kv_roster_release(&r);
	return CLI_OK;
}

/* ---- secrets ---- */

void passes_endpoints(const struct kv_roster *r, char out[KV_ENDPOINTS_SIZE])
{
	char *all = passes_addresses(r);
	size_t len = strnlen(all, KV_ENDPOINTS_SIZE - 1);

	while (len > 0 && all[len] && all[len] != ',')
		len--;
	snprintf(out, KV_ENDPOINTS_SIZE, "%.*s", (int)len, all);
	mem_free(all);
}

void passes_token(const struct kv_roster *r, struct net_secret *secret, char out[KV_TOKEN_SIZE])
{
	struct net_secret none = {{0}};
	struct kv_token t = {.cluster = r->access.cluster, .secret = secret ? secret : &none};

	passes_endpoints(r, t.endpoints);
	kv_token_format(&t, out);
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
