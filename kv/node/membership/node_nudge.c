/* Clients of level 1 fetch the layout only when a reply says ERR_WRONG_SHARD. They then send the request
 * anew, so only requests that may run twice get that reply: reads, and renewals of sessions. */
#include "base/err.h"
#include "kv/node/node_internal.h"

static void note_renewal(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	struct buf key = BUF_INIT;

	kv_session_key(&key, client);
	*(bool *)ctx = count == 1 && muts[0].kind == TXN_SET && muts[0].now &&
		       slice_eq(muts[0].key, buf_slice(&key));
	buf_release(&key);
}

bool kv__is_renewal(struct slice command)
{
	bool renewal = false;

	tsm_command_mutations(command, note_renewal, &renewal);
	return renewal;
}

static bool may_run_twice(uint8_t type, const struct kv_group_request *q)
{
	if (type == KV_EXEC && q->group == 0 && !tsm_request_several(q->body))
		return kv__is_renewal(q->body);
	return type == KV_READ;
}

bool kv__nudge(struct kv_node *n, const struct kv_caller *c, const struct kv_group_request *q)
{
	const struct node_group *g = n->groups[q->group];
	struct node_conn *conn = NULL;
	struct buf reply = BUF_INIT;

	if (!n->membership.outgrown)
		return false;
	HASH_FIND(hh, n->conns, &c->conn, sizeof(c->conn), conn);
	if (!conn || (g && kv_replica_serving(g->replica) && conn->layout_told == n->layout.version) ||
	    env_mono_ns(n->env) - conn->told_ns < KV_HINT_NS || !may_run_twice(c->type, q))
		return false;
	conn->layout_told = n->layout.version;
	conn->told_ns = env_mono_ns(n->env);
	tsm_reply_encode_error(&reply, ERR_WRONG_SHARD);
	kv__answer(n, c, buf_ok(&reply) ? 0 : ERR_BUSY, 0, buf_slice(&reply));
	buf_release(&reply);
	return true;
}
