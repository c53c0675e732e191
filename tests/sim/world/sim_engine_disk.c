/* The engine's part of a disk: per group what is flushed; and the batches that are committed and not
 * flushed, in the order of commits over all groups. RocksDB flushes all column families at once, so
 * what a crash leaves is the flushed state and some first of these batches, never a later one
 * without an earlier. */
#include <inttypes.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/mem.h"
#include "kv/engine/engine_cells.h"
#include "kv/engine/engine_internal.h"
#include "tests/sim/world/sim_disk_internal.h"

/* ---- layers ---- */

static struct engine_layer *layer_copy(struct engine_layer *from)
{
	struct engine_layer *l = engine_layer_new();
	const struct engine_node *n;

	for (n = engine_layer_seek(from, (struct engine_pos){0}); n; n = engine_layer_next(n))
		engine_layer_add(l, engine_node_new(engine_node_pos(n), engine_node_value(n),
						    n->deleted));
	return l;
}

void sim_layer_own(struct engine_layer **l)
{
	struct engine_layer *copy;

	if (atomic_load(&(*l)->refs) == 1)
		return;
	copy = layer_copy(*l);
	engine_layer_unref(*l);
	*l = copy;
}

/* ---- groups ---- */

struct sim_group *sim_engine__group(struct sim_disk *d, uint32_t id)
{
	struct sim_group *g, *at;

	TAILQ_FOREACH(at, &d->groups, link)
		if (at->id >= id)
			break;
	if (at != NULL && at->id == id)
		return at;
	g = mem_must_alloc(sizeof(*g));
	g->id = id;
	g->state = engine_layer_new();
	if (at != NULL)
		TAILQ_INSERT_BEFORE(at, g, link);
	else
		TAILQ_INSERT_TAIL(&d->groups, g, link);
	return g;
}

void sim_engine__drop_patch(struct sim_disk *d, struct sim_patch *p)
{
	if (p->records == NULL)
		return;
	d->staged -= p->records->bytes;
	sim_disk__discard(d, p->records->bytes);
	engine_layer_unref(p->records);
	p->records = NULL;
	buf_release(&p->decision);
}

static void group_free(struct sim_disk *d, struct sim_group *g)
{
	sim_engine__drop_patch(d, &g->patch);
	TAILQ_REMOVE(&d->groups, g, link);
	engine_layer_unref(g->state);
	engine_layer_unref(g->rot);
	mem_free(g);
}

/* ---- batches ---- */

static void batch_drop(struct sim_disk *d, struct sim_batch *b)
{
	TAILQ_REMOVE(&d->batches, b, link);
	d->batch_bytes -= b->bytes;
	sim_engine__drop_patch(d, &b->patch);
	for (size_t i = 0; i < b->count; i++)
		engine_node_free(b->nodes[i]);
	mem_free(b);
}

void sim_engine__add(struct sim_disk *d, struct sim_batch *b)
{
	b->number = ++d->batch_number;
	d->batch_bytes += b->bytes;
	TAILQ_INSERT_TAIL(&d->batches, b, link);
}

static void fold_node(struct sim_group *g, struct engine_node *n)
{
	if (g->rot != NULL) {
		sim_layer_own(&g->rot);
		engine_node_free(engine_layer_remove(g->rot, n));
	}
	if (!n->deleted) {
		engine_node_free(engine_layer_add(g->state, n));
		return;
	}
	engine_node_free(engine_layer_remove(g->state, n));
	engine_node_free(n);
}

static void fold_batch(struct sim_disk *d, struct sim_batch *b)
{
	struct sim_group *g = b->group;
	uint64_t written = g->state->bytes + b->bytes;

	CHECK(b->slot >= g->slot);
	sim_layer_own(&g->state);
	for (size_t i = 0; i < b->count; i++)
		fold_node(g, b->nodes[i]);
	sim_disk__discard(d, written - g->state->bytes);
	g->slot = b->slot;
	if (b->sets_patch) {
		sim_engine__drop_patch(d, &g->patch);
		g->patch = b->patch;
		b->patch = (struct sim_patch){0};
	}
	b->count = 0;
	batch_drop(d, b);
}

