/* `paxfs access close`: the mounts of a store in use get passes, and keep their sessions. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/address_list.h"
#include "tools/ask/asking.h"
#include "tools/commands/cmd_access.h"
#include "tools/cli/sessions.h"

struct closing {
	struct access_args *args;
	struct enrolment enrolment;
	struct kv_visitor *visitors; /* of all nodes: a mount is there once for each */
	uint32_t visitor_count;
	struct kv_access with; /* the first pass is the caller's */
	struct session_list sessions;
	FILE *out;
};

/* ---- who is there ---- */

static int take_visitors(struct closing *c, struct asked *q)
{
	struct kv_visitor *v = NULL;
	uint32_t count = 0;
	char why[64];

	if (!q->err)
		q->err = kv_visitors_decode(buf_slice(&q->reply), &v, &count);
	if (q->err) {
		asking_explain(q, why);
		return cli_error(CLI_FAILED, "closing needs all nodes, but %s: %s; start it, or run "
				 "`paxfs nodes replace ID --wait` and `paxfs nodes forget ID`",
				 q->at->address, why);
	}
	c->visitors = mem_must_realloc(c->visitors, sizeof(*v) * (c->visitor_count + count + 1));
	for (uint32_t i = 0; i < count; i++)
		c->visitors[c->visitor_count++] = v[i];
	mem_free(v);
	return CLI_OK;
}

/* Mounts inside nodes present the nodes' keys. */
static int take_node_key(struct closing *c, struct asked *q)
{
	struct kv_who who;

	if (!q->err && kv_who_decode(buf_slice(&q->reply), &who) == 0)
		for (uint32_t i = 0; i < c->visitor_count; i++)
			c->visitors[i].stays |= net_public_same(&c->visitors[i].present.key, &who.key);
	return CLI_OK;
}

static int ask_all(struct closing *c, uint8_t type, int (*take)(struct closing *c, struct asked *q))
{
	const struct cli_session *s = c->args->session;
	struct asking a = {s->loop, s->transport, type, .wait_ns = 5 * REACH_WAIT_NS};
	int rc;

	asking_add(&a, c->enrolment.addresses);
	rc = asking_run(&a) ? cli_error(CLI_FAILED, "interrupted") : CLI_OK;
	for (uint32_t i = 0; rc == CLI_OK && i < a.count; i++)
		rc = take(c, &a.items[i]);
	asking_release(&a);
	return rc;
}

static int look(struct closing *c)
{
	c->visitor_count = 0;
	return ask_all(c, KV_VISITORS, take_visitors) ? CLI_FAILED : ask_all(c, KV_WHO, take_node_key);
}

/* ---- the plan ---- */

/* Machines may share a name, and a second run must find the same names. */
static void name_of(const struct kv_present *p, char out[KV_ACCESS_NAME_SIZE])
{
	snprintf(out, KV_ACCESS_NAME_SIZE, "%.54s-%02x%02x%02x", p->name[0] ? p->name : "mount",
		 p->key.bytes[0], p->key.bytes[1], p->key.bytes[2]);
}

static bool is_listed(const char *list, const struct kv_present *p)
{
	char name[KV_ACCESS_NAME_SIZE], key[NET_KEY_TEXT_SIZE];

	name_of(p, name);
	net_public_format(&p->key, key);
	return address_list_overlaps(list, name) || address_list_overlaps(list, key);
}

static bool needs_pass(const struct closing *c, const struct kv_visitor *v)
{
	return !v->stays && net_public_is_set(&v->present.key) &&
	       !net_public_same(&v->present.key, &c->with.passes[0].key);
}

/* A slip in --without must not let somebody in. */
static int check_without(const struct closing *c)
{
	char word[ADDRESS_SIZE_MAX];

	for (const char *rest = c->args->without; address_list_next(&rest, word);) {
		bool found = false;

		for (uint32_t i = 0; i < c->visitor_count; i++)
			found |= needs_pass(c, &c->visitors[i]) &&
				 is_listed(word, &c->visitors[i].present);
		if (!found)
			return cli_error(CLI_FAILED,
					 "--without: no mount would get a credential as %s", word);
	}
	return CLI_OK;
}

