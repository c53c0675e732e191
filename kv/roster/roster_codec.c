/* Stored and sent form of a roster. The decoder proves everything that the rest relies upon. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/roster/roster.h"

#define FLAG_BALANCE	1u
#define FLAG_REPLICATED 2u
#define FLAG_RESHAPED	4u

void kv_members_encode(struct buf *out, const struct kv_members *m)
{
	enc_u64(out, m->count);
	for (uint32_t i = 0; i < m->count; i++)
		enc_u64(out, m->ids[i]);
}

void kv_members_decode(struct dec *d, struct kv_members *out)
{
	*out = (struct kv_members){.count = dec_count(d, GROUP_REPLICAS_MAX)};
	for (uint32_t i = 0; i < out->count; i++)
		out->ids[i] = dec_u32(d);
	if (out->count > 0 && !kv_members_ok(out))
		dec_fail(d);
}

static void encode_shape(struct buf *out, const struct kv_roster *r)
{
	for (const struct kv_roster_group *g = r->groups; g < r->groups + r->group_count; g++) {
		kv_members_encode(out, &g->founders);
		if (g->founders.count > 0)
			enc_u64(out, g->first_epoch);
		enc_bool(out, g->drains);
		enc_bool(out, g->held);
		enc_bool(out, g->fills);
	}
	enc_u64(out, r->shard_count);
	for (uint32_t i = 0; i < r->shard_count; i++) {
		enc_u64(out, r->shards[i].from);
		enc_u64(out, r->shards[i].group);
	}
	enc_u64(out, r->move_count);
	for (uint32_t i = 0; i < r->move_count; i++) {
		const struct kv_shard_move *m = &r->moves[i];

		enc_u64(out, m->id);
		enc_u64(out, m->from);
		enc_u64(out, m->to);
		enc_u64(out, m->source);
		enc_u64(out, m->target);
		enc_u64(out, m->stage);
		enc_u64(out, m->joins);
	}
}

void kv_roster_encode(struct buf *out, const struct kv_roster *r)
{
	enc_u64(out, r->version);
	enc_bytes(out, slice_of(r->cluster, sizeof(r->cluster)));
	enc_u64(out, r->level);
	enc_u64(out, r->replicas);
	enc_u64(out, (r->balance ? FLAG_BALANCE : 0) | (r->replicated ? FLAG_REPLICATED : 0) |
			     (r->reshaped ? FLAG_RESHAPED : 0));
	enc_u64(out, r->node_count);
	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		enc_u64(out, n->id);
		enc_u64(out, n->state);
		enc_u64(out, n->birth);
		enc_str(out, n->address);
		enc_str(out, n->label);
	}
	enc_u64(out, r->group_count);
	for (const struct kv_roster_group *g = r->groups; g < r->groups + r->group_count; g++) {
		enc_u64(out, g->epoch);
		kv_members_encode(out, &g->members);
		enc_u64(out, g->move);
		kv_members_encode(out, &g->target);
		enc_u64(out, g->since);
		enc_bool(out, g->pinned);
		enc_u64(out, g->leader);
	}
	if (r->reshaped)
		encode_shape(out, r);
	if (KV_CLUSTER_NUMBER(r->version) > 0) {
		enc_u64(out, r->rescue.token);
		enc_u64(out, r->rescue.epoch);
		enc_u64(out, r->rescue.last_id);
	}
	if (r->access.door != KV_DOOR_OPEN)
		kv_access_encode(out, &r->access);
	for (uint32_t i = 0; r->access.door == KV_DOOR_CLOSED && i < r->node_count; i++)
		kv_public_encode(out, &r->nodes[i].key);
}

uint64_t kv_roster_version_of(struct slice encoded)
{
	struct dec d;

	dec_init(&d, encoded);
	return dec_u64(&d);
}

static void decode_nodes(struct dec *d, struct kv_roster *r)
{
	uint32_t last = 0;

	r->node_count = dec_count(d, NODES_MAX - 1);
	r->nodes = mem_must_alloc(sizeof(*r->nodes) * (r->node_count + 1));
	for (struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		n->id = (uint32_t)dec_u64_max(d, NODES_MAX - 1);
		n->state = (enum kv_node_state)dec_u64_max(d, KV_NODE_GONE);
		n->birth = dec_u64(d);
		dec_text(d, n->address, sizeof(n->address));
		dec_text(d, n->label, sizeof(n->label));
		if (n->id <= last || !n->address[0])
			dec_fail(d);
		last = n->id;
	}
}

static void decode_known(struct dec *d, const struct kv_roster *r, struct kv_members *out)
{
	kv_members_decode(d, out);
	for (uint32_t i = 0; i < out->count; i++)
		if (!kv_roster_node(r, out->ids[i]))
			dec_fail(d);
}

static void decode_groups(struct dec *d, struct kv_roster *r)
{
	r->group_count = dec_count(d, GROUPS_MAX);
	r->groups = mem_must_alloc(sizeof(*r->groups) * (r->group_count + 1));
	for (struct kv_roster_group *g = r->groups; g < r->groups + r->group_count; g++) {
		g->epoch = dec_u64(d);
		decode_known(d, r, &g->members);
		g->move = (enum kv_move)dec_u64_max(d, KV_MOVE_SETTLING);
		decode_known(d, r, &g->target);
		g->since = dec_u64(d);
		g->pinned = dec_bool(d);
		g->leader = (uint32_t)dec_u64_max(d, NODES_MAX - 1);
		if (g->epoch == 0 || g->members.count == 0 ||
		    (g->target.count > 0) != (g->move == KV_MOVE_COPYING || g->move == KV_MOVE_UNDOING))
			dec_fail(d);
	}
}

static uint32_t decode_data_group(struct dec *d, const struct kv_roster *r)
{
	uint32_t group = dec_u32(d);

	if (group == 0 || group >= r->group_count)
		dec_fail(d);
	return group;
}

/* Until its switch, it is that of one whole shard of its source. */
static bool move_fits(const struct kv_roster *r, const struct kv_shard_move *m)
{
	uint32_t i = kv_roster_shard_of(r, m->from);
	bool switched = m->stage == KV_SHARD_SWITCHED;

	if (m->id == 0 || m->from >= m->to || m->source == m->target ||
	    kv_roster_move_of(r, m->source) || kv_roster_move_of(r, m->target))
		return false;
	if (m->joins && m->joins != m->from && m->joins != m->to)
		return false;
	return switched || (r->shards[i].group == m->source && r->shards[i].from == m->from &&
			    kv_roster_shard_end(r, i) == m->to);
}

