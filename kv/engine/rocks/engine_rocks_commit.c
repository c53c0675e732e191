/* Commits and gets. A batch is *held* in memory if the group's next batches will probably replace
 * much of it (engine.md, "Held batches"). */
#include "base/crc32c.h"
#include "base/err.h"
#include "kv/engine/rocks/engine_rocks.h"

#define LARGE_BYTES	(64u * 1024u)	     /* of a record or a batch */
#define SMALL_BYTES	(16u * 1024u)	     /* of several batches together */
#define HELD_REST_MAX	(512u * 1024u)	     /* of the other records in several held batches */
#define SPARE_BYTES_MAX (4u * 1024u * 1024u) /* a larger WriteBatch is not kept */

/* What a delete frees, at a guess. */
#define DELETED_BLOCK  (32u * 1024u)
#define DELETED_RECORD 128u

/* ---- writing ---- */

struct writing {
	struct rocks_group *g;
	rocksdb_writebatch_t *writes;
	struct engine_layer *newer; /* its records replace those that are added now; may be NULL */
	uint64_t deleted;	    /* bytes, roughly */
	uint64_t bytes;		    /* of the nodes that were added */
};

/* Most records of transactions are tiny, and come and go all the time. So the engine remembers the large
 * ones, as far as its table has a place for them. Returns the size of the one that @key had. */
static uint64_t replace_large(struct rocks *r, struct slice key, size_t size)
{
	uint64_t hash = crc32c(0, key.p, key.len);
	_Atomic uint64_t *place = &r->room.large[hash % ROCKS_LARGE_KEYS];
	uint64_t was = atomic_load(place);
	bool known = was >> 32 == hash;

	if (size >= ROCKS_BLOB_MIN)
		atomic_store(place, hash << 32 | (uint32_t)size);
	else if (known)
		atomic_store(place, 0);
	return known ? (uint32_t)was : 0;
}

static bool was_large(struct rocks *r, struct slice key)
{
	uint64_t hash = crc32c(0, key.p, key.len);

	return atomic_load(&r->room.large[hash % ROCKS_LARGE_KEYS]) >> 32 == hash;
}

static uint64_t bytes_deleted(struct rocks *r, const struct engine_node *node, struct slice key)
{
	if (node->table == TABLE_TXN || node->table == TABLE_QUEUE) /* 1: to be flushed some time */
		return replace_large(r, key, node->value_len) + node->deleted;
	if (!node->deleted || !rocks__holds_user_data(ROCKS_TABLE(node->table)))
		return 0;
	return node->table == TABLE_BLOCK ? DELETED_BLOCK : DELETED_RECORD;
}

static void add_node(struct writing *w, const struct engine_node *node)
{
	struct rocks_group *g = w->g;
	struct rocks *r = rocks_of(g->base.engine);
	rocksdb_column_family_handle_t *family = r->families[ROCKS_TABLE(node->table)];
	uint8_t key[ROCKS_KEY_MAX];
	struct slice k = rocks__key(key, g->base.id, g->generation, engine_node_pos(node).key);
	struct slice v = engine_node_value(node);

	w->bytes += engine_node_bytes(node);
	w->deleted += bytes_deleted(r, node, k);
	if (node->deleted)
		rocksdb.writebatch_delete_cf(w->writes, family, (const char *)k.p, k.len);
	else
		rocksdb.writebatch_put_cf(w->writes, family, (const char *)k.p, k.len,
					  (const char *)v.p, v.len);
}

static void take_node(void *ctx, struct engine_node *node)
{
	struct writing *w = ctx;

	if (!w->newer || !engine_layer_find(w->newer, engine_node_pos(node)))
		add_node(w, node);
	engine_node_free(node);
}

/* A new WriteBatch copies its contents again and again while it grows. So the groups share one. */
static rocksdb_writebatch_t *spare_take(struct rocks *r)
{
	rocksdb_writebatch_t *writes = atomic_exchange(&r->spare, NULL);

	return writes ? writes : rocksdb.writebatch_create();
}

static void spare_return(struct rocks *r, rocksdb_writebatch_t *writes, size_t size)
{
	if (size <= SPARE_BYTES_MAX)
		writes = atomic_exchange(&r->spare, writes);
	if (writes)
		rocksdb.writebatch_destroy(writes);
}

/* Empties the held batch and @batch (may be NULL) into one WriteBatch. Under held_lock. */
static void write_out(struct rocks_group *g, struct engine_layer *batch, uint64_t applied)
{
	struct rocks *r = rocks_of(g->base.engine);
	struct writing w = {.g = g, .writes = spare_take(r), .newer = batch};
	uint64_t held_bytes = g->held->bytes, not_replaced;
	size_t size;

	engine_layer_drain(g->held, take_node, &w);
	g->held_large = 0;
	not_replaced = w.bytes;
	w.newer = NULL;
	if (batch)
		engine_layer_drain(batch, take_node, &w);
	if (batch && rocks__decision_is_due(g))
		rocks__decision_write(g, w.writes);
	rocks__record_put(r, w.writes, g->base.id, (struct rocks_record){g->generation, applied});
	rocksdb.writebatch_data(w.writes, &size);
	rocks__write(r, w.writes);
	atomic_fetch_add(&r->base.unflushed_bytes, not_replaced);
	atomic_fetch_sub(&r->base.held_bytes, held_bytes);
	atomic_fetch_add(&r->room.deleted, w.deleted);
	spare_return(r, w.writes, size);
}

