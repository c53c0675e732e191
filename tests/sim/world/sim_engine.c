/* The engine of a node, as its process sees it: a layer per group with all that is committed. Beside
 * it each batch goes to the disk, where it waits for a flush (sim_engine_disk.c). What a process has
 * open begins as the flushed state itself and becomes a copy at the first commit. */
#include <string.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/engine_cells.h"
#include "tests/sim/world/sim_disk_internal.h"

#define STARVED_NS (20 * NS_PER_MS) /* between two looks for free space */

struct sim_engine {
	struct engine base;
	struct sim_disk *disk;
	pthread_mutex_t flush_lock;
	bool dirty; /* something was written since the last flush began */
	bool starved;
	uint64_t deleted; /* bytes that commits have deleted, and that are not garbage yet */
};

struct live_group {
	struct engine_group base;
	struct sim_group *stored;
	struct engine_layer *state;
	struct engine_layer *rot;    /* NULL: all can be read */
	struct engine_layer *staged; /* NULL: nothing is being installed */
	struct engine_layer *patch;  /* the decided one, which the disk owns; or NULL */
	uint64_t staged_bytes;	     /* counted as unflushed so far */
	uint64_t staged_flushed;     /* of these */
	struct sim_batch *batch;     /* while a commit fills it */
};

struct live_view {
	struct engine_view base;
	struct engine_layer *state, *rot; /* the source has the references */
};

const struct sim_engine_watch *sim_engine_watch;

static struct sim_engine *engine_of(struct engine *e)
{
	return container_of(e, struct sim_engine, base);
}

static struct live_group *live_of(struct engine_group *g)
{
	return container_of(g, struct live_group, base);
}

/* ---- space ---- */

static uint64_t staged_unflushed(struct sim_engine *se)
{
	struct engine_group *g;
	uint64_t sum = 0;

	SLIST_FOREACH(g, &se->base.groups, link)
		sum += live_of(g)->staged_bytes - live_of(g)->staged_flushed;
	return sum;
}

/* What a flush of the batches up to @number writes. */
static uint64_t flush_bytes(struct sim_engine *se, uint64_t number)
{
	uint64_t sum = staged_unflushed(se);
	const struct sim_batch *b;

	TAILQ_FOREACH(b, &se->disk->batches, link)
		if (b->number <= number)
			sum += b->bytes;
	return sum;
}

/* Does the work of the engine's own threads. */
static void tend(struct sim_engine *se)
{
	struct sim_disk *d = se->disk;
	uint64_t missing = sim_disk__reserve_size(d) - d->reserve;
	bool is_short = !sim_disk__fits(d, missing + atomic_load(&se->base.promised) + d->batch_bytes +
						   staged_unflushed(se) + d->segment);

	sim_disk__collect(d, is_short);
	atomic_store(&se->base.reserve_missing, missing);
	atomic_store(&se->base.wants_room,
		     d->size > 0 && se->deleted >= d->segment / (is_short ? 16 : 2));
}

static void sim_space(struct engine *e, struct engine_space *out)
{
	struct sim_engine *se = engine_of(e);
	const struct sim_disk *d = se->disk;

	if (d->size == 0)
		return;
	tend(se);
	*out = (struct engine_space){
		.disk = crc32c(0, d->name, strlen(d->name)),
		.total = d->size,
		.free = sim_disk_free_bytes(d),
		.reserve = sim_disk__reserve_size(d),
		.reserve_missing = atomic_load(&e->reserve_missing),
		.unflushed = d->batch_bytes + staged_unflushed(se),
		.garbage = d->garbage,
		.freeing = d->collected_ns != 0 || atomic_load(&e->wants_room),
		.starved = se->starved,
	};
}

static bool sim_lend(struct engine *e, uint64_t bytes)
{
	struct sim_disk *d = engine_of(e)->disk;

	sim_disk__spend(d, bytes, 0);
	tend(engine_of(e));
	return bytes <= sim_disk_free_bytes(d);
}

