/* The file of bad keys: {group | its notes}*. It only spares whole copies: damage that it does not
 * name counts as unnamed. */
#include "kv/engine/engine_mend.h"
#include "kv/node/node_internal.h"

static void written(void *ctx, int err)
{
	struct kv_node *n = ctx;

	n->repair.keys_writing--;
	n->repair.dirty |= err != 0;
	n->repair.has_keys |= err != 0;
}

void kv__bad_keys_save(struct kv_node *n)
{
	struct buf b = BUF_INIT;
	uint64_t changes = 0;

	for (uint32_t i = 0; i < n->group_count; i++)
		changes += engine_damage(kv_apply_engine(n->list[i]->apply)).changes;
	if (!n->repair.dirty && (changes == n->repair.keys_changes || n->repair.keys_writing))
		return;
	n->repair.keys_changes = changes;
	for (uint32_t i = 0; i < n->group_count && b.len < DATADIR_FILE_SIZE_MAX / 2; i++) {
		struct engine_group *g = kv_apply_engine(n->list[i]->apply);

		if (n->list[i]->repair.noted == KV_UNREADABLE && engine_damage(g).notes > 0) {
			enc_u64(&b, i);
			engine_damage_encode(g, &b);
		}
	}
	buf_must(&b);
	if (b.len > 0 || n->repair.has_keys) {
		n->repair.keys_writing++;
		kv__file_write(n, DATADIR_BAD_KEYS, buf_slice(&b), written, n);
	}
	n->repair.has_keys = b.len > 0;
	buf_release(&b);
}

void kv__bad_keys_load(struct kv_node *n)
{
	struct buf b = BUF_INIT;
	struct msg m;
	struct dec d;

	if (n->group_count == 0 || datadir_read(&n->dir, DATADIR_BAD_KEYS, &b, &m) != 0)
		buf_reset(&b);
	n->repair.has_keys = b.len > 0;
	n->repair.dirty |= b.len > 0;
	for (dec_init(&d, buf_slice(&b)); !d.err && dec_rest(&d).len > 0;) {
		const struct node_group *g = n->list[dec_u64_max(&d, n->group_count - 1)];

		engine_damage_decode(kv_apply_engine(g->apply), &d);
	}
	buf_release(&b);
}
