/* The notes that failed reads leave, so that a repair knows which keys to mend. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/engine_blobs.h"
#include "kv/engine/engine_internal.h"
#include "kv/engine/engine_mend.h"

bool engine__has_large(unsigned table)
{
	return table == TABLE_BLOCK || table == TABLE_TXN || table == TABLE_QUEUE;
}

bool engine__is_large(struct engine_pos pos, size_t len)
{
	return len >= ROCKS_BLOB_MIN && engine__has_large(pos.table);
}

/* ---- the set ---- */

static struct engine_notes *lock(struct engine_group *g)
{
	pthread_mutex_lock(&g->engine->groups_lock);
	if (!g->notes.keys)
		g->notes.keys = engine_layer_new();
	return &g->notes;
}

static void unlock(struct engine_group *g)
{
	g->notes.changes += g->notes.count != g->notes.keys->count;
	g->notes.count = (uint32_t)g->notes.keys->count;
	pthread_mutex_unlock(&g->engine->groups_lock);
}

static unsigned todo_of(const struct engine_node *n)
{
	return n ? engine_node_value(n).p[0] : 0;
}

static const struct engine_node *first_of(const struct engine_notes *x)
{
	return engine_layer_seek(x->keys, (struct engine_pos){0});
}

static void set(struct engine_notes *x, struct engine_pos pos, unsigned todo)
{
	struct engine_node *old = engine_layer_add(
		x->keys, engine_node_new(pos, slice_of(&(uint8_t){(uint8_t)todo}, 1), false));

	x->open += todo != 0;
	x->open -= todo_of(old) != 0;
	engine_node_free(old);
}

/* A bad sector or a lost write seldom hits only one value, so each new bad key starts a search. */
static void add(struct engine_group *g, struct engine_pos pos, unsigned todo)
{
	struct engine_notes *x = lock(g);
	const struct engine_node *n = engine_layer_find(x->keys, pos);

	if (!n && x->keys->count == ENGINE_BAD_KEYS_MAX)
		engine_damage_unnamed(g);
	else if (todo & ~todo_of(n))
		set(x, pos, todo_of(n) | todo | TODO_SEARCH);
	unlock(g);
}

static bool is_damage(int err)
{
	return err == ERR_CORRUPT || err == ERR_IO;
}

int engine__note_read(struct engine_group *g, struct engine_pos pos, int err)
{
	if (is_damage(err))
		add(g, pos, TODO_MEND);
	return err;
}

bool engine__is_bad(struct engine_group *g, struct engine_pos pos)
{
	unsigned todo;

	if (g->notes.open == 0)
		return false;
	todo = todo_of(engine_layer_find(lock(g)->keys, pos));
	unlock(g);
	return todo & TODO_MEND;
}

bool engine__note_next(struct engine_group *g, enum engine_todo todo, bool from_start,
		       struct engine_key *key)
{
	struct engine_pos last = {key->table, buf_slice(&key->bytes)};
	const struct engine_notes *x = lock(g);
	const struct engine_node *n = from_start ? first_of(x) : engine_layer_seek(x->keys, last);

	if (n && !from_start && engine_pos_cmp(engine_node_pos(n), last) == 0)
		n = engine_layer_next(n);
	while (n && !(todo_of(n) & todo))
		n = engine_layer_next(n);
	if (n) {
		key->table = n->table;
		buf_reset(&key->bytes);
		buf_add_slice(&key->bytes, engine_node_pos(n).key);
		buf_must(&key->bytes);
	}
	unlock(g);
	return n != NULL;
}

void engine__note_done(struct engine_group *g, struct engine_pos pos, enum engine_todo todo)
{
	struct engine_notes *x = lock(g);
	const struct engine_node *n = engine_layer_find(x->keys, pos);

	if (n)
		set(x, pos, todo_of(n) & ~(unsigned)todo);
	unlock(g);
}