/* The last segment and a half of the reserve are for a start, and for engine_lend(). */
static int await_space(struct sim_engine *se, uint64_t number)
{
	struct sim_disk *d = se->disk;
	int err = 0;

	while (!err && !sim_disk__fits(d, flush_bytes(se, number))) {
		uint64_t bytes = flush_bytes(se, number) + d->segment / 4; /* it shrinks in steps */

		if (sim_disk__spend(d, bytes, d->segment + d->segment / 2)) {
			tend(se);
			sim_disk__wait(d, 1);
		} else if (atomic_load(&se->base.stops_waiting)) {
			err = ERR_NOSPACE;
		} else {
			if (!se->starved)
				sim_fault_note(SIM_FAULT_FLUSH_STARVED);
			se->starved = true;
			sim_sleep(STARVED_NS);
			tend(se);
		}
	}
	se->starved = false;
	return err;
}

/* The memory for commits is full, because a flush waits. */
static void await_memory(struct sim_engine *se)
{
	while (se->starved && se->disk->batch_bytes > sim_disk__reserve_size(se->disk) / 2 &&
	       !atomic_load(&se->base.stops_waiting))
		sim_sleep(STARVED_NS);
}

static void discard_staged(struct sim_disk *d, struct live_group *g)
{
	d->staged -= g->staged_flushed;
	sim_disk__discard(d, g->staged_flushed);
	g->staged_bytes = g->staged_flushed = 0;
}

/* ---- groups ---- */

static struct live_group *live_new(struct sim_engine *e, struct sim_group *stored)
{
	struct live_group *g = mem_must_alloc(sizeof(*g));

	engine__group_init(&e->base, &g->base, stored->id);
	g->stored = stored;
	g->state = engine_layer_ref(stored->state);
	if (stored->rot != NULL && stored->rot->count > 0)
		g->rot = engine_layer_ref(stored->rot);
	atomic_store(&g->base.applied, stored->slot);
	atomic_store(&g->base.durable, stored->slot);
	g->patch = stored->patch.records;
	if (g->patch != NULL)
		engine__patch_load(&g->base, buf_slice(&stored->patch.decision));
	return g;
}

static struct engine_group *sim_group_new(struct engine *e, uint32_t id)
{
	struct sim_engine *se = engine_of(e);

	return &live_new(se, sim_engine__group(se->disk, id))->base;
}

static void live_release(struct live_group *g)
{
	engine_layer_unref(g->state);
	engine_layer_unref(g->rot);
	engine_layer_unref(g->staged);
	engine__group_release(&g->base);
}

static void sim_close(struct engine *e)
{
	struct sim_engine *se = engine_of(e);
	struct engine_group *g, *next;

	CHECK(se->disk->engine == se);
	se->disk->engine = NULL;
	SLIST_FOREACH_SAFE(g, &e->groups, link, next) {
		discard_staged(se->disk, live_of(g));
		live_release(live_of(g));
		mem_free(live_of(g));
	}
	pthread_mutex_destroy(&se->flush_lock);
	engine__release(e);
	mem_free(se);
}

/* No code of the process runs any more. Its large structures go; the handle stays as it was. */
void sim_engine__abandon(struct sim_disk *d)
{
	struct sim_engine *se = d->engine;
	struct engine_group *g;

	d->engine = NULL;
	if (se == NULL)
		return;
	SLIST_FOREACH(g, &se->base.groups, link) {
		struct live_group *lg = live_of(g);

		discard_staged(d, lg);
		engine_layer_unref(lg->state);
		engine_layer_unref(lg->rot);
		engine_layer_unref(lg->staged);
		lg->state = lg->rot = lg->staged = NULL;
	}
}

/* ---- commits ---- */

static void stall(struct sim_engine *se)
{
	const struct sim_disk_faults *f = &se->disk->faults;

	if (f->engine_stall_ppm == 0 || sim_thread_self() == NULL || sim_thread_is_main() ||
	    !sim_chance(f->engine_stall_ppm))
		return;
	sim_fault_note(SIM_FAULT_ENGINE_STALL);
	sim_sleep(f->engine_stall_ns);
}

