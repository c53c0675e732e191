/* Scans of RocksDB, over tables; views of one moment.
 *
 * An iterator of RocksDB 7.8 that honours range deletes can lose a read error, and then leaves out
 * the rest of a level. So each scan walks an iterator that ignores them. In an unpurged family, it
 * asks a second iterator which of those keys are deleted. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/rocks/engine_rocks.h"

struct rocks_source {
	struct engine_source base;
	struct rocks *rocks;
	uint32_t group, generation;
	unsigned table; /* that `it` is of */
	struct engine_pos to;
	rocksdb_readoptions_t *how; /* points to `upper` */
	rocksdb_iterator_t *it;	    /* NULL: at the end */
	rocksdb_iterator_t *ahead[TABLE_COUNT]; /* made by a brief view, and not used yet; or NULL */
	rocksdb_iterator_t *undeleted[TABLE_COUNT]; /* the second iterator, or NULL */
	uint8_t upper[ROCKS_KEY_MAX];
	size_t upper_len;
	enum rocks_reads reads; /* of a scan of sizes */
	bool seeks_behind;	/* a seek passes over its own key */
	bool brief;		/* only its iterators keep its state */
};

/* The end of the range in the table, or of all keys of the group. */
static void set_upper(struct rocks_source *s)
{
	struct slice key = s->table == s->to.table ? s->to.key : (struct slice){0};
	struct slice upper = rocks__key(s->upper, s->group, s->generation, key);

	if (key.len == 0)
		CHECK(rocks__prefix_end(s->upper));
	s->upper_len = upper.len;
	rocksdb.readoptions_set_iterate_upper_bound(s->how, (const char *)upper.p, upper.len);
}

static void iterator_free(rocksdb_iterator_t **it)
{
	if (*it)
		rocksdb.iter_destroy(*it);
	*it = NULL;
}

/* Both iterators see one state: the source has a snapshot, or the group's writer calls. No program
 * has ever reused the first generation. */
static rocksdb_iterator_t *iterator_new(struct rocks_source *s, unsigned table)
{
	struct rocks *r = s->rocks;
	rocksdb_column_family_handle_t *family = r->families[ROCKS_TABLE(table)];

	iterator_free(&s->undeleted[table]);
	if (s->generation > ROCKS_FIRST_GENERATION && rocks__is_unpurged(r, ROCKS_TABLE(table))) {
		rocksdb.readoptions_set_ignore_range_deletions(s->how, 0);
		s->undeleted[table] = rocksdb.create_iterator_cf(r->db, s->how, family);
	}
	rocksdb.readoptions_set_ignore_range_deletions(s->how, 1);
	return rocksdb.create_iterator_cf(r->db, s->how, family);
}

static void open_table(struct rocks_source *s, struct slice from)
{
	uint8_t key[ROCKS_KEY_MAX + 1];
	struct slice start = rocks__key(key, s->group, s->generation, from);

	if (s->seeks_behind)
		key[start.len++] = 0;
	set_upper(s);
	s->it = s->ahead[s->table] ? s->ahead[s->table] : iterator_new(s, s->table);
	s->ahead[s->table] = NULL;
	rocksdb.iter_seek(s->it, (const char *)start.p, start.len);
}

static bool has_table(const struct rocks_source *s)
{
	return s->table < s->to.table || (s->table == s->to.table && s->to.key.len > 0);
}

/* True: @it is at its end, and there is no error. */
static bool has_ended(struct rocks_source *s, rocksdb_iterator_t *it)
{
	char *text = NULL;

	if (rocks__thread_was_refused()) /* the iterator may not say so */
		s->base.err = ERR_BUSY;
	if (s->base.err || rocksdb.iter_valid(it))
		return false;
	rocksdb.iter_get_error(it, &text);
	if (text)
		s->base.err = rocks__error(s->rocks, text, "scan", ROCKS_TABLE(s->table),
					   slice_of(s->upper, s->upper_len));
	return !text;
}

/* Steps over each deleted key, and so meets any damage that the second iterator has passed. */
static void skip_deleted(struct rocks_source *s, rocksdb_iterator_t *undeleted)
{
	struct slice key = rocks__iter_key(s->it);
	unsigned failed = rocks__thread_failed_reads();
	bool all;

	rocksdb.iter_seek(undeleted, (const char *)key.p, key.len);
	all = has_ended(s, undeleted);
	if (!s->base.err && rocks__thread_failed_reads() != failed) /* the next try may work */
		s->base.err = ERR_CORRUPT;
	while (!s->base.err && rocksdb.iter_valid(s->it) &&
	       (all || slice_cmp(rocks__iter_key(s->it), rocks__iter_key(undeleted)) < 0))
		rocksdb.iter_next(s->it);
}

static bool table_done(struct rocks_source *s)
{
	if (s->undeleted[s->table] && rocksdb.iter_valid(s->it))
		skip_deleted(s, s->undeleted[s->table]);
	return has_ended(s, s->it);
}

