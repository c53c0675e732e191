/* Chooses cells so that a large file lies in long pieces (README.md, "Extents"). No I/O. */
#include "base/bytes.h"
#include "base/check.h"
#include "base/key_kind.h"
#include "cell/cell_internal.h"

#define BLOCK_KEY_SIZE (KEY_KIND_AT + 1 + 8)
#define DATA_ID_AT     2u

#define SMALL_BLOCKS 32u  /* a file gets no extent for so many first blocks */
#define NEAR_BLOCKS  128u /* parallel writes of one file may overtake each other so far */
#define PACKED_SETS  32u  /* get no extents after two files have met, or after a drop */

struct cell_origin cell_origin_of(struct slice key)
{
	if (key.len != BLOCK_KEY_SIZE || key_kind(key) != FS_KIND_BLOCK)
		return (struct cell_origin){0};
	return (struct cell_origin){be64_get(key.p + DATA_ID_AT), be64_get(key.p + KEY_KIND_AT + 1)};
}

/* A new stream inherits the rest of the oldest one's extent, so that no gaps remain. */
static struct cell_stream *find_stream(struct cell_store *s, uint64_t data_id)
{
	struct cell_stream *oldest = s->streams;

	for (struct cell_stream *x = s->streams; x < s->streams + CELL_STREAMS; x++) {
		if (x->last.data_id == data_id)
			return x;
		if (x->used < oldest->used)
			oldest = x;
	}
	return oldest;
}

static bool is_near(struct cell_origin a, struct cell_origin b)
{
	uint64_t distance = a.block > b.block ? a.block - b.block : b.block - a.block;

	return a.data_id == b.data_id && distance > 0 && distance <= NEAR_BLOCKS;
}

/* NULL: the block gets no extent. Random overwrites would leave each extent mostly dead. */
static struct cell_stream *note_block(struct cell_store *s, struct cell_origin origin)
{
	struct cell_stream *x;

	if (origin.data_id == 0 || origin.block < SMALL_BLOCKS)
		return NULL;
	x = find_stream(s, origin.data_id);
	if (is_near(x->last, origin))
		x->in_order++;
	else
		x->in_order = origin.block == SMALL_BLOCKS ? SMALL_BLOCKS : 0;
	x->last = origin;
	x->used = ++s->stream_clock;
	return x->in_order >= SMALL_BLOCKS ? x : NULL;
}

static bool reserve_extent(struct cell_store *s, struct cell_stream *x)
{
	CHECK(x->next == x->end);
	if (s->trim == CELL_TRIM_ALL)
		return false;
	s->wants_extents = true;
	if (s->extents == 0)
		return false;
	x->next = cell__find_extent(s);
	for (x->end = x->next; x->end - x->next < s->extent; x->end++)
		cell__mark(s, x->end, CELL_LOGGED, true);
	s->reserved += s->extent;
	return true;
}

static uint32_t take_reserved(struct cell_store *s, struct cell_stream *x)
{
	CHECK(x->next != x->end && cell__state(s, x->next) == CELL_LOGGED);
	s->reserved--;
	s->last_data_id = 0;
	return x->next++;
}

static uint32_t take_any_reserved(struct cell_store *s)
{
	struct cell_stream *x = s->streams;

	while (x < s->streams + CELL_STREAMS - 1 && x->next == x->end)
		x++;
	return take_reserved(s, x);
}

static bool may_follow(const struct cell_store *s)
{
	uint32_t cell = s->last_cell + 1;

	return cell % CELLS_PER_FILE != 0 && cell / CELLS_PER_FILE >= s->frozen_below &&
	       cell__state(s, cell) == CELL_FREE;
}

static uint32_t take_one(struct cell_store *s, struct cell_origin origin, bool is_first)
{
	struct cell_stream *x = note_block(s, origin);
	bool follows = origin.data_id != 0 && origin.data_id == s->last_data_id && may_follow(s);

	if (x != NULL && !follows && (x->next != x->end || reserve_extent(s, x)))
		return take_reserved(s, x);
	if (s->free == 0)
		return take_any_reserved(s);
	s->last_cell = follows || (!is_first && may_follow(s)) ? s->last_cell + 1 : cell__find_run(s);
	s->last_data_id = origin.data_id;
	CHECK(cell__state(s, s->last_cell) == CELL_FREE);
	cell__mark(s, s->last_cell, CELL_LOGGED, true);
	return s->last_cell;
}

void cell__take(struct cell_store *s, const struct cell_origin *origins, uint32_t *cells,
		uint32_t count)
{
	CHECK(s->started && count <= cell__usable(s));
	s->trim_saw = UINT64_MAX;
	for (uint32_t i = 0; i < count; i++)
		cells[i] = take_one(s, origins != NULL ? origins[i] : (struct cell_origin){0}, i == 0);
}

/* A commit waits for the log's writes. Extents would split one write into one for each file. */
bool cell__note_set(struct cell_store *s, const struct cell_source *from)
{
	s->packed_sets -= s->packed_sets > 0;
	for (uint32_t i = 0; from->origins != NULL && i < from->count; i++) {
		if (from->origins[i].data_id != s->set_data_id && (i > 0 || s->unwritten_sets > 0))
			s->packed_sets = PACKED_SETS;
		s->set_data_id = from->origins[i].data_id;
	}
	/* The files would grow for extents, and leave the cells of replaced data unused. */
	if (from->origins != NULL && !s->is_late && s->cells[CELL_DROPPED] > 0) {
		s->packed_sets = PACKED_SETS;
		cell__end_extents(s);
	}
	return s->packed_sets == 0;
}

void cell__end_extents(struct cell_store *s)
{
	if (s->wants_extents) /* the last trim has spared extents */
		s->trim_saw = UINT64_MAX;
	s->wants_extents = false;
	while (s->reserved > 0)
		cell__mark(s, take_any_reserved(s), CELL_LOGGED, false);
}

void cell_store_end_extents(struct cell_store *s)
{
	cell__lock(s);
	cell__end_extents(s);
	cell__unlock(s);
}
