/* Which cells a group owns. Its state has a bitmap for each file of cells that it refers to,
 * written in the same batch as the references.
 *
 * A group whose bitmaps are unreadable or wrong is *in doubt*. It takes and drops no cells, and the
 * node reuses none. An installed state ends the doubt, and so does an open that can read all
 * references. */
#include "kv/engine/engine_cells.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"

/* In TABLE_STATE, followed by the file's number, u32 big-endian. The prefix alone records a doubt.
 */
#define PREFIX	    "\377cells/"
#define PREFIX_END  "\377cells0"
#define PREFIX_SIZE (sizeof(PREFIX) - 1)
#define KEY_SIZE    (PREFIX_SIZE + 4)

/* ---- bitmaps ---- */

static struct engine_pos state_pos(const char *key)
{
	return (struct engine_pos){.table = TABLE_STATE, .key = slice_str(key)};
}

static struct engine_pos bitmap_pos(uint8_t key[KEY_SIZE], uint32_t cell)
{
	memcpy(key, PREFIX, sizeof(PREFIX));
	be32_put(key + PREFIX_SIZE, cell / CELLS_PER_FILE);
	return (struct engine_pos){.table = TABLE_STATE, .key = slice_of(key, KEY_SIZE)};
}

bool engine__is_bitmap(struct engine_pos pos)
{
	return pos.table == TABLE_STATE && slice_has_prefix(pos.key, slice_str(PREFIX));
}

static bool has_bit(const uint8_t *bitmap, uint32_t cell)
{
	return bitmap[cell % CELLS_PER_FILE / 8] >> cell % 8 & 1;
}

static void flip_bit(uint8_t *bitmap, uint32_t cell)
{
	bitmap[cell % CELLS_PER_FILE / 8] ^= (uint8_t)(1u << cell % 8);
}

static uint32_t count_bits(const uint8_t *bitmap)
{
	uint32_t count = 0;

	for (size_t i = 0; i < CELL_BITMAP_BYTES; i += 8)
		count += (uint32_t)__builtin_popcountll(le64_get(bitmap + i));
	return count;
}

/* An empty @value deletes. */
static void write_to(struct engine_layer *l, struct engine_pos pos, struct slice value)
{
	engine_layer_write(l, pos, value, (struct slice){0}, value.len == 0);
}

static const struct engine_node *first_of(struct engine_layer *l)
{
	return engine_layer_seek(l, (struct engine_pos){0});
}

static uint32_t file_of(struct slice key)
{
	return be32_get(key.p + PREFIX_SIZE);
}

/* Copies the committed bitmaps to @out, and a delete for each other record among them. False: there
 * is such a record, or some are unreadable. */
static bool load_bitmaps(struct engine_group *g, struct engine_layer *out)
{
	struct engine_source *s =
		engine__source(g, state_pos(PREFIX), state_pos(PREFIX_END), false);
	bool sound = true;

	for (; s->valid; s->ops->next(s)) {
		bool ok = s->pos.key.len == KEY_SIZE && s->value.len == CELL_BITMAP_BYTES &&
			  file_of(s->pos.key) < CELL_FILES_MAX;

		write_to(out, s->pos, ok ? s->value : (struct slice){0});
		sound &= ok;
	}
	sound &= s->err == 0;
	s->ops->free(s);
	return sound;
}

/* ---- doubt ---- */

/* Any thread. */
static void set_doubt(struct engine_group *g, bool doubt)
{
	struct engine *e = g->engine;

	pthread_mutex_lock(&e->groups_lock);
	if (e->cells && atomic_exchange(&g->cells.in_doubt, doubt) != doubt) {
		e->doubts = doubt ? e->doubts + 1 : e->doubts - 1;
		if (doubt || e->doubts == 0)
			cell_doubt(e->cells, doubt);
		if (doubt)
			log_error("group=%u: its list of cells is damaged; the node reuses no cell "
				  "until "
				  "a repair or a restart",
				  g->id);
	}
	pthread_mutex_unlock(&e->groups_lock);
}

bool engine_in_doubt(struct engine_group *g)
{
	return atomic_load(&g->cells.in_doubt);
}

int engine_save_doubt(struct engine_group *g)
{
	CHECK(!g->in_batch);
	g->in_batch = true; /* also between the batches of a patch */
	engine_commit(g, engine_applied(g));
	return engine_flush(g->engine);
}

