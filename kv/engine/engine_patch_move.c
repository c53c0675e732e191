/* A decided patch. Its generation never changes, so a move can begin anew after any crash.
 *
 *   WHOLE --engine__patch_decide, engine__patch_load--> MOVING --finish--> WHOLE
 *                                                       MOVING --tear--> TORN --an install--> WHOLE
 */
#include <inttypes.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "kv/engine/engine_cells.h"
#include "kv/engine/engine_mend.h"

/* A decision: slot u64 | staged records u64 | tally; little-endian. */
#define RECORDS_AT    8u
#define TALLY_AT      16u
#define DECISION_SIZE (TALLY_AT + TALLY_SIZE)

#define RECORD_COST 256u       /* of the budget, beside key and value: a write may need a lookup */
#define OPEN_BUDGET (1u << 20) /* of each batch while the engine opens */

enum engine_patch_stage engine_patch_stage(struct engine_group *g)
{
	return atomic_load(&g->patch.stage);
}

uint64_t engine_patch_unmoved(struct engine_group *g)
{
	return atomic_load(&g->patch.unmoved);
}

int engine__patch_refusal(struct engine_group *g)
{
	static const int errors[] = {[ENGINE_MOVING] = ERR_BUSY, [ENGINE_TORN] = ERR_CORRUPT};

	return errors[engine_patch_stage(g)];
}

void engine__patch_forget(struct engine_group *g)
{
	struct engine_patching *p = &g->patch;

	buf_release(&p->decision);
	buf_release(&p->next);
	p->flushed = p->repeats = p->deleted = false;
	p->moved = 0;
	atomic_store(&p->unmoved, 0);
	atomic_store(&p->stage, ENGINE_WHOLE);
}

/* ---- deciding ---- */

static void go_to(struct engine_patching *p, struct engine_pos pos)
{
	buf_reset(&p->next);
	engine__key_pack(&p->next, pos);
	buf_must(&p->next);
}

static void begin_move(struct engine_group *g, struct slice decision)
{
	buf_add_slice(&g->patch.decision, decision);
	buf_must(&g->patch.decision);
	go_to(&g->patch, (struct engine_pos){TABLE_STATE, slice_str(PATCH_DELETES)});
	atomic_store(&g->patch.stage, ENGINE_MOVING);
	atomic_fetch_add(&g->patch.decisions, 1);
}

static int flush_or_lack_space(struct engine_group *g)
{
	int err = engine_flush(g->engine);

	if (err && err != ERR_NOSPACE)
		logger_die("group %u: flush of a patch: %s", g->id, err_text(err));
	g->patch.flushed |= !err;
	return err;
}

/* The same batch gives all staged cells to the live bitmaps. From then on they have one owner,
 * whether their references have moved or not. */
int engine__patch_decide(struct engine_group *g, const struct engine_staging *s, uint64_t slot)
{
	const struct engine_ops *ops = g->engine->ops;
	uint8_t decision[DECISION_SIZE];
	int err = engine_flush(g->engine);

	if (!err && ops->install_room)
		err = ops->install_room(g, engine_patch_unmoved(g));
	if (err)
		return err;
	le64_put(decision, slot);
	le64_put(decision + RECORDS_AT, s->records);
	engine__tally_encode(decision + TALLY_AT, &s->tally);
	engine_begin(g);
	begin_move(g, slice_of(decision, sizeof(decision)));
	engine__staged_claim(g);
	engine_commit(g, s->from);
	(void)flush_or_lack_space(g); /* the move tries again, before it changes anything */
	return 0;
}

/* ---- moving; these two return their cost ---- */

static uint64_t move_deletes(struct engine_group *g, struct slice keys)
{
	struct engine_pos pos;
	uint64_t cost = 0;

	for (; engine__key_unpack(&keys, &pos); cost += RECORD_COST + pos.key.len)
		engine_del(g, pos.table, pos.key);
	return cost;
}

/* A repeat must not drop the cell that the key has got, nor take the space of a value once more. */
static uint64_t move_record(struct engine_group *g, struct engine_pos pos, struct slice value)
{
	struct buf live = BUF_INIT;
	struct cell_ref ref;
	bool in_cell = engine__ref_decode(pos, value, &ref);
	int err = g->patch.repeats ? engine__get(g, pos, in_cell, &live) : ERR_NOT_FOUND;

	if (err && err != ERR_NOT_FOUND) /* the cell of an unreadable reference keeps its bit */
		engine_layer_write(g->batch, pos, value, (struct slice){0}, false);
	else if (err || !slice_eq(buf_slice(&live), value))
		engine_put(g, pos.table, pos.key, value);
	buf_release(&live);
	return RECORD_COST + pos.key.len + value.len;
}

