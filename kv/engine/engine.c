/* What all engines share: groups, batches, dispatch. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/engine_cells.h"

/* ---- the engine and its groups ---- */

void engine__init(struct engine *e, const struct engine_ops *ops)
{
	e->ops = ops;
	CHECK(pthread_mutex_init(&e->groups_lock, NULL) == 0);
	SLIST_INIT(&e->groups);
	e->changes_limit = engine_changes_budget(0);
	atomic_init(&e->unflushed_bytes, 0);
	atomic_init(&e->held_bytes, 0);
	atomic_init(&e->wants_flush, false);
	atomic_init(&e->wants_room, false);
	atomic_init(&e->reserve_missing, 0);
	atomic_init(&e->promised, 0);
	atomic_init(&e->stops_waiting, false);
}

void engine__release(struct engine *e)
{
	pthread_mutex_destroy(&e->groups_lock);
}

void engine_close(struct engine *e)
{
	if (e)
		e->ops->close(e);
}

void engine__group_init(struct engine *e, struct engine_group *g, uint32_t id)
{
	g->engine = e;
	g->id = id;
	atomic_init(&g->applied, 0);
	atomic_init(&g->durable, 0);
	g->batch = engine_layer_new();
	g->cells.staged = engine_layer_new();
}

void engine__group_release(struct engine_group *g)
{
	engine__install_free(g->install);
	engine__tally_release(&g->tally);
	engine__patch_forget(g);
	engine__changes_release(&g->changes);
	engine_layer_unref(g->notes.keys);
	engine_layer_unref(g->batch);
	engine_layer_unref(g->cells.staged);
	buf_release(&g->cells.claimed);
	buf_release(&g->cells.dropped);
	buf_release(&g->cells.record);
}

struct engine_group *engine__group_find(struct engine *e, uint32_t id)
{
	struct engine_group *g;

	pthread_mutex_lock(&e->groups_lock);
	SLIST_FOREACH(g, &e->groups, link)
		if (g->id == id)
			break;
	pthread_mutex_unlock(&e->groups_lock);
	return g;
}

void engine__group_add(struct engine *e, struct engine_group *g)
{
	pthread_mutex_lock(&e->groups_lock);
	g->changes.floor = engine_applied(g);
	SLIST_INSERT_HEAD(&e->groups, g, link);
	pthread_mutex_unlock(&e->groups_lock);
}

struct engine_group *engine__group_first(struct engine *e)
{
	struct engine_group *g;

	pthread_mutex_lock(&e->groups_lock);
	g = SLIST_FIRST(&e->groups);
	pthread_mutex_unlock(&e->groups_lock);
	return g;
}

struct engine_group *engine__group_next(struct engine_group *g)
{
	return SLIST_NEXT(g, link); /* set before the group could be found, never changed */
}

struct engine_group *engine_group_open(struct engine *e, uint32_t group)
{
	struct engine_group *g = engine__group_find(e, group);

	if (!g) {
		g = e->ops->group_new(e, group);
		engine__group_add(e, g);
	}
	CHECK(!g->opened);
	g->opened = true;
	engine__tally_load(g);
	return g;
}

void engine_group_close(struct engine_group *g)
{
	CHECK(g->opened && !g->in_batch);
	g->opened = false;
}

uint64_t engine_applied(struct engine_group *g)
{
	return atomic_load_explicit(&g->applied, memory_order_acquire);
}

uint64_t engine_durable(struct engine_group *g)
{
	return atomic_load_explicit(&g->durable, memory_order_acquire);
}

void engine__durable_raise(struct engine_group *g, uint64_t slot)
{
	uint64_t now = atomic_load(&g->durable);

	while (now < slot && !atomic_compare_exchange_weak(&g->durable, &now, slot))
		continue;
}

/* ---- batches ---- */

void engine_begin(struct engine_group *g)
{
	CHECK(g->opened && !g->in_batch);
	CHECK(engine_patch_stage(g) != ENGINE_MOVING);
	g->in_batch = true;
}

void engine_put_joined(struct engine_group *g, enum engine_table t, struct slice key,
		       struct slice head, struct slice tail)
{
	CHECK(g->in_batch && t < TABLE_COUNT && key.len <= ENGINE_KEY_SIZE_MAX);
	if (t == TABLE_BLOCK) {
		engine__cell_replace(g, key);
		if (engine__cell_put(g, key, head, tail))
			return;
	}
	engine_layer_write(g->batch, (struct engine_pos){.table = t, .key = key}, head, tail, false);
}

void engine_put(struct engine_group *g, enum engine_table t, struct slice key, struct slice value)
{
	engine_put_joined(g, t, key, value, (struct slice){0});
}

