/* The calls of kv/access/access_wire.h, once they have passed the gate. */
#include <stdio.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "kv/node/access/node_passes.h"
#include "kv/node/node_internal.h"
#include "kv/roster/access_rules.h"

struct request {
	struct kv_node *node;
	struct node_conn *conn;
	const struct net_who *who;
	struct slice body;
	struct buf out;
	enum kv_refusal why; /* of ERR_ACCESS */
	struct msg m;	     /* of other errors */

	struct net_public token;
	struct kv_access_request change;
};

/* ---- looking ---- */

static int on_who(struct request *x)
{
	struct kv_node *n = x->node;
	const struct kv_pass *pass = kv_access_pass(&n->roster.access, x->conn->identity.pass);
	struct kv_who w = {.door = n->gate.stance.door,
			   .role = x->conn->identity.role,
			   .owner = n->gate.stance.owner,
			   .node = n->cfg.id,
			   .roster_version = n->roster.version,
			   .roster_saved = kv__keys_mark(n) ? n->membership.roster_saved : 0,
			   .key = n->gate.key,
			   .cluster = n->gate.stance.cluster};

	if (pass)
		w.pass = *pass;
	w.may_hold = kv__may_hold(n, pass) && slice_eq(x->body, slice_str(KV_WHO_HOLDS));
	kv_who_encode(&x->out, &w);
	return 0;
}

static int on_visitors(struct request *x)
{
	struct kv_stance closed = x->node->gate.stance;
	enum kv_refusal why;

	closed.door = KV_DOOR_CLOSED;
	closed.creator = (struct net_public){0};
	for (const struct node_conn *c = x->node->conns; c; c = c->hh.next) {
		const struct net_who *who = net_conn_who(c->net);
		struct kv_visitor v = {.uid = net_who_has_user(who) ? who->uid : KV_NO_UID,
				       .pass = c->identity.pass,
				       .uses_records = c->gate.uses_records,
				       .present = c->gate.present};

		if (c == x->conn || c->peer || c->identity.role == KV_ROLE_NONE)
			continue;
		v.stays = !v.pass && kv_door_judge(&closed, who, &why).role != KV_ROLE_NONE;
		if (slice_eq(x->body, slice_str(KV_VISITORS_LEVEL_8))) {
			v.stays = c->gate.speaks_level_8;
			v.present.client = u64_max(v.present.client, c->client);
		}
		snprintf(v.address, sizeof(v.address), "%s", net_conn_remote(c->net));
		kv_visitor_encode(&x->out, &v);
	}
	return 0;
}

/* ---- the cluster's key ---- */

static bool is_keeper(const struct request *x)
{
	return kv_door_is_keeper(&x->node->gate.stance, x->who);
}

static int on_enrol(struct request *x)
{
	struct kv_node *n = x->node;
	struct net_public creator = x->who->key;
	char text[NET_KEY_TEXT_SIZE];
	bool first = !n->gate.keys.cluster_secret;
	int err;

	if (x->who->proof != NET_PROOF_TLS && !is_keeper(x))
		return ERR_ACCESS;
	if (x->body.len != (size_t)2 * NET_KEY_SIZE)
		return ERR_PROTO;
	if (x->who->proof != NET_PROOF_TLS)
		memcpy(creator.bytes, x->body.p + NET_KEY_SIZE, NET_KEY_SIZE);
	if (n->cfg.id == 0)
		return msg_set(&x->m, ERR_CONDITION, "it has no id: start it with --id and an empty "
			       "directory");
	if (first && n->roster.level == 1)
		return msg_set(&x->m, ERR_CONDITION,
			       "a store at level 1 cannot close: see `paxfs upgrade`");
	err = kv__keys_enrol(n, x->body.p, NULL, &creator, &x->m);
	net_public_format(&creator, text);
	if (first && n->gate.keys.cluster_secret)
		log_info("enrolled by " LOG_NAME " at %s", text, net_conn_remote(x->conn->net));
	return err == ERR_ACCESS ? ERR_IO : err; /* the disk's refusal is not the door's */
}

static int on_secret(struct request *x)
{
	const struct kv_keyfile *keys = &x->node->gate.keys;
	const struct net_secret *secret = kv_keyfile_secret_of(keys, &x->node->gate.stance.cluster);

	if (!secret)
		return msg_set(&x->m, ERR_NOT_FOUND, "it has no cluster key");
	if (!is_keeper(x))
		return ERR_ACCESS;
	kv__passes_log_secret(x->node, x->conn);
	buf_reserve(&x->out, (size_t)2 * NET_KEY_SIZE); /* growing would leave a copy */
	buf_add(&x->out, secret->bytes, NET_KEY_SIZE);
	if (secret == keys->next_secret)
		buf_add(&x->out, keys->cluster_secret->bytes, NET_KEY_SIZE);
	return 0;
}

