/* What a client asks to be told along with a read. Wishes decide only how much it can answer from
 * memory later, never whether an answer is right. */
#include "base/u64.h"
#include "kv/client/client_internal.h"

#define AHEAD_MIN     32u    /* names that the first look into a directory brings along */
#define KEYS_MAX      16384u /* of one object in memory: beyond them, only walks ask for ranges */
#define WINDOW_KEYS   65536u /* beyond them, a walk forgets the half that it has left behind */
#define STEPS_MIN     8u     /* by chance, one lookup in 362,880 ends so many steps in order */
#define LISTED_INODES 64u    /* that the beginning of a listing brings */
#define EXAMINES_NS   (10 * NS_PER_S) /* after a listing has lacked inodes, first pages bring all */
#define WISH_SIZE_MAX (2u * KEY_SIZE_MAX + 16u)

struct wisher {
	struct kv_client *client;
	uint32_t group;
	uint64_t object; /* of the present key or range */
	struct kv_leased_read *read;
	struct buf *out;
};

/* Only one read at a time asks for a range of a directory: the others would get the same names. */
static bool takes_turn(struct wisher *by)
{
	const struct kv_leased_read *other;

	LIST_FOREACH(other, &by->client->range_wishes, link)
		if (other != by->read && other->object == by->object)
			return false;
	if (!by->read->has_range) {
		by->read->has_range = true;
		by->read->object = by->object;
		LIST_INSERT_HEAD(&by->client->range_wishes, by->read, link);
	}
	return true;
}

void kv__leased_read_release(struct kv_leased_read *read)
{
	if (read->has_range)
		LIST_REMOVE(read, link);
	buf_release(&read->head);
}

/* For a program that goes through a directory in the order of its keys. Only a long walk slides the
 * window, so that `ls | head` takes no names from other programs. */
static void wish_walk(struct wisher *by, const struct kv_wish *w, const struct known_gap *gap)
{
	if (!takes_turn(by))
		return;
	if (known_note_walk(&by->client->known, by->group, w->key, w->limit, WINDOW_KEYS / 2) &&
	    gap->keys >= WINDOW_KEYS)
		known_slide(&by->client->known, by->group, w->key, WINDOW_KEYS / 2);
	kv_wish_encode(by->out, w);
}

/* The more of a directory the client knows, or has walked through, the more of it it asks for. */
static void wish_neighbours(struct wisher *by, struct slice name)
{
	uint8_t end[KV_OBJECT_SIZE + 1] = {[KV_OBJECT_SIZE] = FS_KIND_DENTRY + 1};
	struct kv_wish w = {.key = name, .to = slice_of(end, sizeof(end))};
	struct known_gap gap;

	if (!known_gap(&by->client->known, by->group, name, &gap))
		return;
	memcpy(end, name.p, KV_OBJECT_SIZE);
	if (gap.keys >= KV_WISH_KEYS_MAX && gap.steps >= STEPS_MIN) {
		w.limit = (uint32_t)u64_min(AHEAD_MIN + gap.steps, KV_WISH_KEYS_MAX);
		wish_walk(by, &w, &gap);
	} else if (gap.keys < KEYS_MAX && takes_turn(by)) {
		w.key = slice_of(gap.from, gap.len);
		w.limit = (uint32_t)u64_min(AHEAD_MIN + gap.keys, KV_WISH_KEYS_MAX);
		kv_wish_encode(by->out, &w);
	}
}

/* fs/names/lease_ahead.c asks for the inodes of other groups. */
static bool wish_inode(void *ctx, struct slice inode)
{
	struct wisher *by = ctx;
	uint64_t object;

	if (by->out->len + (size_t)2 * WISH_SIZE_MAX > KV_WISHES_SIZE_MAX)
		return false;
	if (!kv_lease_key(inode, &object) || kv_layout_group_of(&by->client->layout, inode) != by->group)
		return true;
	if (!takes_turn(by))
		return false;
	by->client->examines_until_ns = env_mono_ns(by->client->cfg.env) + EXAMINES_NS;
	kv_wish_encode(by->out, &(struct kv_wish){.key = inode});
	return true;
}

/* Also a key that the client knows: that may be from an earlier reign, or a name without its inode.
 */
static void wish_key(struct wisher *by, struct slice key)
{
	struct txn_value v;

	if (key.p[KV_OBJECT_SIZE] == FS_KIND_DENTRY) {
		if (known_get(&by->client->known, by->group, key, &v))
			known_lacking_inodes(&by->client->known, by->group, key, wish_inode, by);
		else
			wish_neighbours(by, key);
	}
	kv_wish_encode(by->out, &(struct kv_wish){.key = key});
}

/* Most programs examine a small directory that they have listed, but many do not examine a large one. */
static void wish_range(struct wisher *by, const struct txn_read *r, bool is_exact)
{
	struct kv_wish w = {.key = r->key, .to = r->to, .limit = is_exact ? r->limit : KV_WISH_KEYS_MAX};
	struct known_gap gap;

	(void)known_gap(&by->client->known, by->group, r->key, &gap);
	if (is_exact || r->key.p[KV_OBJECT_SIZE] != FS_KIND_DENTRY) {
		if (gap.keys < 2 * WINDOW_KEYS)
			kv_wish_encode(by->out, &w);
	} else if (r->kind == TXN_SCAN) {
		if (gap.keys >= KV_WISH_KEYS_MAX)
			w.inodes = 1;
		else if (env_mono_ns(by->client->cfg.env) >= by->client->examines_until_ns)
			w.inodes = LISTED_INODES;
		wish_walk(by, &w, &gap);
	} else if (gap.keys < KEYS_MAX && takes_turn(by)) {
		kv_wish_encode(by->out, &w);
	}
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
