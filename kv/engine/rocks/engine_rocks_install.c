/* A second state of a group beside the live one: keys of another generation. The group's record in
 * ROCKS_META says which one lives; one write swaps them. Only a whole generation is deleted by
 * range, and its number is never used again: scans ignore range deletes. */
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/engine/rocks/engine_rocks.h"

#define SWAP_BYTES (256u << 10) /* more than the flush of a swap writes */
#define KEY_USED   "used/"	/* and the group, u32 big-endian: its highest generation, u32 */
/* And the group: the generation of its patch, u32, and the decision. */
#define KEY_DECIDED "decided/"
#define KEY_MAX	    (sizeof(KEY_DECIDED) + 4)

static struct slice meta_key(uint8_t out[KEY_MAX], const char *kind, uint32_t group)
{
	memcpy(out, kind, strlen(kind) + 1);
	be32_put(out + strlen(kind), group);
	return slice_of(out, strlen(kind) + 4);
}

/* 0 if the group has no such record. */
static int used_get(struct rocks *r, uint32_t group, uint32_t *out)
{
	uint8_t key[KEY_MAX];
	struct buf value = BUF_INIT;
	int err = rocks__read(r, r->read, ROCKS_META, meta_key(key, KEY_USED, group), &value);

	if (!err && value.len != 4)
		err = ERR_CORRUPT;
	*out = err ? 0 : le32_get(value.data);
	buf_release(&value);
	return err == ERR_NOT_FOUND ? 0 : err;
}

/* A flush that has any later write has this one, too. */
static void used_put(struct rocks *r, uint32_t group, uint32_t generation)
{
	rocksdb_writebatch_t *w = rocksdb.writebatch_create();
	uint8_t key[KEY_MAX], value[4];
	struct slice k = meta_key(key, KEY_USED, group);

	le32_put(value, generation);
	rocksdb.writebatch_put_cf(w, r->families[ROCKS_META], (const char *)k.p, k.len,
				  (const char *)value, sizeof(value));
	rocks__write(r, w);
	rocksdb.writebatch_destroy(w);
}

/* All keys with this prefix, in one family. */
static void remove_prefix(struct rocks *r, rocksdb_writebatch_t *writes, unsigned family,
			  const uint8_t prefix[ROCKS_PREFIX])
{
	uint8_t end[ROCKS_PREFIX];

	memcpy(end, prefix, sizeof(end));
	CHECK(rocks__prefix_end(end));
	rocksdb.writebatch_delete_range_cf(writes, r->families[family], (const char *)prefix,
					   ROCKS_PREFIX, (const char *)end, sizeof(end));
}

static void remove_generation(struct rocks *r, rocksdb_writebatch_t *writes, uint32_t group,
			      uint32_t generation)
{
	uint8_t prefix[ROCKS_KEY_MAX];

	rocks__key(prefix, group, generation, (struct slice){0});
	for (unsigned t = 0; t < TABLE_COUNT; t++)
		remove_prefix(r, writes, ROCKS_TABLE(t), prefix);
}

/* Asks for the room of a generation that was removed: without it, that would wait until other
 * changes make RocksDB compact there. Only a suggestion; an error means nothing. */
static void reclaim(struct rocks *r, uint32_t group, uint32_t generation)
{
	uint8_t from[ROCKS_KEY_MAX], to[ROCKS_PREFIX];

	rocks__key(from, group, generation, (struct slice){0});
	memcpy(to, from, sizeof(to));
	CHECK(rocks__prefix_end(to));
	for (unsigned t = 0; t < TABLE_COUNT; t++) {
		char *text = NULL;

		rocksdb.suggest_compact_range_cf(r->db, r->families[ROCKS_TABLE(t)],
						 (const char *)from, ROCKS_PREFIX,
						 (const char *)to, sizeof(to), &text);
		rocksdb.free(text);
	}
	rocks__room_changed(r);
}

/* Counts as a delete of much, whatever it held. */
static void write_removal(struct rocks *r, rocksdb_writebatch_t *writes)
{
	rocks__write(r, writes);
	atomic_fetch_add(&r->room.deleted, ENGINE_ROOM_DELETED);
	atomic_fetch_add(&r->base.unflushed_bytes, ROCKS_PREFIX);
}

/* Of a generation that no record names. */
static void drop_generation(struct rocks *r, uint32_t group, uint32_t generation)
{
	rocksdb_writebatch_t *w = rocksdb.writebatch_create();

	remove_generation(r, w, group, generation);
	write_removal(r, w);
	rocksdb.writebatch_destroy(w);
	if (rocks__flush(&r->base) == 0)
		reclaim(r, group, generation);
}

/* ---- patches ---- */

bool rocks__decision_is_due(const struct rocks_group *g)
{
	return (g->base.patch.decision.len > 0) != (g->decided != 0);
}