static void show(struct rocks_source *s)
{
	const char *p;
	size_t len;

	s->base.valid = !s->base.err && s->it;
	if (!s->base.valid)
		return;
	p = rocksdb.iter_key(s->it, &len);
	CHECK(len >= ROCKS_PREFIX);
	s->base.pos.table = s->table;
	s->base.pos.key = slice_of(p + ROCKS_PREFIX, len - ROCKS_PREFIX);
	p = rocksdb.iter_value(s->it, &len);
	s->base.value = slice_of(p, len);
}

/* To the first record at or behind where the iterator is, in this table or a later one. */
static void settle(struct rocks_source *s)
{
	while (s->it && table_done(s)) {
		iterator_free(&s->it);
		iterator_free(&s->undeleted[s->table]);
		s->table++;
		if (has_table(s))
			open_table(s, (struct slice){0});
	}
	show(s);
}

static void source_next(struct engine_source *base)
{
	struct rocks_source *s = container_of(base, struct rocks_source, base);

	rocksdb.iter_next(s->it);
	settle(s);
}

static void source_seek(struct engine_source *base, struct engine_pos from)
{
	struct rocks_source *s = container_of(base, struct rocks_source, base);

	if (s->it && s->brief)
		s->ahead[s->table] = s->it;
	else if (s->it)
		rocksdb.iter_destroy(s->it);
	s->it = NULL;
	s->base.err = 0;
	s->table = from.table;
	if (has_table(s))
		open_table(s, from.key);
	settle(s);
}

static void source_free(struct engine_source *base)
{
	struct rocks_source *s = container_of(base, struct rocks_source, base);

	iterator_free(&s->it);
	for (unsigned i = 0; i < TABLE_COUNT; i++) {
		iterator_free(&s->ahead[i]);
		iterator_free(&s->undeleted[i]);
	}
	rocksdb.readoptions_destroy(s->how);
	mem_free(s);
}

struct engine_source *rocks__source_new(struct rocks *r, uint32_t group, uint32_t generation,
					struct engine_pos to, const rocksdb_snapshot_t *snapshot,
					bool fills_cache)
{
	static const struct engine_source_ops ops = {source_next, source_free, source_seek};
	struct rocks_source *s = mem_must_alloc(sizeof(*s));

	s->base.ops = &ops;
	s->rocks = r;
	s->group = group;
	s->generation = generation;
	s->to = to;
	s->how = rocksdb.readoptions_create();
	rocksdb.readoptions_set_background_purge_on_iterator_cleanup(s->how, !r->is_copy);
	if (snapshot)
		rocksdb.readoptions_set_snapshot(s->how, snapshot);
	rocksdb.readoptions_set_fill_cache(s->how, fills_cache);
	return &s->base;
}

/* A scan of everything leaves the cache alone. */
unsigned rocks__sources(struct engine_group *g, struct engine_pos from, struct engine_pos to,
			struct engine_source **out)
{
	rocks__write_held_within(g, from, to);
	out[0] = rocks__source_new(rocks_of(g->engine), g->id, rocks_group(g)->generation, to, NULL,
				   to.table < from.table + 2);
	source_seek(out[0], from);
	return 1;
}

/* ---- sizes ---- */

/* An iterator of RocksDB reads each value that it stops at. To spare the blob files, pread() only
 * pretends to read them, so checksums must be off. But RocksDB must never parse a block of a table
 * without its checksum. So two kinds of iterators take turns: one checks the blocks, puts them into the
 * cache, and fails at a blob; the other reads no table, and fails where the cached blocks end. Only if
 * the cache loses the blocks in between does the last turn read one blob. */
static const enum rocks_reads turns[] = {ROCKS_READS_NONE,   ROCKS_READS_TABLES, ROCKS_READS_NONE,
					 ROCKS_READS_TABLES, ROCKS_READS_NONE,	 ROCKS_READS_ALL};

int rocks__size_read(struct rocks *r, unsigned family, struct slice key, struct buf *out)
{
	int err = ERR_BUSY;

	for (const enum rocks_reads *turn = turns; err == ERR_BUSY; turn++) {
		rocks__thread_reads(*turn);
		err = rocks__read(r, *turn == ROCKS_READS_NONE ? r->read_sizes : r->read, family,
				  key, out);
	}
	rocks__thread_reads(ROCKS_READS_ALL);
	return err;
}

static void size_seek(struct engine_source *base, struct engine_pos from)
{
	struct rocks_source *s = container_of(base, struct rocks_source, base);
	const enum rocks_reads *turn = turns;

	do {
		s->reads = *turn++;
		rocksdb.readoptions_set_verify_checksums(s->how, s->reads != ROCKS_READS_NONE);
		rocks__thread_reads(s->reads);
		source_seek(base, from);
	} while (base->err == ERR_BUSY);
	rocks__thread_reads(ROCKS_READS_ALL);
}