static bool stands_at(const struct engine_source *s, struct engine_pos pos)
{
	return s && s->valid && engine_pos_cmp(s->pos, pos) == 0;
}

int engine__bit_check(struct engine_group *g, struct engine_source *bitmaps, uint32_t cell)
{
	uint8_t key[KEY_SIZE];
	struct engine_pos pos = bitmap_pos(key, cell);

	if (bitmaps && !stands_at(bitmaps, pos))
		bitmaps->ops->seek(bitmaps, pos);
	if (bitmaps && bitmaps->err)
		return bitmaps->err;
	if (stands_at(bitmaps, pos) && bitmaps->value.len == CELL_BITMAP_BYTES &&
	    has_bit(bitmaps->value.p, cell))
		return 0;
	set_doubt(g, true);
	return ERR_CORRUPT;
}

/* ---- batches ---- */

static void list_add(struct buf *list, uint32_t cell)
{
	buf_add(list, &cell, sizeof(cell));
	buf_must(list);
}

static const uint32_t *list_cells(const struct buf *list)
{
	return (const void *)list->data;
}

static size_t list_count(const struct buf *list)
{
	return list->len / sizeof(uint32_t);
}

/* Leaves the record in g->cells.record. */
static int read_record(struct engine_group *g, struct engine_pos pos)
{
	int err = engine__get(g, pos, pos.table == TABLE_BLOCK, &g->cells.record);

	buf_must(&g->cells.record);
	return err;
}

/* The cell of an unreadable reference keeps its bit, so the repair frees it. */
static bool find_ref(struct engine_group *g, struct engine_pos pos, struct cell_ref *ref)
{
	return (atomic_load(&g->cells.count) > 0 || g->cells.claimed.len > 0) &&
	       read_record(g, pos) == 0 &&
	       engine__ref_decode(pos, buf_slice(&g->cells.record), ref);
}

void engine__cell_replace(struct engine_group *g, struct slice key)
{
	struct engine_pos pos = {TABLE_BLOCK, key};
	struct cell_ref ref;

	if (!engine__tally_knows_absent(g, pos) && find_ref(g, pos, &ref))
		list_add(&g->cells.dropped, ref.cell);
}

static bool put_late(struct engine *e, struct slice key, const void *bytes, struct cell_ref *ref)
{
	if (!cell_put(e->cells, key, bytes, ref))
		return false;
	atomic_fetch_add(&e->unflushed_bytes, CELL_SIZE);
	return true;
}

void engine__cells_sync(struct engine *e)
{
	struct cell_store *cells = atomic_load(&e->late_cells);

	if (cells)
		cell_sync_puts(cells);
}

/* The value is @head and @tail together. True: @stored is its reference. */
static bool claim(struct engine *e, struct slice key, struct slice head, struct slice tail,
		  struct cell_ref *ref, uint8_t stored[REF_SIZE])
{
	if (tail.len == 0 && head.len > ENGINE_HEAD_SIZE) {
		tail = slice_of(head.p + ENGINE_HEAD_SIZE, head.len - ENGINE_HEAD_SIZE);
		head.len = ENGINE_HEAD_SIZE;
	}
	if (!e->cells || head.len != ENGINE_HEAD_SIZE || tail.len != CELL_SIZE ||
	    !(cell_claim(e->cells, tail.p, ref) || put_late(e, key, tail.p, ref)))
		return false;
	engine__ref_encode(stored, head, *ref);
	return true;
}

bool engine__cell_put(struct engine_group *g, struct slice key, struct slice head,
		      struct slice tail)
{
	uint8_t value[REF_SIZE];
	struct cell_ref ref;

	if (atomic_load(&g->cells.in_doubt) || !claim(g->engine, key, head, tail, &ref, value))
		return false;
	list_add(&g->cells.claimed, ref.cell);
	write_to(g->batch, (struct engine_pos){TABLE_BLOCK, key}, slice_of(value, sizeof(value)));
	return true;
}

