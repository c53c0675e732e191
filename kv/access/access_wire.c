#include "kv/access/access_wire.h"

#include "base/err.h"
#include "base/mem.h"
#include "kv/wire.h"

#define VISITORS_MAX 65536u

bool kv_frame_has_secret(uint8_t type)
{
	return type == KV_ENROL || type == KV_SECRET || type == KV_CLAIM || type == KV_ROTATE;
}

static void check_name(struct dec *d, const char *name)
{
	if (name[0] && !kv_access_name_ok(name))
		dec_fail(d);
}

void kv_who_encode(struct buf *out, const struct kv_who *w)
{
	enc_u64(out, w->door);
	enc_u64(out, w->role);
	enc_u64(out, w->owner);
	enc_u64(out, w->node);
	enc_u64(out, w->roster_version);
	enc_u64(out, w->roster_saved);
	kv_public_encode(out, &w->key);
	kv_public_encode(out, &w->cluster);
	kv_pass_encode(out, &w->pass);
	if (w->may_hold)
		enc_bool(out, true);
}

int kv_who_decode(struct slice in, struct kv_who *out)
{
	struct kv_who w;
	struct dec d;

	dec_init(&d, in);
	w.door = (enum kv_door)dec_u64_max(&d, KV_DOOR_CLOSED);
	w.role = (enum kv_role)dec_u64_max(&d, KV_ROLE_NODE);
	w.owner = dec_u32(&d);
	w.node = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
	w.roster_version = dec_u64(&d);
	w.roster_saved = dec_u64(&d);
	kv_public_decode(&d, &w.key);
	kv_public_decode(&d, &w.cluster);
	kv_pass_decode(&d, &w.pass);
	check_name(&d, w.pass.name);
	w.may_hold = !d.err && dec_rest(&d).len > 0 && dec_bool(&d);
	if (dec_end(&d) != 0)
		return ERR_PROTO;
	*out = w;
	return 0;
}

/* ---- visitors ---- */

void kv_present_encode(struct buf *out, const struct kv_present *p)
{
	kv_public_encode(out, &p->key);
	enc_u64(out, p->client);
	enc_str(out, p->name);
}

static void decode_present(struct dec *d, struct kv_present *p)
{
	*p = (struct kv_present){0};
	kv_public_decode(d, &p->key);
	p->client = dec_u64(d);
	dec_text(d, p->name, sizeof(p->name));
	check_name(d, p->name);
}

int kv_present_decode(struct slice in, struct kv_present *out)
{
	struct kv_present p;
	struct dec d;

	dec_init(&d, in);
	decode_present(&d, &p);
	if (dec_end(&d) != 0)
		return ERR_PROTO;
	*out = p;
	return 0;
}

void kv_visitor_encode(struct buf *out, const struct kv_visitor *v)
{
	enc_str(out, v->address);
	enc_u64(out, v->uid);
	enc_u64(out, v->pass);
	enc_bool(out, v->uses_records);
	enc_bool(out, v->stays);
	kv_present_encode(out, &v->present);
}

int kv_visitors_decode(struct slice in, struct kv_visitor **out, uint32_t *count)
{
	struct kv_visitor *all = NULL, *v;
	uint32_t n = 0;
	struct dec d;

	dec_init(&d, in);
	while (!d.err && dec_rest(&d).len > 0 && n < VISITORS_MAX) {
		if ((n & (n + 1)) == 0)
			all = mem_must_realloc(all, sizeof(*all) * (2 * n + 1));
		v = &all[n++];
		dec_text(&d, v->address, sizeof(v->address));
		for (char *p = v->address; *p; p++) /* it goes to an admin's terminal */
			if (*p < ' ' || *p > '~')
				*p = '?';
		v->uid = dec_u32(&d);
		v->pass = dec_u32(&d);
		v->uses_records = dec_bool(&d);
		v->stays = dec_bool(&d);
		decode_present(&d, &v->present);
	}
	if (dec_end(&d) != 0) {
		mem_free(all);
		return ERR_PROTO;
	}
	*out = all;
	*count = n;
	return 0;
}

/* ---- requests ---- */

void kv_access_request_encode(struct buf *out, const struct kv_access_request *q)
{
	bool withholds = q->op == KV_ACCESS_GRANT && q->with.pass_count > 0 && q->with.passes->withholds;

	enc_u64(out, q->op);
	kv_access_encode(out, &q->with);
	if (q->lifetime_s || withholds)
		enc_u64(out, q->lifetime_s);
	if (withholds)
		enc_bool(out, true);
}

int kv_access_request_decode(struct slice in, struct kv_access_request *out)
{
	struct kv_access_request q;
	bool withholds;
	struct dec d;

	dec_init(&d, in);
	q.op = (enum kv_access_op)dec_u64_max(&d, KV_ACCESS_CLOSE);
	kv_access_decode(&d, &q.with);
	q.lifetime_s = !d.err && dec_rest(&d).len > 0 ? dec_u32(&d) : 0;
	withholds = !d.err && dec_rest(&d).len > 0 && dec_bool(&d);
	for (uint32_t i = 0; i < q.with.pass_count; i++)
		q.with.passes[i].withholds = withholds && q.with.passes[i].role == KV_ROLE_READER;
	for (uint32_t i = 0; i < q.with.adopted_count; i++)
		if (q.with.adopted[i].pass >= q.with.pass_count)
			dec_fail(&d);
	if (dec_end(&d) != 0) {
		kv_access_release(&q.with);
		return ERR_PROTO;
	}
	*out = q;
	return 0;
}
