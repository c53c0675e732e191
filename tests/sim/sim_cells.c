#include "tests/sim/sim_cells.h"

#include "base/bytes.h"
#include "base/err.h"
#include "cell/cell_internal.h"
#include "kv/engine/engine_cells.h"
#include "kv/node/node_internal.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/world/sim_disk.h"
#include "txn/machine/tsm_pages.h"
#include "wal/wal_internal.h"

#define LOOK_NS (500 * NS_PER_MS)
#define SETTLE_NS                                                                                  \
	(120 * NS_PER_S) /* a dead client's transaction keeps its entry until it is buried */

static const char *unsettled;
static struct cell_ref last_claimed;

SIM_WRAP(bool, cell_claim, (struct cell_store * s, const void *bytes, struct cell_ref *out))
{
	bool claimed = __real_cell_claim(s, bytes, out);

	if (claimed) {
		sim_fault_note(SIM_FAULT_CELL_KEPT);
		last_claimed = *out;
	}
	return claimed;
}

SIM_WRAP(bool, cell_put,
	 (struct cell_store * s, struct slice key, const void *bytes, struct cell_ref *out))
{
	bool is_put = __real_cell_put(s, key, bytes, out);

	if (is_put)
		sim_fault_note(SIM_FAULT_CELL_KEPT);
	return is_put;
}

/* Each start draws anew, so a late store also replays a log with cells. */
static bool draw_late(void)
{
	static const uint32_t ppm[] = {0, 0, 500000, 1000000};
	static const uint32_t *of_run;

	if (of_run == NULL)
		of_run = &ppm[sim_below(4)];
	return sim_chance(*of_run);
}

/* A late store grows without its thread, because the judges let no thread wait within an entry. */
SIM_WRAP(int, cell_store_open, (const struct cell_config *cfg, struct cell_store **out, struct msg *m))
{
	struct cell_config own = *cfg;

	own.is_late = own.inline_io = draw_late();
	sim_disk_set_late(own.device, own.is_late);
	return __real_cell_store_open(&own, out, m);
}

/* Each start draws whether its disk counts as slow from the beginning, or by its syncs. */
SIM_WRAP(int, wal_open,
	 (const struct wal_config *cfg, wal_replay_fn *replay, void *ctx, struct wal **out,
	  struct msg *m))
{
	struct wal_config own = *cfg;

	if (sim_chance(600000))
		own.slow_ns = WAL_SLOW_ALWAYS;
	return __real_wal_open(&own, replay, ctx, out, m);
}

SIM_WRAP(int, cell_items_settle,
	 (struct cell_store * s, const struct cell_item *items, uint32_t count, struct msg *m))
{
	int err = __real_cell_items_settle(s, items, count, m);

	if (err == ERR_STALE)
		sim_fault_note(SIM_FAULT_EARLY_TORN);
	return err;
}

/* The loads write no large files, so most blocks pretend to extend one of three. */
SIM_WRAP(struct cell_origin, cell_origin_of, (struct slice key))
{
	static uint64_t blocks[4];
	uint64_t file = sim_below(4);

	return file ? (struct cell_origin){file, 32 + blocks[file]++ % 64} : __real_cell_origin_of(key);
}

/* Those files mix in almost every set, so no set would get an extent. */
SIM_WRAP(bool, cell__note_set, (struct cell_store * s, const struct cell_source *from))
{
	return __real_cell__note_set(s, from) || from->count % 4 != 3;
}

SIM_WRAP(void, engine__staged_put, (struct engine_group * g, struct engine_pos pos, struct slice v))
{
	uint64_t before = g->cells.staged_count;

	__real_engine__staged_put(g, pos, v);
	if (g->cells.staged_count == before)
		return;
	sim_fault_note(SIM_FAULT_CELL_STAGED);
	if (!cell_store_is_late(g->engine->cells) &&
	    !sim_disk_has_cell(g->engine->cells->device, &last_claimed))
		sim_violation("a staged key refers to a cell that lacks its bytes");
}

