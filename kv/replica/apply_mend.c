#include "kv/replica/apply_mend.h"

#include "base/err.h"
#include "kv/engine/engine_patch.h"
#include "kv/replica/store_engine.h"

int apply_mend(struct store_engine *s, uint64_t epoch, struct apply_origin rescued,
	       struct apply_mend *m)
{
	struct engine_group *g = s->group;
	int err;

	if (engine_patch_stage(g) != ENGINE_WHOLE)
		return ERR_NOT_READY;
	if (m->step == APPLY_MEND_GIVE) {
		m->value.epoch = epoch;
		return engine_mend_give(g, &m->key, m->slot, &m->value);
	}
	m->slot = engine_applied(g);
	if (m->step == APPLY_MEND_UNSPILL)
		return engine_mend_unspill(g, &m->key, &m->mended);
	if (m->step == APPLY_MEND_FIND)
		return engine_mend_find(g, &m->key, &m->mended);
	if (m->step == APPLY_MEND_GIVE_UP) {
		err = store_engine_give_up(s, buf_slice(&m->key.bytes), m->loss, &m->value.bytes);
		return err ? err : engine_mend_give_up(g, &m->key, buf_slice(&m->value.bytes));
	}
	m->value.is_lost = m->key.table == TABLE_BLOCK && tsm_stored_is_lost(buf_slice(&m->value.bytes));
	if (rescued.epoch && m->value.epoch == rescued.epoch && m->value.to <= rescued.slot)
		epoch = rescued.epoch; /* the change list reaches back across the rescue */
	err = engine_mend_take(g, &m->key, epoch, &m->value);
	m->mended += !err;
	return err;
}

void apply_mend_release(struct apply_mend *m)
{
	buf_release(&m->key.bytes);
	buf_release(&m->value.bytes);
}