static void remove_patch(struct rocks_group *g, rocksdb_writebatch_t *writes)
{
	struct rocks *r = rocks_of(g->base.engine);
	uint8_t key[KEY_MAX];
	struct slice k = meta_key(key, KEY_DECIDED, g->base.id);

	rocksdb.writebatch_delete_cf(writes, r->families[ROCKS_META], (const char *)k.p, k.len);
	remove_generation(r, writes, g->base.id, g->decided);
	atomic_fetch_add(&r->room.deleted, ENGINE_ROOM_DELETED);
	g->spent = g->decided;
	g->decided = 0;
}

void rocks__decision_write(struct rocks_group *g, rocksdb_writebatch_t *writes)
{
	uint8_t key[KEY_MAX], generation[4];
	struct slice k = meta_key(key, KEY_DECIDED, g->base.id);
	struct buf value = BUF_INIT;

	if (g->decided) {
		remove_patch(g, writes);
		return;
	}
	CHECK(g->staged != g->generation);
	g->decided = g->staged;
	g->staged = g->generation;
	le32_put(generation, g->decided);
	buf_add(&value, generation, sizeof(generation));
	buf_add_slice(&value, buf_slice(&g->base.patch.decision));
	buf_must(&value);
	rocksdb.writebatch_put_cf(writes, rocks_of(g->base.engine)->families[ROCKS_META],
				  (const char *)k.p, k.len, (const char *)value.data, value.len);
	buf_release(&value);
}

int rocks__decision_load(struct rocks_group *g, struct msg *m)
{
	struct rocks *r = rocks_of(g->base.engine);
	struct buf value = BUF_INIT;
	uint8_t key[KEY_MAX];
	int err = rocks__read(r, r->read, ROCKS_META, meta_key(key, KEY_DECIDED, g->base.id), &value);

	if (!err && (value.len <= 4 || le32_get(value.data) <= g->generation))
		err = ERR_CORRUPT;
	if (!err) {
		g->decided = le32_get(value.data);
		engine__patch_load(&g->base, slice_of(value.data + 4, value.len - 4));
	}
	buf_release(&value);
	if (!err || err == ERR_NOT_FOUND)
		return 0;
	return msg_set(m, err, "engine %s: group %u: %s", r->dir, g->base.id, err_text(err));
}

struct engine_source *rocks__patch_source(struct engine_group *g, struct engine_pos from)
{
	struct engine_source *s =
		rocks__source_new(rocks_of(g->engine), g->id, rocks_group(g)->decided,
				  (struct engine_pos){.table = TABLE_COUNT}, NULL, false);

	s->ops->seek(s, from);
	return s;
}

void rocks__patch_ended(struct engine_group *g)
{
	reclaim(rocks_of(g->engine), g->id, rocks_group(g)->spent);
}

/* ---- installing ---- */

/* A second state is new data: the reserve pays for it only as a loan. */
int rocks__install_room(struct engine_group *base, uint64_t bytes)
{
	struct rocks *r = rocks_of(base->engine);
	struct engine_space s = {0};

	rocks__space(base->engine, &s);
	if (atomic_load(&base->installs_on_loan))
		s.free += rocks__reserve_offers(r, ROCKS_FOR_FLUSH);
	return rocks__starved(r) || (s.total > 0 && s.free < s.unflushed + bytes) ? ERR_NOSPACE : 0;
}

int rocks__install_begin(struct engine_group *base)
{
	struct rocks_group *g = rocks_group(base);
	struct rocks *r = rocks_of(base->engine);
	uint32_t used;
	int err = rocks__starved(r) ? ERR_NOSPACE : used_get(r, base->id, &used);

	if (err)
		return err;
	if (g->staged != g->generation) /* one that was not finished */
		drop_generation(r, base->id, g->staged);
	if (g->staged == UINT32_MAX || used == UINT32_MAX)
		return ERR_UNSUPPORTED;
	g->staged = (used > g->staged ? used : g->staged) + 1;
	used_put(r, base->id, g->staged);
	/* The open has not looked for leftovers. Only an older program can have left any under this
	 * number, and then all families are unpurged. */
	if (r->no_compaction) {
		remove_generation(r, g->writes, base->id, g->staged);
		rocks__write(r, g->writes);
	}
	return 0;
}

void rocks__install_put(struct engine_group *base, struct engine_pos pos, struct slice value)
{
	struct rocks_group *g = rocks_group(base);
	struct rocks *r = rocks_of(base->engine);
	uint8_t key[ROCKS_KEY_MAX];
	struct slice k = rocks__key(key, base->id, g->staged, pos.key);

	rocksdb.writebatch_put_cf(g->writes, r->families[ROCKS_TABLE(pos.table)],
				  (const char *)k.p, k.len, (const char *)value.p, value.len);
}

void rocks__install_write(struct engine_group *base)
{
	struct rocks_group *g = rocks_group(base);
	size_t size;

	rocksdb.writebatch_data(g->writes, &size);
	rocks__write(rocks_of(base->engine), g->writes);
	atomic_fetch_add(&base->engine->unflushed_bytes, size);
}

