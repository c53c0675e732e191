/* The lost blocks that the last check of each range has met (README.md, "Giving up blocks"). */
#include "kv/node/node_internal.h"
#include "txn/machine/tsm.h"

/* DATADIR_LOST_KEYS: {group | its keys}* */

#define LIST_SIZE_MAX (256u << 10) /* bytes of keys, of a group or in an answer */

static bool is_full(const struct buf *keys)
{
	return keys->len >= LIST_SIZE_MAX;
}

static void add(struct buf *keys, struct slice key)
{
	if (!is_full(keys))
		enc_bytes(keys, key);
	buf_must(keys);
}

void kv__lost_blocks_see(void *found, struct slice key, struct slice value)
{
	if (tsm_stored_is_lost(value))
		add(found, key);
}

static bool lies_before(struct slice key, const struct kv_scrub_place *p)
{
	if (p->table != TABLE_BLOCK)
		return TABLE_BLOCK < p->table;
	return slice_cmp(key, slice_of(p->key, p->len)) < 0;
}

static void add_side(struct buf *out, const struct buf *keys, const struct kv_scrub_place *p,
		     bool before)
{
	struct dec d;

	for (dec_init(&d, buf_slice(keys)); !d.err && dec_rest(&d).len > 0;) {
		struct slice key = dec_bytes(&d, UINT16_MAX);

		if (!d.err && lies_before(key, p) == before)
			add(out, key);
	}
}

static void written(void *ctx, int err)
{
	((struct kv_node *)ctx)->scrub.lost_unsaved |= err != 0;
}

static void save(struct kv_node *n)
{
	struct buf b = BUF_INIT;

	for (uint32_t i = 0; i < n->group_count && b.len < DATADIR_FILE_SIZE_MAX / 2; i++) {
		enc_u64(&b, i);
		enc_bytes(&b, buf_slice(&n->list[i]->scrub.lost));
	}
	buf_must(&b);
	n->scrub.lost_unsaved = false;
	kv__file_write(n, DATADIR_LOST_KEYS, buf_slice(&b), written, n);
	buf_release(&b);
}

void kv__lost_blocks_checked(struct node_group *g, const struct kv_scrub_place *from,
			     const struct kv_scrub_place *end, const struct buf *found)
{
	struct buf *old = &g->scrub.lost, keys = BUF_INIT;
	struct kv_node *n = g->node;

	add_side(&keys, old, from, true);
	add_side(&keys, found, end, true);
	add_side(&keys, old, end, false);
	n->scrub.lost_unsaved |= !slice_eq(buf_slice(&keys), buf_slice(old));
	buf_release(old);
	*old = keys;
	if (n->scrub.lost_unsaved && !n->closed)
		save(n);
}

void kv__lost_blocks_load(struct kv_node *n)
{
	struct buf b = BUF_INIT;
	struct msg m;
	struct dec d;

	if (n->group_count == 0 || datadir_read(&n->dir, DATADIR_LOST_KEYS, &b, &m) != 0)
		buf_reset(&b);
	for (dec_init(&d, buf_slice(&b)); !d.err && dec_rest(&d).len > 0;) {
		struct buf *keys = &n->list[dec_u64_max(&d, n->group_count - 1)]->scrub.lost;

		buf_add_slice(keys, dec_bytes(&d, DATADIR_FILE_SIZE_MAX));
		buf_must(keys);
	}
	buf_release(&b);
}

void kv__lost_blocks_list(struct kv_node *n, const struct kv_caller *c)
{
	struct buf keys = BUF_INIT, out = BUF_INIT;

	for (uint32_t i = 0; n->has_layout && i < n->group_count && !is_full(&keys); i++)
		if (kv_members_have(&n->roster.groups[i].members, n->cfg.id))
			buf_add_slice(&keys, buf_slice(&n->list[i]->scrub.lost));
	buf_must(&keys);
	enc_bool(&out, is_full(&keys));
	buf_add_slice(&out, buf_slice(&keys));
	buf_must(&out);
	kv__answer(n, c, 0, 0, buf_slice(&out));
	buf_release(&keys);
	buf_release(&out);
}
