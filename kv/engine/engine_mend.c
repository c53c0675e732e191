/* Finds the keys of unreadable cells and blobs, and replaces their values. */
#include "kv/engine/engine_mend.h"

#include "base/crc32c.h"
#include "base/err.h"
#include "kv/engine/engine_cells.h"
#include "kv/engine/engine_patch.h"

#define SEARCH_RECORDS 16u
#define SPILL_RECORDS  1024u /* that one step looks at */
#define SPILL_BLOCKS   16u   /* that it moves */

static struct engine_pos pos_of(const struct engine_key *key)
{
	return (struct engine_pos){key->table, buf_slice(&key->bytes)};
}

/* The value becomes a blob or a late cell. The old cell keeps its bytes until a flush. */
static void replace(struct engine_group *g, struct engine_pos pos, struct slice value)
{
	engine_begin(g);
	engine_put(g, pos.table, pos.key, value);
	engine_commit(g, engine_applied(g));
	engine__note_done(g, pos, TODO_MEND);
}

/* ---- finding ---- */

/* A scan of lengths passes a bad blob, and a get then notes its key. */
static void search(struct engine_group *g, struct engine_pos from, struct buf *value)
{
	for (unsigned left = SEARCH_RECORDS; left > 0 && from.table < TABLE_COUNT;) {
		struct engine_pos to = {.table = from.table + 1};
		struct engine_source *s = engine__source(g, from, to, true);

		for (; s->valid && left > 0; s->ops->next(s), left--)
			if (!engine__is_bad(g, s->pos))
				(void)engine_get(g, s->pos.table, s->pos.key, value);
		if (s->err)
			engine_damage_unnamed(g);
		s->ops->free(s);
		from = to;
	}
}

/* True: only a peer can help. A value that is readable now may come from a cache, or from a sector
 * that fails now and then. */
static bool examine(struct engine_group *g, struct engine_pos pos, struct buf *value,
		    uint32_t *mended)
{
	int err = engine__get(g, pos, true, value);

	if (err && err != ERR_NOT_FOUND)
		engine_damage_unnamed(g);
	if (!err && engine_get(g, pos.table, pos.key, value) != 0)
		return true;
	if (!err && engine__is_large(pos, value->len)) {
		replace(g, pos, buf_slice(value));
		++*mended;
	}
	engine__note_done(g, pos, TODO_MEND);
	return false;
}

bool engine_seek_bad_key(struct engine_group *g, struct engine_key *key)
{
	return engine__is_bad(g, pos_of(key)) || engine__note_next(g, TODO_MEND, false, key);
}

int engine_mend_find(struct engine_group *g, struct engine_key *key, uint32_t *mended)
{
	struct engine_key place = {0};
	struct buf value = BUF_INIT;
	int err = ERR_BUSY;

	if (engine__note_next(g, TODO_SEARCH, true, &place)) {
		search(g, pos_of(&place), &value);
		engine__note_done(g, pos_of(&place), TODO_SEARCH);
	} else if (!engine__note_next(g, TODO_MEND, false, key)) {
		err = ERR_NOT_FOUND;
	} else if (examine(g, pos_of(key), &value, mended)) {
		err = 0;
	}
	buf_release(&place.bytes);
	buf_release(&value);
	return err;
}

/* ---- giving and taking ---- */

int engine_mend_give(struct engine_group *g, const struct engine_key *key, uint64_t slot,
		     struct engine_value *out)
{
	struct engine_pos pos = pos_of(key);

	if (pos.key.len > ENGINE_KEY_SIZE_MAX)
		return ERR_INVAL;
	out->from = out->to = engine_applied(g);
	if (slot < out->to && engine_unchanged(g, key->table, pos.key, slot, out->to))
		out->from = slot;
	return engine_get(g, key->table, pos.key, &out->bytes);
}

static bool fits_reference(struct slice stored, struct cell_ref ref, struct slice value)
{
	return value.len == ENGINE_HEAD_SIZE + CELL_SIZE &&
	       memcmp(value.p, stored.p + REF_HEAD_AT, ENGINE_HEAD_SIZE) == 0 &&
	       crc32c(0, value.p + ENGINE_HEAD_SIZE, CELL_SIZE) == ref.crc;
}

static bool fits_slot(struct engine_group *g, struct engine_pos pos, const struct engine_value *v)
{
	uint64_t slot = engine_applied(g);

	if (slot <= v->to)
		return slot >= v->from;
	return engine_unchanged(g, pos.table, pos.key, v->to, slot);
}

int engine_mend_take(struct engine_group *g, const struct engine_key *key, uint64_t epoch,
		     const struct engine_value *v)
{
	struct engine_pos pos = pos_of(key);
	struct buf stored = BUF_INIT;
	struct cell_ref ref;
	int err = engine__get(g, pos, true, &stored);
	bool fits = false;

	if (!err && v->is_lost)
		fits = v->epoch == epoch && fits_slot(g, pos, v);
	else if (!err && engine__ref_decode(pos, buf_slice(&stored), &ref))
		fits = fits_reference(buf_slice(&stored), ref, buf_slice(&v->bytes));
	else if (!err)
		fits = v->epoch == epoch && v->bytes.len == stored.len && fits_slot(g, pos, v);
	buf_release(&stored);
	if (!fits)
		return err ? err : ERR_STALE;
	replace(g, pos, buf_slice(&v->bytes));
	return 0;
}

int engine_mend_give_up(struct engine_group *g, const struct engine_key *key, struct slice value)
{
	struct engine_pos pos = pos_of(key);
	struct buf old = BUF_INIT;
	int err = engine__is_bad(g, pos) ? engine_get(g, pos.table, pos.key, &old) : 0;

	buf_release(&old);
	if (err != ERR_CORRUPT && err != ERR_IO)
		return ERR_STALE;
	replace(g, pos, value);
	return 0;
}

/* ---- blocks that found no late cell ---- */

/* Moves @key to the first whole block in a blob. ERR_BUSY: *@left has run out. ERR_NOT_FOUND. */
static int find_spilled(struct engine_group *g, struct engine_key *key, uint32_t *left)
{
	struct engine_pos to = {.table = TABLE_BLOCK + 1};
	struct engine_source *s = engine__source(g, pos_of(key), to, true);
	int err;

	for (; s->valid && *left > 0 && s->value.len != ENGINE_HEAD_SIZE + CELL_SIZE; --*left)
		s->ops->next(s);
	err = s->err ? s->err : ERR_NOT_FOUND;
	if (s->valid) {
		(void)buf_set(&key->bytes, s->pos.key);
		buf_must(&key->bytes);
		err = *left > 0 ? 0 : ERR_BUSY;
	}
	s->ops->free(s);
	return err;
}

int engine_mend_unspill(struct engine_group *g, struct engine_key *key, uint32_t *moved)
{
	uint32_t left = SPILL_RECORDS;
	struct buf value = BUF_INIT;
	int err = 0;

	key->table = TABLE_BLOCK;
	for (unsigned i = 0; i < SPILL_BLOCKS; i++) {
		uint64_t cells = atomic_load(&g->cells.count);

		err = find_spilled(g, key, &left);
		if (!err)
			err = engine_get(g, TABLE_BLOCK, buf_slice(&key->bytes), &value);
		if (err)
			break;
		replace(g, pos_of(key), buf_slice(&value));
		if (atomic_load(&g->cells.count) == cells) { /* it has become a blob again */
			err = ERR_NOSPACE;
			break;
		}
		++*moved;
	}
	buf_release(&value);
	if (err == ERR_NOT_FOUND)
		return 0;
	return err ? err : ERR_BUSY;
}
