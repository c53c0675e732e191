#include "kv/replica/apply_scrub.h"

#include "kv/engine/engine_patch.h"
#include "kv/engine/engine_tally.h"
#include "kv/scrub_wire.h"

/* A patch would carry the convicted replica past this verdict, with its wrong records. */
static void bar_patches(struct engine_group *g, uint64_t slot, struct slice command)
{
	struct kv_scrub_command c;

	if (kv_scrub_command_decode(command, &c) == 0 && c.stop)
		engine_changes_reset(g, slot);
}

bool apply_scrub_command(struct engine_group *g, uint64_t slot, struct slice command,
			 struct buf *seen)
{
	if (!kv_scrub_is_command(command))
		return false;
	bar_patches(g, slot, command);
	engine_put(g, TABLE_STATE, slice_str(STORE_KEY_SCRUB), command);
	buf_reset(seen);
	buf_add_slice(seen, command);
	buf_must(seen);
	return true;
}

struct engine_check *apply_scrub_check(struct engine_group *g, struct slice command,
				       struct buf *tally)
{
	struct engine_check *check = NULL;
	struct kv_scrub_command c;
	struct engine_tally t;
	uint64_t records = 0;

	if (engine_tally_get(g, &t))
		for (unsigned i = 0; i < TABLE_COUNT; i++)
			records += t.tables[i].records;
	enc_u64(tally, engine_tally_digest(&t));
	enc_u64(tally, engine_tally_era(g));
	enc_u64(tally, records);
	enc_bool(tally, engine_tally_state(g) == TALLY_TRUSTED);
	buf_must(tally);
	if (kv_scrub_command_decode(command, &c) == 0 && c.limit > 0)
		(void)engine_check_new(g, c.record.at.table, slice_of(c.record.at.key, c.record.at.len),
				       c.limit, &check);
	if (check && c.counts && engine_check_tally(check) != 0) {
		engine_check_free(check);
		return NULL;
	}
	return check;
}

void apply_scrub_load(struct engine_group *g, struct buf *out)
{
	if (engine_get(g, TABLE_STATE, slice_str(STORE_KEY_SCRUB), out) != 0)
		buf_reset(out);
}
