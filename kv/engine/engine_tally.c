/* The tally's hashes, its record, and its upkeep by commits. */
#include <inttypes.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/metric.h"
#include "base/random.h"
#include "kv/engine/engine_cells.h"

#define KEY	     "\377tally"
#define VERSION_SIZE 8u /* a value of TABLE_DATA begins with its version */
#define MEMOS	     2048u

/* What the committed state has at a key that a batch has lately read or written. Most writes follow
 * such a read or write, so their commit needs no lookup. */
struct tally_memo {
	uint64_t key;	 /* its hash; 0: the memo is empty */
	uint64_t record; /* its hash; 0: absent */
};

static struct engine_pos tally_pos(void)
{
	return (struct engine_pos){TABLE_STATE, slice_str(KEY)};
}

bool engine__is_own(struct engine_pos pos)
{
	return engine__is_bitmap(pos) || engine_pos_cmp(pos, tally_pos()) == 0;
}

/* ---- hashes: they are part of the stored format, and never 0 ---- */

static uint64_t mix(uint64_t hash, uint64_t word)
{
	hash ^= word;
	return splitmix64(&hash);
}

static uint64_t hash_bytes(uint64_t seed, struct slice s)
{
	uint64_t hash = mix(seed, (uint64_t)s.len << 32), rest = 0;
	size_t at = 0;

	for (; at + 8 <= s.len; at += 8)
		hash = mix(hash, le64_get(s.p + at));
	for (; at < s.len; at++)
		rest = rest << 8 | s.p[at];
	hash = mix(hash, rest);
	return hash ? hash : 1;
}

static struct tally_memo hashes_of(struct engine_pos pos, struct slice value, bool absent)
{
	struct tally_memo m = {.key = hash_bytes(pos.table, pos.key)};

	if (value.len > VERSION_SIZE)
		value.len = VERSION_SIZE;
	if (!absent)
		m.record = pos.table == TABLE_DATA ? hash_bytes(m.key, value) : m.key;
	return m;
}

/* ---- tallies ---- */

static void replace(struct engine_table_tally *t, uint64_t old, uint64_t record)
{
	t->records += record != 0;
	t->records -= old != 0;
	t->sum += record - old;
}

void engine__tally_add(struct engine_tally *t, struct engine_pos pos, struct slice value)
{
	if (!engine__is_own(pos))
		replace(&t->tables[pos.table], 0, hashes_of(pos, value, false).record);
}

bool engine_tally_equal(const struct engine_tally *a, const struct engine_tally *b)
{
	return memcmp(a->tables, b->tables, sizeof(a->tables)) == 0;
}

void engine__tally_encode(uint8_t out[TALLY_SIZE], const struct engine_tally *t)
{
	out[0] = (uint8_t)t->state;
	for (size_t i = 0; i < TABLE_COUNT; i++) {
		le64_put(out + 1 + 16 * i, t->tables[i].records);
		le64_put(out + 9 + 16 * i, t->tables[i].sum);
	}
}

int engine__tally_decode(struct slice in, struct engine_tally *out)
{
	if (in.len != TALLY_SIZE || in.p[0] > TALLY_TRUSTED)
		return ERR_CORRUPT;
	out->state = in.p[0];
	for (size_t i = 0; i < TABLE_COUNT; i++) {
		out->tables[i].records = le64_get(in.p + 1 + 16 * i);
		out->tables[i].sum = le64_get(in.p + 9 + 16 * i);
	}
	return 0;
}

uint64_t engine_tally_digest(const struct engine_tally *t)
{
	uint8_t bytes[TALLY_SIZE];

	engine__tally_encode(bytes, t);
	return t->state > TALLY_LOST ? hash_bytes(0, slice_of(bytes + 1, TALLY_SIZE - 1)) : 0;
}