/* One key may show two names: being listed under one is enough. */
static bool is_left_out(const struct closing *c, const struct net_public *key)
{
	for (uint32_t i = 0; c->args->without[0] && i < c->visitor_count; i++)
		if (net_public_same(&c->visitors[i].present.key, key) &&
		    is_listed(c->args->without, &c->visitors[i].present))
			return true;
	return false;
}

/* A mount with -o ro gets the role mount, too: its locks and open files are records. */
static void plan_passes(struct closing *c)
{
	for (const struct kv_visitor *v = c->visitors; v < c->visitors + c->visitor_count; v++) {
		const struct kv_pass p = {.role = KV_ROLE_MOUNT, .key = v->present.key};

		if (needs_pass(c, v) && !kv_access_by_key(&c->with, &p.key) && !is_left_out(c, &p.key))
			name_of(&v->present, passes_add(&c->with, &p)->name);
	}
}

static void adopt_sessions(struct closing *c)
{
	struct kv_access *with = &c->with;

	with->adopted = mem_must_alloc(sizeof(*with->adopted) * (c->visitor_count + 1));
	for (const struct kv_visitor *v = c->visitors; v < c->visitors + c->visitor_count; v++) {
		const struct kv_pass *p = kv_access_by_key(with, &v->present.key);
		uint32_t i = 0;

		while (i < with->adopted_count && with->adopted[i].client != v->present.client)
			i++;
		if (p && !v->stays && v->present.client && i == with->adopted_count)
			with->adopted[with->adopted_count++] =
				(struct kv_adopted){v->present.client, (uint32_t)(p - with->passes)};
	}
}

/* ---- asking ---- */

static const struct kv_visitor *visitor_of(const struct closing *c, const struct net_public *key,
					   uint64_t client)
{
	for (const struct kv_visitor *v = c->visitors; v < c->visitors + c->visitor_count; v++)
		if (key ? net_public_same(&v->present.key, key) : v->present.client == client)
			return v;
	return NULL;
}

/* Anybody can add a node to an open store. */
static int show_node(struct closing *c, struct asked *q)
{
	char key[NET_KEY_TEXT_SIZE];
	struct kv_who who;

	if (q->err || kv_who_decode(buf_slice(&q->reply), &who) != 0)
		return cli_error(CLI_FAILED, "%s does not show its key: try again", q->at->address);
	net_public_format(&who.key, key);
	fprintf(c->out, "  node %u at %s\n    %s\n", who.node, q->at->address, key);
	return CLI_OK;
}

static void show_passes(const struct closing *c)
{
	json_t *list = json_array();
	char key[NET_KEY_TEXT_SIZE];

	fputs("These keys get a credential:\n", c->out);
	for (uint32_t i = 0; i < c->with.pass_count; i++) {
		const struct kv_pass *p = &c->with.passes[i];
		const struct kv_visitor *v = i ? visitor_of(c, &p->key, 0) : NULL;

		net_public_format(&p->key, key);
		fprintf(c->out, "  %s: %s, %s%s\n    %s\n", p->name, kv_role_name(p->role),
			v ? "from " : "you", v ? v->address : "", key);
		json_array_append_new(list, json_pack("{s:s, s:s, s:s}", "name", p->name, "role",
						      kv_role_name(p->role), "key", key));
	}
	json_object_set_new(c->args->result, "passes", list);
}

