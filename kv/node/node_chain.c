#include "kv/node/node_chain.h"

#include "base/check.h"
#include "base/err.h"
#include "kv/node/node_internal.h"
#include "net/offload.h"
#include "net/round_trip.h"

/* ---- what the chain asks for ---- */

static uint32_t io_followers(void *ctx, uint32_t group, struct kv_chain_peer out[GROUP_REPLICAS_MAX])
{
	struct kv_node *n = ctx;
	const struct kv_replica *r = n->groups[group] ? n->groups[group]->replica : NULL;
	struct paxos_status status;
	uint32_t count = 0;

	if (!r || !kv_replica_serving(r))
		return 0;
	kv_replica_status(r, env_mono_ns(n->env), &status);
	for (uint32_t i = 0; status.member && i < status.member_count; i++) {
		const struct paxos_member_status *m = &status.members[i];

		if (m->node != n->cfg.id)
			out[count++] = (struct kv_chain_peer){m->node, m->silent_ns,
							      kv_replica_lag_bytes(r, m->node)};
	}
	return count;
}

static struct net_conn *conn_to(struct kv_node *n, uint32_t node)
{
	const struct node_peer *p = kv__peer(n, node);

	return p && p->up ? net_peer_conn(p->net) : NULL;
}

static size_t io_unsent(void *ctx, uint32_t node)
{
	const struct net_conn *c = conn_to(ctx, node);

	return c ? net_conn_unsent(c) : KV_CHAIN_DOWN;
}

static uint64_t io_sent(void *ctx, uint32_t node)
{
	const struct net_conn *c = conn_to(ctx, node);

	return c ? net_conn_sent(c) : 0;
}

static uint64_t io_round_trip_ns(void *ctx, uint32_t node)
{
	return net_conn_round_trip_ns(conn_to(ctx, node));
}

static void io_send(void *ctx, uint32_t node, uint8_t type, const struct slice *parts,
		    unsigned count, struct counted *memory)
{
	struct kv_node *n = ctx;

	net_lend(n->loop, memory);
	(void)kv__peer_send(n, node, type, parts, count);
	net_lend(n->loop, NULL);
}

static void lend(struct kv_node *n, uint32_t group, struct counted *memory)
{
	if (n->groups[group] && n->groups[group]->replica)
		kv_replica_lend(n->groups[group]->replica, memory);
}

/* A restored request has its memory to itself, so it can become the log entry without a copy. */
static void dispatch(struct kv_node *n, struct node_conn *c, const struct net_frame *f,
		     struct counted *memory)
{
	struct kv_group_request request;

	CHECK(kv_group_request_decode(f->body, &request) == 0);
	lend(n, request.group, memory->refs == 1 ? memory : NULL);
	kv__dispatch(n, c, f);
	lend(n, request.group, NULL);
}

/* The caller may have lost its rights while the request waited. */
static void io_deliver(void *ctx, const struct kv_chain_frame *f)
{
	struct kv_node *n = ctx;
	struct node_conn *c = kv__conn_of(n, &(struct kv_caller){.conn = f->conn});
	const struct net_frame frame = {f->type, f->flags, f->id, f->body};

	if (!c || !kv__gate_passes(n, c, &frame))
		return;
	if (f->type == KV_PAXOS)
		kv__hear_paxos(n, c, f->body, f->memory);
	else
		dispatch(n, c, &frame, f->memory);
}

const struct kv_chain_io kv__chain_io = {
	.followers = io_followers,
	.unsent = io_unsent,
	.sent = io_sent,
	.round_trip_ns = io_round_trip_ns,
	.send = io_send,
	.deliver = io_deliver,
};

/* ---- incoming frames ---- */

static bool is_for_chain(const struct node_conn *c, const struct net_frame *f)
{
	switch (f->type) {
	case KV_EXEC:
	case KV_LEASED:
		return f->body.len >= KV_PUSH_BYTES_MIN && c->identity.role >= KV_ROLE_MOUNT;
	case KV_IDENTITY:
		return slice_eq(f->body, slice_str(KV_IDENTITY_PUSHES)) &&
		       c->identity.role >= KV_ROLE_MOUNT;
	case KV_PUSH:
	case KV_PACKED:
	case KV_NODE_BLOCKS:
	case KV_NODE_HAVE:
	case KV_NODE_LACK:
	case KV_NODE_PACKED:
		return true;
	default:
		return false;
	}
}

static void hear_node(struct kv_node *n, struct node_conn *c, const struct kv_chain_frame *f)
{
	if (c->shunned)
		return;
	if (c->peer == 0)
		kv__refuse_conn(c, "a node sent a message before its handshake");
	else if (kv_chain_hear(n->chain, c->peer, f) != 0)
		kv__refuse_conn(c, "malformed message about blocks");
}

static bool take(struct kv_node *n, struct node_conn *c, const struct kv_chain_frame *f)
{
	const struct kv_caller caller = {.conn = c->id, .call = f->id, .type = f->type};
	int err;

	switch (f->type) {
	case KV_EXEC:
	case KV_LEASED:
		return kv_chain_splits(n->chain, f);
	case KV_IDENTITY:
		kv__answer(n, &caller, 0, 0, f->body);
		break;
	case KV_PUSH:
		if (kv_chain_push(n->chain, f) != 0)
			kv__refuse_conn(c, "malformed push");
		break;
	case KV_PACKED:
		err = kv_chain_packed(n->chain, f);
		if (err)
			kv__answer(n, &caller, err, 0, (struct slice){0});
		break;
	default:
		hear_node(n, c, f);
	}
	return true;
}

bool kv__chain_takes(struct kv_node *n, struct node_conn *c, const struct net_frame *f)
{
	if (!is_for_chain(c, f) || f->flags & NET_FLAG_REPLY || !n->connected)
		return false;
	return take(n, c,
		    &(struct kv_chain_frame){c->id, f->id, f->flags, f->type, f->body,
					     net_frame_memory(c->net, f->body)});
}
