/* `paxfs access rotate`: shows the plan of admin/cluster_rotate.h, and asks the user. */
#include <stdio.h>

#include "admin/cluster_rotate.h"
#include "base/address_list.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "tools/commands/access/cmd_access.h"

#define SETTLE_NS (10 * NS_PER_S) /* for the nodes to agree on what an interrupted run has done */
#define PAUSE_NS  (100 * NS_PER_MS)

struct rotating {
	struct cluster_rotate run;
	struct access_args *args;
	FILE *out;
	bool excludes; /* --without or --revoke names somebody who is still in */
};

/* ---- the plan ---- */

static int take_names(struct rotating *x)
{
	const struct kv_roster *r = x->run.roster;
	char word[ADDRESS_SIZE_MAX];
	struct net_public key;
	uint64_t id;

	for (const char *rest = x->args->without; address_list_next(&rest, word);) {
		const struct kv_roster_node *n = NULL;

		if (cli_parse_u64(word, 1, NODES_MAX - 1, &id))
			n = kv_roster_node(r, (uint32_t)id);
		if (!n)
			return cli_error(CLI_FAILED,
					 "--without: no node has the id %s: see `paxfs nodes`",
					 word);
		x->run.left_out[n->id] = true;
		x->excludes |= kv_rotation_may_keep(r, n);
	}
	for (const char *rest = x->args->revoke; rest && address_list_next(&rest, word);) {
		const struct kv_pass *p = net_public_parse(word, &key)
						  ? kv_access_by_key(&r->access, &key)
						  : kv_access_by_name(&r->access, word);

		if (!p)
			return cli_error(CLI_FAILED,
					 "there is no credential \"%s\": see `paxfs access ls`",
					 word);
		if (p->number == x->args->session->keyring->trust.who.pass.number)
			return cli_error(CLI_FAILED,
					 "%s is your own credential: run this as another "
					 "admin, or with --as-node on a server",
					 word);
		x->run.revoked[p - r->access.passes] = true;
		x->excludes |= p->state != KV_PASS_REVOKED;
	}
	return CLI_OK;
}

static int check_nodes(const struct rotating *x)
{
	const struct keyring *k = x->args->session->keyring;
	const struct census *c = x->args->census;
	struct net_public own = {{0}};
	uint32_t kept = 0;

	if (k->file.cluster_secret)
		own = net_secret_public(k->file.key);
	for (uint32_t i = 0; i < c->roster.node_count; i++) {
		const struct kv_roster_node *n = &c->roster.nodes[i];
		bool stays = !x->run.left_out[n->id];

		if (stays && !c->survey.of[n->id])
			return cli_error(CLI_FAILED,
					 "node %u at %s does not answer: start it, or give "
					 "it up with --without %u",
					 n->id, n->address, n->id);
		if (!stays && net_public_same(&own, &n->key))
			return cli_error(CLI_FAILED,
					 "you use the key of node %u, which is left out: "
					 "run this on another server",
					 n->id);
		kept += stays;
	}
	return kept ? CLI_OK : cli_error(CLI_FAILED, "at least one node must get the new key");
}

static void tell_step(struct cluster_rotate *c, const struct kv_roster_node *node)
{
	static const char *const texts[] = {[KV_ROTATE_BEGIN] = "the rotation has begun",
					    [KV_ROTATE_PREPARE] = "has the new key",
					    [KV_ROTATE_COMMIT] = "the new key is in force",
					    [KV_ROTATE_CONFIRM] = "refuses the old key",
					    [KV_ROTATE_FINISH] = "has dropped the old key"};
	FILE *out = container_of(c, struct rotating, run)->out;

	if (node)
		fprintf(out, "node %u ", node->id);
	fprintf(out, "%s\n", texts[c->request.step]);
	fflush(out);
}