struct engine_damage engine_damage(struct engine_group *g)
{
	return (struct engine_damage){.notes = g->notes.count,
				      .open = g->notes.open,
				      .changes = g->notes.changes,
				      .unnamed = g->notes.unnamed || engine_in_doubt(g)};
}

void engine_damage_unnamed(struct engine_group *g)
{
	g->notes.changes += !atomic_exchange(&g->notes.unnamed, true);
}

static void forget(struct engine_group *g, bool all)
{
	struct engine_notes *x = lock(g);

	for (const struct engine_node *n = first_of(x), *next; n; n = next) {
		next = engine_layer_next(n);
		if (all || !todo_of(n))
			engine_node_free(engine_layer_remove(x->keys, n));
	}
	if (all)
		x->open = 0;
	unlock(g);
}

void engine_damage_settle(struct engine_group *g)
{
	forget(g, false);
}

void engine_damage_clear(struct engine_group *g)
{
	g->notes.changes += atomic_exchange(&g->notes.unnamed, false);
	if (g->notes.count > 0)
		forget(g, true);
}

void engine_purge_damage(struct engine *e)
{
	if (e->ops->purge_damage)
		e->ops->purge_damage(e);
}

/* ---- on disk: unnamed | count | {table | key}* ---- */

void engine_damage_encode(struct engine_group *g, struct buf *out)
{
	const struct engine_notes *x = lock(g);

	enc_bool(out, x->unnamed);
	enc_u64(out, x->keys->count);
	for (const struct engine_node *n = first_of(x); n; n = engine_layer_next(n)) {
		enc_u64(out, n->table);
		enc_bytes(out, engine_node_pos(n).key);
	}
	unlock(g);
}

void engine_damage_decode(struct engine_group *g, struct dec *d)
{
	bool unnamed = dec_bool(d);

	for (uint32_t count = dec_count(d, ENGINE_BAD_KEYS_MAX); count > 0 && !d->err; count--) {
		struct engine_pos pos = {.table = (unsigned)dec_u64_max(d, TABLE_COUNT - 1)};

		pos.key = dec_bytes(d, ENGINE_KEY_SIZE_MAX);
		add(g, pos, TODO_SEARCH);
	}
	if (unnamed || d->err)
		engine_damage_unnamed(g);
}

/* ---- scans: one that fails at a blob does not tell its key ---- */

struct noting {
	struct engine_source base;
	struct engine_source *inner;
	struct engine_group *group;
};

static void show(struct noting *s, struct engine_pos from)
{
	const struct engine_source_ops *ops = s->base.ops;

	s->base = *s->inner;
	s->base.ops = ops;
	if (is_damage(s->base.err))
		add(s->group, from, TODO_SEARCH);
}

static void noting_next(struct engine_source *base)
{
	struct noting *s = container_of(base, struct noting, base);
	uint8_t key[ENGINE_KEY_SIZE_MAX];
	struct engine_pos last = {base->pos.table, {key, base->pos.key.len}};

	CHECK(last.key.len <= sizeof(key));
	if (last.key.len)
		memcpy(key, base->pos.key.p, last.key.len);
	s->inner->ops->next(s->inner);
	show(s, last);
}

static void noting_seek(struct engine_source *base, struct engine_pos from)
{
	struct noting *s = container_of(base, struct noting, base);

	s->inner->ops->seek(s->inner, from);
	show(s, from);
}

static void noting_free(struct engine_source *base)
{
	struct noting *s = container_of(base, struct noting, base);

	s->inner->ops->free(s->inner);
	mem_free(s);
}

struct engine_source *engine__noting(struct engine_group *g, struct engine_source *inner,
				     struct engine_pos from)
{
	static const struct engine_source_ops ops = {noting_next, noting_free, noting_seek};
	struct noting *s = mem_must_realloc(NULL, sizeof(*s));

	*s = (struct noting){.base.ops = &ops, .inner = inner, .group = g};
	show(s, from);
	return &s->base;
}
