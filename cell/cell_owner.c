/* The engine's cells: from a drop, past a flush and older holds, to their release. */
#include "base/check.h"
#include "base/failpoint.h"
#include "base/mem.h"
#include "cell/cell_internal.h"

uint32_t cell_adopt(struct cell_store *s, uint32_t file, const uint8_t bitmap[CELL_BITMAP_BYTES])
{
	uint32_t twice;

	cell__lock(s);
	twice = cell__mark_all(s, file, bitmap, CELL_OWNED, true);
	cell__unlock(s);
	return twice;
}

static void disown(struct cell_store *s, uint32_t cell)
{
	cell__mark(s, cell, CELL_OWNED, false);
	cell__mark(s, cell, CELL_DROPPED, false);
}

void cell__forget_drops(struct cell_store *s)
{
	struct cell_drop *d;

	while ((d = STAILQ_FIRST(&s->unflushed)) != NULL) {
		STAILQ_REMOVE_HEAD(&s->unflushed, link);
		mem_free(d);
	}
	s->totals.unflushed = 0;
}

void cell_disown_all(struct cell_store *s)
{
	cell__lock(s);
	CHECK(!s->started && TAILQ_EMPTY(&s->holds));
	cell__forget_drops(s);
	for (uint32_t file = 0; file < s->file_limit; file++) {
		const struct cell_file *f = s->files[file];

		if (f == NULL || f->cells[CELL_OWNED] + f->cells[CELL_DROPPED] == 0)
			continue;
		(void)cell__mark_all(s, file, f->bits[CELL_DROPPED], CELL_DROPPED, false);
		(void)cell__mark_all(s, file, f->bits[CELL_OWNED], CELL_OWNED, false);
	}
	cell__freeze(s, CELL_DOUBTED, 0);
	cell__unlock(s);
}

void cell_doubt(struct cell_store *s, bool doubt)
{
	cell__lock(s);
	cell__freeze(s, CELL_DOUBTED, doubt ? s->file_limit : 0);
	cell__unlock(s);
}

void cell_drop(struct cell_store *s, uint32_t group, const uint32_t *cells, size_t count)
{
	struct cell_drop *d;

	if (count == 0)
		return;
	d = mem_must_alloc(sizeof(*d) + count * sizeof(*cells));
	d->group = group;
	cell__lock(s);
	d->clock = ++s->clock;
	for (size_t i = 0; i < count; i++) {
		if (cell__state(s, cells[i]) != CELL_OWNED) /* two bitmaps had it */
			continue;
		cell__mark(s, cells[i], CELL_DROPPED, true);
		d->cells[d->count++] = cells[i];
	}
	s->totals.unflushed += d->count;
	STAILQ_INSERT_TAIL(&s->unflushed, d, link);
	cell__unlock(s);
	FAILPOINT(cell_dropped);
}

/* Takes a flushed drop. */
static void release(struct cell_store *s, struct cell_drop *d)
{
	struct cell_hold *h;

	TAILQ_FOREACH(h, &s->holds, link)
	{
		if (h->group == d->group && h->clock < d->clock) {
			STAILQ_INSERT_TAIL(&h->held, d, link);
			return;
		}
	}
	for (size_t i = 0; i < d->count; i++)
		disown(s, d->cells[i]);
	mem_free(d);
	FAILPOINT(cell_released);
}

uint64_t cell_flush_begin(struct cell_store *s)
{
	uint64_t ticket;

	cell__lock(s);
	ticket = s->clock;
	cell__unlock(s);
	return ticket;
}

void cell_flush_end(struct cell_store *s, uint64_t ticket)
{
	struct cell_drop *d;

	cell__lock(s);
	while ((d = STAILQ_FIRST(&s->unflushed)) != NULL && d->clock <= ticket) {
		STAILQ_REMOVE_HEAD(&s->unflushed, link);
		s->totals.unflushed -= d->count;
		release(s, d);
	}
	cell__unlock(s);
}

struct cell_hold *cell_hold_new(struct cell_store *s, uint32_t group)
{
	struct cell_hold *h = mem_must_alloc(sizeof(*h));

	h->store = s;
	h->group = group;
	STAILQ_INIT(&h->held);
	cell__lock(s);
	s->users++;
	h->clock = s->clock;
	TAILQ_INSERT_TAIL(&s->holds, h, link);
	cell__unlock(s);
	return h;
}

void cell_hold_free(struct cell_hold *h)
{
	struct cell_drop *d;

	if (h == NULL)
		return;
	cell__lock(h->store);
	TAILQ_REMOVE(&h->store->holds, h, link);
	while ((d = STAILQ_FIRST(&h->held)) != NULL) {
		STAILQ_REMOVE_HEAD(&h->held, link);
		release(h->store, d);
	}
	cell__leave(h->store);
	mem_free(h);
}
