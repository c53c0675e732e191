/* Change lists: the keys of each group's latest batches, in memory. A listed batch never changes,
 * so a reader pins the chain and walks it without the lock. */
#include <stdlib.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/engine/engine_cells.h"
#include "kv/engine/engine_patch.h"

#define BUDGET_MIN   (4u << 20)
#define BUDGET_SHARE 10000u	  /* stored bytes for each byte of the lists */
#define TRIM_SHARE   16u	  /* one search for the longest list trims this part of it */
#define TRIM_MAX     (256u << 10) /* but no more bytes than these */
#define KEY_HEADER   3u
#define LENGTH_SIZE  4u

struct change_batch {
	struct change_batch *next;
	uint64_t slot; /* its last one */
	size_t len;
	uint8_t changes[]; /* each: a packed key, and the length of its value, u32 */
};

/* ---- packed keys ---- */

static struct engine_pos key_at(const uint8_t *p)
{
	return (struct engine_pos){p[0], slice_of(p + KEY_HEADER, le16_get(p + 1))};
}

static void key_header(uint8_t out[KEY_HEADER], struct engine_pos pos)
{
	out[0] = (uint8_t)pos.table;
	le16_put(out + 1, (uint16_t)pos.key.len);
}

void engine__key_pack(struct buf *keys, struct engine_pos pos)
{
	uint8_t header[KEY_HEADER];

	key_header(header, pos);
	buf_add(keys, header, sizeof(header));
	buf_add_slice(keys, pos.key);
}

bool engine__key_unpack(struct slice *keys, struct engine_pos *out)
{
	if (keys->len < KEY_HEADER || key_at(keys->p).key.len > keys->len - KEY_HEADER)
		return false;
	*out = key_at(keys->p);
	*keys = slice_of(out->key.p + out->key.len, keys->len - KEY_HEADER - out->key.len);
	return true;
}

/* ---- trimming; under the lock ---- */

static void free_trimmed(struct engine_changes *list)
{
	while (list->pins == 0 && list->trimmed != list->first) {
		struct change_batch *b = list->trimmed;

		list->trimmed = b->next;
		mem_free(b);
	}
	if (!list->trimmed)
		list->last = NULL;
}

static void trim_to(struct engine_group *g, uint64_t bytes)
{
	struct engine_changes *list = &g->changes;

	while (list->bytes > bytes) {
		struct change_batch *b = list->first;

		list->floor = b->slot;
		list->first = b->next;
		list->bytes -= sizeof(*b) + b->len;
		g->engine->changes_bytes -= sizeof(*b) + b->len;
	}
	free_trimmed(list);
}

static struct engine_group *longest_beside(struct engine_group *g)
{
	struct engine_group *other;

	SLIST_FOREACH(other, &g->engine->groups, link)
		if (other->changes.bytes > g->changes.bytes)
			g = other;
	return g;
}

static void keep_budget(struct engine_group *g)
{
	while (g->engine->changes_bytes > g->engine->changes_limit) {
		struct engine_group *longest = longest_beside(g);
		uint64_t bytes = longest->changes.bytes;

		trim_to(longest, bytes - u64_min(bytes / TRIM_SHARE + 1, TRIM_MAX));
	}
}

/* ---- writing ---- */

static bool is_listed(const struct engine_node *n)
{
	return n->table != TABLE_REPLY;
}

static struct change_batch *batch_new(const struct engine_layer *batch, uint64_t slot)
{
	struct change_batch *b;
	size_t len = 0;
	uint8_t *p;

	for (size_t i = 0; i < batch->count; i++)
		if (is_listed(batch->order[i]))
			len += KEY_HEADER + batch->order[i]->key_len + LENGTH_SIZE;
	b = mem_must_realloc(NULL, sizeof(*b) + len);
	*b = (struct change_batch){.slot = slot, .len = len};
	p = b->changes;
	for (size_t i = 0; i < batch->count; i++) {
		const struct engine_node *n = batch->order[i];
		struct cell_ref ref;
		bool in_cell = engine__ref_decode(engine_node_pos(n), engine_node_value(n), &ref);

		if (!is_listed(n))
			continue;
		key_header(p, engine_node_pos(n));
		memcpy(p + KEY_HEADER, n->key, n->key_len);
		p += KEY_HEADER + n->key_len;
		le32_put(p, in_cell ? ENGINE_HEAD_SIZE + CELL_SIZE : n->value_len);
		p += LENGTH_SIZE;
	}
	return b;
}