/* No drop has hit a staged cell, and the count follows the bitmaps. */
static void audit_staged(struct engine_group *g)
{
	const struct engine_node *n = engine_layer_seek(g->cells.staged, (struct engine_pos){0});
	uint64_t owned = 0;

	for (; n; n = engine_layer_next(n)) {
		uint32_t first = be32_get(n->key + n->key_len - 4) * CELLS_PER_FILE;

		for (uint32_t i = 0; i < CELLS_PER_FILE; i++)
			owned += cell__bit(engine_node_value(n).p, i) &&
				 cell__state(g->engine->cells, first + i) == CELL_OWNED;
	}
	if (owned != g->cells.staged_count)
		sim_violation("group %u has lost staged cells", g->id);
}

SIM_WRAP(int, engine__swap, (struct engine_group * g, uint64_t applied))
{
	int err;

	audit_staged(g);
	err = __real_engine__swap(g, applied);
	for (g = engine__group_first(g->engine); g; g = engine__group_next(g))
		audit_staged(g);
	return err;
}

static uint64_t audit(struct sim_node *n)
{
	struct sim_disk *d = n->machine.disk;
	uint64_t keys;
	const char *wrong = sim_disk_audit_cells(d, &keys);

	if (wrong)
		sim_violation("machine %u: %s", n->id, wrong);
	return keys;
}

void sim_cells_audit(struct sim_node *n)
{
	if (sim_cluster.cfg.cells)
		(void)audit(n);
}

static void look(void *ctx)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		sim_cells_audit(&sim_cluster.nodes[i]);
	sim_at(sim_now() + LOOK_NS, look, ctx);
}

void sim_cells_watch(void)
{
	if (sim_cluster.cfg.cells)
		look(NULL);
}

static uint64_t count_bits(const struct cell_store *s, enum cell_bit bit)
{
	uint64_t count = 0;

	for (uint32_t cell = 0; cell < s->file_limit * CELLS_PER_FILE; cell++)
		count += cell__has(s, cell, bit);
	return count;
}

bool sim_cells_pick(const struct sim_node *n, uint32_t *cell)
{
	const struct cell_store *s = n->kv->cells.store;
	enum cell_bit bit = s && sim_chance(700000) ? CELL_LOGGED : CELL_OWNED;
	uint64_t count = s ? count_bits(s, bit) : 0, skipped;

	/* A start takes damage in the log's last batch for a torn write (wal/README.md, "Start"). */
	if (count == 0 || (n->kv->wal->early_batch && n->kv->wal->early_batch >= n->kv->wal->synced))
		return false;
	skipped = sim_below(count);
	for (*cell = 0; !cell__has(s, *cell, bit) || skipped-- > 0;)
		++*cell;
	return true;
}

static const char *find_leak(struct sim_node *n)
{
	const struct cell_store *s = n->kv->cells.store;
	const uint64_t *cells = s->cells;

	if (cells[CELL_DROPPED] > 0)
		return "dropped cells do not become free";
	if (cells[CELL_OWNED] != audit(n))
		return "the engine owns other cells than its keys refer to";
	if (count_bits(s, CELL_LOGGED) != n->kv->wal->live_cells)
		return "other cells are pinned than the log refers to";
	if (cells[CELL_FREE] + cells[CELL_LOGGED] + cells[CELL_OWNED] !=
	    sim_disk_cells(n->machine.disk))
		return "the block files hold cells that the node does not know";
	return NULL;
}

static bool is_settled(void)
{
	static bool passed[SIM_NODES_MAX + 1];

	unsettled = NULL;
	for (uint32_t i = 1; i <= sim_cluster.machines && !unsettled; i++) {
		struct sim_node *n = &sim_cluster.nodes[i];

		if (!passed[i] && sim_node_well(n) && !n->damaged && n->kv->cells.store)
			unsettled = find_leak(n);
		passed[i] = !unsettled;
	}
	return !unsettled;
}

void sim_cells_judge(void)
{
	if (sim_cluster.cfg.cells && !sim_run_until(is_settled, SETTLE_NS))
		sim_violation("%s", unsettled);
}