int engine__tally_verify(struct engine_group *g, const struct engine_tally *kept,
			 const struct engine_tally *scanned)
{
	if (kept->state == TALLY_LOST)
		return ERR_CORRUPT;
	for (unsigned i = 0; kept->state != TALLY_NONE && i < TABLE_COUNT; i++) {
		if (memcmp(&kept->tables[i], &scanned->tables[i], sizeof(kept->tables[i])) == 0)
			continue;
		log_error("group=%u: the %" PRIu64 " records of table %u differ from the %" PRIu64
			  " in its tally",
			  g->id, scanned->tables[i].records, i, kept->tables[i].records);
		metric_note_damage(DAMAGE_ENGINE);
		return ERR_CORRUPT;
	}
	return 0;
}

/* ---- the record ---- */

static void forget_memos(struct engine_tallying *x)
{
	mem_free(x->memos);
	x->memos = NULL;
}

void engine__tally_release(struct engine_tallying *x)
{
	forget_memos(x);
	buf_release(&x->record);
}

/* Leaves the committed record in g->tally.record. */
static int read_record(struct engine_group *g, struct engine_pos pos)
{
	const struct engine_ops *ops = g->engine->ops;
	bool blobs = engine__has_large(pos.table);
	int err = (blobs && ops->size_get ? ops->size_get : ops->get)(g, pos, &g->tally.record);

	buf_must(&g->tally.record);
	return err;
}

void engine__tally_load(struct engine_group *g)
{
	struct engine_tallying *x = &g->tally;
	int err;

	if (x->loaded)
		return;
	x->loaded = true;
	x->now = (struct engine_tally){0};
	err = read_record(g, tally_pos());
	if (!err)
		err = engine__tally_decode(buf_slice(&x->record), &x->now);
	x->follows = x->now.state > TALLY_LOST;
	atomic_store(&x->unreadable, err && err != ERR_NOT_FOUND);
	atomic_store(&x->state, x->now.state);
}

void engine__tally_replaced(struct engine_group *g)
{
	forget_memos(&g->tally);
	atomic_fetch_add(&g->tally.era, 1);
	g->tally.loaded = false;
	engine__tally_load(g);
}

enum engine_tally_state engine_tally_state(struct engine_group *g)
{
	return atomic_load(&g->tally.state);
}

bool engine_has_tally(struct engine_group *g)
{
	return engine_tally_state(g) > TALLY_LOST;
}

uint64_t engine_tally_era(struct engine_group *g)
{
	return atomic_load(&g->tally.era);
}

bool engine_tally_get(struct engine_group *g, struct engine_tally *out)
{
	engine__tally_load(g);
	*out = g->tally.now;
	return engine_has_tally(g);
}

/* A group that has the record keeps it in all later states. So a view without it is short. */
int engine__view_tally_since(struct engine_group *g, enum engine_tally_state before,
			     struct engine_view *v, struct engine_tally *out)
{
	struct engine_source *s = v->source;

	*out = (struct engine_tally){0};
	if (before == TALLY_NONE && !atomic_load(&g->tally.unreadable))
		return 0;
	s->ops->seek(s, tally_pos());
	if (s->valid && engine_pos_cmp(s->pos, tally_pos()) == 0)
		return engine__tally_decode(s->value, out);
	return s->err || before == TALLY_NONE ? s->err : ERR_CORRUPT;
}

int engine__view_tally(struct engine_group *g, struct engine_view *v, struct engine_tally *out)
{
	engine__tally_load(g);
	return engine__view_tally_since(g, engine_tally_state(g), v, out);
}

void engine__tally_stage(struct engine_group *g, const struct engine_tally *t)
{
	struct engine_tally staged = *t;
	uint8_t value[TALLY_SIZE];

	if (t->state == TALLY_NONE && engine_tally_state(g) == TALLY_NONE)
		return;
	if (t->state == TALLY_NONE)
		staged.state = TALLY_COUNTED;
	engine__tally_encode(value, &staged);
	g->engine->ops->install_put(g, tally_pos(), slice_of(value, sizeof(value)));
	g->engine->ops->install_write(g);
}

/* ---- commits ---- */

static struct tally_memo *memo_at(struct engine_tallying *x, uint64_t key)
{
	if (!x->memos)
		x->memos = mem_must_alloc(MEMOS * sizeof(*x->memos));
	return &x->memos[key % MEMOS];
}

