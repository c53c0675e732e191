/* Reads that meet references to cells. Nobody above the engine sees a reference or a bitmap. */
#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/metric.h"
#include "kv/engine/engine_cells.h"

#define REF_MAGIC   "\377paxcell" /* as a version, it is above all that a value can have */
#define REF_CELL_AT (REF_HEAD_AT + ENGINE_HEAD_SIZE)

/* ---- references ---- */

void engine__ref_encode(uint8_t out[REF_SIZE], struct slice head, struct cell_ref ref)
{
	CHECK(head.len == ENGINE_HEAD_SIZE);
	be64_put(out, be64_get((const uint8_t *)REF_MAGIC));
	memcpy(out + REF_HEAD_AT, head.p, head.len);
	le32_put(out + REF_CELL_AT, ref.cell);
	le32_put(out + REF_CELL_AT + 4, ref.crc);
}

bool engine__ref_decode(struct engine_pos pos, struct slice value, struct cell_ref *out)
{
	if (pos.table != TABLE_BLOCK || value.len != REF_SIZE ||
	    memcmp(value.p, REF_MAGIC, REF_HEAD_AT) != 0)
		return false;
	out->cell = le32_get(value.p + REF_CELL_AT);
	out->crc = le32_get(value.p + REF_CELL_AT + 4);
	return true;
}

bool engine__is_reserved(struct engine_pos pos, struct slice value)
{
	struct cell_ref ref;

	return engine__is_own(pos) || engine__lists_deletes(pos) ||
	       engine__ref_decode(pos, value, &ref);
}

/* Gives @b this length, and fills in only the head. NULL: zeros. */
static int outline(struct buf *b, const uint8_t *head, size_t len)
{
	uint8_t copy[ENGINE_HEAD_SIZE] = {0}; /* @head may lie in @b */

	if (head)
		memcpy(copy, head, sizeof(copy));
	buf_reset(b);
	b->failed = buf_reserve(b, len) != 0;
	if (b->failed)
		return ERR_NOMEM;
	memcpy(b->data, copy, sizeof(copy));
	b->len = len;
	return 0;
}

static int count_damage(int err)
{
	if (err == ERR_CORRUPT)
		metric_note_damage(DAMAGE_ENGINE);
	return err;
}

static int fill(struct engine *e, struct cell_ref ref, bool from_disk, struct buf *value)
{
	struct cell_read read = {ref, value->data + ENGINE_HEAD_SIZE};

	return count_damage(e->cells ? cell_read(e->cells, &read, 1, from_disk) : ERR_CORRUPT);
}

/* ---- gets ---- */

int engine__resolve(struct engine *e, struct engine_pos pos, struct buf *stored)
{
	struct cell_ref ref;
	int err;

	if (!engine__ref_decode(pos, buf_slice(stored), &ref))
		return 0;
	err = outline(stored, stored->data + REF_HEAD_AT, ENGINE_HEAD_SIZE + CELL_SIZE);
	return err ? err : fill(e, ref, false, stored);
}

int engine_get_block(struct engine_group *g, struct slice key, enum engine_need need,
		     struct buf *out, uint64_t *ticket)
{
	struct engine_pos pos = {.table = TABLE_BLOCK, .key = key};
	struct cell_ref ref;
	int err = engine__get(g, pos, need == ENGINE_LENGTH, out);

	*ticket = 0;
	if (err)
		return err;
	if (!engine__ref_decode(pos, buf_slice(out), &ref))
		return need == ENGINE_LENGTH && out->len > REF_SIZE ? outline(out, NULL, out->len)
								    : 0;
	err = outline(out, out->data + REF_HEAD_AT, ENGINE_HEAD_SIZE + CELL_SIZE);
	if (need != ENGINE_ALL && g->engine->cells)
		*ticket = ~((uint64_t)ref.cell << 32 | ref.crc);
	return err || *ticket ? err : engine__note_read(g, pos, fill(g->engine, ref, false, out));
}

struct engine_fetch {
	struct cell_store *cells;
	struct cell_hold *hold;
	struct buf reads; /* struct cell_read */
};

struct engine_fetch *engine_fetch_new(struct engine_group *g)
{
	struct engine_fetch *f = mem_must_alloc(sizeof(*f));

	CHECK(g->engine->cells);
	f->cells = g->engine->cells;
	f->hold = cell_hold_new(f->cells, g->id);
	return f;
}

void engine_fetch_add(struct engine_fetch *f, uint64_t ticket, void *to)
{
	struct cell_read read = {{(uint32_t)(~ticket >> 32), (uint32_t)~ticket}, to};

	buf_add(&f->reads, &read, sizeof(read));
}

