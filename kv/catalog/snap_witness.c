/* Witnesses, in meta: WITNESS_KEY | slot be16 -> the snapshot's time be64. */
#include "base/bytes.h"
#include "kv/catalog/snap_internal.h"
#include "kv/snapshot_stamp.h"

#define WITNESS_KEY  KV_KEY_SNAPSHOTS "#" /* sorts before all scans of the catalog */
#define WITNESS_SIZE 8u

static struct slice witness_key(struct buf *out, uint16_t slot)
{
	kv_meta_key(out, WITNESS_KEY);
	buf_add_be16(out, slot);
	buf_must(out);
	return buf_slice(out);
}

int kv_witness_put(struct kv_client *c, const struct kv_snap *snap)
{
	uint8_t value[WITNESS_SIZE];
	struct snap_request q;

	be64_put(value, snap->time_ns);
	kv__snap_request_init(&q);
	txn_put_always(&q.m, witness_key(&q.key, kv_witness_slot(snap)),
		       slice_of(value, sizeof(value)));
	return kv__snap_request_end(&q, kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r));
}

int kv_witness_find(struct kv_client *c, uint16_t slot, uint64_t time_ns, bool *found)
{
	struct snap_request q;
	int err;

	kv__snap_request_init(&q);
	txn_get(&q.m, witness_key(&q.key, slot));
	err = kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r);
	if (!err) {
		struct slice value = q.r.reads->value.value;

		*found = value.len == WITNESS_SIZE && be64_get(value.p) == time_ns;
	}
	return kv__snap_request_end(&q, err);
}

bool kv_witness_is_put(const struct txn_mini *m)
{
	const struct txn_mut *u = m->muts;
	struct buf key = BUF_INIT;
	bool is_put;

	if (m->cond_count > 0 || m->mut_count != 2 || u[0].kind != TXN_DELETE ||
	    u[1].kind != TXN_PUT || u[1].value.len != WITNESS_SIZE || u->key.len < 2)
		return false;
	is_put = slice_eq(u[0].key, u[1].key) &&
		 slice_eq(u->key, witness_key(&key, be16_get(u->key.p + u->key.len - 2)));
	buf_release(&key);
	return is_put;
}
