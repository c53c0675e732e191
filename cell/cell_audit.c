/* The audit of a store's memory: what must hold whenever its lock is free. Tests compare that memory
 * with disk, log and engine. Numbers are those of README.md, "Invariants". */
#include "base/bytes.h"
#include "base/check.h"
#include "cell/cell_internal.h"

/* The sums of a file follow from its bitmaps. */
static void audit_file(const struct cell_file *f)
{
	uint32_t cells[CELL_HOLE + 1] = {0}, octets = 0;

	for (size_t at = 0; at < CELL_BITMAP_BYTES; at += sizeof(uint64_t)) {
		uint64_t bits[CELL_BITS], rest = UINT64_MAX, in_state = 0;

		for (unsigned bit = CELL_BITS; bit-- > 0;) {
			bits[bit] = le64_get(f->bits[bit] + at);
			in_state = bits[bit] & rest;
			cells[bit] += (uint32_t)__builtin_popcountll(in_state);
			rest &= ~in_state;
		}
		cells[CELL_HOLE] += (uint32_t)__builtin_popcountll(rest);
		for (; in_state != 0; in_state >>= CELL_OCTET) /* the free cells came last */
			octets += (uint8_t)in_state == UINT8_MAX;
		CHECK((bits[CELL_DROPPED] & ~bits[CELL_OWNED]) == 0);
		CHECK(f->exists || bits[CELL_BACKED] == 0); /* 6 */
	}
	CHECK(memcmp(cells, f->cells, sizeof(cells)) == 0);
	CHECK(octets == f->octets);
}

/* No cell of a frozen file counts as free. */
static void audit_files(const struct cell_store *s)
{
	uint64_t cells[CELL_HOLE] = {0}, usable = 0, octets = 0, files = 0;

	for (unsigned why = 0; why < CELL_FREEZES; why++)
		CHECK(s->freezes[why] <= s->frozen_below);
	for (uint32_t i = 0; i < s->file_limit; i++) {
		const struct cell_file *f = s->files[i];

		if (f == NULL)
			continue;
		audit_file(f);
		CHECK(s->flags[CELL_HAS_FREE][i] == (f->cells[CELL_FREE] > 0));
		CHECK(s->flags[CELL_HAS_OCTET][i] == (f->octets > 0));
		CHECK(s->flags[CELL_MAY_TRIM][i] || !f->exists || !cell__is_unused(f));
		for (unsigned state = 0; state < CELL_HOLE; state++)
			cells[state] += f->cells[state];
		usable += i >= s->frozen_below ? f->cells[CELL_FREE] : 0;
		octets += i >= s->frozen_below ? f->octets : 0;
		files += f->exists;
	}
	CHECK(memcmp(cells, s->cells, sizeof(cells)) == 0);
	CHECK(usable == s->free);
	CHECK(octets == s->octets);
	CHECK(files == s->totals.files);
}

static uint32_t free_extents(const struct cell_store *s, uint32_t file)
{
	uint32_t count = 0;

	for (uint32_t first = 0; first < CELLS_PER_FILE; first += s->extent) {
		uint32_t n = 0;

		while (n < s->extent && cell__state(s, file * CELLS_PER_FILE + first + n) == CELL_FREE)
			n++;
		count += n == s->extent;
	}
	return count;
}

/* 8 */
static void audit_extents(const struct cell_store *s)
{
	uint64_t reserved = 0, extents = 0;

	for (const struct cell_stream *x = s->streams; x < s->streams + CELL_STREAMS; x++) {
		for (uint32_t cell = x->next; cell != x->end; cell++, reserved++) {
			CHECK(cell__state(s, cell) == CELL_LOGGED && cell__has(s, cell, CELL_BACKED));
			CHECK(cell / CELLS_PER_FILE >= s->frozen_below);
		}
	}
	for (uint32_t i = s->frozen_below; i < s->file_limit; i++) {
		uint32_t count = free_extents(s, i);

		CHECK(s->flags[CELL_HAS_EXTENT][i] == (count > 0));
		extents += count;
	}
	CHECK(reserved == s->reserved);
	CHECK(extents == s->extents);
}

/* Returns the number of cells that wait for @h, or with NULL for a flush. */
static uint64_t audit_drops(const struct cell_store *s, const struct cell_hold *h)
{
	const struct cell_drop *d = STAILQ_FIRST(h ? &h->held : &s->unflushed);
	uint64_t count = 0, clock = 0;

	for (; d != NULL; d = STAILQ_NEXT(d, link)) {
		CHECK(d->clock > (h ? h->clock : clock) && d->clock <= s->clock);
		CHECK(!h || d->group == h->group);
		for (size_t i = 0; i < d->count; i++)
			CHECK(cell__has(s, d->cells[i], CELL_DROPPED));
		clock = d->clock;
		count += d->count;
	}
	return count;
}

/* 4: each dropped cell waits in one list, and stays pinned meanwhile. */
static void audit_dropped(const struct cell_store *s)
{
	uint64_t count = audit_drops(s, NULL);

	CHECK(count == s->totals.unflushed);
	for (const struct cell_hold *h = TAILQ_FIRST(&s->holds); h; h = TAILQ_NEXT(h, link))
		count += audit_drops(s, h);
	CHECK(count == s->cells[CELL_DROPPED]);
}

static void audit_offers(const struct cell_store *s)
{
	for (const struct cell_address *a = s->addresses; a != NULL; a = a->hh.next) {
		uint32_t cell = a->set->items[a->index].ref.cell;

		CHECK(cell__has(s, cell, CELL_LOGGED) ||
		      cell / CELLS_PER_FILE < s->freezes[CELL_SHARED]);
		if (a->set->synced)
			continue;
		CHECK(!a->set->given[a->index]);	    /* 1 */
		CHECK(cell__state(s, cell) == CELL_LOGGED); /* 3 */
		CHECK(cell__has(s, cell, CELL_BACKED));	    /* 6 */
	}
}

void cell__audit(struct cell_store *s)
{
	cell__lock(s);
	audit_files(s);
	audit_extents(s);
	audit_dropped(s);
	audit_offers(s);
	cell__unlock(s);
}