static int look(struct rotating *x, struct admin *admin)
{
	uint64_t until_ns = env_mono_ns(admin->env) + SETTLE_NS;
	struct access_args *a = x->args;
	struct cluster_rotate *c = &x->run;
	int err;

	do {
		memset(c, 0, sizeof(*c));
		c->admin = admin;
		c->roster = &a->census->roster;
		c->expected = a->expect;
		c->on_step = tell_step;
		c->request.force = a->force;
		x->excludes = false;
		if (take_names(x) != CLI_OK)
			return CLI_FAILED;
		cluster_rotate_plan(c);
		if (check_nodes(x) != CLI_OK)
			return CLI_FAILED;
		err = cluster_rotate_look(c);
	} while (err == ERR_STALE && env_mono_ns(admin->env) < until_ns &&
		 fiber_sleep(PAUSE_NS) == 0 && census_refresh(a->census) == 0);
	return err ? cli_failure(a->session, err, &c->msg) : CLI_OK;
}

static void show_plan(const struct rotating *x)
{
	const struct kv_roster *r = x->run.roster;
	char key[NET_KEY_TEXT_SIZE];

	fputs("Nodes:\n", x->out);
	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		net_public_format(&n->key, key);
		if (n->state != KV_NODE_GONE)
			fprintf(x->out, "  node %u at %s: %s\n    %s\n", n->id, n->address,
				x->run.left_out[n->id] ? "LEFT OUT" : "gets the new key", key);
	}
	fputs("Credentials:\n", x->out);
	for (uint32_t i = 0; i < r->access.pass_count; i++) {
		const struct kv_pass *p = &r->access.passes[i];

		if (p->state != KV_PASS_REVOKED)
			fprintf(x->out, "  %s (%s%s): %s\n", p->name, kv_role_text(p->role, p),
				p->state == KV_PASS_OFFERED ? ", unused token" : "",
				x->run.revoked[i] ? "REVOKED" : "stays");
		if (x->run.revoked[i])
			json_array_append_new(json_object_get(x->args->result, "revoked"),
					      json_string(p->name));
	}
	fputs("After a theft, --revoke each key that the stolen disk held, and each that you do "
	      "not "
	      "know.\nThe first server of `paxfs setup` holds an admin's key.\n",
	      x->out);
}

/* ---- the steps ---- */

static int agree(const struct rotating *x, const char *question)
{
	fflush(x->out);
	return x->args->agreed ? CLI_OK : cli_confirm(question);
}

static int carry_out(struct rotating *x, int (*steps)(struct cluster_rotate *c))
{
	int err = steps(&x->run);

	if (err && err != ERR_CONDITION)
		msg_add(&x->run.msg, ". The rotation is not complete: run the command again");
	return err ? cli_error(cli_exit_code(err), "%s", x->run.msg.text) : CLI_OK;
}

static int switch_key(struct rotating *x)
{
	struct msg m;

	if (!x->args->force && census_needs_nodes(x->args->census, x->run.left_out, &m))
		return cli_error(
			CLI_FAILED,
			"%s: first drain or replace them (`paxfs nodes`), or run "
			"`paxfs rescue` if they are lost; --force goes on, and stops the store",
			m.text);
	show_plan(x);
	if (agree(x, "Type \"yes\" to change the cluster's key: ") != CLI_OK)
		return CLI_FAILED;
	return carry_out(x, cluster_rotate_switch);
}

/* Success must never pass an earlier key off as a new one. */
static int resume(struct rotating *x)
{
	if (x->run.has_stage[KV_ROTATION_SWITCHED]) {
		int rc;

		fputs("Completing an interrupted rotation; this run makes no further key.\n",
		      x->out);
		rc = carry_out(x, cluster_rotate_confirm);
		if (rc != CLI_OK || !x->excludes)
			return rc;
	}
	return cli_error(CLI_FAILED,
			 "the key was rotated already, and this run has shut nobody out. "
			 "For another new key, first run `paxfs access rotate --finish%s%s`",
			 x->args->without[0] ? " --without " : "", x->args->without);
}

static bool has_switched(const struct rotating *x)
{
	return x->run.has_stage[KV_ROTATION_SWITCHED] || x->run.has_stage[KV_ROTATION_CONFIRMED];
}

