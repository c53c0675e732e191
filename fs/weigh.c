/* What files cost their volume. A size does not tell: blocks may be short or absent. */
#include "fs/quota.h"

static void charge_page(const struct txn_read_result *page, struct volume_size *sum)
{
	for (uint32_t i = 0; i < page->item_count; i++) {
		const struct txn_item *it = &page->items[i];
		bool outline = it->version == TXN_VERSION_OUTLINE && it->value.len == 4;

		if (it->version && volume_of_key(it->key))
			volume_charge(sum, it->key,
				      outline ? le32_get(it->value.p) : it->value.len);
	}
}

int fs__weigh_range(struct fs *fs, struct slice from, struct slice to, struct volume_size *sum)
{
	struct fs_key at = {.len = 0};
	struct fs_op op;
	int err;

	fs__key_bytes(&at, from);
	fs__op_begin(&op, fs);
	for (;;) {
		const struct txn_read_result *page;

		fs__op_reset(&op);
		op.m.direct = true;
		txn_scan(&op.m, fs__key_slice(&at), to, TXN_SCAN_OUTLINES);
		err = fs__op_read(&op);
		if (err)
			break;
		page = &op.r.reads[0];
		charge_page(page, sum);
		if (!page->more || page->item_count == 0)
			break;
		fs__key_behind(&at, page->items[page->item_count - 1].key, false);
	}
	fs__op_end(&op);
	return err;
}

int fs__weigh_data(struct fs *fs, uint64_t data_id, struct volume_size *sum)
{
	struct fs_stripe_set far;
	struct fs_key from, to;
	int err = fs__stripes_get(fs, data_id, &far);

	for (uint32_t i = 0; !err && i <= far.count; i++) {
		uint64_t stripe = i < far.count ? far.stripes[i] : 0;

		fs__range_blocks(&from, &to, data_id, stripe * FS_BLOCKS_PER_STRIPE, UINT64_MAX);
		err = fs__weigh_range(fs, fs__key_slice(&from), fs__key_slice(&to), sum);
	}
	fs__stripes_release(&far);
	return err;
}

int fs__weigh_inode(struct fs *fs, fs_ino ino, struct volume_size *sum, uint64_t *data_id)
{
	struct fs_inode rec = {0};
	struct fs_key from, to;
	struct fs_op op;
	int err;

	*data_id = 0;
	fs__op_begin(&op, fs);
	fs__key_inode(&from, ino);
	txn_get(&op.m, fs__key_slice(&from));
	err = fs__op_read(&op);
	if (!err && fs__inode_decode(fs__op_value(&op, 0)->value, &rec) == 0) {
		volume_charge(sum, fs__key_slice(&from), fs__op_value(&op, 0)->value.len);
		if (rec.type == FS_T_FILE && rec.size && volume_of(rec.data_id) == volume_of(ino))
			*data_id = rec.data_id;
	}
	fs__op_end(&op);
	if (err || !rec.xattrs)
		return err;
	fs__range_kind(&from, &to, ino, FS_KIND_XATTR);
	return fs__weigh_range(fs, fs__key_slice(&from), fs__key_slice(&to), sum);
}
