#include "kv/roster/rotation.h"

#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/roster/access_rules.h"

/* ---- sent form ---- */

void kv_rotation_encode(struct buf *out, const struct kv_rotation *q)
{
	enc_u64(out, q->step);
	enc_u64(out, q->number);
	kv_public_encode(out, &q->cluster);
	if (q->step != KV_ROTATE_COMMIT)
		return;
	enc_bool(out, q->force);
	enc_u64(out, q->node_count);
	for (uint32_t i = 0; i < q->node_count; i++)
		kv_public_encode(out, &q->keys[i]);
	enc_u64(out, q->revoked_count);
	for (uint32_t i = 0; i < q->revoked_count; i++)
		enc_u64(out, q->revoked[i]);
}

int kv_rotation_decode(struct slice in, struct kv_rotation *out, struct slice *secret)
{
	struct dec d;

	dec_init(&d, in);
	out->step = (enum kv_rotation_step)dec_u64_max(&d, KV_ROTATE_FINISH);
	out->number = dec_u32(&d);
	kv_public_decode(&d, &out->cluster);
	if (out->step == KV_ROTATE_COMMIT) {
		out->force = dec_bool(&d);
		out->node_count = dec_count(&d, NODES_MAX);
		for (uint32_t i = 0; i < out->node_count; i++)
			kv_public_decode(&d, &out->keys[i]);
		out->revoked_count = dec_count(&d, KV_PASSES_MAX);
		for (uint32_t i = 0; i < out->revoked_count; i++)
			out->revoked[i] = dec_u32(&d);
	}
	if (d.err || out->number == 0 || !net_public_is_set(&out->cluster))
		return ERR_PROTO;
	*secret = dec_rest(&d);
	return secret->len == (out->step == KV_ROTATE_PREPARE ? NET_KEY_SIZE : 0) ? 0 : ERR_PROTO;
}

void kv_rotation_state_encode(struct buf *out, const struct kv_rotation_state *s)
{
	enc_u64(out, s->stage);
	kv_public_encode(out, &s->key);
}

int kv_rotation_state_decode(struct slice in, struct kv_rotation_state *out)
{
	struct dec d;

	dec_init(&d, in);
	out->stage = (enum kv_rotation_stage)dec_u64_max(&d, KV_ROTATION_CONFIRMED);
	kv_public_decode(&d, &out->key);
	return dec_end(&d) != 0 || !net_public_is_set(&out->key) ? ERR_PROTO : 0;
}

/* ---- changes of the roster ---- */

void kv_rotation_rebind(struct kv_roster *r, struct kv_roster_node *node,
			const struct net_public *key)
{
	struct kv_pass *p = kv_access_by_key(&r->access, &node->key);

	if (p && net_public_is_set(key) && !kv_access_by_key(&r->access, key))
		p->key = *key;
	node->key = *key;
}

bool kv_rotation_may_keep(const struct kv_roster *r, const struct kv_roster_node *node)
{
	const struct kv_pass *p = kv_access_by_key(&r->access, &node->key);

	return node->state != KV_NODE_GONE && (!p || p->state == KV_PASS_VALID);
}

static int has_changed(const char *what, struct msg *m)
{
	return msg_set(m, ERR_CONDITION, "the %s have changed meanwhile: run the command again",
		       what);
}

static int begin(struct kv_access *a, const struct kv_rotation *q, struct msg *m)
{
	if (q->number > KV_PASS_NUMBER_MAX)
		return msg_set(m, ERR_NOSPACE, "the cluster has used all %u numbers of credentials",
			       KV_PASS_NUMBER_MAX);
	if (!net_public_same(&a->cluster, &q->cluster) || kv_access_pass(a, q->number) ||
	    (q->number != a->last_number && q->number != a->last_number + 1))
		return has_changed("credentials", m);
	a->last_number = q->number;
	return 0;
}