static uint32_t batch_crc(struct engine_layer *batch)
{
	const struct engine_node *n;
	uint32_t crc = 0;

	for (n = engine_layer_seek(batch, (struct engine_pos){0}); n; n = engine_layer_next(n)) {
		uint8_t header[CHUNK_RECORD_HEADER];

		engine__record_header(header, engine_node_pos(n), n->value_len);
		header[1] = n->deleted;
		crc = crc32c(crc, header, sizeof(header));
		crc = crc32c(crc, n->data, (size_t)n->key_len + n->value_len);
	}
	return crc;
}

static void take_node(void *ctx, struct engine_node *node)
{
	struct live_group *g = ctx;

	g->batch->bytes += engine_node_bytes(node);
	g->batch->nodes[g->batch->count++] = engine_node_new(
		engine_node_pos(node), engine_node_value(node), node->deleted);
	if (g->rot != NULL)
		engine_node_free(engine_layer_remove(g->rot, node));
	if (!node->deleted) {
		engine_node_free(engine_layer_add(g->state, node));
		return;
	}
	engine_node_free(engine_layer_remove(g->state, node));
	engine_node_free(node);
}

/* As RocksDB's hook does, before the batches up to @number go into tables. */
static void sync_cells(struct sim_disk *d, uint64_t number)
{
	engine__cells_sync(&d->engine->base);
	if (number > d->last_flushable)
		d->last_flushable = number;
}

/* RocksDB's own flush, when its memory is used up. The process learns of it at its next one. */
static void flush_by_itself(struct sim_disk *d)
{
	uint64_t number = d->batch_number;

	if (d->faults.auto_flush_ppm == 0 || !sim_chance(d->faults.auto_flush_ppm))
		return;
	sync_cells(d, number);
	if (sim_disk__fits(d, d->batch_bytes))
		sim_engine__fold(d, number);
}

/* The batch stores the decision of a patch, or removes it. */
static void set_patch(struct live_group *g)
{
	CHECK(g->staged_flushed == (g->staged != NULL ? g->staged->bytes : 0));
	g->batch->sets_patch = true;
	g->batch->patch.records = g->patch = g->staged;
	g->staged = NULL;
	g->staged_bytes = g->staged_flushed = 0;
	if (g->patch != NULL)
		CHECK(buf_set(&g->batch->patch.decision, buf_slice(&g->base.patch.decision)) == 0);
}

static void sim_commit(struct engine_group *base, uint64_t applied)
{
	struct sim_engine *se = engine_of(base->engine);
	struct live_group *g = live_of(base);
	uint32_t crc = batch_crc(base->batch);
	uint64_t before;

	stall(se);
	await_memory(se);
	g->batch = mem_must_alloc(sizeof(*g->batch) +
				  base->batch->count * sizeof(g->batch->nodes[0]));
	g->batch->group = g->stored;
	g->batch->slot = applied;
	if ((base->patch.decision.len > 0) != (g->patch != NULL))
		set_patch(g);
	sim_layer_own(&g->state);
	if (g->rot != NULL)
		sim_layer_own(&g->rot);
	before = g->state->bytes;
	engine_layer_drain(base->batch, take_node, g);
	if (g->state->bytes < before)
		se->deleted += before - g->state->bytes;
	sim_engine__add(se->disk, g->batch);
	g->batch = NULL;
	se->dirty = true;
	atomic_store(&base->applied, applied);
	sim_hash(&crc, sizeof(crc));
	if (sim_engine_watch != NULL && sim_engine_watch->committed != NULL)
		sim_engine_watch->committed(se->disk, base->id, applied, crc);
	flush_by_itself(se->disk);
	tend(se);
}

