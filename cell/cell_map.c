/* The state of each cell, and the choice of free ones. No I/O. */
#include "base/check.h"
#include "base/mem.h"
#include "cell/cell_internal.h"

struct cell_file *cell__file(struct cell_store *s, uint32_t number)
{
	CHECK(number < CELL_FILES_MAX);
	if (number >= s->file_limit)
		s->files = mem_must_realloc(s->files, (number + 1) * sizeof(struct cell_file *));
	while (number >= s->file_limit)
		s->files[s->file_limit++] = NULL;
	if (s->files[number] == NULL) {
		s->files[number] = mem_must_alloc(sizeof(struct cell_file));
		s->files[number]->cells[CELL_HOLE] = CELLS_PER_FILE;
	}
	return s->files[number];
}

void cell__set_exists(struct cell_store *s, uint32_t number, bool exists)
{
	struct cell_file *f = cell__file(s, number);

	s->totals.files = s->totals.files - f->exists + exists;
	f->exists = exists;
}

bool cell__has(const struct cell_store *s, uint32_t cell, enum cell_bit bit)
{
	uint32_t number = cell / CELLS_PER_FILE;

	return number < s->file_limit && s->files[number] != NULL &&
	       cell__bit(s->files[number]->bits[bit], cell % CELLS_PER_FILE);
}

enum cell_bit cell__state(const struct cell_store *s, uint32_t cell)
{
	for (unsigned bit = CELL_BITS; bit-- > 0;)
		if (cell__has(s, cell, bit))
			return bit;
	return CELL_HOLE;
}

static uint8_t free_bits(const struct cell_file *f, uint32_t octet)
{
	return (uint8_t)(f->bits[CELL_BACKED][octet] & ~f->bits[CELL_LOGGED][octet] &
			 ~f->bits[CELL_OWNED][octet] & ~f->bits[CELL_DROPPED][octet]);
}

/* Adds a cell to all sums, or with @sign -1 takes it out. */
static void tally(struct cell_store *s, struct cell_file *f, uint32_t cell, int sign)
{
	enum cell_bit state = cell__state(s, cell);
	int octets = free_bits(f, cell % CELLS_PER_FILE / CELL_OCTET) == UINT8_MAX ? sign : 0;

	f->cells[state] += (uint32_t)sign;
	f->octets += (uint32_t)octets;
	if (state != CELL_HOLE)
		s->cells[state] += (uint64_t)sign;
	if (state == CELL_FREE && cell / CELLS_PER_FILE >= s->frozen_below) {
		s->free += (uint64_t)sign;
		s->octets += (uint64_t)octets;
	}
}

void cell__mark(struct cell_store *s, uint32_t cell, enum cell_bit bit, bool on)
{
	struct cell_file *f = cell__file(s, cell / CELLS_PER_FILE);

	if (cell__has(s, cell, bit) == on)
		return;
	tally(s, f, cell, -1);
	f->bits[bit][cell % CELLS_PER_FILE / 8] ^= (uint8_t)(1u << cell % 8);
	tally(s, f, cell, 1);
}

void cell__freeze(struct cell_store *s, enum cell_freeze why, uint32_t below)
{
	s->freezes[why] = below;
	s->frozen_below = s->grow_from = 0;
	for (unsigned i = 0; i < CELL_FREEZES; i++)
		if (s->freezes[i] > s->frozen_below)
			s->frozen_below = s->freezes[i];
	s->free = s->octets = 0;
	for (uint32_t i = s->frozen_below; i < s->file_limit; i++) {
		s->free += s->files[i] != NULL ? s->files[i]->cells[CELL_FREE] : 0;
		s->octets += s->files[i] != NULL ? s->files[i]->octets : 0;
	}
}

static bool can_give(const struct cell_store *s, uint32_t number)
{
	const struct cell_file *f;

	CHECK(number < s->file_limit);
	f = s->files[number];
	return number >= s->frozen_below && f != NULL &&
	       (s->octets > 0 ? f->octets : f->cells[CELL_FREE]) > 0;
}

/* Long runs come first. Each further file costs a sync, so the present file is used up. Then comes
 * the lowest one, so that high files get empty. */
static uint32_t find_run(struct cell_store *s)
{
	uint8_t least = s->octets > 0 ? UINT8_MAX : 1;
	uint32_t octet = 0, cell;

	for (uint32_t i = s->frozen_below; !can_give(s, s->current); i++)
		s->current = i;
	while (free_bits(s->files[s->current], octet) < least)
		octet++;
	cell = s->current * CELLS_PER_FILE + octet * CELL_OCTET +
	       (uint32_t)__builtin_ctz(free_bits(s->files[s->current], octet));
	while (cell % CELLS_PER_FILE > 0 && cell__state(s, cell - 1) == CELL_FREE)
		cell--;
	return cell;
}

void cell__take(struct cell_store *s, uint32_t *cells, uint32_t count)
{
	uint32_t cell = 0;

	CHECK(s->started && count <= s->free);
	for (uint32_t i = 0; i < count; i++, cell++) {
		if (cell % CELLS_PER_FILE == 0 || cell__state(s, cell) != CELL_FREE)
			cell = find_run(s);
		CHECK(cell__state(s, cell) == CELL_FREE);
		cell__mark(s, cell, CELL_LOGGED, true);
		cells[i] = cell;
	}
}
