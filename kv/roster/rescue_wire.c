#include "kv/roster/rescue_wire.h"

#include "base/err.h"

static uint32_t dec_group(struct dec *d)
{
	return (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
}

bool kv_id_set_is_empty(const struct kv_id_set *set)
{
	return !memchr(set->has, 1, sizeof(set->has));
}

void kv_salvaged_encode(struct buf *out, const struct kv_id_set *groups)
{
	uint32_t count = 0;

	for (uint32_t id = 0; id < GROUPS_MAX; id++)
		count += groups->has[id];
	if (count > 0)
		enc_u64(out, count);
	for (uint32_t id = 0; id < GROUPS_MAX; id++)
		if (groups->has[id])
			enc_u64(out, id);
}

void kv_salvaged_decode(struct dec *d, struct kv_id_set *out)
{
	*out = (struct kv_id_set){0};
	for (uint64_t left = dec_rest(d).len ? dec_u64_max(d, GROUPS_MAX) : 0; left > 0; left--)
		out->has[dec_group(d)] = true;
}

void kv_halt_encode(struct buf *out, const struct kv_halt *h)
{
	enc_u64(out, h->token);
	enc_u64(out, h->number);
	for (uint32_t id = 1; id < NODES_MAX; id++)
		if (h->dead.has[id])
			enc_u64(out, id);
	enc_u64(out, 0);
}

void kv_halt_decode(struct dec *d, struct kv_halt *out)
{
	uint64_t id;

	*out = (struct kv_halt){.token = dec_u64(d)};
	out->number = (uint32_t)dec_u64_max(d, KV_RESCUE_NUMBER_MAX);
	while ((id = dec_u64_max(d, NODES_MAX - 1)) != 0)
		out->dead.has[id] = true;
}

void kv_rescue_request_encode(struct buf *out, const struct kv_rescue_request *q)
{
	enc_u64(out, q->op);
	kv_halt_encode(out, &q->halt);
	enc_u64(out, q->boot);
	enc_u64(out, q->group);
	enc_u64(out, q->kept);
	enc_u64(out, q->slot);
	enc_u64(out, q->epoch);
	enc_u64(out, q->inodes);
	kv_members_encode(out, &q->members);
	enc_bool(out, q->flag);
	enc_bytes(out, q->bytes);
	if (q->mark)
		enc_u64(out, q->mark);
}

int kv_rescue_request_decode(struct slice in, struct kv_rescue_request *out)
{
	struct kv_rescue_request q;
	struct dec d;

	dec_init(&d, in);
	q.op = (enum kv_rescue_op)dec_u64_max(&d, KV_RESCUE_RELEASE);
	kv_halt_decode(&d, &q.halt);
	q.boot = dec_u64(&d);
	q.group = dec_group(&d);
	q.kept = dec_u64_max(&d, KV_RESCUE_SLOT_MAX);
	q.slot = dec_u64_max(&d, KV_RESCUE_SLOT_MAX);
	q.epoch = dec_u64_max(&d, KV_RESCUE_EPOCH_MAX);
	q.inodes = dec_u64_max(&d, 2 * KV_RESCUE_INODES_MAX);
	kv_members_decode(&d, &q.members);
	q.flag = dec_bool(&d);
	q.bytes = dec_bytes(&d, FRAME_SIZE_MAX);
	q.mark = dec_rest(&d).len > 0 ? (uint32_t)dec_u64_max(&d, KV_LEVEL) : 0;
	if (dec_end(&d) != 0 || (q.op >= KV_RESCUE_HALT && q.halt.token == 0) ||
	    (q.op == KV_RESCUE_FOUND && q.bytes.len > 0 &&
	     (q.bytes.len != KV_PLACES_SIZE || q.group == 0)))
		return ERR_PROTO;
	*out = q;
	return 0;
}

void kv_look_encode(struct buf *out, const struct kv_look *l)
{
	enc_u64(out, l->node);
	enc_u64(out, l->boot);
	enc_str(out, l->address);
	enc_bool(out, l->fenced);
	enc_bool(out, l->halted);
	enc_u64(out, l->hears);
	enc_bool(out, l->listens);
	kv_halt_encode(out, &l->halt);
	enc_bytes(out, l->roster);
	enc_u64(out, l->mark);
	kv_salvaged_encode(out, &l->salvaged);
}

int kv_look_decode(struct slice in, struct kv_look *out)
{
	struct kv_look l = {0};
	struct dec d;

	dec_init(&d, in);
	l.node = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
	l.boot = dec_u64(&d);
	dec_text(&d, l.address, sizeof(l.address));
	l.fenced = dec_bool(&d);
	l.halted = dec_bool(&d);
	l.hears = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
	l.listens = dec_bool(&d);
	kv_halt_decode(&d, &l.halt);
	l.roster = dec_bytes(&d, FRAME_SIZE_MAX);
	l.mark = (uint32_t)dec_u64_max(&d, KV_LEVEL);
	kv_salvaged_decode(&d, &l.salvaged);
	if (dec_end(&d) != 0 || !l.address[0])
		return ERR_PROTO;
	*out = l;
	return 0;
}

void kv_remains_encode(struct buf *out, const struct kv_remains *x)
{
	enc_bool(out, x->sound);
	enc_bool(out, x->damaged);
	enc_u64(out, x->epoch);
	kv_members_encode(out, &x->members);
	kv_members_encode(out, &x->next);
	enc_u64(out, x->log_start);
	enc_u64(out, x->commit);
	enc_u64(out, x->last);
	enc_u64(out, x->chosen);
	enc_u64(out, x->clock_ns);
	enc_u64(out, x->inodes);
	enc_bytes(out, x->doubts);
	buf_add_slice(out, x->holdings);
}

int kv_remains_decode(struct slice in, struct kv_remains *out)
{
	struct kv_remains x;
	struct dec d;

	dec_init(&d, in);
	x.sound = dec_bool(&d);
	x.damaged = dec_bool(&d);
	x.epoch = dec_u64_max(&d, KV_RESCUE_EPOCH_MAX);
	kv_members_decode(&d, &x.members);
	kv_members_decode(&d, &x.next);
	x.log_start = dec_u64(&d);
	x.commit = dec_u64(&d);
	x.last = dec_u64_max(&d, KV_RESCUE_SLOT_MAX);
	x.chosen = dec_u64(&d);
	x.clock_ns = dec_u64(&d);
	x.inodes = dec_u64_max(&d, KV_RESCUE_INODES_MAX);
	x.doubts = dec_bytes(&d, FRAME_SIZE_MAX);
	x.holdings = dec_rest(&d);
	if (d.err)
		return ERR_PROTO;
	*out = x;
	return 0;
}

void kv_holdings_encode(struct buf *out, const struct kv_holdings *h)
{
	enc_u64(out, h->move);
	enc_u64(out, h->reached);
	enc_u64(out, h->from);
	enc_u64(out, h->to);
	enc_u64(out, h->group_count);
	enc_bytes(out, slice_of(h->owned, sizeof(h->owned)));
}

int kv_holdings_decode(struct slice in, struct kv_holdings *out)
{
	struct kv_holdings h;
	struct dec d;

	dec_init(&d, in);
	h.move = dec_u64(&d);
	h.reached = (enum kv_reached)dec_u64_max(&d, KV_REACHED_TAKEN);
	h.from = (uint32_t)dec_u64_max(&d, KV_PLACES);
	h.to = (uint32_t)dec_u64_max(&d, KV_PLACES);
	h.group_count = (uint32_t)dec_u64_max(&d, GROUPS_MAX);
	dec_exactly(&d, h.owned, sizeof(h.owned));
	if (dec_end(&d) != 0)
		return ERR_PROTO;
	*out = h;
	return 0;
}

void kv_doubt_encode(struct buf *out, const struct kv_doubt *x)
{
	enc_u64(out, x->client);
	enc_u64(out, x->sequence);
	enc_u64(out, x->group);
	enc_u64(out, x->other);
	enc_bool(out, x->committed);
}

bool kv_doubt_next(struct dec *d, struct kv_doubt *out)
{
	if (dec_rest(d).len == 0)
		return false;
	out->client = dec_u64(d);
	out->sequence = dec_u64(d);
	out->group = dec_group(d);
	out->other = dec_group(d);
	out->committed = dec_bool(d);
	return d->err == 0;
}

void kv_relic_encode(struct buf *out, const struct kv_relic *e)
{
	enc_u64(out, e->ballot);
	enc_bool(out, e->stop);
	enc_bytes(out, e->stored);
}

bool kv_relic_next(struct dec *d, struct kv_relic *out)
{
	if (dec_rest(d).len == 0)
		return false;
	out->ballot = dec_u64(d);
	out->stop = dec_bool(d);
	out->stored = dec_bytes(d, FRAME_SIZE_MAX);
	return d->err == 0;
}