static int flush_locked(struct sim_engine *se)
{
	struct sim_disk *d = se->disk;
	uint64_t bytes = atomic_load(&se->base.unflushed_bytes), number = d->batch_number;
	uint64_t deleted = se->deleted;
	struct engine_group *g;
	int err;

	if (!se->dirty)
		return 0;
	se->dirty = false;
	sync_cells(d, number);
	sim_disk__wait(d, 10);
	err = sim_disk__fails(d, "a flush") ? ERR_IO : await_space(se, number);
	if (err) {
		se->dirty = true;
		return err;
	}
	sim_engine__fold(d, number);
	d->staged += staged_unflushed(se);
	for (g = engine__group_first(&se->base); g; g = engine__group_next(g)) {
		live_of(g)->staged_flushed = live_of(g)->staged_bytes;
		engine__durable_raise(g, live_of(g)->stored->slot);
	}
	se->deleted -= deleted;
	atomic_fetch_sub(&se->base.unflushed_bytes, bytes);
	return 0;
}

static int sim_flush(struct engine *e)
{
	struct sim_engine *se = engine_of(e);
	int err;

	pthread_mutex_lock(&se->flush_lock);
	err = flush_locked(se);
	sim_disk__regrow(se->disk);
	tend(se);
	pthread_mutex_unlock(&se->flush_lock);
	return err;
}

/* ---- reads ---- */

bool sim_engine__ignores_rot;

bool sim_engine__has(struct engine_group *g, const struct engine_node *flushed)
{
	const struct engine_node *n =
		engine_layer_find(live_of(g)->state, engine_node_pos(flushed));

	return n && slice_eq(engine_node_value(n), engine_node_value(flushed));
}

/* The mark of a bad blob has a value; that of a bad block of a table has none. */
static bool is_rotten(struct engine_layer *rot, struct engine_pos pos, bool sizes)
{
	const struct engine_node *n = rot ? engine_layer_find(rot, pos) : NULL;

	return n && !(sizes && n->value_len > 0) && !sim_engine__ignores_rot;
}

static void mark_blob(struct engine_layer **rot, struct engine_pos pos)
{
	if (*rot == NULL)
		*rot = engine_layer_new();
	sim_layer_own(rot);
	engine_node_free(engine_layer_add(*rot, engine_node_new(pos, slice_str("blob"), false)));
}

bool sim_engine__rot_blob(struct engine_group *g, const struct engine_node *flushed)
{
	if (is_rotten(live_of(g)->stored->rot, engine_node_pos(flushed), false))
		return false;
	mark_blob(&live_of(g)->rot, engine_node_pos(flushed));
	mark_blob(&live_of(g)->stored->rot, engine_node_pos(flushed));
	return true;
}

static int get(struct engine_group *base, struct engine_pos pos, bool sizes, struct buf *out)
{
	const struct live_group *g = live_of(base);
	const struct engine_node *n;

	if (is_rotten(g->rot, pos, sizes))
		return ERR_CORRUPT;
	n = engine_layer_find(g->state, pos);
	return n != NULL ? buf_set(out, engine_node_value(n)) : ERR_NOT_FOUND;
}

static int sim_get(struct engine_group *g, struct engine_pos pos, struct buf *out)
{
	return get(g, pos, false, out);
}

static int sim_size_get(struct engine_group *g, struct engine_pos pos, struct buf *out)
{
	return get(g, pos, true, out);
}

/* A layer's records up to the first that cannot be read. */
struct rot_source {
	struct engine_source base;
	struct engine_source *inner;
	struct engine_layer *rot; /* a reference */
	bool sizes;
};

static void rot_show(struct rot_source *s)
{
	s->base.valid = s->inner->valid;
	if (!s->base.valid)
		return;
	if (is_rotten(s->rot, s->inner->pos, s->sizes)) {
		s->base.valid = false;
		s->base.err = ERR_CORRUPT;
		return;
	}
	s->base.pos = s->inner->pos;
	s->base.value = s->inner->value;
	s->base.deleted = s->inner->deleted;
}

static void rot_next(struct engine_source *base)
{
	struct rot_source *s = container_of(base, struct rot_source, base);

	s->inner->ops->next(s->inner);
	rot_show(s);
}