bool engine_move_block(struct engine_group *g, struct slice from, struct slice to)
{
	struct engine_pos pos = {TABLE_BLOCK, from};
	uint8_t value[REF_SIZE];
	struct cell_ref ref;

	CHECK(g->in_batch && to.len <= ENGINE_KEY_SIZE_MAX);
	if (!find_ref(g, pos, &ref))
		return false;
	if (engine__is_bad(g, pos))
		(void)engine__note_read(g, (struct engine_pos){TABLE_BLOCK, to}, ERR_CORRUPT);
	memcpy(value, g->cells.record.data, sizeof(value));
	write_to(g->batch, pos, (struct slice){0});
	engine__cell_replace(g, to);
	write_to(g->batch, (struct engine_pos){TABLE_BLOCK, to}, slice_of(value, sizeof(value)));
	return true;
}

/* False: a bitmap is unreadable, or a bit has that value already. */
static bool set_bits(struct engine_group *g, const struct buf *list, bool value)
{
	const uint32_t *cells = list_cells(list);

	for (size_t i = 0, count = list_count(list); i < count;) {
		uint8_t key[KEY_SIZE], bitmap[CELL_BITMAP_BYTES] = {0};
		struct engine_pos pos = bitmap_pos(key, cells[i]);
		int err = read_record(g, pos);

		if (!err && g->cells.record.len == sizeof(bitmap))
			memcpy(bitmap, g->cells.record.data, sizeof(bitmap));
		else if (err != ERR_NOT_FOUND)
			return false;
		for (; i < count && cells[i] / CELLS_PER_FILE == file_of(pos.key); i++) {
			if (has_bit(bitmap, cells[i]) == value)
				return false;
			flip_bit(bitmap, cells[i]);
		}
		write_to(g->batch, pos, slice_of(bitmap, count_bits(bitmap) ? sizeof(bitmap) : 0));
	}
	return true;
}

void engine__bitmaps_update(struct engine_group *g)
{
	if (!atomic_load(&g->cells.in_doubt) && set_bits(g, &g->cells.claimed, true) &&
	    set_bits(g, &g->cells.dropped, false))
		return;
	set_doubt(g, true);
	buf_reset(&g->cells.dropped);
	write_to(g->batch, state_pos(PREFIX), slice_str("doubt"));
}

void engine__cells_settle(struct engine_group *g, bool committed)
{
	struct engine_cells *c = &g->cells;
	const struct buf *gone = committed ? &c->dropped : &c->claimed;

	if (c->claimed.len == 0 && c->dropped.len == 0)
		return;
	if (gone->len > 0)
		cell_drop(g->engine->cells, g->id, list_cells(gone), list_count(gone));
	atomic_fetch_add(&c->count, list_count(&c->claimed));
	atomic_fetch_sub(&c->count, list_count(gone));
	buf_release(&c->claimed);
	buf_release(&c->dropped);
}

/* ---- whole states ---- */

/* False: another key has this cell. */
static bool add_reference(struct engine_layer *bitmaps, uint32_t cell)
{
	uint8_t key[KEY_SIZE], bitmap[CELL_BITMAP_BYTES] = {0};
	struct engine_pos pos = bitmap_pos(key, cell);
	const struct engine_node *n = engine_layer_find(bitmaps, pos);

	if (n && !n->deleted)
		memcpy(bitmap, engine_node_value(n).p, sizeof(bitmap));
	if (has_bit(bitmap, cell))
		return false;
	flip_bit(bitmap, cell);
	write_to(bitmaps, pos, slice_of(bitmap, sizeof(bitmap)));
	return true;
}

static void list_where(struct buf *list, uint32_t file, const uint8_t *bitmap, bool value)
{
	for (uint32_t at = 0; at < CELL_BITMAP_BYTES; at += 8) {
		uint64_t word = value ? le64_get(bitmap + at) : ~le64_get(bitmap + at);

		for (; word != 0; word &= word - 1)
			list_add(list, file * CELLS_PER_FILE + at * 8 + (uint32_t)__builtin_ctzll(word));
	}
}

/* Drops the cells of @file whose bit has this @value. */
static void drop_where(struct engine_group *g, uint32_t file, const uint8_t *bitmap, bool value)
{
	list_where(&g->cells.dropped, file, bitmap, value);
	cell_drop(g->engine->cells, g->id, list_cells(&g->cells.dropped),
		  list_count(&g->cells.dropped));
	buf_release(&g->cells.dropped);
}