void sim_engine__fold(struct sim_disk *d, uint64_t number)
{
	struct sim_batch *b;

	while ((b = TAILQ_FIRST(&d->batches)) != NULL && b->number <= number)
		fold_batch(d, b);
}

void sim_engine__replace(struct sim_group *g, struct engine_layer *state, uint64_t slot)
{
	CHECK(slot >= g->slot);
	engine_layer_unref(g->state);
	engine_layer_unref(g->rot);
	g->state = engine_layer_ref(state);
	g->rot = NULL;
	g->slot = slot;
}

/* ---- crashes ---- */

/* How many of @count survive: none, as a rule, for RocksDB flushes by itself only when its memory is
 * used up. */
static uint64_t survivors(uint64_t count)
{
	return sim_below(2) == 0 ? 0 : sim_below(count + 1);
}

static bool may_survive(struct sim_disk *d, const struct sim_batch *b)
{
	return sim_disk__fits(d, b->bytes) && (!d->has_late_cells || b->number <= d->last_flushable);
}

void sim_engine__settle(struct sim_disk *d)
{
	struct sim_batch *b;
	struct sim_group *g;
	uint64_t count = 0, keep, lost;

	CHECK(d->engine == NULL);
	TAILQ_FOREACH(b, &d->batches, link)
		count++;
	keep = count > 0 ? survivors(count) : 0;
	lost = count - keep;
	for (; keep > 0 && may_survive(d, TAILQ_FIRST(&d->batches)); keep--)
		fold_batch(d, TAILQ_FIRST(&d->batches));
	lost += keep;
	while ((b = TAILQ_FIRST(&d->batches)) != NULL) {
		batch_drop(d, b);
		sim_fault_note(SIM_FAULT_UNFLUSHED_LOST);
	}
	if (lost > 0)
		sim_trace("disk %s: engine lost %" PRIu64 " of %" PRIu64 " batches",
			  sim_disk_name(d), lost, count);
	if (sim_engine_watch == NULL || sim_engine_watch->reverted == NULL)
		return;
	TAILQ_FOREACH(g, &d->groups, link)
		sim_engine_watch->reverted(d, g->id, g->slot);
}

void sim_engine__clear(struct sim_disk *d)
{
	CHECK(d->engine == NULL);
	while (!TAILQ_EMPTY(&d->batches))
		batch_drop(d, TAILQ_FIRST(&d->batches));
	while (!TAILQ_EMPTY(&d->groups))
		group_free(d, TAILQ_FIRST(&d->groups));
	d->staged = d->garbage = d->collected_ns = 0;
}

/* ---- copies, figures ---- */

void sim_engine__copy(struct sim_disk *to, const struct sim_disk *from)
{
	const struct sim_group *g;

	TAILQ_FOREACH(g, &from->groups, link) {
		struct sim_group *copy = sim_engine__group(to, g->id);

		engine_layer_unref(copy->state);
		copy->state = engine_layer_ref(g->state);
		copy->rot = g->rot != NULL ? engine_layer_ref(g->rot) : NULL;
		copy->slot = g->slot;
		if (g->patch.records == NULL)
			continue;
		copy->patch.records = engine_layer_ref(g->patch.records);
		CHECK(buf_set(&copy->patch.decision, buf_slice(&g->patch.decision)) == 0);
		to->staged += g->patch.records->bytes;
	}
}

uint64_t sim_engine__bytes(const struct sim_disk *d)
{
	const struct sim_group *g;
	uint64_t sum = 0;

	TAILQ_FOREACH(g, &d->groups, link)
		sum += g->state->bytes;
	return sum;
}

/* A process that stopped without a flush leaves batches behind too. */
static void settle_leftovers(struct sim_disk *d)
{
	CHECK(d->engine == NULL);
	if (!TAILQ_EMPTY(&d->batches))
		sim_engine__settle(d);
}