static void rot_seek(struct engine_source *base, struct engine_pos from)
{
	struct rot_source *s = container_of(base, struct rot_source, base);

	s->inner->ops->seek(s->inner, from);
	s->base.err = 0;
	rot_show(s);
}

static void rot_free(struct engine_source *base)
{
	struct rot_source *s = container_of(base, struct rot_source, base);

	s->inner->ops->free(s->inner);
	engine_layer_unref(s->rot);
	mem_free(s);
}

static struct engine_source *source_new(struct live_group *g, struct engine_pos from,
					struct engine_pos to)
{
	static const struct engine_source_ops ops = {rot_next, rot_free, rot_seek};
	struct engine_source *inner = engine__layer_source(g->state, from, to);
	struct rot_source *s;

	if (g->rot == NULL)
		return inner;
	s = mem_must_alloc(sizeof(*s));
	s->base.ops = &ops;
	s->inner = inner;
	s->rot = engine_layer_ref(g->rot);
	rot_show(s);
	return &s->base;
}

static unsigned sim_sources(struct engine_group *g, struct engine_pos from, struct engine_pos to,
			    struct engine_source **out)
{
	out[0] = source_new(live_of(g), from, to);
	return 1;
}

static int sim_view_get(struct engine_view *base, struct engine_pos pos, struct buf *out)
{
	const struct live_view *v = container_of(base, struct live_view, base);
	struct live_group then = {.state = v->state, .rot = v->rot};

	return sim_get(&then.base, pos, out);
}

static struct engine_source *spare_blobs(struct engine_source *s)
{
	if (s->ops->next == rot_next) {
		container_of(s, struct rot_source, base)->sizes = true;
		s->err = 0;
		rot_show(container_of(s, struct rot_source, base));
	}
	return s;
}

static struct engine_source *sim_size_source(struct engine_group *g, struct engine_pos from,
					     struct engine_pos to)
{
	return spare_blobs(source_new(live_of(g), from, to));
}

static void sim_view_sizes(struct engine_view *v)
{
	(void)spare_blobs(v->source);
}

static int sim_view_new(struct engine_group *g, struct engine_view **out)
{
	struct live_view *view = mem_must_alloc(sizeof(*view));
	struct engine_view *v = &view->base;

	view->state = live_of(g)->state;
	view->rot = live_of(g)->rot;
	v->applied = engine_applied(g);
	v->source = source_new(live_of(g), (struct engine_pos){0},
			       (struct engine_pos){.table = TABLE_COUNT});
	*out = v;
	return 0;
}

static void sim_view_free(struct engine_view *v)
{
	v->source->ops->free(v->source);
	mem_free(v);
}

/* ---- installing ---- */

static int sim_install_begin(struct engine_group *base)
{
	struct live_group *g = live_of(base);

	engine_layer_unref(g->staged);
	g->staged = engine_layer_new();
	discard_staged(engine_of(base->engine)->disk, g);
	return 0;
}

static void sim_install_put(struct engine_group *g, struct engine_pos pos, struct slice value)
{
	engine_node_free(engine_layer_add(live_of(g)->staged, engine_node_new(pos, value, false)));
}

static void sim_install_write(struct engine_group *base)
{
	struct live_group *g = live_of(base);

	atomic_fetch_add(&base->engine->unflushed_bytes, g->staged->bytes - g->staged_bytes);
	g->staged_bytes = g->staged->bytes;
	engine_of(base->engine)->dirty = true;
}

/* As with RocksDB everything is on disk before the swap, and the swap before this returns. */
static int sim_install_finish(struct engine_group *base, uint64_t applied)
{
	struct live_group *g = live_of(base);
	struct sim_disk *d = engine_of(base->engine)->disk;
	int err = sim_flush(base->engine);

	if (err)
		return err;
	sim_engine__fold(d, d->batch_number);
	sim_disk__discard(d, g->stored->state->bytes);
	d->staged -= g->staged_flushed;
	g->staged_bytes = g->staged_flushed = 0;
	sim_engine__replace(g->stored, g->staged, applied);
	engine_layer_unref(g->state);
	engine_layer_unref(g->rot);
	g->state = g->staged;
	g->staged = g->rot = g->patch = NULL;
	sim_engine__drop_patch(d, &g->stored->patch);
	atomic_store(&base->applied, applied);
	engine__durable_raise(base, applied);
	if (sim_engine_watch != NULL && sim_engine_watch->installed != NULL)
		sim_engine_watch->installed(d, base->id, applied);
	return 0;
}

