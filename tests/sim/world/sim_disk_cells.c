/* The block files of a disk: a cell device whose changes take time, tear, fail and need space. */
#include <string.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/engine_cells.h"
#include "tests/sim/world/sim_disk_internal.h"

#define CELLS_MAX (CELL_FAULT_FILES * CELLS_PER_FILE)

static int on_step(void *ctx, enum cell_step step, uint32_t count)
{
	struct sim_disk *d = ctx;

	if (!d->has_late_cells || step == CELL_STEP_SYNC) /* no thread may wait within an entry */
		sim_disk__wait(d, 1);
	for (uint32_t i = 0; step == CELL_STEP_WRITE && i < count; i++)
		sim_fault_note(SIM_FAULT_CELL_WRITTEN);
	if (step == CELL_STEP_BACK)
		return (uint64_t)count * CELL_SIZE > sim_disk_free_bytes(d) ? ERR_NOSPACE : 0;
	if (step == CELL_STEP_SYNC && sim_now() < d->faults.log_stall_until_ns)
		sim_sleep(d->faults.log_stall_until_ns - sim_now());
	return step == CELL_STEP_SYNC && sim_disk__fails(d, "a sync of cells") ? ERR_IO : 0;
}

void sim_disk_add_cells(struct sim_disk *d)
{
	d->cells = cell_fault_new(sim_random());
	d->cells->step = on_step;
	d->cells->ctx = d;
}

struct cell_device *cell_device_dir(const char *parent, const char *name)
{
	struct sim_disk *d = sim_disk_find(parent);

	(void)name;
	return d != NULL && d->cells != NULL ? &d->cells->device : NULL;
}

void cell_device_dir_on_hard_disk(struct cell_device *d)
{
	(void)d;
}

uint64_t sim_disk_cells(const struct sim_disk *d)
{
	return d->cells != NULL ? d->cells->backed : 0;
}

bool sim_disk_rot_cell(struct sim_disk *d, uint32_t cell)
{
	uint8_t *bytes = cell_fault_bytes(d->cells, cell);

	if (bytes == NULL)
		return false;
	bytes[sim_below(CELL_SIZE)] ^= 1;
	d->has_rotten_cells = true;
	sim_fault_note(SIM_FAULT_CELL_ROT);
	sim_trace("disk %s: cell %u rots", sim_disk_name(d), cell);
	return true;
}

void sim_disk_set_late(struct cell_device *device, bool is_late)
{
	struct sim_disk *d = container_of(device, struct cell_fault, device)->ctx;

	if (d->has_late_cells && !TAILQ_EMPTY(&d->batches)) /* of a stop without a flush */
		sim_engine__settle(d);
	d->has_late_cells = is_late;
}

bool sim_disk_has_cell(struct cell_device *device, const struct cell_ref *ref)
{
	struct sim_disk *d = container_of(device, struct cell_fault, device)->ctx;
	const uint8_t *bytes = cell_fault_bytes(d->cells, ref->cell);

	return bytes != NULL && (d->has_rotten_cells || crc32c(0, bytes, CELL_SIZE) == ref->crc);
}

static const char *audit_ref(struct sim_disk *d, struct cell_ref ref, bool *seen)
{
	if (!sim_disk_has_cell(&d->cells->device, &ref))
		return "a flushed key refers to a cell that lacks its bytes";
	if (seen[ref.cell])
		return "a cell has two keys";
	seen[ref.cell] = true;
	return NULL;
}

const char *sim_disk_audit_cells(struct sim_disk *d, uint64_t *keys)
{
	bool *seen = mem_must_alloc(CELLS_MAX);
	const char *wrong = NULL;
	const struct sim_group *g;
	struct cell_ref ref;

	*keys = 0;
	TAILQ_FOREACH(g, &d->groups, link)
	{
		const struct engine_node *n =
			engine_layer_seek(g->state, (struct engine_pos){.table = TABLE_BLOCK});

		for (; n != NULL && n->table == TABLE_BLOCK && !wrong; n = engine_layer_next(n)) {
			if (!engine__ref_decode(engine_node_pos(n), engine_node_value(n), &ref))
				continue;
			wrong = audit_ref(d, ref, seen);
			++*keys;
		}
	}
	mem_free(seen);
	return wrong;
}
