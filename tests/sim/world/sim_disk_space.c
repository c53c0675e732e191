/* The space of a disk: what is free, the engine's reserve, and its garbage. */
#include <inttypes.h>

#include "tests/sim/world/sim_disk_internal.h"

#define RESERVE_SEGMENTS 8u
#define COLLECT_NS	 (150 * NS_PER_MS) /* that a compaction takes */

static uint64_t least(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

void sim_disk_set_size(struct sim_disk *d, uint64_t size, uint32_t segment_bytes)
{
	d->size = size;
	d->segment = size > 0 ? segment_bytes : 0;
}

uint64_t sim_disk_size(const struct sim_disk *d)
{
	return d->size;
}

uint64_t sim_disk_used(const struct sim_disk *d)
{
	return sim_disk_log_bytes(d) + sim_engine__bytes(d) + d->staged + d->garbage + d->reserve +
	       sim_disk_cells(d) * CELL_SIZE;
}

static uint64_t claimed(const struct sim_disk *d)
{
	uint64_t sum = sim_disk_used(d);
	const struct sim_op *op;

	TAILQ_FOREACH(op, &d->ops, link)
		if (op->kind == SIM_OP_CREATE)
			sum += op->len;
	return sum;
}

uint64_t sim_disk_free_bytes(const struct sim_disk *d)
{
	uint64_t limit = d->size > 0 ? d->size : UINT64_MAX;

	if (d->faults.capacity > 0)
		limit = least(limit, d->faults.capacity);
	return limit == UINT64_MAX ? UINT64_MAX / 2 : limit - least(limit, claimed(d));
}

bool sim_disk__fits(const struct sim_disk *d, uint64_t bytes)
{
	return d->size == 0 || bytes <= sim_disk_free_bytes(d);
}

void sim_disk_fill(struct sim_disk *d, uint64_t room, bool greedy)
{
	d->faults.capacity = sim_disk_used(d) + room;
	d->faults.greedy = greedy;
	d->was_filled = true;
}

bool sim_disk_was_filled(const struct sim_disk *d)
{
	return d->was_filled;
}

void sim_disk__feed_greed(struct sim_disk *d)
{
	if (d->faults.greedy && d->faults.capacity > 0 && claimed(d) > 0)
		d->faults.capacity = least(d->faults.capacity, claimed(d));
}

/* ---- the reserve ---- */

uint64_t sim_disk__reserve_size(const struct sim_disk *d)
{
	return (uint64_t)RESERVE_SEGMENTS * d->segment;
}

bool sim_disk__spend(struct sim_disk *d, uint64_t bytes, uint64_t keep)
{
	uint64_t before = d->reserve;

	while (!sim_disk__fits(d, bytes) && d->reserve > keep)
		d->reserve -= least(d->reserve - keep, bytes - sim_disk_free_bytes(d));
	if (d->reserve == before)
		return false;
	d->reserve_spent += before - d->reserve;
	sim_fault_note(SIM_FAULT_RESERVE_SPENT);
	sim_trace("disk %s: the reserve shrinks to %" PRIu64 " bytes", sim_disk_name(d), d->reserve);
	return true;
}

void sim_disk__regrow(struct sim_disk *d)
{
	d->reserve += least(sim_disk__reserve_size(d) - d->reserve, sim_disk_free_bytes(d));
}

uint64_t sim_disk_reserve_spent(const struct sim_disk *d)
{
	return d->reserve_spent;
}

/* ---- garbage ---- */

uint64_t sim_disk_garbage(const struct sim_disk *d)
{
	return d->garbage;
}

void sim_disk__discard(struct sim_disk *d, uint64_t bytes)
{
	if (d->size > 0)
		d->garbage += bytes;
}

void sim_disk__collect(struct sim_disk *d, bool is_short)
{
	uint64_t tolerated = is_short ? 0 : sim_engine__bytes(d) + d->segment;

	if (d->collected_ns == 0 && d->garbage > tolerated)
		d->collected_ns = sim_now() + COLLECT_NS;
	if (d->collected_ns == 0 || sim_now() < d->collected_ns)
		return;
	d->garbage = 0;
	d->collected_ns = 0;
}