/* The new state is on disk before it is swapped in: what can fail for want of space fails before
 * anything is replaced. Behind the swap there is no way back but the log. */
int rocks__install_finish(struct engine_group *base, uint64_t applied)
{
	struct rocks_group *g = rocks_group(base);
	struct rocks *r = rocks_of(base->engine);
	uint32_t old = g->generation, torn = g->decided;
	int err = rocks__flush(base->engine);

	if (err)
		return err;
	if (rocks__free_bytes(r) + rocks__reserve_offers(r, ROCKS_FOR_SMALL) < SWAP_BYTES)
		return ERR_NOSPACE;
	remove_generation(r, g->writes, base->id, old);
	if (torn)
		remove_patch(g, g->writes);
	rocks__record_put(r, g->writes, base->id, (struct rocks_record){g->staged, applied});
	write_removal(r, g->writes);
	g->generation = g->staged;
	atomic_store_explicit(&base->applied, applied, memory_order_release);
	while ((err = rocks__flush(base->engine)) == ERR_NOSPACE &&
	       !atomic_load(&base->engine->stops_waiting))
		rocks__pause();
	if (err == ERR_NOSPACE)
		return ERR_CANCELED;
	if (err)
		logger_die("engine %s: group %u: flush of an installed snapshot: %s", r->dir,
			   base->id, err_text(err));
	reclaim(r, base->id, old);
	if (torn)
		reclaim(r, base->id, torn);
	return 0;
}

/* ---- what crashes leave ---- */

static bool lives(struct rocks *r, struct slice key)
{
	struct engine_group *g = engine__group_find(&r->base, be32_get(key.p));
	uint32_t number = be32_get(key.p + 4);

	return g && (rocks_group(g)->generation == number || rocks_group(g)->decided == number);
}

static bool is_deleted(struct rocks *r, unsigned family, const uint8_t prefix[ROCKS_PREFIX])
{
	rocksdb_iterator_t *it = rocksdb.create_iterator_cf(r->db, r->read, r->families[family]);
	bool deleted;

	rocksdb.iter_seek(it, (const char *)prefix, ROCKS_PREFIX);
	deleted = !rocksdb.iter_valid(it) ||
		  !slice_has_prefix(rocks__iter_key(it), slice_of(prefix, ROCKS_PREFIX));
	rocksdb.iter_destroy(it);
	return deleted;
}

/* An older program has not counted its generations. If a read error hides these keys from
 * is_deleted(), they only keep their space. */
static int remove_leftover(struct rocks *r, unsigned family, const uint8_t prefix[ROCKS_PREFIX],
			   struct msg *m)
{
	uint32_t group = be32_get(prefix), generation = be32_get(prefix + 4), used;
	int err = used_get(r, group, &used);

	if (err)
		return msg_set(m, err, "engine %s: group %u: %s", r->dir, group, err_text(err));
	if (used < generation)
		used_put(r, group, generation);
	if (!is_deleted(r, family, prefix))
		drop_generation(r, group, generation);
	return 0;
}

/* One seek per prefix. A seek reads a value, and a repair leaves damaged values below a range delete.
 * So only an unpurged family shows its deleted generations: `used` covers those of all others. */
static int remove_dead(struct rocks *r, unsigned family, struct msg *m)
{
	const rocksdb_readoptions_t *how = rocks__is_unpurged(r, family) ? r->read_all : r->read;
	rocksdb_iterator_t *it = rocksdb.create_iterator_cf(r->db, how, r->families[family]);
	char *text = NULL;
	int err = 0;

	rocksdb.iter_seek_to_first(it);
	while (!err && rocksdb.iter_valid(it)) {
		uint8_t prefix[ROCKS_PREFIX];
		struct slice key = rocks__iter_key(it);

		if (key.len < ROCKS_PREFIX || be32_get(key.p) == UINT32_MAX) {
			err = msg_set(m, ERR_CORRUPT, "engine %s: a key of no group", r->dir);
			break;
		}
		memcpy(prefix, key.p, sizeof(prefix));
		if (!lives(r, key) && !atomic_load(&r->reserve.open_failed))
			err = remove_leftover(r, family, prefix, m);
		CHECK(rocks__prefix_end(prefix));
		rocksdb.iter_seek(it, (const char *)prefix, sizeof(prefix));
	}
	rocksdb.iter_get_error(it, &text);
	rocksdb.iter_destroy(it);
	if (text && !err)
		err = msg_set(m, rocks__error_code(text), "engine %s: %s", r->dir, text);
	rocksdb.free(text);
	return err;
}

int rocks__remove_leftovers(struct rocks *r, struct msg *m)
{
	int err = 0;

	for (unsigned t = 0; t < TABLE_COUNT && !err; t++)
		err = remove_dead(r, ROCKS_TABLE(t), m);
	return err;
}
