#include "admin/cluster_rotate.h"

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"

#define PAUSE_NS (20 * NS_PER_MS)

void cluster_rotate_plan(struct cluster_rotate *c)
{
	const struct kv_roster *r = c->roster;
	const struct kv_pass *all = r->access.passes;
	struct kv_rotation *q = &c->request;
	bool stays[KV_PASSES_MAX] = {false};

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		const struct kv_pass *p = kv_access_by_key(&r->access, &n->key);

		c->left_out[n->id] |= !kv_rotation_may_keep(r, n) || (p && c->revoked[p - all]);
		if (p && !c->left_out[n->id])
			stays[p - all] = true;
	}
	for (uint32_t i = 0; i < r->access.pass_count; i++) {
		c->revoked[i] |= all[i].state == KV_PASS_OFFERED ||
				 (all[i].role == KV_ROLE_NODE && !stays[i]);
		c->revoked[i] &= all[i].state != KV_PASS_REVOKED;
		if (c->revoked[i])
			q->revoked[q->revoked_count++] = all[i].number;
	}
	q->number = r->access.last_number + 1;
	q->cluster = r->access.cluster;
	q->node_count = r->node_count;
}

/* ---- one node ---- */

/* The old cluster key proves nothing here: whoever has stolen it can sign any key. */
static int check_key(struct cluster_rotate *c, const struct kv_roster_node *n,
		     const struct net_public *shown)
{
	char key[NET_KEY_TEXT_SIZE];

	net_public_format(shown, key);
	if (!net_public_same(shown, &n->key))
		return msg_set(&c->msg, ERR_STALE,
			       "node %u at %s shows the key %s, but has registered another one: "
			       "compare with its log, and try again",
			       n->id, n->address, key);
	if (c->expected && !address_list_overlaps(c->expected, key))
		return msg_set(&c->msg, ERR_IDENTITY,
			       "node %u has the key %s, which --expect does not list", n->id, key);
	return 0;
}

/* A node that the new key has signed has got the secret in an attempt whose answer was lost. */
static int ask_once(struct cluster_rotate *c, const struct kv_steer_route *route,
		    const struct kv_roster_node *n, struct kv_rotation_state *out)
{
	struct kv_trust *trust = c->admin->trust;
	int err;

	if (c->secret) {
		trust->only_key = n->key;
		trust->or_signer = c->request.cluster;
	}
	err = kv_rotate_call(route, n->address, &c->request, c->secret, out, &c->msg);
	trust->only_key = (struct net_public){0};
	return err;
}

static int ask(struct cluster_rotate *c, const struct kv_roster_node *n,
	       struct kv_rotation_state *out)
{
	const struct kv_steer_route route = admin_route(c->admin, n->address);
	int err;

	do
		err = ask_once(c, &route, n, out);
	while ((admin_is_unreachable(err) || err == ERR_BUSY || err == ERR_UNTRUSTED) &&
	       env_mono_ns(route.env) < route.deadline_ns && fiber_sleep(PAUSE_NS) == 0);
	return err;
}

/* ---- all nodes, in the order of their ids: the second of two admins fails at the first ---- */

static int ask_each(struct cluster_rotate *c, enum kv_rotation_step step)
{
	c->request.step = step;
	for (uint32_t i = 0; i < c->roster->node_count; i++) {
		const struct kv_roster_node *n = &c->roster->nodes[i];
		struct kv_rotation_state state = {0};
		int err;

		if (c->left_out[n->id])
			continue;
		err = ask(c, n, &state);
		if (!err && step == KV_ROTATE_LOOK)
			err = check_key(c, n, &state.key);
		if (err)
			return err;
		c->request.keys[i] = state.key;
		if (step == KV_ROTATE_LOOK)
			c->has_stage[state.stage] = true;
		else
			c->on_step(c, n);
	}
	return 0;
}

static int ask_steward(struct cluster_rotate *c, enum kv_rotation_step step)
{
	char *addresses = mem_must_strdup("");
	struct kv_steer_route route;
	int err;

	for (uint32_t i = 0; i < c->roster->node_count; i++)
		if (!c->left_out[c->roster->nodes[i].id])
			address_list_add(&addresses, c->roster->nodes[i].address);
	route = admin_route(c->admin, addresses);
	c->request.step = step;
	err = kv_rotate_steer(&route, &c->request, &c->msg);
	mem_free(addresses);
	if (!err)
		c->on_step(c, NULL);
	return err;
}

int cluster_rotate_look(struct cluster_rotate *c)
{
	return ask_each(c, KV_ROTATE_LOOK);
}

/* The key of an interrupted run may have been stolen since, so each run makes its own. */
int cluster_rotate_switch(struct cluster_rotate *c)
{
	int err = ask_steward(c, KV_ROTATE_BEGIN);

	if (err)
		return err;
	c->secret = net_secret_random();
	c->request.cluster = net_secret_public(c->secret);
	err = ask_each(c, KV_ROTATE_PREPARE);
	net_secret_free(c->secret);
	c->secret = NULL;
	if (!err)
		err = ask_steward(c, KV_ROTATE_COMMIT);
	return err ? err : cluster_rotate_confirm(c);
}

int cluster_rotate_confirm(struct cluster_rotate *c)
{
	return ask_each(c, KV_ROTATE_CONFIRM);
}

/* A node that has missed the switch trusts the others only by their old signatures. */
int cluster_rotate_finish(struct cluster_rotate *c)
{
	int err = cluster_rotate_confirm(c);

	return err ? err : ask_each(c, KV_ROTATE_FINISH);
}