static void drop_all(struct engine_group *g, struct engine_layer *bitmaps)
{
	for (const struct engine_node *n = first_of(bitmaps); n; n = engine_layer_next(n))
		drop_where(g, file_of(engine_node_pos(n).key), engine_node_value(n).p, true);
}

static void add_bitmaps(struct engine_layer *bitmaps, uint8_t *all, uint32_t files)
{
	for (const struct engine_node *n = first_of(bitmaps); n; n = engine_layer_next(n)) {
		size_t file = file_of(engine_node_pos(n).key);

		for (size_t i = 0; file < files && i < CELL_BITMAP_BYTES; i++)
			all[file * CELL_BITMAP_BYTES + i] |= engine_node_value(n).p[i];
	}
}

/* Adds the cells of @g to the bitmaps @all of so many @files. False: they are not known. */
static bool add_owned(struct engine_group *g, uint8_t *all, uint32_t files)
{
	struct engine_layer *own = engine_layer_new();
	bool known = !g->in_batch && !engine_in_doubt(g) && load_bitmaps(g, own);

	if (known)
		add_bitmaps(own, all, files);
	add_bitmaps(g->cells.staged, all, files);
	engine_layer_unref(own);
	return known;
}

/* A state without sound bitmaps has left its cells behind: those that no group has. The store
 * passes over cells without an owner. False: another group's bitmaps need a repair first. */
static bool drop_orphans(struct engine_group *g)
{
	uint32_t files = cell_file_limit(g->engine->cells);
	uint8_t *all = mem_must_alloc(((size_t)files + 1) * CELL_BITMAP_BYTES);
	bool known = true;

	for (struct engine_group *x = engine__group_first(g->engine); x; x = engine__group_next(x))
		known = known && add_owned(x, all, files);
	for (uint32_t file = 0; known && file < files; file++)
		drop_where(g, file, all + (size_t)file * CELL_BITMAP_BYTES, false);
	mem_free(all);
	return known;
}

/* Returns the number of cells. They keep their state in the store. */
static uint64_t forget_staged(struct engine_group *g)
{
	engine_layer_clear(g->cells.staged);
	return atomic_exchange(&g->cells.staged_count, 0);
}

static int finish_with_bitmaps(struct engine_group *g, uint64_t applied)
{
	const struct engine_ops *ops = g->engine->ops;

	for (const struct engine_node *n = first_of(g->cells.staged); n; n = engine_layer_next(n))
		ops->install_put(g, engine_node_pos(n), engine_node_value(n));
	if (g->cells.staged->count > 0)
		ops->install_write(g);
	return ops->install_finish(g, applied);
}

int engine__swap(struct engine_group *g, uint64_t applied)
{
	struct engine *e = g->engine;
	struct engine_layer *old = engine_layer_new();
	bool known =
		!engine_in_doubt(g) && (atomic_load(&g->cells.count) == 0 || load_bitmaps(g, old));
	int err = finish_with_bitmaps(g, applied);

	if (known && !err)
		drop_all(g, old);
	engine_layer_unref(old);
	if (err == ERR_CANCELED) /* the next open may find either state, so both keep their cells */
		(void)forget_staged(g);
	if (err)
		return err;
	atomic_store(&g->cells.count, forget_staged(g));
	engine__tally_replaced(g);
	set_doubt(g, false);
	if (!known || e->has_orphans)
		e->has_orphans = !drop_orphans(g);
	return 0;
}

/* Fills the batch with the changes from the bitmaps @old to those that the references call for. */
static bool rebuild_bitmaps(struct engine_group *g, struct engine_layer *old)
{
	struct engine_pos from = {.table = TABLE_BLOCK}, to = {.table = TABLE_BLOCK + 1};
	struct engine_source *s = engine__source(g, from, to, true);
	struct engine_tally kept, scanned;
	struct cell_ref ref;
	bool sound = true;

	for (const struct engine_node *n = first_of(old); n; n = engine_layer_next(n))
		write_to(g->batch, engine_node_pos(n), (struct slice){0});
	(void)engine_tally_get(g, &kept);
	scanned = kept;
	scanned.tables[TABLE_BLOCK] = (struct engine_table_tally){0};
	for (; s->valid; s->ops->next(s)) {
		engine__tally_add(&scanned, s->pos, s->value);
		if (engine__ref_decode(s->pos, s->value, &ref))
			sound &= add_reference(g->batch, ref.cell);
	}
	sound &= s->err == 0 && engine__tally_verify(g, &kept, &scanned) == 0;
	s->ops->free(s);
	return sound;
}

