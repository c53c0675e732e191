/* Free cells in a node's account of space. */
#include "kv/node/node_internal.h"
#include "tests/lib/cell_fault.h"
#include "tests/lib/check.h"

#define FREE_CELLS 16ull

static void a_short_disk_must_punch_free_cells_to_use_them(void)
{
	static struct kv_node n = {.space.segment = 1u << 20};
	struct cell_fault *disk = cell_fault_new(1);
	struct cell_config cfg = {.device = &disk->device, .inline_io = true};
	struct kv_account a = {.known = true};
	struct cell_stats before;

	CHECK_OK(cfg.device->ops->back(cfg.device, 0, FREE_CELLS, NULL));
	CHECK_OK(cell_store_open(&cfg, &n.cells.store, NULL));
	CHECK_OK(cell_store_start(n.cells.store, NULL));
	before = kv__cells_stats(&n);
	kv__cells_account(&n, &before, false, &a);
	CHECK_U64_EQ(a.writable, 0);
	CHECK_U64_EQ(a.garbage, FREE_CELLS * CELL_SIZE);
	CHECK_TRUE(a.freeing);
	CHECK_U64_EQ(kv__cells_stats(&n).punched, FREE_CELLS);
	cell_store_close(n.cells.store);
	cell_fault_free(disk);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_short_disk_must_punch_free_cells_to_use_them),
};
CHECK_MAIN(tests)
