/* Lookups that only warm the caches. They go to RocksDB directly: they touch no batch, take no
 * snapshot, and neither log an error nor count it as damage. */
#include "base/check.h"
#include "kv/engine/rocks/engine_rocks.h"

/* These two enclose each call of RocksDB, because a visitor may look up further keys. */
static void enter(const struct engine_warmer *w, const struct engine_lookup *l)
{
	rocks__thread_reads(l->spares_blobs ? ROCKS_READS_TABLES : ROCKS_READS_ALL);
	rocks__thread_probes(!w->waits);
}

static bool leave(struct engine_warmer *w) /* false: RocksDB was denied a read */
{
	bool denied = rocks__thread_missed() || rocks__thread_was_refused();

	w->missed |= rocks__thread_missed();
	rocks__thread_probes(false);
	rocks__thread_reads(ROCKS_READS_ALL);
	return !denied;
}

static void warm_key(struct engine_warmer *w, const struct engine_lookup *l, struct slice key)
{
	struct rocks *r = rocks_of(w->group->engine);
	rocksdb_pinnableslice_t *found;
	struct slice value;
	char *text = NULL;

	enter(w, l);
	found = rocksdb.get_pinned_cf(r->db, r->read, r->families[ROCKS_TABLE(l->table)],
				      (const char *)key.p, key.len, &text);
	if (leave(w) && found) {
		value.p = (const uint8_t *)rocksdb.pinnableslice_value(found, &value.len);
		(void)l->visit(l->ctx, l->key, value);
	}
	if (found)
		rocksdb.pinnableslice_destroy(found);
	rocksdb.free(text);
}

static void warm_range(struct engine_warmer *w, const struct engine_lookup *l, struct slice from)
{
	struct rocks *r = rocks_of(w->group->engine);
	rocksdb_readoptions_t *how = rocksdb.readoptions_create();
	uint8_t upper[ROCKS_KEY_MAX];
	struct slice to = rocks__key(upper, w->group->id, w->generation, l->to);
	rocksdb_iterator_t *it;

	rocksdb.readoptions_set_iterate_upper_bound(how, (const char *)to.p, to.len);
	rocksdb.readoptions_set_ignore_range_deletions(how, 1);
	rocksdb.readoptions_set_background_purge_on_iterator_cleanup(how, 1);
	enter(w, l);
	it = rocksdb.create_iterator_cf(r->db, how, r->families[ROCKS_TABLE(l->table)]);
	rocksdb.iter_seek(it, (const char *)from.p, from.len);
	while (leave(w) && rocksdb.iter_valid(it)) {
		struct slice key = rocks__iter_key(it), value;

		CHECK(key.len >= ROCKS_PREFIX);
		key = slice_of(key.p + ROCKS_PREFIX, key.len - ROCKS_PREFIX);
		value.p = (const uint8_t *)rocksdb.iter_value(it, &value.len);
		if (!l->visit(l->ctx, key, value) || w->missed)
			break;
		enter(w, l);
		rocksdb.iter_next(it);
	}
	rocksdb.iter_destroy(it);
	rocksdb.readoptions_destroy(how);
}

void rocks__warm(struct engine_warmer *w, const struct engine_lookup *l)
{
	uint8_t bytes[ROCKS_KEY_MAX];
	struct slice key;

	if (!w->waits) /* only the group's thread may read this field */
		w->generation = rocks_group(w->group)->generation;
	key = rocks__key(bytes, w->group->id, w->generation, l->key);
	if (l->to.len > 0)
		warm_range(w, l, key);
	else
		warm_key(w, l, key);
}