void engine_del(struct engine_group *g, enum engine_table t, struct slice key)
{
	CHECK(g->in_batch && t < TABLE_COUNT && key.len <= ENGINE_KEY_SIZE_MAX);
	if (t == TABLE_BLOCK)
		engine__cell_replace(g, key);
	engine_layer_write(g->batch, (struct engine_pos){.table = t, .key = key}, (struct slice){0},
			   (struct slice){0}, true);
}

void engine_commit(struct engine_group *g, uint64_t applied_slot)
{
	uint64_t bytes;

	CHECK(g->in_batch && applied_slot >= engine_applied(g));
	engine__changes_add(g, applied_slot);
	engine__tally_update(g);
	engine__bitmaps_update(g);
	bytes = g->batch->bytes;
	g->engine->ops->commit(g, applied_slot);
	engine__cells_settle(g, true);
	CHECK(g->batch->count == 0 && engine_applied(g) == applied_slot);
	/* Behind the commit: a flush in between counts too much as unflushed, never too little. */
	if (!g->holds_batch)
		atomic_fetch_add(&g->engine->unflushed_bytes, bytes);
	engine__tally_settle(g);
	g->in_batch = false;
}

void engine_abandon(struct engine_group *g)
{
	CHECK(g->in_batch);
	engine_layer_clear(g->batch);
	engine__cells_settle(g, false);
	engine__tally_settle(g);
	g->in_batch = false;
}

/* ---- reads ---- */

int engine__get(struct engine_group *g, struct engine_pos pos, bool sizes, struct buf *out)
{
	const struct engine_ops *ops = g->engine->ops;
	const struct engine_node *n;
	int err;

	CHECK(g->opened && pos.table < TABLE_COUNT);
	err = engine__patch_refusal(g);
	if (err && !(err == ERR_BUSY && g->in_batch)) /* only the move has a batch then */
		return err;
	n = g->batch->count ? engine_layer_find(g->batch, pos) : NULL;
	if (n)
		return n->deleted ? ERR_NOT_FOUND : buf_set(out, engine_node_value(n));
	err = sizes && ops->size_get ? ops->size_get(g, pos, out) : ops->get(g, pos, out);
	engine__tally_saw(g, pos, err, slice_of(out->data, err ? 0 : out->len));
	return engine__note_read(g, pos, err);
}

int engine_get(struct engine_group *g, enum engine_table t, struct slice key, struct buf *out)
{
	uint64_t ticket;

	if (t == TABLE_BLOCK)
		return engine_get_block(g, key, ENGINE_ALL, out, &ticket);
	return engine__get(g, (struct engine_pos){.table = t, .key = key}, false, out);
}

int engine__view_new(struct engine_group *g, bool brief, struct engine_view **out)
{
	const struct engine_ops *ops = g->engine->ops;
	uint64_t decisions = atomic_load(&g->patch.decisions);
	struct engine_view *v;
	int err = engine__patch_refusal(g);

	if (!err)
		err = (brief && ops->brief_view_new ? ops->brief_view_new : ops->view_new)(g, &v);
	if (err)
		return err;
	if (atomic_load(&g->patch.decisions) != decisions) {
		ops->view_free(v);
		return ERR_BUSY;
	}
	*out = v;
	return 0;
}

/* ---- flushing, figures ---- */

int engine_flush(struct engine *e)
{
	uint64_t ticket = e->cells ? cell_flush_begin(e->cells) : 0;
	int err = e->ops->flush(e);

	if (!err && e->cells)
		cell_flush_end(e->cells, ticket);
	return err;
}

uint64_t engine_reserve_missing(struct engine *e)
{
	return atomic_load(&e->reserve_missing);
}

void engine_space(struct engine *e, struct engine_space *out)
{
	*out = (struct engine_space){0};
	if (e->ops->space)
		e->ops->space(e, out);
}

void engine_promise(struct engine *e, uint64_t bytes)
{
	atomic_store(&e->promised, bytes);
}

bool engine_lend(struct engine *e, uint64_t bytes)
{
	return e->ops->lend && e->ops->lend(e, bytes);
}

void engine_stop_waiting(struct engine *e)
{
	atomic_store(&e->stops_waiting, true);
}

bool engine_wants_flush(struct engine *e)
{
	return atomic_load(&e->wants_flush) || atomic_load(&e->wants_room);
}

uint64_t engine_unflushed_bytes(struct engine *e)
{
	uint64_t held = atomic_load(&e->held_bytes); /* first: bytes move from here to there */

	return held + atomic_load(&e->unflushed_bytes);
}

void engine_stats_get(struct engine *e, struct engine_stats *out)
{
	struct engine_stats s = {.unflushed_bytes = engine_unflushed_bytes(e)};

	e->ops->stats(e, &s);
	for (struct engine_group *g = engine__group_first(e); g; g = engine__group_next(g)) {
		uint64_t bytes = atomic_load(&g->cells.count) * CELL_SIZE;

		s.disk_bytes += bytes + atomic_load(&g->cells.staged_count) * CELL_SIZE;
		s.block_bytes += s.block_bytes ? bytes : 0;
	}
	*out = s;
}