/* ---- changes of the roster ---- */

static int bind_token(void *ctx, struct kv_roster *next, struct msg *m)
{
	const struct request *x = ctx;
	int err = kv_access_claim(next, &x->token, &x->who->key, m);

	if (!err)
		kv__passes_log(x->node, &next->access, x->conn);
	return err;
}

/* Only the holder of a good token hears where the steward is. */
static int on_claim(struct request *x)
{
	struct kv_steer named = {0};
	const struct kv_pass *pass;
	struct net_secret *secret;
	struct slice join;
	struct kv_claim claim;
	const size_t size = NET_KEY_SIZE + sizeof(claim);

	x->why = KV_REFUSED_TOKEN;
	if (x->who->proof != NET_PROOF_TLS || x->body.len < size)
		return ERR_ACCESS;
	secret = net_secret_of(x->body.p);
	x->token = net_secret_public(secret);
	net_secret_free(secret);
	pass = kv_access_offer(&x->node->roster, &x->token, &x->who->key);
	if (!pass || kv_pass_has_expired(pass, kv__passes_now_s(x->node)))
		return ERR_ACCESS;
	memcpy(&claim, x->body.p + NET_KEY_SIZE, sizeof(claim));
	memcpy(named.cluster, claim.cluster, sizeof(named.cluster));
	if (kv_steer_check_cluster(&x->node->roster, &named, NULL) != 0)
		return msg_set(&x->m, ERR_IDENTITY, "the token belongs to another cluster");
	if ((pass->role == KV_ROLE_NODE) != (claim.as_node != 0))
		return msg_set(&x->m, ERR_INVAL, "the token has the role %s: give it to `paxfs %s`",
			       kv_role_text(pass->role, pass),
			       claim.as_node ? "access use" : "node --token-file");
	join = slice_of(x->body.p + size, x->body.len - size);
	if (join.len > 0)
		return claim.as_node ? kv__steer_check_join(x->node, join, &x->m) : ERR_ACCESS;
	return pass->state == KV_PASS_VALID ? 0 : kv__steward_amend(x->node, bind_token, x, &x->m);
}

static int change_passes(void *ctx, struct kv_roster *next, struct msg *m)
{
	const struct request *x = ctx;
	const struct kv_keyfile *keys = &x->node->gate.keys;
	int err;

	if (x->change.op == KV_ACCESS_CLOSE && next->access.door != KV_DOOR_CLOSED) {
		if (!keys->cluster_secret || !net_public_same(&keys->cluster, &x->change.with.cluster))
			return msg_set(m, ERR_CONDITION, "node %u lacks this cluster key: try again",
				       x->node->cfg.id);
		if (!is_keeper(x))
			return ERR_ACCESS;
	}
	err = kv_access_apply(next, &x->change, x->conn->identity.pass, m);
	if (!err)
		err = kv__passes_date(x->node, &next->access, x->change.lifetime_s, m);
	if (!err)
		kv__passes_log(x->node, &next->access, x->conn);
	return err;
}

static int on_access(struct request *x)
{
	int err = x->node->has_layout ? kv_access_request_decode(x->body, &x->change) : ERR_NOT_READY;

	if (!err)
		err = kv__steward_amend(x->node, change_passes, x, &x->m);
	kv_access_release(&x->change.with);
	return err;
}

/* ---- answers ---- */

static int serve(struct request *x, uint8_t type)
{
	switch (type) {
	case KV_WHO:
		return on_who(x);
	case KV_PRESENT:
		return kv_present_decode(x->body, &x->conn->gate.present);
	case KV_VISITORS:
		return on_visitors(x);
	case KV_ENROL:
		return on_enrol(x);
	case KV_SECRET:
		return on_secret(x);
	case KV_CLAIM:
		return on_claim(x);
	default:
		return on_access(x);
	}
}

void kv__access_call(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct request x = {.node = n, .conn = kv__conn_of(n, c), .body = body, .why = KV_REFUSED_ROLE};
	int err;

	x.who = net_conn_who(x.conn->net);
	err = serve(&x, c->type);
	if (err == ERR_ACCESS)
		kv__refuse(n, c, x.why);
	else if (err == ERR_NOT_LEADER)
		kv__steward_redirect(n, c);
	else if (err)
		kv__answer_text(n, c, err, &x.m);
	else if (c->type == KV_ACCESS)
		kv__answer_papers(n, c);
	else
		kv__answer(n, c, buf_ok(&x.out) ? 0 : ERR_NOMEM, 0, buf_slice(&x.out));
	if (c->type == KV_SECRET && x.out.data)
		explicit_bzero(x.out.data, x.out.len);
	buf_release(&x.out);
	if (c->type == KV_ENROL) /* after the answer: this may end the caller's connection */
		kv__gate_follow(n);
}