static const struct sim_group *find_group(const struct sim_disk *d, uint32_t group)
{
	const struct sim_group *g;

	TAILQ_FOREACH(g, &d->groups, link)
		if (g->id == group)
			break;
	return g;
}

uint64_t sim_disk_engine_slot(const struct sim_disk *d, uint32_t group)
{
	const struct sim_group *g = find_group(d, group);

	if (g && g->patch.records) /* any open reaches the slot of the decision */
		return le64_get(g->patch.decision.data);
	return g ? g->slot : 0;
}

uint64_t sim_disk_applied_slot(const struct sim_disk *d, uint32_t group)
{
	for (const struct sim_batch *b = TAILQ_LAST(&d->batches, sim_batches); b;
	     b = TAILQ_PREV(b, sim_batches, link))
		if (b->group->id == group)
			return b->slot;
	return sim_disk_engine_slot(d, group);
}

uint64_t sim_disk_group_bytes(const struct sim_disk *d, uint32_t group)
{
	const struct sim_group *g = find_group(d, group);
	const struct engine_node *n;
	struct cell_ref ref;
	uint64_t bytes;

	if (!g)
		return 0;
	bytes = g->state->bytes;
	n = engine_layer_seek(g->state, (struct engine_pos){.table = TABLE_BLOCK});
	for (; n && n->table <= TABLE_QUEUE; n = engine_layer_next(n)) {
		if (engine__ref_decode(engine_node_pos(n), engine_node_value(n), &ref))
			bytes += CELL_SIZE;
		else if (n->table != TABLE_BLOCK)
			bytes += n->value_len;
	}
	return bytes;
}

bool sim_disk_engine_has(const struct sim_disk *d, uint32_t group, const char *key)
{
	const struct sim_group *g = find_group(d, group);
	struct engine_pos pos = {.table = TABLE_STATE, .key = slice_str(key)};

	return g && engine_layer_find(g->state, pos);
}

bool sim_disk_engine_state(struct sim_disk *d, uint32_t group, uint64_t *slot, uint32_t *crc)
{
	struct engine_digest digest = {0};
	const struct engine_node *n;
	const struct sim_group *g;

	settle_leftovers(d);
	g = find_group(d, group);
	if (g == NULL || (g->slot == 0 && g->state->count == 0) || g->patch.records != NULL ||
	    (g->rot != NULL && g->rot->count > 0))
		return false;
	for (n = engine_layer_seek(g->state, (struct engine_pos){0}); n; n = engine_layer_next(n))
		engine__digest_add(&digest, engine_node_pos(n), engine_node_value(n));
	*slot = g->slot;
	*crc = digest.crc;
	return true;
}

/* ---- damage ---- */

bool sim_disk_rot_engine(struct sim_disk *d)
{
	const struct engine_node *n;
	struct sim_group *g;
	uint64_t count = 0, at;

	settle_leftovers(d);
	TAILQ_FOREACH(g, &d->groups, link)
		count += g->state->count;
	if (count == 0)
		return false;
	at = sim_below(count);
	TAILQ_FOREACH(g, &d->groups, link) {
		if (at < g->state->count)
			break;
		at -= g->state->count;
	}
	CHECK(g != NULL);
	n = engine_layer_seek(g->state, (struct engine_pos){0});
	while (at-- > 0)
		n = engine_layer_next(n);
	if (g->rot == NULL)
		g->rot = engine_layer_new();
	sim_layer_own(&g->rot);
	engine_node_free(engine_layer_add(
		g->rot, engine_node_new(engine_node_pos(n), (struct slice){0}, false)));
	sim_fault_note(SIM_FAULT_ENGINE_ROT);
	sim_trace("disk %s: group %" PRIu32 ": a record of table %u cannot be read",
		  sim_disk_name(d), g->id, n->table);
	return true;
}

void sim_disk_lose_engine(struct sim_disk *d)
{
	sim_engine__clear(d);
	sim_fault_note(SIM_FAULT_ENGINE_LOST);
	sim_trace("disk %s: the engine is lost", sim_disk_name(d));
}
