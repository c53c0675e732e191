/* KV_ROTATE: a node's part of the steps in kv/roster/rotation.h. */
#include "kv/node/access/node_rotate.h"

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/access/node_passes.h"
#include "kv/node/node_internal.h"

struct request {
	struct kv_node *node;
	const struct node_conn *conn;
	struct kv_rotation q;
	struct slice secret;
	struct msg m;
};

static enum kv_rotation_stage stage_of(const struct kv_node *n)
{
	const struct kv_keyfile *keys = &n->gate.keys;

	if (!keys->next_secret)
		return KV_ROTATION_ONE_KEY;
	if (!net_public_same(&keys->next, &n->roster.access.cluster))
		return KV_ROTATION_PREPARED;
	return keys->next_number ? KV_ROTATION_SWITCHED : KV_ROTATION_CONFIRMED;
}

enum kv_rotation_stage kv_node_rotation(const struct kv_node *n)
{
	return stage_of(n);
}

static bool has_saved(const struct kv_node *n)
{
	return n->membership.roster_saved == n->roster.version;
}

static int lags(struct request *x)
{
	return msg_set(&x->m, ERR_BUSY, "it has not saved the newest membership yet");
}

static int store(struct request *x, const struct kv_keyfile *keys, const char *what)
{
	char caller[NET_KEY_TEXT_SIZE] = "a local admin";
	const struct net_who *who = net_conn_who(x->conn->net);
	int err = kv__keys_replace(x->node, keys, &x->m);

	if (who->proof == NET_PROOF_TLS)
		net_public_format(&who->key, caller);
	if (!err)
		log_info("access: rotation by " LOG_NAME " at %s: %s", caller,
			 net_conn_remote(x->conn->net), what);
	return err == ERR_ACCESS ? ERR_IO : err; /* the disk's refusal is not the door's */
}

/* The key of an earlier run may go only when the saved roster proves that its COMMIT must fail.
 * The node's own key changes too: backups hold the old one, and certificates are public. */
static int prepare(struct request *x)
{
	struct kv_node *n = x->node;
	struct kv_keyfile keys = n->gate.keys;
	int err;

	if (keys.next_secret && net_public_same(&keys.next, &x->q.cluster))
		return 0;
	if (n->roster.access.last_number < x->q.number || !has_saved(n))
		return lags(x);
	if (n->roster.access.last_number > x->q.number || keys.next_number == x->q.number ||
	    stage_of(n) > KV_ROTATION_PREPARED)
		return msg_set(&x->m, ERR_CONDITION,
			       "a grant or another rotation came between: run the command again");
	keys.key = net_secret_random();
	keys.next_secret = net_secret_of(x->secret.p);
	keys.next = net_secret_public(keys.next_secret);
	keys.next_number = x->q.number;
	err = store(x, &keys, "got the new cluster key");
	net_secret_free(keys.key);
	net_secret_free(keys.next_secret);
	return err;
}

static int confirm_or_finish(struct request *x)
{
	const struct kv_node *n = x->node;
	struct kv_keyfile keys = n->gate.keys;

	if (!kv_keyfile_secret_of(&keys, &x->q.cluster))
		return msg_set(&x->m, ERR_CONDITION, "it lacks the new cluster key");
	if (!net_public_same(&n->roster.access.cluster, &x->q.cluster) || !has_saved(n))
		return lags(x);
	if (stage_of(n) < KV_ROTATION_SWITCHED ||
	    (x->q.step == KV_ROTATE_CONFIRM && !keys.next_number))
		return 0;
	keys.next_number = 0;
	if (x->q.step == KV_ROTATE_CONFIRM)
		return store(x, &keys, "saved the switch to the new key");
	keys = (struct kv_keyfile){
		.key = keys.key, .cluster = keys.next, .cluster_secret = keys.next_secret};
	return store(x, &keys, "dropped the old cluster key");
}

static int change_roster(void *ctx, struct kv_roster *next, struct msg *m)
{
	const struct request *x = ctx;
	int err = kv_rotation_apply(next, &x->q, x->conn->identity.pass, m);

	if (!err)
		kv__passes_log(x->node, &next->access, x->conn);
	return err;
}

static int take_step(struct request *x)
{
	struct kv_node *n = x->node;
	bool in_force = net_public_same(&n->roster.access.cluster, &x->q.cluster);

	if (n->roster.access.door != KV_DOOR_CLOSED || !n->gate.keys.cluster_secret)
		return msg_set(&x->m, ERR_CONDITION, "it has no cluster key yet");
	switch (x->q.step) {
	case KV_ROTATE_LOOK:
		return in_force ? 0 : msg_set(&x->m, ERR_STALE, "it obeys another key: try again");
	case KV_ROTATE_BEGIN:
		return kv__steward_amend(n, change_roster, x, &x->m);
	case KV_ROTATE_COMMIT: /* a forced one may leave no steward who could answer */
		return in_force ? 0 : kv__steward_amend(n, change_roster, x, &x->m);
	case KV_ROTATE_PREPARE:
		return prepare(x);
	default:
		return confirm_or_finish(x);
	}
}

void kv__rotate_call(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct request *x = mem_must_alloc(sizeof(*x));
	int err = kv_rotation_decode(body, &x->q, &x->secret);
	struct buf out = BUF_INIT;

	x->node = n;
	x->conn = kv__conn_of(n, c);
	if (!err)
		err = take_step(x);
	kv_rotation_state_encode(&out, &(struct kv_rotation_state){stage_of(n), n->gate.key});
	buf_must(&out);
	if (err == ERR_NOT_LEADER)
		kv__steward_redirect(n, c);
	else if (err)
		kv__answer_text(n, c, err, &x->m);
	else
		kv__answer(n, c, 0, 0, buf_slice(&out));
	buf_release(&out);
	mem_free(x);
}
