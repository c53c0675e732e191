/* What a client asks to be told along with a read. Wishes decide only how much it can answer from
 * memory later, never whether an answer is right. */
#include "kv/client/client_internal.h"

#define AHEAD_MIN     32u    /* names that the first look into a directory brings along */
#define KEYS_MAX      16384u /* of one object in memory: beyond them, only single keys are asked for */
#define WISH_SIZE_MAX (2u * KEY_SIZE_MAX + 16u)

struct wisher {
	struct kv_client *client;
	uint32_t group;
	uint64_t object; /* of the present key or range */
	struct kv_leased_read *read;
	struct buf *out;
};

/* Only one read at a time asks for a range of a directory: the others would get the same names. */
static void wish_unless_under_way(struct wisher *by, const struct kv_wish *w)
{
	const struct kv_leased_read *other;

	LIST_FOREACH(other, &by->client->range_wishes, link)
		if (other != by->read && other->object == by->object)
			return;
	if (!by->read->has_range) {
		by->read->has_range = true;
		by->read->object = by->object;
		LIST_INSERT_HEAD(&by->client->range_wishes, by->read, link);
	}
	kv_wish_encode(by->out, w);
}

void kv__leased_read_release(struct kv_leased_read *read)
{
	if (read->has_range)
		LIST_REMOVE(read, link);
	buf_release(&read->head);
}

/* The more of a directory the client knows, the more of it it asks for. */
static void wish_neighbours(struct wisher *by, struct slice name)
{
	uint8_t end[KV_OBJECT_SIZE + 1] = {[KV_OBJECT_SIZE] = FS_KIND_DENTRY + 1};
	struct kv_wish w = {.to = slice_of(end, sizeof(end))};
	struct known_gap gap;

	if (!known_gap(&by->client->known, by->group, name, &gap) || gap.keys >= KEYS_MAX)
		return;
	memcpy(end, name.p, KV_OBJECT_SIZE);
	w.key = slice_of(gap.from, gap.len);
	w.limit = AHEAD_MIN + gap.keys < KV_WISH_KEYS_MAX ? AHEAD_MIN + gap.keys : KV_WISH_KEYS_MAX;
	wish_unless_under_way(by, &w);
}

/* Also a key that the client knows: that may be from an earlier reign, or a name without its inode.
 */
static void wish_key(struct wisher *by, struct slice key)
{
	struct txn_value v;

	if (key.p[KV_OBJECT_SIZE] == FS_KIND_DENTRY &&
	    !known_get(&by->client->known, by->group, key, &v))
		wish_neighbours(by, key);
	kv_wish_encode(by->out, &(struct kv_wish){.key = key});
}

static void wish_range(struct wisher *by, const struct txn_read *r, bool is_exact)
{
	struct kv_wish w = {.key = r->key, .to = r->to, .limit = is_exact ? r->limit : KV_WISH_KEYS_MAX};
	struct known_gap gap;

	(void)known_gap(&by->client->known, by->group, r->key, &gap);
	if (gap.keys >= KEYS_MAX)
		return;
	if (is_exact || r->key.p[KV_OBJECT_SIZE] != FS_KIND_DENTRY)
		kv_wish_encode(by->out, &w);
	else
		wish_unless_under_way(by, &w);
}

bool kv__wishes(struct kv_client *c, uint32_t group, const struct txn_mini *m,
		struct kv_leased_read *read, struct buf *out)
{
	struct wisher by = {.client = c, .group = group, .read = read, .out = out};
	bool any = false;

	for (uint32_t i = 0; i < m->read_count; i++) {
		const struct txn_read *r = &m->reads[i];

		if (out->len + 2 * WISH_SIZE_MAX > KV_WISHES_SIZE_MAX)
			break;
		if (r->kind == TXN_GET && kv_lease_key(r->key, &by.object))
			wish_key(&by, r->key);
		else if (kv_lease_range(r->key, r->to, &by.object))
			wish_range(&by, r, m->prefetch_bytes && r->limit < KV_WISH_KEYS_MAX);
		else
			continue;
		any = true;
	}
	return any;
}
