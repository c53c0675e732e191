#include "tests/lib/kv_engine_cells.h"

#include "base/check.h"
#include "base/mem.h"
#include "tests/lib/check.h"

#define GROWTH (1ull << 30)

void ecf_restart_cells(struct engine_cells_fixture *f)
{
	struct cell_config cfg = {.device = &f->disk->device, .step_cells = 32, .inline_io = true};
	struct msg m;

	cfg.is_late = f->is_late;
	cell_store_close(f->cells);
	cell_fault_tear(f->disk);
	CHECK_OK(cell_store_open(&cfg, &f->cells, &m));
	engine_use_cells(f->fx.engine, f->cells);
	if (f->is_late)
		cell_store_allow_puts(f->cells);
	CHECK_OK(cell_store_start(f->cells, &m));
	cell_store_tend(f->cells, GROWTH, CELL_TRIM_NONE);
}

void ecf_open(struct engine_cells_fixture *f)
{
	*f = (struct engine_cells_fixture){.disk = cell_fault_new(1)};
	ef_open_rocks(&f->fx);
	ecf_restart_cells(f);
	f->g = engine_group_open(f->fx.engine, 1);
}

void ecf_crash(struct engine_cells_fixture *f)
{
	ef_reopen(&f->fx);
	ecf_restart_cells(f);
	f->g = engine_group_open(f->fx.engine, 1);
}

void ecf_close(struct engine_cells_fixture *f)
{
	ef_close(&f->fx);
	cell_store_close(f->cells);
	cell_fault_free(f->disk);
}

struct cell_offer *ecf_offer(struct engine_cells_fixture *f, const uint8_t *bytes, bool synced)
{
	struct cell_source from = {.bytes = bytes, .offsets = (uint32_t[]){0}, .count = 1};
	struct cell_set *set = cell_set_new(f->cells, &from);
	struct cell_offer *offer;
	struct msg m;

	CHECK(set);
	offer = cell_offer_new(set, bytes);
	if (synced)
		CHECK_OK(cell_sets_write(&set, 1, &m));
	cell_set_unref(set);
	return offer;
}

void ecf_reuse(struct engine_cells_fixture *f)
{
	size_t count = ecf_stats(f).free;
	struct cell_offer **offers = mem_must_alloc((count + 1) * sizeof(struct cell_offer *));
	uint8_t *zeros = mem_must_alloc(count + CELL_SIZE);

	cell_store_tend(f->cells, 0, CELL_TRIM_NONE);
	for (size_t i = 0; i < count; i++)
		offers[i] = ecf_offer(f, zeros + i, true);
	for (size_t i = 0; i < count; i++)
		cell_offer_free(offers[i]);
	cell_store_tend(f->cells, GROWTH, CELL_TRIM_NONE);
	mem_free(zeros);
	mem_free(offers);
}

struct cell_stats ecf_stats(struct engine_cells_fixture *f)
{
	struct cell_stats s;

	cell_stats_get(f->cells, &s);
	return s;
}