static void decode_moves(struct dec *d, struct kv_roster *r)
{
	uint32_t count = dec_count(d, GROUPS_MAX / 2);

	r->moves = mem_must_alloc(sizeof(*r->moves) * (count + 1));
	for (; r->move_count < count && !d->err; r->move_count++) {
		struct kv_shard_move *m = &r->moves[r->move_count];

		m->id = dec_u64(d);
		m->from = (uint32_t)dec_u64_max(d, KV_PLACES - 1);
		m->to = (uint32_t)dec_u64_max(d, KV_PLACES);
		m->source = decode_data_group(d, r);
		m->target = decode_data_group(d, r);
		m->stage = (enum kv_shard_stage)dec_u64_max(d, KV_SHARD_SWITCHED);
		m->joins = (uint32_t)dec_u64_max(d, KV_PLACES - 1);
		if (!d->err && !move_fits(r, m))
			dec_fail(d);
	}
}

static void decode_shape(struct dec *d, struct kv_roster *r)
{
	for (struct kv_roster_group *g = r->groups; g < r->groups + r->group_count; g++) {
		decode_known(d, r, &g->founders);
		if (g->founders.count > 0 && (g->first_epoch = dec_u64_max(d, g->epoch)) == 0)
			dec_fail(d);
		g->drains = dec_bool(d);
		g->held = dec_bool(d);
		g->fills = dec_bool(d);
	}
	r->shard_count = dec_count(d, KV_PLACES);
	r->shards = mem_must_alloc(sizeof(*r->shards) * (r->shard_count + 1));
	for (uint32_t i = 0; i < r->shard_count; i++) {
		r->shards[i].from = (uint32_t)dec_u64_max(d, i > 0 ? KV_PLACES - 1 : 0);
		r->shards[i].group = decode_data_group(d, r);
		if (i > 0 && r->shards[i].from <= r->shards[i - 1].from)
			dec_fail(d);
	}
	if (r->shard_count == 0)
		dec_fail(d);
	decode_moves(d, r);
}

static void decode_access(struct dec *d, struct kv_roster *r)
{
	kv_access_decode(d, &r->access);
	if (r->access.door == KV_DOOR_OPEN || !kv_access_ok(&r->access))
		dec_fail(d);
	for (uint32_t i = 0; r->access.door == KV_DOOR_CLOSED && i < r->node_count; i++)
		kv_public_decode(d, &r->nodes[i].key);
}

int kv_roster_decode(struct slice in, struct kv_roster *out)
{
	struct kv_roster r = {0};
	uint64_t flags;
	struct dec d;

	dec_init(&d, in);
	r.version = dec_u64(&d);
	dec_exactly(&d, r.cluster, sizeof(r.cluster));
	r.level = (uint32_t)dec_u64_max(&d, KV_LEVEL_ROSTER);
	r.replicas = (uint32_t)dec_u64_max(&d, GROUP_REPLICAS_MAX);
	flags = dec_u64_max(&d, FLAG_BALANCE | FLAG_REPLICATED | FLAG_RESHAPED);
	r.balance = flags & FLAG_BALANCE;
	r.replicated = flags & FLAG_REPLICATED;
	r.reshaped = flags & FLAG_RESHAPED;
	decode_nodes(&d, &r);
	decode_groups(&d, &r);
	if (r.reshaped)
		decode_shape(&d, &r);
	else if (!d.err)
		kv_roster_deal_shards(&r);
	if (KV_CLUSTER_NUMBER(r.version) > 0) {
		r.rescue.token = dec_u64(&d);
		r.rescue.epoch = dec_u64(&d);
		r.rescue.last_id = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
	}
	if (!d.err && dec_rest(&d).len > 0)
		decode_access(&d, &r);
	if (dec_end(&d) != 0 || r.version == 0 || r.level == 0 || r.replicas % 2 == 0 ||
	    r.group_count == 0) {
		kv_roster_release(&r);
		return ERR_PROTO;
	}
	*out = r;
	return 0;
}
