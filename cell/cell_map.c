/* The state of each cell, and the choice of free ones. No I/O. */
#include "base/bytes.h"
#include "base/check.h"
#include "base/mem.h"
#include "cell/cell_internal.h"

static void add_number(struct cell_store *s)
{
	size_t number = s->file_limit++, size = 2 * number + 1;

	if ((number & (number + 1)) == 0) { /* the arrays have 1, 3, 7, ... elements */
		s->files = mem_must_realloc(s->files, size * sizeof(struct cell_file *));
		for (unsigned flag = 0; flag < CELL_FLAGS; flag++)
			s->flags[flag] = mem_must_realloc(s->flags[flag], size);
	}
	s->files[number] = NULL;
	for (unsigned flag = 0; flag < CELL_FLAGS; flag++)
		s->flags[flag][number] = flag == CELL_MAY_GROW || flag == CELL_MAY_GROW_EXTENT;
}

static void set_flags(struct cell_store *s, uint32_t number)
{
	const struct cell_file *f = s->files[number];
	bool is_empty = f->exists && cell__is_unused(f);

	s->flags[CELL_HAS_FREE][number] = f->cells[CELL_FREE] > 0;
	s->flags[CELL_HAS_OCTET][number] = f->octets > 0;
	s->flags[CELL_MAY_GROW][number] = f->cells[CELL_HOLE] >= CELL_LONG_RUN;
	s->flags[CELL_MAY_GROW_EXTENT][number] = f->cells[CELL_HOLE] >= s->extent;
	s->flags[CELL_MAY_TRIM][number] = f->cells[CELL_FREE] >= CELL_LONG_RUN || is_empty;
	s->flags[CELL_MAY_TRIM_WIDE][number] = f->cells[CELL_FREE] >= s->wide_run || is_empty;
}

uint32_t cell__first(const struct cell_store *s, enum cell_flag flag)
{
	const uint8_t *found;

	if (s->frozen_below >= s->file_limit)
		return s->frozen_below;
	found = memchr(s->flags[flag] + s->frozen_below, 1, s->file_limit - s->frozen_below);
	return found != NULL ? (uint32_t)(found - s->flags[flag]) : s->file_limit;
}

struct cell_file *cell__file(struct cell_store *s, uint32_t number)
{
	CHECK(number < CELL_FILES_MAX);
	while (number >= s->file_limit)
		add_number(s);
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
	set_flags(s, number);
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

static bool is_free_extent(const struct cell_store *s, const struct cell_file *f, uint32_t index)
{
	for (uint32_t i = index; i < index + s->extent; i += CELL_OCTET)
		if (free_bits(f, i / CELL_OCTET) != UINT8_MAX)
			return false;
	return true;
}

static void count_extents(struct cell_store *s, uint32_t number)
{
	struct cell_file *f = s->files[number];
	uint32_t count = 0;

	if (f->cells[CELL_FREE] == CELLS_PER_FILE) /* as most files are during a start */
		count = CELLS_PER_FILE / s->extent;
	else
		for (uint32_t index = 0; index < CELLS_PER_FILE; index += s->extent)
			count += is_free_extent(s, f, index);
	if (number >= s->frozen_below)
		s->extents = s->extents - f->extents + count;
	f->extents = count;
	s->flags[CELL_HAS_EXTENT][number] = count > 0;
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
	uint32_t octets = f->octets;

	if (cell__has(s, cell, bit) == on)
		return;
	tally(s, f, cell, -1);
	f->bits[bit][cell % CELLS_PER_FILE / 8] ^= (uint8_t)(1u << cell % 8);
	tally(s, f, cell, 1);
	if (f->octets != octets)
		count_extents(s, cell / CELLS_PER_FILE);
	set_flags(s, cell / CELLS_PER_FILE);
}

/* As tally(), for the 64 cells from byte @at of a file's bitmaps. */
static void tally_word(struct cell_store *s, uint32_t file, uint32_t at, int sign)
{
	struct cell_file *f = s->files[file];
	uint64_t rest = UINT64_MAX, in_state = 0;
	int count = 0, octets = 0;

	for (unsigned state = CELL_BITS; state-- > 0; rest &= ~in_state) {
		in_state = le64_get(f->bits[state] + at) & rest;
		count = in_state != 0 ? sign * __builtin_popcountll(in_state) : 0;
		f->cells[state] += (uint32_t)count;
		f->cells[CELL_HOLE] -= (uint32_t)count;
		s->cells[state] += (uint64_t)count;
	}
	for (; in_state != 0; in_state >>= CELL_OCTET) /* the free cells came last */
		octets += (uint8_t)in_state == UINT8_MAX ? sign : 0;
	f->octets += (uint32_t)octets;
	if (file >= s->frozen_below) {
		s->free += (uint64_t)count;
		s->octets += (uint64_t)octets;
	}
}

uint32_t cell__mark_all(struct cell_store *s, uint32_t file, const uint8_t *bitmap,
			enum cell_bit bit, bool on)
{
	uint8_t *bits = cell__file(s, file)->bits[bit];
	uint32_t had = 0;

	for (uint32_t at = 0; at < CELL_BITMAP_BYTES; at += 8) {
		uint64_t word = le64_get(bitmap + at), old = le64_get(bits + at);

		if (word == 0)
			continue;
		had += (uint32_t)__builtin_popcountll(old & word);
		tally_word(s, file, at, -1);
		le64_put(bits + at, on ? old | word : old & ~word);
		tally_word(s, file, at, 1);
	}
	count_extents(s, file);
	set_flags(s, file);
	return had;
}

void cell__freeze(struct cell_store *s, enum cell_freeze why, uint32_t below)
{
	cell__end_extents(s);
	s->freezes[why] = below;
	s->frozen_below = 0;
	for (unsigned i = 0; i < CELL_FREEZES; i++)
		if (s->freezes[i] > s->frozen_below)
			s->frozen_below = s->freezes[i];
	s->free = s->octets = s->extents = 0;
	for (uint32_t i = s->frozen_below; i < s->file_limit; i++) {
		s->free += s->files[i] != NULL ? s->files[i]->cells[CELL_FREE] : 0;
		s->octets += s->files[i] != NULL ? s->files[i]->octets : 0;
		s->extents += s->files[i] != NULL ? s->files[i]->extents : 0;
	}
}

/* Long runs come first. Each further file costs a sync, so the present file is used up. Then comes
 * the lowest one, so that high files get empty. */
uint32_t cell__find_run(struct cell_store *s)
{
	enum cell_flag flag = s->octets > 0 ? CELL_HAS_OCTET : CELL_HAS_FREE;
	uint8_t least = s->octets > 0 ? UINT8_MAX : 1;
	uint32_t octet = 0, cell;

	if (s->current < s->frozen_below || !s->flags[flag][s->current])
		s->current = cell__first(s, flag);
	CHECK(s->current < s->file_limit);
	while (free_bits(s->files[s->current], octet) < least)
		octet++;
	cell = s->current * CELLS_PER_FILE + octet * CELL_OCTET +
	       (uint32_t)__builtin_ctz(free_bits(s->files[s->current], octet));
	while (cell % CELLS_PER_FILE > 0 && cell__state(s, cell - 1) == CELL_FREE)
		cell--;
	return cell;
}

uint32_t cell__find_extent(const struct cell_store *s)
{
	uint32_t number = cell__first(s, CELL_HAS_EXTENT), index = 0;

	CHECK(number < s->file_limit);
	while (!is_free_extent(s, s->files[number], index))
		index += s->extent;
	return number * CELLS_PER_FILE + index;
}