static int finish(struct rotating *x)
{
	if (!has_switched(x) && x->run.has_stage[KV_ROTATION_PREPARED])
		return cli_error(CLI_FAILED,
				 "a rotation was interrupted, and the old key is still in "
				 "force: run `paxfs access rotate` again");
	if (!has_switched(x)) {
		fputs("No node has an old key; nothing was changed.\n", x->out);
		return CLI_OK;
	}
	fputs("These clients know only the old key, and will fail at their next connection:\n"
	      "  machines that have not used the store since the rotation\n"
	      "  programs that start with a key file from before the rotation\n"
	      "First put the new key into the line `cluster` of each mount's key file and each\n"
	      "Kubernetes Secret. Running mounts need it after a crash or an upgrade.\n",
	      x->out);
	if (agree(x, "Type \"yes\" to drop the old key: ") != CLI_OK)
		return CLI_FAILED;
	return carry_out(x, cluster_rotate_finish);
}

static void tell_nodes(const struct rotating *x)
{
	const struct access_args *a = x->args;
	json_t *nodes = json_array(), *left_out = json_array();
	char key[NET_KEY_TEXT_SIZE];

	for (uint32_t i = 0; i < x->run.roster->node_count; i++) {
		const struct kv_roster_node *n = &x->run.roster->nodes[i];

		net_public_format(&x->run.request.keys[i], key);
		if (!x->run.left_out[n->id]) {
			access_say(a, "  node %-5u %s\n", n->id, key);
			json_array_append_new(
				nodes, json_pack("{s:i, s:s}", "id", (int)n->id, "key", key));
		} else if (a->finish && kv_rotation_may_keep(x->run.roster, n)) {
			fprintf(x->out,
				"  node %-5u skipped, but it has the new key: if it is lost, run "
				"`paxfs access rotate --without %u`\n",
				n->id, n->id);
		} else if (n->state != KV_NODE_GONE) {
			access_say(a,
				   "  node %-5u left out: stop it, add an empty node, and run "
				   "`paxfs nodes replace %u --wait`\n",
				   n->id, n->id);
			json_array_append_new(left_out, json_integer(n->id));
		}
	}
	json_object_set_new(a->result, "node_keys", nodes);
	json_object_set_new(a->result, "left_out", left_out);
}

static void tell_result(const struct rotating *x)
{
	const struct access_args *a = x->args;
	char key[NET_KEY_TEXT_SIZE], pin[KV_TOKEN_SIZE];
	struct kv_roster now = *x->run.roster;

	now.access.cluster = x->run.request.cluster;
	net_public_format(&now.access.cluster, key);
	passes_token(a->session, &now, NULL, pin);
	json_put_text(a->result, "cluster_key", key);
	json_put_text(a->result, "pin", pin);
	json_object_set_new(a->result, "finished", json_boolean(a->finish));
	access_say(a, "  cluster    %s\n", key);
	tell_nodes(x);
	if (a->finish)
		access_say(a,
			   "A machine with the old pin needs `paxfs access forget`, then `paxfs "
			   "access use` with this line:\n%s\n",
			   pin);
	else
		access_say(a,
			   "Clients learn the new key when they connect. Once all have, run `paxfs "
			   "access rotate --finish`.\n");
}

static int rotate(struct access_args *a)
{
	struct cli_admin admin;
	struct rotating *x;
	int rc = access_need_closed(a);

	if (rc != CLI_OK)
		return rc;
	x = mem_must_alloc(sizeof(*x));
	x->args = a;
	x->out = a->options.json ? stderr : stdout;
	json_object_set_new(a->result, "revoked", json_array());
	rc = look(x, cli_admin_of(&admin, a->session));
	if (rc == CLI_OK && a->finish)
		rc = finish(x);
	else if (rc == CLI_OK)
		rc = has_switched(x) ? resume(x) : switch_key(x);
	if (rc == CLI_OK)
		tell_result(x);
	mem_free(x);
	return rc;
}

int access_rotate(struct access_args *a)
{
	if (a->finish && (a->revoke || a->force))
		return cli_usage("access", "--finish takes neither --revoke nor --force");
	return access_as_admin(a, rotate);
}