static void note_growth(struct engine_changes *list, uint64_t slot, uint64_t bytes)
{
	list->bytes += bytes;
	list->listed += bytes;
	if (list->listed - list->milestones[list->newest_milestone].listed <
	    list->bytes / (CHANGE_MILESTONES / 2))
		return;
	list->newest_milestone = (list->newest_milestone + 1) % CHANGE_MILESTONES;
	list->milestones[list->newest_milestone] = (struct change_milestone){slot, list->listed};
}

void engine__changes_add(struct engine_group *g, uint64_t slot)
{
	struct engine_changes *list = &g->changes;
	struct change_batch *b;

	if (slot == engine_applied(g))
		return;
	b = batch_new(g->batch, slot);
	pthread_mutex_lock(&g->engine->groups_lock);
	if (list->last)
		list->last->next = b;
	else
		list->trimmed = b;
	list->last = b;
	if (!list->first)
		list->first = b;
	note_growth(list, slot, sizeof(*b) + b->len);
	g->engine->changes_bytes += sizeof(*b) + b->len;
	keep_budget(g);
	pthread_mutex_unlock(&g->engine->groups_lock);
}

void engine_changes_reset(struct engine_group *g, uint64_t floor)
{
	pthread_mutex_lock(&g->engine->groups_lock);
	trim_to(g, 0);
	g->changes.floor = floor;
	g->changes.bar = 0;
	pthread_mutex_unlock(&g->engine->groups_lock);
}

void engine_changes_bar(struct engine_group *g, uint64_t floor)
{
	pthread_mutex_lock(&g->engine->groups_lock);
	g->changes.bar = floor;
	pthread_mutex_unlock(&g->engine->groups_lock);
}

void engine__changes_release(struct engine_changes *list)
{
	list->first = NULL;
	free_trimmed(list);
}

/* ---- figures ---- */

uint64_t engine_changes_budget(uint64_t stored_bytes)
{
	return u64_max(stored_bytes / BUDGET_SHARE, BUDGET_MIN);
}

void engine_changes_limit(struct engine *e, uint64_t bytes)
{
	pthread_mutex_lock(&e->groups_lock);
	e->changes_limit = bytes;
	pthread_mutex_unlock(&e->groups_lock);
}

static uint64_t read_locked(struct engine *e, const uint64_t *figure)
{
	uint64_t value;

	pthread_mutex_lock(&e->groups_lock);
	value = *figure;
	pthread_mutex_unlock(&e->groups_lock);
	return value;
}

uint64_t engine_changes_bytes(struct engine *e)
{
	return read_locked(e, &e->changes_bytes);
}

uint64_t engine_changes_floor(struct engine_group *g)
{
	return u64_max(read_locked(g->engine, &g->changes.floor),
		       read_locked(g->engine, &g->changes.bar));
}

static uint64_t bytes_above(const struct engine_changes *list, uint64_t slot)
{
	uint64_t bytes = list->bytes;

	for (unsigned i = 0; i < CHANGE_MILESTONES; i++)
		if (list->milestones[i].slot <= slot)
			bytes = u64_min(bytes, list->listed - list->milestones[i].listed);
	return bytes;
}

/* A list grows into the unused memory, and at the cost of longer lists until all are level. */
static uint64_t bytes_assured(struct engine_group *g)
{
	uint64_t shared = g->engine->changes_limit, sharers = 1;
	struct engine_group *other;

	SLIST_FOREACH(other, &g->engine->groups, link) {
		if (other->changes.bytes > g->changes.bytes)
			sharers++;
		else if (other != g)
			shared -= u64_min(shared, other->changes.bytes);
	}
	return shared / sharers;
}