static struct engine_source *sim_patch_source(struct engine_group *g, struct engine_pos from)
{
	return engine__layer_source(live_of(g)->patch, from,
				    (struct engine_pos){.table = TABLE_COUNT});
}

static void sim_patch_ended(struct engine_group *g)
{
	if (sim_engine_watch != NULL && sim_engine_watch->patched != NULL)
		sim_engine_watch->patched(engine_of(g->engine)->disk, g);
}

/* ---- figures, opening ---- */

static uint64_t sim_stored_bytes(struct engine_group *g, struct engine_pos from,
				 struct engine_pos to)
{
	(void)g;
	(void)from;
	(void)to;
	return 0; /* nothing to extrapolate from: counting is cheap */
}

static void sim_stats(struct engine *e, struct engine_stats *out)
{
	struct engine_group *g;

	for (g = engine__group_first(e); g; g = engine__group_next(g))
		out->memory_bytes += live_of(g)->state->bytes;
	out->disk_bytes = sim_engine__bytes(engine_of(e)->disk);
}

static const struct engine_ops sim_ops = {
	.close = sim_close,
	.group_new = sim_group_new,
	.get = sim_get,
	.sources = sim_sources,
	.size_get = sim_size_get,
	.size_source = sim_size_source,
	.view_sizes = sim_view_sizes,
	.commit = sim_commit,
	.flush = sim_flush,
	.view_new = sim_view_new,
	.view_get = sim_view_get,
	.view_free = sim_view_free,
	.install_begin = sim_install_begin,
	.install_put = sim_install_put,
	.install_write = sim_install_write,
	.install_finish = sim_install_finish,
	.patch_source = sim_patch_source,
	.patch_ended = sim_patch_ended,
	.stored_bytes = sim_stored_bytes,
	.stats = sim_stats,
	.space = sim_space,
	.lend = sim_lend,
};

/* The disk knows the size of its reserve: sim_disk_set_size(). */
uint64_t engine_rocks_reserve(uint64_t memory_bytes)
{
	(void)memory_bytes;
	return 0;
}

/* An engine writes a few files when it opens. */
static void pay_for_start(struct sim_engine *se)
{
	struct sim_disk *d = se->disk;
	uint64_t bytes = d->segment / 32;

	sim_disk__regrow(d);
	if (sim_lend(&se->base, bytes))
		sim_disk__discard(d, bytes);
}

int engine_rocks_open(const struct engine_config *cfg, struct engine **out, struct msg *m)
{
	struct sim_disk *d = sim_disk_find(cfg->dir);
	struct sim_engine *se;
	struct sim_group *g;

	if (d == NULL || !d->made)
		return msg_set(m, ERR_IO, "engine %s: it is not there", cfg->dir);
	if (d->engine != NULL)
		return msg_set(m, ERR_LOCKED, "engine %s: another process has it open", cfg->dir);
	if (!TAILQ_EMPTY(&d->batches)) /* of a process that stopped without a flush */
		sim_engine__settle(d);
	d->made_engine = true;
	se = mem_must_alloc(sizeof(*se));
	engine__init(&se->base, &sim_ops);
	CHECK(pthread_mutex_init(&se->flush_lock, NULL) == 0);
	se->disk = d;
	TAILQ_FOREACH(g, &d->groups, link)
		engine__group_add(&se->base, &live_new(se, g)->base);
	d->engine = se;
	pay_for_start(se);
	engine_use_cells(&se->base, cfg->cells);
	engine__patches_finish(&se->base);
	*out = &se->base;
	return 0;
}