void engine__tally_saw(struct engine_group *g, struct engine_pos pos, int err, struct slice value)
{
	struct tally_memo m;

	if (!g->in_batch || !g->tally.follows || (err && err != ERR_NOT_FOUND))
		return;
	m = hashes_of(pos, value, err != 0);
	*memo_at(&g->tally, m.key) = m;
}

void engine_tally_absent(struct engine_group *g, enum engine_table t, struct slice key)
{
	struct engine_pos pos = {t, key};

	if (!engine_layer_find(g->batch, pos))
		engine__tally_saw(g, pos, ERR_NOT_FOUND, (struct slice){0});
}

bool engine__tally_knows_absent(struct engine_group *g, struct engine_pos pos)
{
	uint64_t key = hash_bytes(pos.table, pos.key);
	const struct tally_memo *m = g->tally.follows ? memo_at(&g->tally, key) : NULL;

	return m && m->key == key && m->record == 0 && !engine_layer_find(g->batch, pos);
}

static int look_up(struct engine_group *g, struct engine_pos pos, struct tally_memo *out)
{
	int err = read_record(g, pos);

	if (err && err != ERR_NOT_FOUND)
		return err;
	*out = hashes_of(pos, buf_slice(&g->tally.record), err != 0);
	return 0;
}

int engine__tally_change(struct engine_group *g, struct engine_tally *t, struct engine_pos pos,
			 struct slice value, bool deleted)
{
	struct tally_memo old;
	int err = look_up(g, pos, &old);

	if (!err && !engine__is_own(pos))
		replace(&t->tables[pos.table], old.record, hashes_of(pos, value, deleted).record);
	return err;
}

static int add_write(struct engine_group *g, const struct engine_node *n)
{
	struct engine_pos pos = engine_node_pos(n);
	struct tally_memo m = hashes_of(pos, engine_node_value(n), n->deleted);
	struct tally_memo *old = memo_at(&g->tally, m.key);
	int err = old->key == m.key ? 0 : look_up(g, pos, old);

	if (err)
		return err;
	replace(&g->tally.next.tables[pos.table], old->record, m.record);
	*old = m;
	return 0;
}

static void add_batch(struct engine_group *g)
{
	struct engine_tallying *x = &g->tally;
	int err = 0;

	x->next = x->now;
	for (size_t i = 0; x->follows && !err && i < g->batch->count; i++)
		if (!engine__is_own(engine_node_pos(g->batch->order[i])))
			err = add_write(g, g->batch->order[i]);
	if (!err)
		return;
	log_error("group=%u: cannot update its tally: %s", g->id, err_text(err));
	x->next.state = x->now.state == TALLY_NONE ? TALLY_NONE : TALLY_LOST;
	x->follows = false;
	forget_memos(x);
	atomic_fetch_add(&x->era, 1);
}

void engine__tally_set(struct engine_group *g, const struct engine_tally *t)
{
	g->tally.next = *t;
	g->tally.is_set = true;
}

/* A record that was unreadable must go: it would be stale if it could be read again. */
void engine__tally_update(struct engine_group *g)
{
	struct engine_tallying *x = &g->tally;
	uint8_t value[TALLY_SIZE];
	bool same, none;

	engine__tally_load(g);
	if (x->is_set)
		forget_memos(x);
	else
		add_batch(g);
	same = engine_tally_equal(&x->now, &x->next);
	none = x->next.state == TALLY_NONE;
	if (x->is_set && !same)
		atomic_fetch_add(&x->era, 1);
	if (atomic_load(&x->unreadable) || x->next.state != x->now.state || (!same && !none)) {
		engine__tally_encode(value, &x->next);
		engine_layer_write(g->batch, tally_pos(), slice_of(value, none ? 0 : sizeof(value)),
				   (struct slice){0}, none);
		atomic_store(&x->unreadable, false);
	}
	x->now = x->next;
	x->follows |= x->now.state > TALLY_LOST;
}

void engine__tally_settle(struct engine_group *g)
{
	struct engine_tallying *x = &g->tally;

	x->is_set = false;
	atomic_store(&x->state, x->now.state);
	if (x->record.cap > CELL_SIZE)
		buf_release(&x->record);
}
