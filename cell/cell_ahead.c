#include "cell/cell_ahead.h"

#include "base/check.h"
#include "cell/cell_internal.h"

#define EAGER_CELLS 16u /* of one extent; whoever reads so many probably wants its rest */
#define HALF	    (CELL_EXTENT_MAX / 2)

static struct cell_visit *find_visit(struct cell_ahead *a, uint32_t extent)
{
	struct cell_visit *v;

	for (v = a->visits; v < a->visits + CELL_AHEAD_EXTENTS; v++)
		if (v->cells > 0 && v->cells < CELL_EXTENT_MAX && v->extent == extent)
			return v;
	v = &a->visits[a->next++ % CELL_AHEAD_EXTENTS];
	*v = (struct cell_visit){.extent = extent};
	return v;
}

uint32_t cell_ahead_note(struct cell_ahead *a, uint32_t cell, uint32_t count, uint32_t *first)
{
	uint32_t extent = (cell + count - 1) / CELL_EXTENT_MAX;
	uint32_t rest = (extent + 1) * CELL_EXTENT_MAX - cell, fetched;
	struct cell_visit *v = find_visit(a, extent);

	CHECK(count > 0 && count <= rest);
	/* The requests of a long read may overtake each other, and each step back costs a seek. */
	if (v->cells == 0 && rest > HALF && a->long_reads > 0) {
		a->long_reads--;
		rest = rest > CELL_EXTENT_MAX ? rest : CELL_EXTENT_MAX;
	}
	if (v->cells < HALF && v->cells + count >= HALF && a->long_reads < CELL_AHEAD_EXTENTS)
		a->long_reads++;
	*first = (extent + 1) * CELL_EXTENT_MAX - rest;
	v->cells += count;
	fetched = v->fetched;
	if (rest <= fetched || (v->cells < EAGER_CELLS && rest != CELL_EXTENT_MAX))
		return 0;
	v->fetched = rest;
	return rest - fetched;
}