/* Goes on with the pass over the deletes, or with that over the other records. ERR_BUSY: it has
 * more. */
static int fill_batch(struct engine_group *g, uint64_t budget)
{
	struct engine_patching *p = &g->patch;
	struct slice next = buf_slice(&p->next);
	struct engine_source *s;
	struct engine_pos from;
	uint64_t cost = 0;
	int err;

	CHECK(engine__key_unpack(&next, &from));
	s = g->engine->ops->patch_source(g, from);
	for (; s->valid && (p->deleted || engine__lists_deletes(s->pos)); s->ops->next(s)) {
		if (p->deleted && engine__lists_deletes(s->pos))
			continue;
		if (cost >= budget)
			break;
		cost += p->deleted ? move_record(g, s->pos, s->value) : move_deletes(g, s->value);
		p->moved++;
		atomic_fetch_sub(&p->unmoved,
				 u64_min(engine_patch_unmoved(g), s->pos.key.len + s->value.len));
	}
	err = s->valid && cost >= budget ? ERR_BUSY : s->err;
	if (err == ERR_BUSY)
		go_to(p, s->pos);
	s->ops->free(s);
	return err;
}

static int tear(struct engine_group *g)
{
	engine_abandon(g);
	engine_damage_unnamed(g); /* no mend can help */
	atomic_store(&g->patch.stage, ENGINE_TORN);
	atomic_store(&g->patch.unmoved, 0);
	log_error(
		"group=%u: a patch is damaged, and partly applied; this replica needs a whole copy",
		g->id);
	return ERR_CORRUPT;
}

/* The slot is durable even if the flush lacks space: an open would repeat the move. */
static int finish(struct engine_group *g)
{
	const uint8_t *decision = g->patch.decision.data;
	uint64_t slot = le64_get(decision);
	struct engine_space disk;
	struct engine_tally tally;

	if (g->patch.moved != le64_get(decision + RECORDS_AT) ||
	    engine__tally_decode(slice_of(decision + TALLY_AT, TALLY_SIZE), &tally) != 0)
		return tear(g);
	engine__tally_set(g, &tally);
	buf_reset(&g->patch.decision);
	engine_changes_reset(g, UINT64_MAX);
	engine_commit(g, slot);
	engine_changes_reset(g, slot);
	engine_space(g->engine, &disk);
	if (disk.free >= disk.unflushed)
		(void)flush_or_lack_space(g);
	engine__durable_raise(g, slot);
	engine__patch_forget(g);
	if (g->engine->ops->patch_ended)
		g->engine->ops->patch_ended(g);
	return 0;
}

static int move(struct engine_group *g, uint64_t budget)
{
	struct engine_patching *p = &g->patch;
	struct engine_tally old;
	int err;

	g->in_batch = true;
	if (p->decision.len != DECISION_SIZE || le64_get(p->decision.data) <= engine_applied(g))
		return tear(g);
	err = fill_batch(g, budget);
	if (err && err != ERR_BUSY)
		return tear(g);
	if (!err && p->deleted)
		return finish(g);
	if (!err) {
		p->deleted = true;
		go_to(p, (struct engine_pos){0});
	}
	(void)engine_tally_get(g, &old);
	engine__tally_set(g, &old);
	engine_commit(g, engine_applied(g));
	return ERR_BUSY;
}

int engine_patch_move(struct engine_group *g, uint64_t budget)
{
	struct engine_space disk;

	CHECK(g->opened && !g->in_batch && budget > 0);
	if (engine_patch_stage(g) != ENGINE_MOVING)
		return engine_patch_stage(g) == ENGINE_TORN ? ERR_CORRUPT : ERR_INVAL;
	engine_space(g->engine, &disk);
	if (disk.starved || (!g->patch.flushed && flush_or_lack_space(g) != 0))
		return ERR_NOSPACE;
	return move(g, budget);
}

/* ---- opening ---- */

void engine__patch_load(struct engine_group *g, struct slice decision)
{
	begin_move(g, decision);
	g->patch.flushed = g->patch.repeats = true;
}

void engine__patches_finish(struct engine *e)
{
	for (struct engine_group *g = engine__group_first(e); g; g = engine__group_next(g)) {
		if (engine_patch_stage(g) != ENGINE_MOVING)
			continue;
		log_info("group=%u: finishing an interrupted patch from slot %" PRIu64, g->id,
			 engine_applied(g));
		g->opened = true;
		while (move(g, OPEN_BUDGET) == ERR_BUSY)
			continue;
		g->opened = false;
	}
}