/* False: another group has some of these cells. */
static bool adopt(struct engine_group *g, struct engine_layer *bitmaps)
{
	bool sound = true;

	atomic_store(&g->cells.count, 0);
	for (const struct engine_node *n = first_of(bitmaps); n; n = engine_layer_next(n)) {
		const uint8_t *bitmap = engine_node_value(n).p;

		if (n->deleted)
			continue;
		sound &= cell_adopt(g->engine->cells, file_of(engine_node_pos(n).key), bitmap) == 0;
		atomic_fetch_add(&g->cells.count, count_bits(bitmap));
	}
	return sound;
}

static void look_for_files(struct engine_group *g, struct engine_layer *bitmaps)
{
	uint32_t count = 0, first = 0;

	for (const struct engine_node *n = first_of(bitmaps); n; n = engine_layer_next(n)) {
		uint32_t file = n->deleted ? 0 : file_of(engine_node_pos(n).key);

		if (!n->deleted && cell_file_lacks(g->engine->cells, file, engine_node_value(n).p))
			first = count++ ? first : file;
	}
	g->cells.lacks_files = count > 0;
	if (count > 0)
		log_error("group=%u: blocks/%u is missing or cut short (%u such file%s in all)",
			  g->id, first, count, count == 1 ? "" : "s");
}

bool engine_lacks_files(struct engine_group *g)
{
	return g->cells.lacks_files;
}

static void load_group(struct engine_group *g)
{
	struct engine_layer *stored = engine_layer_new();
	bool loaded = load_bitmaps(g, stored);
	/* The live references lack those that a patch has yet to move. */
	bool sound = loaded || (engine_patch_stage(g) == ENGINE_WHOLE && rebuild_bitmaps(g, stored));

	sound &= adopt(g, loaded ? stored : g->batch);
	look_for_files(g, loaded ? stored : g->batch);
	engine_layer_unref(stored);
	atomic_store(&g->cells.in_doubt, false);
	set_doubt(g, !sound);
	if (sound && g->batch->count > 0) {
		log_warn("group=%u: rebuilt its list of cells", g->id);
		g->in_batch = true;
		engine_commit(g, engine_applied(g));
	}
	engine_layer_clear(g->batch);
}

void engine_use_cells(struct engine *e, struct cell_store *cells)
{
	e->cells = cells;
	atomic_store(&e->late_cells, cell_store_is_late(cells) ? cells : NULL);
	e->doubts = 0;
	if (!cells)
		return;
	cell_disown_all(cells);
	for (struct engine_group *g = engine__group_first(e); g; g = engine__group_next(g)) {
		CHECK(!g->in_batch);
		(void)forget_staged(g);
		load_group(g);
	}
}

/* ---- the staged generation ---- */

bool engine__staged_own(struct engine_group *g, uint32_t cell)
{
	atomic_fetch_add(&g->cells.staged_count, 1);
	return add_reference(g->cells.staged, cell);
}

void engine__staged_put(struct engine_group *g, struct engine_pos pos, struct slice value)
{
	uint8_t stored[REF_SIZE];
	struct cell_ref ref;

	if (pos.table == TABLE_BLOCK &&
	    claim(g->engine, pos.key, value, (struct slice){0}, &ref, stored)) {
		CHECK(engine__staged_own(g, ref.cell));
		value = slice_of(stored, sizeof(stored));
	}
	g->engine->ops->install_put(g, pos, value);
}

void engine__staged_claim(struct engine_group *g)
{
	CHECK(g->in_batch);
	for (const struct engine_node *n = first_of(g->cells.staged); n; n = engine_layer_next(n))
		list_where(&g->cells.claimed, file_of(engine_node_pos(n).key), engine_node_value(n).p,
			   true);
	(void)forget_staged(g);
}

void engine__staged_drop(struct engine_group *g)
{
	CHECK(!g->in_batch);
	if (g->engine->cells)
		drop_all(g, g->cells.staged);
	(void)forget_staged(g);
}