double engine_changes_load(struct engine_group *g, uint64_t slot)
{
	double load = 2;

	pthread_mutex_lock(&g->engine->groups_lock);
	if (slot >= g->changes.floor && slot >= g->changes.bar)
		load = (double)bytes_above(&g->changes, slot) / (double)(bytes_assured(g) + 1);
	pthread_mutex_unlock(&g->engine->groups_lock);
	return load;
}

/* ---- reading ---- */

/* The changes of all batches that have a slot in (from, to], the oldest first. */
struct walk {
	struct engine_group *group;
	uint64_t from, to;
	const struct change_batch *batch, *last;
	size_t at;
};

/* False: the list does not reach back so far. Either way, walk_end must follow. */
static bool walk_begin(struct walk *w, struct engine_group *g, uint64_t from, uint64_t to)
{
	bool complete;

	pthread_mutex_lock(&g->engine->groups_lock);
	complete = g->changes.floor <= from;
	*w = (struct walk){g, from, to, g->changes.first, g->changes.last, 0};
	g->changes.pins++;
	pthread_mutex_unlock(&g->engine->groups_lock);
	return complete;
}

static const uint8_t *walk_next(struct walk *w)
{
	const uint8_t *change;

	while (w->batch && (w->batch->slot <= w->from || w->at == w->batch->len)) {
		w->batch = w->batch == w->last || w->batch->slot >= w->to ? NULL : w->batch->next;
		w->at = 0;
	}
	if (!w->batch)
		return NULL;
	change = w->batch->changes + w->at;
	w->at += KEY_HEADER + key_at(change).key.len + LENGTH_SIZE;
	return change;
}

static void walk_end(struct walk *w)
{
	struct engine_group *g = w->group;

	pthread_mutex_lock(&g->engine->groups_lock);
	g->changes.pins--;
	free_trimmed(&g->changes);
	pthread_mutex_unlock(&g->engine->groups_lock);
}

bool engine_unchanged(struct engine_group *g, enum engine_table t, struct slice key, uint64_t from,
		      uint64_t to)
{
	const uint8_t *change;
	struct walk w;
	bool unchanged;

	if (from >= to || t == TABLE_REPLY || to > engine_applied(g))
		return from == to;
	unchanged = walk_begin(&w, g, from, to);
	while (unchanged && (change = walk_next(&w)) != NULL)
		unchanged = engine_pos_cmp(key_at(change), (struct engine_pos){t, key}) != 0;
	walk_end(&w);
	return unchanged;
}

struct dated_change {
	const uint8_t *change;
	uint64_t slot;
};

static int by_key_then_newest(const void *left, const void *right)
{
	const struct dated_change *a = left, *b = right;
	int order = engine_pos_cmp(key_at(a->change), key_at(b->change));

	return order ? order : (a->slot < b->slot) - (a->slot > b->slot);
}

static void pack_sorted(struct dated_change *all, size_t count, struct buf *keys, uint64_t *bytes)
{
	qsort(all, count, sizeof(*all), by_key_then_newest);
	for (size_t i = 0; i < count; i++) {
		struct engine_pos pos = key_at(all[i].change);

		if (i > 0 && engine_pos_cmp(key_at(all[i - 1].change), pos) == 0)
			continue;
		engine__key_pack(keys, pos);
		*bytes += CHUNK_RECORD_HEADER + pos.key.len +
			  le32_get(all[i].change + KEY_HEADER + pos.key.len);
	}
}

int engine__changes_collect(struct engine_group *g, uint64_t from, uint64_t to, struct buf *keys,
			    uint64_t *bytes)
{
	struct buf all = BUF_INIT;
	struct dated_change c;
	struct walk w;
	bool barred = from < read_locked(g->engine, &g->changes.bar);
	int err = walk_begin(&w, g, from, to) && !barred ? 0 : ERR_NOT_FOUND;

	while (!err && (c.change = walk_next(&w)) != NULL) {
		c.slot = w.batch->slot;
		buf_add(&all, &c, sizeof(c));
		err = buf_ok(&all) ? 0 : ERR_NOMEM;
	}
	if (!err && all.len > 0)
		pack_sorted((void *)all.data, all.len / sizeof(c), keys, bytes);
	walk_end(&w);
	buf_release(&all);
	return err || buf_ok(keys) ? err : ERR_NOMEM;
}