/* A range that ends within so many records, or bytes of tables, is counted; a longer one is
 * extrapolated. Stored bytes are known in whole blocks of a table, so the sample covers many. */
#define SAMPLE_RECORDS 1024u
#define SAMPLE_STORED  (128u * 1024u)
#define SAMPLE_STEP    32u /* records between two looks at these limits */

/* Nothing to extrapolate from: the range is in memory. Counted, with a bound all the same. */
#define COUNT_RECORDS_MAX 200000u

struct estimate {
	uint64_t keys, bytes, guessed;
	int err;
};

/* Bytes stored of the whole range, over those of the counted part, at least 1; 0: not known. */
static double share_counted(struct engine_group *g, struct engine_pos from, struct engine_pos at,
			    struct engine_pos to, uint64_t counted_min)
{
	uint64_t counted = g->engine->ops->stored_bytes(g, from, at);
	uint64_t all;

	if (counted < counted_min)
		return 0;
	all = g->engine->ops->stored_bytes(g, from, to);
	return all > counted ? (double)all / (double)counted : 1;
}

/* @limit: what the engine holds in all, or 0. A large value takes only a reference in a table. So
 * a sample of large values overrates a range that goes on with small ones, up to a thousandfold. */
static struct estimate estimate_table(struct engine_group *g, struct engine_pos from,
				      struct engine_pos to, uint64_t limit)
{
	struct engine_iter *it = engine__iter_new(g, from, to, SCAN_COMMITTED, ENGINE_LENGTH);
	struct estimate e = {0};
	double factor = 1;

	for (; engine_iter_valid(it); engine_iter_next(it)) {
		if (e.keys == COUNT_RECORDS_MAX)
			break;
		if (e.keys % (e.keys < SAMPLE_RECORDS ? SAMPLE_STEP : SAMPLE_RECORDS) == 0 &&
		    (e.keys >= SAMPLE_RECORDS || e.bytes >= SAMPLE_STORED)) {
			factor = share_counted(g, from, engine__iter_pos(it), to,
					       e.keys < SAMPLE_RECORDS ? SAMPLE_STORED : 1);
			if (factor > 0)
				break;
		}
		e.keys++;
		e.bytes += engine_iter_key(it).len + engine_iter_value(it).len;
	}
	e.err = engine_iter_err(it);
	engine_iter_free(it);
	if (limit && (double)e.bytes * factor > (double)limit)
		factor = (double)limit / (double)e.bytes;
	if (factor > 1) {
		e.keys = (uint64_t)((double)e.keys * factor);
		e.guessed = (uint64_t)((double)e.bytes * (factor - 1));
		e.bytes += e.guessed;
	}
	return e;
}

int engine_estimate_in(struct engine_group *g, enum engine_table t, struct slice from,
		       struct slice to, struct engine_size *sum)
{
	struct engine_pos lo = {.table = t, .key = from}, hi = {.table = t, .key = to};
	struct engine_stats stats = {0};
	bool blocks = t == TABLE_BLOCK;
	struct estimate e;

	if (blocks)
		engine_stats_get(g->engine, &stats);
	if (to.len == 0)
		hi.table++;
	e = estimate_table(g, lo, hi, stats.block_bytes);
	sum->keys += e.keys;
	sum->bytes += e.bytes;
	sum->blocks += blocks ? e.bytes : 0;
	sum->guessed += blocks ? e.guessed : 0;
	return e.err;
}

int engine_estimate(struct engine_group *g, struct slice from, struct slice to,
		    struct engine_size *sum)
{
	int err = engine_estimate_in(g, TABLE_DATA, from, to, sum);
	int blocks_err = engine_estimate_in(g, TABLE_BLOCK, from, to, sum);

	return err ? err : blocks_err;
}

uint64_t engine_stored(struct engine_group *g, enum engine_table table, struct slice from,
		       struct slice to)
{
	return g->engine->ops->stored_bytes(g, (struct engine_pos){.table = table, .key = from},
					    (struct engine_pos){.table = table, .key = to});
}

void engine_size_add(struct engine_size *all, const struct engine_size *one)
{
	all->blocks += one->blocks;
	all->guessed += one->guessed;
}

/* The engine's total refutes guesses that are larger, or smaller by more than its unknown garbage. */
uint64_t engine_size_bytes(const struct engine_size *all, const struct engine_size *one,
			   const struct engine_stats *now)
{
	uint64_t held = now->block_bytes, counted = all->blocks - all->guessed;
	double left = held > counted ? (double)(held - counted) : 0, own = (double)one->guessed;

	if (!held || !one->guessed || (all->blocks <= held && held - all->blocks <= now->block_slack))
		return one->bytes;
	return one->bytes - one->guessed + (uint64_t)(left * own / (double)all->guessed);
}