static void size_next(struct engine_source *base)
{
	struct rocks_source *s = container_of(base, struct rocks_source, base);
	uint8_t key[ENGINE_KEY_SIZE_MAX];
	struct engine_pos last = {base->pos.table, {key, base->pos.key.len}};

	CHECK(last.key.len <= sizeof(key));
	memcpy(key, base->pos.key.p, last.key.len);
	if (s->reads == ROCKS_READS_ALL)
		s->reads = ROCKS_READS_TABLES;
	rocks__thread_reads(s->reads);
	source_next(base);
	rocks__thread_reads(ROCKS_READS_ALL);
	s->seeks_behind = true;
	if (base->err == ERR_BUSY)
		size_seek(base, last);
	s->seeks_behind = false;
}

static const struct engine_source_ops size_ops = {size_next, source_free, size_seek};

struct engine_source *rocks__size_source(struct engine_group *g, struct engine_pos from,
					 struct engine_pos to)
{
	struct engine_source *s;

	CHECK(to.table == from.table || (to.table == from.table + 1 && to.key.len == 0));
	rocks__write_held_within(g, from, to);
	s = rocks__source_new(rocks_of(g->engine), g->id, rocks_group(g)->generation, to, NULL, true);
	s->ops = &size_ops;
	size_seek(s, from);
	return s;
}

/* ---- views ---- */

struct rocks_view {
	struct engine_view base;
	struct rocks *rocks;
	const rocksdb_snapshot_t *snapshot; /* NULL in a brief one */
	uint32_t group, generation;
};

/* Everything is taken from the snapshot, the living generation too: commits and installs go on. */
int rocks__view_new(struct engine_group *g, struct engine_view **out)
{
	struct rocks *r = rocks_of(g->engine);
	struct rocks_record rec = {0}; /* a group without state: no generation is 0 */
	rocksdb_readoptions_t *how = rocksdb.readoptions_create();
	const rocksdb_snapshot_t *snapshot;
	struct rocks_view *v;
	int err;

	rocks__write_held(g);
	snapshot = rocksdb.create_snapshot(r->db);
	rocksdb.readoptions_set_snapshot(how, snapshot);
	err = rocks__record_get(r, how, g->id, &rec);
	rocksdb.readoptions_destroy(how);
	if (err && err != ERR_NOT_FOUND) {
		rocksdb.release_snapshot(r->db, snapshot);
		return err;
	}
	v = mem_must_alloc(sizeof(*v));
	v->rocks = r;
	v->snapshot = snapshot;
	v->group = g->id;
	v->generation = rec.generation;
	v->base.applied = rec.applied;
	v->base.source = rocks__source_new(r, g->id, rec.generation,
					   (struct engine_pos){.table = TABLE_COUNT}, snapshot, false);
	*out = &v->base;
	return 0;
}

/* When a snapshot is released, RocksDB compacts old tables, and stops for good if one is damaged. A
 * scrub must not bring that about. Iterators keep a state too, but hold on to memtables. */
int rocks__brief_view_new(struct engine_group *g, struct engine_view **out)
{
	struct rocks_view *v = mem_must_alloc(sizeof(*v));
	struct rocks_source *s;

	rocks__write_held(g);
	v->rocks = rocks_of(g->engine);
	v->base.applied = engine_applied(g);
	v->base.source = rocks__source_new(v->rocks, g->id, rocks_group(g)->generation,
					   (struct engine_pos){.table = TABLE_COUNT}, NULL, false);
	s = container_of(v->base.source, struct rocks_source, base);
	s->brief = true;
	set_upper(s); /* the same in all tables */
	for (unsigned i = 0; i < TABLE_COUNT; i++)
		s->ahead[i] = iterator_new(s, i);
	*out = &v->base;
	return 0;
}

void rocks__view_sizes(struct engine_view *v)
{
	struct rocks_source *s = container_of(v->source, struct rocks_source, base);

	rocksdb.readoptions_set_fill_cache(s->how, 1);
	s->base.ops = &size_ops;
}

int rocks__view_get(struct engine_view *base, struct engine_pos pos, struct buf *out)
{
	struct rocks_view *v = container_of(base, struct rocks_view, base);
	rocksdb_readoptions_t *how = rocksdb.readoptions_create();
	uint8_t key[ROCKS_KEY_MAX];
	int err;

	CHECK(v->snapshot);
	rocksdb.readoptions_set_snapshot(how, v->snapshot);
	err = rocks__read(v->rocks, how, ROCKS_TABLE(pos.table),
			  rocks__key(key, v->group, v->generation, pos.key), out);
	rocksdb.readoptions_destroy(how);
	return err;
}

void rocks__view_free(struct engine_view *base)
{
	struct rocks_view *v = container_of(base, struct rocks_view, base);

	base->source->ops->free(base->source);
	if (v->snapshot)
		rocksdb.release_snapshot(v->rocks->db, v->snapshot);
	mem_free(v);
}