static void show_sessions(const struct closing *c)
{
	json_t *cut = json_array();

	for (uint32_t i = 0; i < c->sessions.count; i++) {
		struct session_entry *e = &c->sessions.v[i];
		const struct kv_visitor *v = visitor_of(c, NULL, e->id);
		bool stays = v && (v->stays || kv_access_by_key(&c->with, &v->present.key));

		for (char *p = e->name; *p; p++) /* a stranger must not redraw the list */
			if (*p < ' ' || *p > '~')
				*p = '?';
		fprintf(c->out, "%s  %" PRIu64 " %s: %s\n", i ? "" : "Sessions:\n", e->id, e->name,
			stays ? "goes on" : v ? "CUT OFF by --without" : "CUT OFF, it shows no key");
		if (!stays)
			json_array_append_new(cut, json_integer((json_int_t)e->id));
	}
	fputs("Other users then need a token, and older programs cannot use the store.\n", c->out);
	fflush(c->out);
	json_object_set_new(c->args->result, "cut_off", cut);
}

static int propose(struct closing *c)
{
	struct cli_session *s = c->args->session;
	int err = sessions_read(s, &c->sessions);

	if (err)
		return cli_store_error(s, "close", err);
	if (enrol_own_pass(s, &c->with) != CLI_OK || look(c) != CLI_OK || check_without(c) != CLI_OK)
		return CLI_FAILED;
	fputs("These nodes get the cluster's key:\n", c->out);
	if (ask_all(c, KV_WHO, show_node) != CLI_OK)
		return CLI_FAILED;
	plan_passes(c);
	show_passes(c);
	show_sessions(c);
	if (c->with.pass_count > KV_PASSES_MAX)
		return cli_error(CLI_FAILED, "a store has at most %u credentials", KV_PASSES_MAX);
	return c->args->agreed ? CLI_OK : cli_confirm("Type \"yes\" to close the store for good: ");
}

/* ---- the whole ---- */

/* A node that joined while the user thought would be left outside. */
static int check_nodes(const struct closing *c)
{
	int err = census_refresh(c->args->census);
	char *now = passes_addresses(&c->args->census->roster);
	bool same = strcmp(now, c->enrolment.addresses) == 0;

	mem_free(now);
	if (err)
		return cli_store_error(c->args->session, "close", err);
	return same ? CLI_OK : cli_error(CLI_FAILED, "the nodes have changed meanwhile: try again");
}

static int carry_out(struct closing *c)
{
	struct access_args *a = c->args;
	int rc = check_nodes(c);

	if (rc == CLI_OK)
		rc = enrol_nodes(a->session, &c->enrolment);
	if (rc == CLI_OK)
		rc = look(c); /* the question took time: there may be new sessions */
	if (rc != CLI_OK)
		return rc;
	adopt_sessions(c);
	rc = enrol_close(a->session, &c->enrolment, &c->with, a->result);
	if (rc == CLI_OK)
		enrol_tell(a->session, &c->enrolment, a->result);
	return rc;
}

static int close_store(struct access_args *a)
{
	const struct kv_roster *r = &a->census->roster;
	struct closing c = {.args = a, .out = a->options.json ? stderr : stdout};
	char *addresses;
	int rc;

	if (r->access.door == KV_DOOR_CLOSED) {
		passes_confirm(a->session, r, a->result);
		json_object_set_new(a->result, "cluster_key", passes_key_json(&r->access.cluster));
		access_say(a, "the store is closed already\n");
		return CLI_OK;
	}
	if (r->level < KV_LEVEL)
		return cli_error(CLI_FAILED, "a store at level %u cannot be closed: upgrade all nodes, "
				 "then run `paxfs upgrade --finish`", r->level);
	c.enrolment.addresses = addresses = passes_addresses(r);
	c.enrolment.expected = a->expect;
	rc = cli_connect(a->session, CLI_CLIENT);
	if (rc == CLI_OK)
		rc = propose(&c);
	if (rc == CLI_OK)
		rc = carry_out(&c);
	sessions_release(&c.sessions);
	kv_access_release(&c.with);
	mem_free(c.enrolment.nodes);
	mem_free(c.visitors);
	mem_free(addresses);
	return rc;
}

int access_close(struct access_args *a)
{
	return access_as_admin(a, close_store);
}
