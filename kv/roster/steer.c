#include "kv/roster/steer.h"

#include "base/err.h"

void kv_steer_encode(struct buf *out, const struct kv_steer *q)
{
	enc_u64(out, q->op);
	enc_bytes(out, slice_of(q->cluster, sizeof(q->cluster)));
	enc_u64(out, q->node);
	enc_u64(out, q->group);
	enc_u64(out, q->number);
	kv_members_encode(out, &q->members);
	enc_u64(out, q->without_count);
	for (uint32_t i = 0; i < q->without_count; i++)
		enc_u64(out, q->without[i]);
	enc_u64(out, q->birth);
	enc_u64(out, q->boot);
	enc_str(out, q->address);
	enc_str(out, q->label);
	if (q->op < KV_STEER_SPLIT)
		return;
	enc_u64(out, q->from);
	enc_u64(out, q->to);
	enc_u64(out, q->move);
}

int kv_steer_decode(struct slice in, struct kv_steer *out)
{
	struct kv_steer q = {0};
	struct dec d;

	dec_init(&d, in);
	q.op = (enum kv_steer_op)dec_u64_max(&d, KV_STEER_LAST);
	dec_exactly(&d, q.cluster, sizeof(q.cluster));
	q.node = dec_u32(&d);
	q.group = dec_u32(&d);
	q.number = dec_u32(&d);
	kv_members_decode(&d, &q.members);
	q.without_count = dec_count(&d, KV_WITHOUT_MAX);
	for (uint32_t i = 0; i < q.without_count; i++)
		q.without[i] = dec_u32(&d);
	q.birth = dec_u64(&d);
	q.boot = dec_u64(&d);
	dec_text(&d, q.address, sizeof(q.address));
	dec_text(&d, q.label, sizeof(q.label));
	if (q.op >= KV_STEER_SPLIT) {
		q.from = dec_u32(&d);
		q.to = dec_u32(&d);
		q.move = dec_u64(&d);
	}
	if (dec_end(&d) != 0 || (q.op == KV_STEER_JOIN && (!q.birth || !q.address[0])))
		return ERR_PROTO;
	*out = q;
	return 0;
}

uint32_t kv_steer_level(const struct kv_steer *q)
{
	return q->number > KV_LEVEL_ROSTER ? q->number : KV_LEVEL_ROSTER;
}

void kv_papers_encode(struct buf *out, const struct kv_papers *p)
{
	enc_bytes(out, p->birth);
	enc_bytes(out, p->roster);
}

/* With a `reshaped` roster, a node of 0.7.0 sends both papers in the place of the first. */
static void unwrap(struct kv_papers *p)
{
	struct kv_papers inner;
	struct dec d;

	dec_init(&d, p->birth);
	(void)dec_bytes(&d, 0);
	inner.birth = dec_bytes(&d, FRAME_SIZE_MAX);
	inner.roster = dec_bytes(&d, FRAME_SIZE_MAX);
	if (dec_end(&d) == 0)
		*p = inner;
}

int kv_papers_decode(struct slice in, struct kv_papers *out)
{
	struct kv_papers p = {0};
	struct dec d;

	dec_init(&d, in);
	p.birth = dec_bytes(&d, FRAME_SIZE_MAX);
	p.roster = dec_bytes(&d, FRAME_SIZE_MAX);
	if (dec_end(&d) != 0)
		return ERR_PROTO;
	unwrap(&p);
	*out = p;
	return 0;
}
