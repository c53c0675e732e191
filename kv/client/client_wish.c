/* What a client asks to be told along with a read. Wishes decide only how much it can answer from
 * memory later, never whether an answer is right. */
#include "kv/client/client_internal.h"

#define AHEAD_MIN     32u    /* names that the first look into a directory brings along */
#define KEYS_MAX      16384u /* of one object in memory: beyond them, only single keys are asked for */
#define WISH_SIZE_MAX (2u * KEY_SIZE_MAX + 16u)

/* The more of a directory the client knows, the more of it it asks for. */
static void wish_neighbours(struct known *k, uint32_t group, struct slice name, struct buf *out)
{
	uint8_t end[KV_OBJECT_SIZE + 1] = {[KV_OBJECT_SIZE] = FS_KIND_DENTRY + 1};
	struct kv_wish w = {.to = slice_of(end, sizeof(end))};
	struct known_gap gap;

	if (!known_gap(k, group, name, &gap) || gap.keys >= KEYS_MAX)
		return;
	memcpy(end, name.p, KV_OBJECT_SIZE);
	w.key = slice_of(gap.from, gap.len);
	w.limit = AHEAD_MIN + gap.keys < KV_WISH_KEYS_MAX ? AHEAD_MIN + gap.keys : KV_WISH_KEYS_MAX;
	kv_wish_encode(out, &w);
}

/* Also a key that the client knows: that may be from an earlier reign, or a name without its inode.
 */
static void wish_key(struct known *k, uint32_t group, struct slice key, struct buf *out)
{
	struct txn_value v;

	if (key.p[KV_OBJECT_SIZE] == FS_KIND_DENTRY && !known_get(k, group, key, &v))
		wish_neighbours(k, group, key, out);
	kv_wish_encode(out, &(struct kv_wish){.key = key});
}

static void wish_range(struct known *k, uint32_t group, const struct txn_read *r, uint32_t limit,
		       struct buf *out)
{
	struct known_gap gap;

	(void)known_gap(k, group, r->key, &gap);
	if (gap.keys < KEYS_MAX)
		kv_wish_encode(out, &(struct kv_wish){.key = r->key, .to = r->to, .limit = limit});
}

bool kv__wishes(struct known *k, uint32_t group, const struct txn_mini *m, struct buf *out)
{
	bool any = false;
	uint64_t object;

	for (uint32_t i = 0; i < m->read_count; i++) {
		const struct txn_read *r = &m->reads[i];
		bool is_exact = m->prefetch_bytes && r->limit < KV_WISH_KEYS_MAX;

		if (out->len + 2 * WISH_SIZE_MAX > KV_WISHES_SIZE_MAX)
			break;
		if (r->kind == TXN_GET && kv_lease_key(r->key, &object))
			wish_key(k, group, r->key, out);
		else if (kv_lease_range(r->key, r->to, &object))
			wish_range(k, group, r, is_exact ? r->limit : KV_WISH_KEYS_MAX, out);
		else
			continue;
		any = true;
	}
	return any;
}