void rocks__write_held_within(struct engine_group *base, struct engine_pos from, struct engine_pos to)
{
	struct rocks_group *g = rocks_group(base);
	const struct engine_node *n;

	pthread_mutex_lock(&g->held_lock);
	n = engine_layer_seek(g->held, from);
	if (n && engine_pos_cmp(engine_node_pos(n), to) < 0)
		write_out(g, NULL, engine_applied(base));
	pthread_mutex_unlock(&g->held_lock);
}

void rocks__write_held(struct engine_group *g)
{
	rocks__write_held_within(g, (struct engine_pos){0}, (struct engine_pos){.table = TABLE_COUNT});
}

/* ---- commits ---- */

static uint64_t large_bytes(const struct engine_node *n)
{
	return n && n->value_len >= LARGE_BYTES ? n->value_len : 0;
}

static void hold_node(void *held, struct engine_node *node)
{
	engine_layer_write_node(held, node);
}

static bool frees_space(struct rocks_group *g, const struct engine_node *n)
{
	uint8_t key[ROCKS_KEY_MAX];

	if (n->table != TABLE_TXN && n->table != TABLE_QUEUE)
		return n->deleted && rocks__holds_user_data(ROCKS_TABLE(n->table));
	return was_large(rocks_of(g->base.engine),
			 rocks__key(key, g->base.id, g->generation, engine_node_pos(n).key));
}

/* A full node must know at once which space a flush would free. */
static bool may_hold_small(struct rocks_group *g, const struct engine_layer *batch)
{
	uint64_t bytes = g->held->bytes + batch->bytes;

	if (bytes == 0 || bytes > SMALL_BYTES ||
	    atomic_load(&g->base.engine->held_bytes) > ROCKS_HELD_MAX / 2)
		return false;
	for (size_t i = 0; i < batch->count; i++)
		if (frees_space(g, batch->order[i]))
			return false;
	return true;
}

/* The bytes of the large records that remain if @batch joins the held ones; 0: it must not. */
static uint64_t large_remaining(struct rocks_group *g, struct engine_layer *batch)
{
	struct engine *e = g->base.engine;
	uint64_t before = g->held->bytes, added = 0, replaced = 0;
	const struct engine_node *n;

	if (before + batch->bytes < LARGE_BYTES)
		return 0;
	n = engine_layer_seek(batch, (struct engine_pos){.table = TABLE_TXN});
	for (; n && n->table == TABLE_TXN; n = engine_layer_next(n)) {
		added += large_bytes(n);
		replaced += large_bytes(engine_layer_find(g->held, engine_node_pos(n)));
	}
	if (atomic_load(&e->held_bytes) + batch->bytes - replaced > ROCKS_HELD_MAX ||
	    (before > 0 && before + batch->bytes - g->held_large - added > HELD_REST_MAX))
		return 0;
	return g->held_large + added - replaced;
}

static bool hold(struct rocks_group *g, struct engine_layer *batch)
{
	struct engine *e = g->base.engine;
	uint64_t before = g->held->bytes, large = large_remaining(g, batch);

	if (large == 0 && !may_hold_small(g, batch))
		return false;
	engine_layer_drain(batch, hold_node, g->held);
	g->held_large = large;
	atomic_fetch_add(&e->held_bytes, g->held->bytes);
	atomic_fetch_sub(&e->held_bytes, before);
	return true;
}

void rocks__commit(struct engine_group *base, uint64_t applied)
{
	struct rocks_group *g = rocks_group(base);
	struct rocks *r = rocks_of(base->engine);
	struct engine_layer *batch = base->batch;

	rocksdb.set_perf_level(rocksdb_disable); /* by default, each thread counts its comparisons */
	rocks__await_memory(r, batch->bytes); /* without the lock: readers need it */
	pthread_mutex_lock(&g->held_lock);
	base->holds_batch = !rocks__decision_is_due(g) && hold(g, batch);
	if (!base->holds_batch)
		write_out(g, batch, applied);
	atomic_store_explicit(&base->applied, applied, memory_order_release);
	pthread_mutex_unlock(&g->held_lock);
}

/* ---- gets ---- */

/* False: the held batch says nothing about @pos. */
static bool get_held(struct rocks_group *g, struct engine_pos pos, struct buf *out, int *err)
{
	const struct engine_node *n;

	pthread_mutex_lock(&g->held_lock);
	n = engine_layer_find(g->held, pos);
	if (n)
		*err = n->deleted ? ERR_NOT_FOUND : buf_set(out, engine_node_value(n));
	pthread_mutex_unlock(&g->held_lock);
	return n != NULL;
}

static int get(struct engine_group *base, struct engine_pos pos, bool sizes, struct buf *out)
{
	struct rocks_group *g = rocks_group(base);
	struct rocks *r = rocks_of(base->engine);
	uint8_t key[ROCKS_KEY_MAX];
	struct slice k = rocks__key(key, base->id, g->generation, pos.key);
	int err = 0;

	if (get_held(g, pos, out, &err))
		return err;
	return sizes ? rocks__size_read(r, ROCKS_TABLE(pos.table), k, out)
		     : rocks__read(r, r->read, ROCKS_TABLE(pos.table), k, out);
}

int rocks__get(struct engine_group *g, struct engine_pos pos, struct buf *out)
{
	return get(g, pos, false, out);
}

int rocks__size_get(struct engine_group *g, struct engine_pos pos, struct buf *out)
{
	return get(g, pos, true, out);
}
