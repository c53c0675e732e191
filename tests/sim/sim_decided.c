/* This is a second implementation of txn__preview, so that the judge does not share its bugs. */
#include "tests/sim/sim_decided.h"

#include "base/bytes.h"
#include "base/u64.h"
#include "txn/machine/tsm_internal.h"

constexpr size_t HEAD_BYTES = 16; /* version and stamp */

struct seen {
	struct txn_id id;
	UT_hash_handle hh;
};

struct decided {
	TAILQ_ENTRY(decided) link;
	uint32_t group;
	uint64_t stamp;
	struct buf body;
	struct part part;
};

static struct seen *seen;
static TAILQ_HEAD(, decided) parts = TAILQ_HEAD_INITIALIZER(parts);

bool sim_decided_is_new(uint64_t client, uint64_t sequence)
{
	struct txn_id id = txn_id_of(client, sequence);
	struct seen *s;

	HASH_FIND(hh, seen, &id, sizeof(id), s);
	if (s)
		return false;
	s = mem_must_alloc(sizeof(*s));
	s->id = id;
	HASH_ADD(hh, seen, id, sizeof(s->id), s);
	return true;
}

const struct part *sim_decided_add(uint32_t group, uint64_t stamp, struct slice body)
{
	static const struct part nothing;
	struct decided *d;
	struct dec flags;

	dec_init(&flags, body);
	if (!(dec_u32(&flags) & PART_WRITES))
		return &nothing;
	d = mem_must_alloc(sizeof(*d));
	*d = (struct decided){.group = group, .stamp = stamp};
	CHECK(buf_set(&d->body, body) == 0 && txn__part_decode(&d->part, buf_slice(&d->body)) == 0);
	TAILQ_INSERT_TAIL(&parts, d, link);
	return &d->part;
}

void sim_decided_remove(uint32_t group, uint64_t stamp, const struct part *p)
{
	struct decided *d = TAILQ_FIRST(&parts);

	while (d && (d->group != group || d->stamp != stamp ||
		     !slice_eq(d->part.mut_bytes, p->mut_bytes)))
		d = TAILQ_NEXT(d, link);
	if (!d)
		return;
	TAILQ_REMOVE(&parts, d, link);
	txn__part_release(&d->part);
	buf_release(&d->body);
	mem_free(d);
}

static void change_field(uint8_t *field, const struct txn_mut *u, uint64_t stamp)
{
	uint64_t operand = u->now ? stamp : u->number, v;
	uint8_t bytes[8] = {0};

	if (u->kind == TXN_SET && !u->now) {
		memcpy(field, u->value.p, u->value.len);
		return;
	}
	memcpy(bytes, field, u->field.width);
	v = le64_get(bytes);
	if (u->kind == TXN_ADD)
		v += operand;
	else if (u->kind == TXN_SET)
		v = operand;
	else
		v = u64_max(v, u->kind == TXN_TOUCH ? u64_min(u->number, stamp) : operand);
	le64_put(bytes, v);
	memcpy(field, bytes, u->field.width);
}

static void change(struct buf *stored, const struct txn_mut *u, uint64_t stamp)
{
	bool of_field = u->kind == TXN_ADD || u->kind == TXN_MAX || u->kind == TXN_SET ||
			u->kind == TXN_TOUCH;

	if (u->kind == TXN_PUT || u->kind == TXN_DELETE)
		buf_reset(stored);
	if (u->kind == TXN_PUT) {
		buf_resize(stored, HEAD_BYTES);
		buf_add_slice(stored, u->value);
	} else if (of_field && HEAD_BYTES + u->field.offset + u->field.width <= stored->len) {
		change_field(stored->data + HEAD_BYTES + u->field.offset, u, stamp);
	}
}

void sim_decided_apply(struct slice key, struct buf *stored)
{
	for (const struct decided *d = TAILQ_FIRST(&parts); d; d = TAILQ_NEXT(d, link)) {
		uint64_t version = u64_max(stored->len > 0 ? be64_get(stored->data) + 1 : 0, d->stamp);

		for (uint32_t i = 0; i < d->part.mut_count; i++) {
			if (!slice_eq(d->part.muts[i].key, key))
				continue;
			change(stored, &d->part.muts[i], d->stamp);
			if (stored->len > 0)
				be64_put(stored->data, version);
		}
	}
}
