#include "tests/sim/faults/sim_mend.h"

#include "base/crc32c.h"
#include "cell/cell_internal.h"
#include "kv/engine/engine_cells.h"
#include "kv/engine/engine_mend.h"
#include "kv/node/node_internal.h"
#include "tests/lib/cell_fault.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/world/sim_disk_internal.h"

#define ROT_AT	  77u /* in a cell */
#define ROTS_MAX  3u  /* of a group, in one blow */
#define BLOB_SIZE 64u /* smaller than in RocksDB, so that more values can rot */

static bool blind; /* a cell has rotted in another way, so its true bytes are unknown */

/* ---- the fault ---- */

static bool rot_value(struct sim_disk *d, struct engine_group *g, const struct engine_node *n)
{
	struct cell_ref ref;

	if (!engine__ref_decode(engine_node_pos(n), engine_node_value(n), &ref))
		return n->value_len >= BLOB_SIZE && sim_engine__rot_blob(g, n);
	cell_fault_bytes(d->cells, ref.cell)[ROT_AT] ^= 1;
	d->has_rotten_cells = true;
	return true;
}

static bool rot_group(struct sim_disk *d, struct engine_group *g, unsigned half)
{
	const struct engine_node *n = engine_layer_seek(sim_engine__group(d, g->id)->state,
							(struct engine_pos){.table = TABLE_BLOCK});
	unsigned count = 0;

	for (; n && n->table == TABLE_BLOCK && count < ROTS_MAX; n = engine_layer_next(n))
		if (crc32c(0, n->key, n->key_len) % 7 % 2 == half && sim_chance(500000) &&
		    sim_engine__has(g, n))
			count += rot_value(d, g, n);
	if (count > 0)
		sim_trace("disk %s: group %u: %u values rot", sim_disk_name(d), g->id, count);
	return count > 0;
}

bool sim_mend_rot(struct sim_node *n, unsigned half)
{
	bool any = false;

	for (uint32_t i = 0; i < n->kv->group_count; i++)
		if (n->kv->groups[i])
			any |= rot_group(n->machine.disk, kv_apply_engine(n->kv->list[i]->apply),
					 half);
	return any;
}

/* ---- the judge ---- */

SIM_WRAP(int, cell_read,
	 (struct cell_store * s, const struct cell_read *reads, size_t count, bool from_disk))
{
	if (!sim_engine__ignores_rot)
		return __real_cell_read(s, reads, count, from_disk);
	for (const struct cell_read *r = reads; r < reads + count; r++) {
		uint8_t *to = r->to;

		if (s->device->ops->read(s->device, r->ref.cell, &r->to, 1, true) != 0)
			sim_violation("a key refers to a missing block file");
		to[ROT_AT] ^= crc32c(0, to, CELL_SIZE) != r->ref.crc;
		blind |= crc32c(0, to, CELL_SIZE) != r->ref.crc;
	}
	return 0;
}

/* What engine_checksum would say if nothing had rotted. False: that is unknown. */
static bool true_checksum(struct engine_group *g, uint32_t *out)
{
	int err;

	blind = false;
	sim_engine__ignores_rot = true;
	err = engine_checksum(g, out);
	sim_engine__ignores_rot = false;
	return !err && !blind;
}

static uint64_t drop_count(const struct engine_group *g)
{
	return g->engine->cells ? g->engine->cells->clock : 0;
}

SIM_WRAP(int, engine_mend_take,
	 (struct engine_group * g, const struct engine_key *key, uint64_t epoch,
	  const struct engine_value *v))
{
	uint64_t slot = engine_applied(g), drops = drop_count(g);
	uint32_t before, after;
	bool known = true_checksum(g, &before);
	int err = __real_engine_mend_take(g, key, epoch, v);

	if (engine_applied(g) != slot || (known && true_checksum(g, &after) && after != before))
		sim_violation("group %u: a mend has changed the state of %s", g->id,
			      sim_self()->name);
	if (err)
		sim_tally.feats[SIM_FEAT_MENDS_REFUSED]++;
	else
		sim_tally.feats[drop_count(g) > drops ? SIM_FEAT_CELLS_MENDED
						      : SIM_FEAT_BLOBS_MENDED]++;
	sim_tally.feats[SIM_FEAT_MENDS_ACROSS] += !err && v->to != slot;
	return err;
}
