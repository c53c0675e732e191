/* `paxfs access close`: shows the plan of admin/cluster_close.h, and asks the user. */
#include <inttypes.h>
#include <stdio.h>

#include "admin/cluster_close.h"
#include "base/err.h"
#include "base/list.h"
#include "tools/cli/sessions.h"
#include "tools/commands/access/cmd_access.h"
#include "tools/output/screen.h"

struct closing {
	struct cluster_close close;
	struct access_args *args;
	struct session_list sessions;
	FILE *out;
	int told; /* the exit code for a failure that a hook has printed */
};

static struct closing *closing_of(struct cluster_close *close)
{
	return container_of(close, struct closing, close);
}

static int tell(struct closing *c, int rc)
{
	c->told = rc;
	return rc == CLI_OK ? 0 : ERR_CANCELED;
}

static const struct kv_visitor *visitor_of(const struct cluster_close *c,
					   const struct net_public *key, uint64_t client)
{
	for (const struct kv_visitor *v = c->visitors; v < c->visitors + c->visitor_count; v++)
		if (key ? net_public_same(&v->present.key, key) : v->present.client == client)
			return v;
	return NULL;
}

static void show_node(struct cluster_close *close, const char *address, const struct kv_who *who)
{
	FILE *out = closing_of(close)->out;
	char key[NET_KEY_TEXT_SIZE];

	if (!who) {
		fputs("These nodes get the cluster's key:\n", out);
		return;
	}
	net_public_format(&who->key, key);
	fprintf(out, "  node %u at %s\n    %s\n", who->node, address, key);
}

static void show_passes(const struct closing *c)
{
	json_t *list = json_array();
	char key[NET_KEY_TEXT_SIZE];

	fputs("These keys get a credential:\n", c->out);
	for (uint32_t i = 0; i < c->close.with.pass_count; i++) {
		const struct kv_pass *p = &c->close.with.passes[i];
		const struct kv_visitor *v = i ? visitor_of(&c->close, &p->key, 0) : NULL;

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
		const struct session_entry *e = &c->sessions.v[i];
		const struct kv_visitor *v = visitor_of(&c->close, NULL, e->id);
		bool stays = v && (v->stays || kv_access_by_key(&c->close.with, &v->present.key));

		fputs(i ? "" : "Sessions:\n", c->out);
		screen_printf(c->out, "  %" PRIu64 " %s: %s\n", e->id, e->name,
			      stays ? "goes on"
			      : v   ? "CUT OFF by --without"
				    : "CUT OFF, it shows no key");
		if (!stays)
			json_array_append_new(cut, json_integer((json_int_t)e->id));
	}
	fputs("Other users then need a token.\n", c->out);
	fflush(c->out);
	json_object_set_new(c->args->result, "cut_off", cut);
}

static void show_plan(struct cluster_close *close)
{
	show_passes(closing_of(close));
	show_sessions(closing_of(close));
}

static int read_sessions(struct cluster_close *close)
{
	struct closing *c = closing_of(close);
	struct cli_session *s = c->args->session;
	int err = tell(c, cli_connect(s, CLI_CLIENT));

	if (err)
		return err;
	err = sessions_read(s, &c->sessions);
	return err ? tell(c, cli_store_error(s, "close", err)) : 0;
}

static int agree(struct cluster_close *close)
{
	struct closing *c = closing_of(close);

	return c->args->agreed ? 0 : tell(c, cli_confirm("Type \"yes\" to close the store for good: "));
}

static int refresh(struct cluster_close *close, const struct kv_roster **out)
{
	struct closing *c = closing_of(close);
	int err = census_refresh(c->args->census);

	*out = &c->args->census->roster;
	return err ? tell(c, cli_store_error(c->args->session, "close", err)) : 0;
}

static int close_store(struct access_args *a)
{
	static const struct cluster_close_hooks hooks = {.prepare = read_sessions,
							 .on_node = show_node,
							 .on_plan = show_plan,
							 .agree = agree,
							 .refresh = refresh};
	const struct kv_roster *r = &a->census->roster;
	struct closing c = {.close = {.hooks = &hooks, .expected = a->expect, .without = a->without},
			    .args = a,
			    .out = a->options.json ? stderr : stdout};
	struct cli_admin admin;
	struct msg m = {""};
	int err = cluster_close(cli_admin_of(&admin, a->session), r, &c.close, &m), rc = CLI_OK;

	if (err) {
		rc = c.told ? c.told : cli_failure(a->session, err, &m);
	} else if (c.close.was_closed) {
		passes_tell_unconfirmed(r, c.close.outcome.confirmed, a->result);
		json_object_set_new(a->result, "cluster_key", passes_key_json(&r->access.cluster));
		access_say(a, "the store is closed already\n");
	} else {
		passes_tell_closed(a->session, &c.close.enrolment, &c.close.outcome, a->result);
	}
	sessions_release(&c.sessions);
	cluster_close_release(&c.close);
	return rc;
}

int access_close(struct access_args *a)
{
	return access_as_admin(a, close_store);
}