int engine_fetch_run(struct engine_fetch *f)
{
	if (!buf_ok(&f->reads))
		return ERR_NOMEM;
	return count_damage(cell_read(f->cells, (const void *)f->reads.data,
				      f->reads.len / sizeof(struct cell_read), false));
}

void engine_fetch_free(struct engine_fetch *f)
{
	if (!f)
		return;
	cell_hold_free(f->hold);
	buf_release(&f->reads);
	mem_free(f);
}

/* ---- scans ---- */

struct resolved {
	struct engine_source base;
	struct engine_source *inner;
	struct engine_group *group;
	enum engine_need need;
	bool checks;
	struct engine_source *bitmaps; /* borrowed; for a check */
	struct buf value;
};

static int resolve(struct resolved *s)
{
	struct slice stored = s->inner->value;
	struct cell_ref ref;
	int err;

	if (engine__ref_decode(s->inner->pos, stored, &ref)) {
		err = outline(&s->value, stored.p + REF_HEAD_AT, ENGINE_HEAD_SIZE + CELL_SIZE);
		if (!err && s->checks)
			err = engine__bit_check(s->group, s->bitmaps, ref.cell);
		if (!err && s->need == ENGINE_ALL)
			err = engine__note_read(s->group, s->inner->pos,
						fill(s->group->engine, ref, s->checks, &s->value));
	} else if (s->need == ENGINE_LENGTH && stored.len > REF_SIZE) {
		err = outline(&s->value, NULL, stored.len);
	} else {
		return 0;
	}
	buf_must(&s->value); /* an error of a scan means damage */
	s->base.value = buf_slice(&s->value);
	return err;
}

static void show(struct resolved *s)
{
	const struct engine_source_ops *ops = s->base.ops;

	while (s->inner->valid && engine__is_own(s->inner->pos))
		s->inner->ops->next(s->inner);
	s->base = *s->inner;
	s->base.ops = ops;
	if (s->base.valid) {
		s->base.err = resolve(s);
		s->base.valid = !s->base.err;
	}
}

static void resolved_next(struct engine_source *base)
{
	struct resolved *s = container_of(base, struct resolved, base);

	s->inner->ops->next(s->inner);
	show(s);
}

static void resolved_seek(struct engine_source *base, struct engine_pos from)
{
	struct resolved *s = container_of(base, struct resolved, base);

	s->inner->ops->seek(s->inner, from);
	show(s);
}

static void resolved_free(struct engine_source *base)
{
	struct resolved *s = container_of(base, struct resolved, base);

	s->inner->ops->free(s->inner);
	buf_release(&s->value);
	mem_free(s);
}

static struct resolved *resolved_new(struct engine_group *g, struct engine_source *inner)
{
	static const struct engine_source_ops ops = {resolved_next, resolved_free, resolved_seek};
	struct resolved *s = mem_must_alloc(sizeof(*s));

	s->base.ops = &ops;
	s->inner = inner;
	s->group = g;
	return s;
}

struct engine_source *engine__resolved(struct engine_group *g, struct engine_source *inner,
				       enum engine_need need)
{
	struct resolved *s = resolved_new(g, inner);

	s->need = need;
	show(s);
	return &s->base;
}

/* ---- views ---- */

int engine__reader_open(struct engine_group *g, bool checks, struct engine_reader *out)
{
	struct engine_reader r = {.engine = g->engine};
	enum engine_tally_state before = engine_tally_state(g);
	struct resolved *s;
	int err;

	if (r.engine->cells)
		r.hold = cell_hold_new(r.engine->cells, g->id);
	err = engine__view_new(g, checks, &r.view);
	if (!err && checks && atomic_load(&g->cells.count) > 0)
		err = engine__view_new(g, checks, &r.bitmaps);
	if (!err && !checks)
		err = engine__view_tally_since(g, before, r.view, &r.tally);
	if (err) {
		engine__reader_close(&r);
		return err;
	}
	s = resolved_new(g, engine__noting(g, r.view->source, (struct engine_pos){0}));
	s->checks = checks;
	s->bitmaps = r.bitmaps ? r.bitmaps->source : NULL;
	r.view->source = &s->base;
	*out = r;
	return 0;
}

void engine__reader_close(struct engine_reader *r)
{
	if (r->bitmaps)
		r->engine->ops->view_free(r->bitmaps);
	if (r->view)
		r->engine->ops->view_free(r->view);
	cell_hold_free(r->hold);
}