static bool keeps_majority(const struct kv_roster *r, const struct kv_rotation *q,
			   const struct kv_members *of)
{
	uint32_t kept = 0;

	for (uint32_t i = 0; i < of->count; i++)
		kept += net_public_is_set(&q->keys[kv_roster_node(r, of->ids[i]) - r->nodes]);
	return of->count == 0 || 2 * kept > of->count;
}

/* Replicas may have moved since the command has looked. */
static int check_nodes(const struct kv_roster *r, const struct kv_rotation *q, struct msg *m)
{
	if (r->node_count != q->node_count)
		return has_changed("nodes", m);
	for (uint32_t i = 0; i < r->node_count; i++)
		if (net_public_is_set(&q->keys[i]) && !kv_rotation_may_keep(r, &r->nodes[i]))
			return has_changed("nodes", m);
	for (uint32_t i = 0; !q->force && i < r->group_count; i++)
		if (!keeps_majority(r, q, &r->groups[i].members) ||
		    !keeps_majority(r, q, &r->groups[i].target))
			return msg_set(m, ERR_CONDITION,
				       "group %u would lose its majority: see `paxfs groups`", i);
	return 0;
}

/* A founder has no pass. It gets a revoked one, by which later commands know that it is out. */
static int leave_out(struct kv_roster *r, const struct kv_roster_node *node, struct msg *m)
{
	struct kv_pass wish = {.role = KV_ROLE_NODE, .key = node->key}, *p;
	const struct kv_access_request grant = {.op = KV_ACCESS_GRANT,
						.with = {.passes = &wish, .pass_count = 1}};
	int err = 0;

	snprintf(wish.name, sizeof(wish.name), "node%u-left-out", node->id);
	if (net_public_is_set(&node->key) && !kv_access_by_key(&r->access, &node->key))
		err = kv_access_apply(r, &grant, 0, m);
	p = kv_access_by_key(&r->access, &node->key);
	if (p)
		p->state = KV_PASS_REVOKED;
	return err;
}

/* Such a pass could fetch the new cluster key. The command's list may miss it: a registration can
 * part a node from its pass, and takes no number. */
static bool is_stray(const struct kv_pass *p, const struct kv_rotation *q)
{
	for (uint32_t i = 0; i < q->node_count; i++)
		if (net_public_same(&p->key, &q->keys[i]))
			return false;
	return p->role == KV_ROLE_NODE;
}

static int commit(struct kv_roster *r, const struct kv_rotation *q, uint32_t caller, struct msg *m)
{
	struct kv_access_request revoke = {.op = KV_ACCESS_REVOKE};
	int err;

	if (r->access.last_number != q->number)
		return has_changed("credentials", m);
	err = check_nodes(r, q, m);
	for (uint32_t i = 0; !err && i < r->node_count; i++) {
		if (net_public_is_set(&q->keys[i]))
			kv_rotation_rebind(r, &r->nodes[i], &q->keys[i]);
		else if (r->nodes[i].state != KV_NODE_GONE)
			err = leave_out(r, &r->nodes[i], m);
	}
	if (err)
		return err;
	for (uint32_t i = 0; i < r->access.pass_count; i++)
		if (is_stray(&r->access.passes[i], q))
			r->access.passes[i].state = KV_PASS_REVOKED;
	r->access.cluster = q->cluster;
	revoke.with.passes = mem_must_alloc(sizeof(struct kv_pass) * (q->revoked_count + 1));
	revoke.with.pass_count = q->revoked_count;
	for (uint32_t i = 0; i < q->revoked_count; i++)
		revoke.with.passes[i].number = q->revoked[i];
	err = kv_access_apply(r, &revoke, caller, m);
	kv_access_release(&revoke.with);
	return err;
}

int kv_rotation_apply(struct kv_roster *r, const struct kv_rotation *q, uint32_t caller,
		      struct msg *m)
{
	return q->step == KV_ROTATE_BEGIN ? begin(&r->access, q, m) : commit(r, q, caller, m);
}
