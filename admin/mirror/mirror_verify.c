/* Compares a standby with its source. A follower replaces the common snapshot meanwhile. A step
 * mends only keys that have changed, so the comparison can go on with the newer pair. */
#include "admin/mirror/mirror.h"
#include "base/err.h"

static void count(struct mirror_verify *v, const struct mirror_page *page)
{
	struct kv_page_item item;
	struct dec d;

	dec_init(&d, buf_slice(&page->items));
	while (mirror_item_decode(&d, &item)) {
		v->wrong += item.exists;
		v->surplus += !item.exists;
	}
	v->keys += page->compared.keys;
	v->bytes += page->compared.bytes;
	if (v->progress)
		v->progress(v, buf_slice(&page->cursor));
}

static int compare_rest(struct mirror_verify *v, const struct kv_site *s, struct buf *cursor,
			struct msg *m)
{
	const struct mirror_state have = {v->standby, s->latest_id, "standby"};
	const struct mirror_state want = {v->source, s->base.source_id, "source"};
	struct mirror_pace pace = {.rate = v->rate};
	struct mirror_list *list = mirror_list_new(have, want, buf_slice(cursor), &pace);
	const struct mirror_page *page;
	int err;

	while ((err = mirror_list_next(list, &page, m)) == 0) {
		count(v, page);
		(void)buf_set(cursor, buf_slice(&page->cursor));
		buf_must(cursor);
		if (page->is_last)
			break;
	}
	mirror_list_free(list);
	return err;
}

int mirror_verify(struct mirror_verify *v, struct msg *m)
{
	struct buf cursor = BUF_INIT;
	uint64_t tried_id = 0;
	struct kv_site s;
	int err;

	while ((err = kv_site_get(v->standby, &s, m)) == 0) {
		if (!s.latest_id || !s.base.source_id || s.latest_id == tried_id) {
			err = msg_set(m, ERR_STALE,
				      "the sites have no common snapshot: wait for the next step");
			break;
		}
		tried_id = s.latest_id;
		err = mirror_find_step(v->source, s.base, m);
		if (!err)
			err = compare_rest(v, &s, &cursor, m);
		if (!err && v->wrong + v->surplus > 0) /* its id may name another snapshot by now */
			err = mirror_find_step(v->source, s.base, m);
		if (err != ERR_STALE)
			break;
	}
	buf_release(&cursor);
	return err;
}
