/* An engine on disk with cells in memory. The test plays the log. */
#ifndef PAXFS_TESTS_LIB_KV_ENGINE_CELLS_H
#define PAXFS_TESTS_LIB_KV_ENGINE_CELLS_H

#include "cell/cell_set.h"
#include "tests/lib/cell_fault.h"
#include "tests/lib/kv_engine_fixture.h"

struct engine_cells_fixture {
	struct engine_fixture fx;
	struct cell_fault *disk;
	struct cell_store *cells;
	struct engine_group *g; /* group 1 */
	bool is_late;		/* from the next ecf_crash() on */
};

void ecf_open(struct engine_cells_fixture *f);
void ecf_crash(struct engine_cells_fixture *f);		/* opens all anew, without a flush */
void ecf_restart_cells(struct engine_cells_fixture *f); /* under the open engine */
void ecf_close(struct engine_cells_fixture *f);

/* Takes a cell for the block at @bytes. The caller frees the offer. */
struct cell_offer *ecf_offer(struct engine_cells_fixture *f, const uint8_t *bytes, bool synced);
void ecf_reuse(struct engine_cells_fixture *f); /* overwrites every free cell */
struct cell_stats ecf_stats(struct engine_cells_fixture *f);

#endif
