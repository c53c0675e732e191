/* A patch before its decision. Each chunk looks up the records that it will replace, so the
 * decision only compares two tallies. The group must keep its slot meanwhile. */
#include <inttypes.h>

#include "base/bytes.h"
#include "base/err.h"
#include "kv/engine/engine_cells.h"

#define DELETES_BYTES 2048u /* of one record of deletes; the move does not split it */

bool engine_takes_patches(struct engine_group *g)
{
	return engine_has_tally(g) && !engine_in_doubt(g) && engine_patch_stage(g) == ENGINE_WHOLE;
}

int engine__staging_check(struct engine_group *g, const struct engine_staging *s, struct msg *m)
{
	if (engine_applied(g) != s->from)
		return msg_set(m, ERR_STALE, "a patch for slot %" PRIu64 ", at slot %" PRIu64,
			       s->from, engine_applied(g));
	if (s->unreadable || !engine_takes_patches(g))
		return msg_set(m, ERR_UNSUPPORTED, "this state is damaged, or has no tally");
	return 0;
}

static void stage(struct engine_group *g, struct engine_staging *s, struct engine_pos pos,
		  struct slice value)
{
	uint64_t cells = atomic_load(&g->cells.staged_count);

	engine__staged_put(g, pos, value);
	s->records++;
	if (atomic_load(&g->cells.staged_count) > cells)
		value.len = REF_SIZE;
	atomic_fetch_add(&g->patch.unmoved, pos.key.len + value.len);
}

static void stage_deletes(struct engine_group *g, struct engine_staging *s)
{
	uint8_t key[sizeof(PATCH_DELETES) - 1 + 8] = PATCH_DELETES;

	buf_must(&s->deletes);
	if (s->deletes.len == 0)
		return;
	be64_put(key + sizeof(key) - 8, s->records);
	stage(g, s, (struct engine_pos){TABLE_STATE, slice_of(key, sizeof(key))},
	      buf_slice(&s->deletes));
	buf_reset(&s->deletes);
}

static void add_delete(struct engine_group *g, struct engine_staging *s, struct engine_pos pos)
{
	engine__key_pack(&s->deletes, pos);
	if (s->deletes.len >= DELETES_BYTES)
		stage_deletes(g, s);
}

/* The patch replaces all replies. Damage among the old ones must show now: in the move, it would
 * cost the whole state. */
void engine__staging_begin(struct engine_group *g, struct engine_staging *s)
{
	struct engine_pos from = {.table = TABLE_REPLY}, to = {.table = TABLE_REPLY + 1};
	struct engine_source *old = engine__source(g, from, to, false);
	struct engine_tally kept, scanned;

	(void)engine_tally_get(g, &kept);
	s->tally = kept;
	s->tally.tables[TABLE_REPLY] = (struct engine_table_tally){0};
	scanned = s->tally;
	for (; old->valid; old->ops->next(old)) {
		engine__tally_add(&scanned, old->pos, old->value);
		add_delete(g, s, old->pos);
	}
	s->unreadable = old->err || engine__tally_verify(g, &kept, &scanned) != 0;
	old->ops->free(old);
	g->engine->ops->install_write(g);
}

void engine__staging_add(struct engine_group *g, struct engine_staging *s, struct engine_pos pos,
			 struct slice value, bool absent)
{
	uint64_t records = s->tally.tables[pos.table].records;

	if (pos.table != TABLE_REPLY)
		s->unreadable |= engine__tally_change(g, &s->tally, pos, value, absent) != 0;
	else if (!absent)
		engine__tally_add(&s->tally, pos, value);
	if (!absent)
		stage(g, s, pos, value);
	else if (s->tally.tables[pos.table].records < records) /* this state has the key */
		add_delete(g, s, pos);
}

void engine__staging_end(struct engine_group *g, struct engine_staging *s)
{
	stage_deletes(g, s);
	g->engine->ops->install_write(g);
}
