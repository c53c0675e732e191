#include "txn/machine/tsm_horizon.h"

#include "base/u64.h"
#include "txn/machine/tsm_internal.h"

/* A name has two stamps in t->deleted_names, and shares each with others. The lower one counts. */
constexpr uint32_t NAME_STAMPS = 16384;

void tsm_read_horizon(struct buf *out, struct slice places)
{
	enc_u64(out, PART_HORIZON);
	buf_add_slice(out, places);
}

void tsm_read_deleted(struct buf *out, struct slice key)
{
	enc_u64(out, PART_DELETED);
	enc_bytes(out, key);
}

static uint64_t *stamp_of(const struct tsm *t, struct slice key, uint64_t which)
{
	return &t->deleted_names[txn_range_hash(0, slice_of(key.p, KEY_NAME_HEAD), which) %
				 NAME_STAMPS];
}

void txn__name_deleted(struct tsm *t, struct slice key, uint64_t stamp)
{
	if (!t->deleted_names || key.len < KEY_NAME_HEAD || key_kind(key) != FS_KIND_DENTRY)
		return;
	for (unsigned i = 0; i < 2; i++)
		*stamp_of(t, key, i) = u64_max(*stamp_of(t, key, i), stamp);
}

static void track_names(struct tsm *t)
{
	if (t->deleted_names)
		return;
	t->deleted_names = mem_must_alloc(NAME_STAMPS * sizeof(*t->deleted_names));
	for (uint32_t i = 0; i < NAME_STAMPS; i++)
		t->deleted_names[i] = t->deleted;
}

/* A commit's stamp is not below that of its vote, and each later vote lies above the clock. */
int txn__horizon_export(struct tsm *t, struct dec *d)
{
	uint64_t horizon = t->last;

	CHECK(!t->in_entry);
	while (!d->err && dec_rest(d).len > 0) {
		uint32_t from = (uint32_t)dec_u64_max(d, TXN_PLACES - 1);
		uint32_t to = (uint32_t)dec_u64_max(d, TXN_PLACES);

		if (d->err || from >= to)
			return ERR_PROTO;
		if (!txn__owns_places(t, from, to))
			return ERR_WRONG_SHARD;
	}
	for (const struct tx *tx = t->txs; tx; tx = tx->hh.next)
		if (!tx->waiting && !txn__only_reads(tx))
			horizon = u64_min(horizon, tx->stamp - 1);
	track_names(t);
	return txn__evaluate_nothing(t, horizon);
}

/* A client may have read the deletion ahead, also at an earlier leader. */
static bool is_being_written(struct tsm *t, struct slice name)
{
	uint8_t end[KEY_NAME_HEAD];

	memcpy(end, name.p, sizeof(end));
	for (size_t i = sizeof(end) - 1; ++end[i] == 0;) /* the key's kind ends the carry */
		i--;
	return tsm_write_pending(t, slice_of(name.p, sizeof(end)), slice_of(end, sizeof(end)));
}

int txn__deleted_export(struct tsm *t, struct dec *d)
{
	struct slice key = dec_bytes(d, KEY_SIZE_MAX);

	CHECK(!t->in_entry);
	if (dec_end(d) != 0 || key.len < KEY_NAME_HEAD || key_kind(key) != FS_KIND_DENTRY)
		return ERR_PROTO;
	if (!txn__owns(t, key, (struct slice){0}))
		return ERR_WRONG_SHARD;
	track_names(t);
	if (is_being_written(t, key))
		return txn__evaluate_nothing(t, TSM_STAMP_MAX);
	return txn__evaluate_nothing(t, u64_min(*stamp_of(t, key, 0), *stamp_of(t, key, 1)));
}
