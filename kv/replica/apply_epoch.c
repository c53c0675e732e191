#include "kv/replica/apply_epoch.h"

#include "base/err.h"
#include "kv/roster/roster.h"

int apply_epoch_load(struct engine_group *g, struct paxos_epoch *epoch, bool *retired)
{
	struct buf b = BUF_INIT;
	int err = engine_get(g, TABLE_STATE, slice_str(STORE_KEY_RETIRED), &b);

	*retired = err == 0;
	if (err == ERR_NOT_FOUND)
		err = engine_get(g, TABLE_STATE, slice_str(STORE_KEY_EPOCH), &b);
	if (!err && paxos_epoch_decode(buf_slice(&b), epoch) != 0)
		err = ERR_CORRUPT;
	buf_release(&b);
	return err == ERR_NOT_FOUND ? 0 : err;
}

static int load_optional(struct engine_group *g, const char *key, struct buf *out)
{
	int err = engine_get(g, TABLE_STATE, slice_str(key), out);

	if (err)
		buf_reset(out);
	return err == ERR_NOT_FOUND ? 0 : err;
}

int apply_roster_load(struct engine_group *g, struct buf *out)
{
	return load_optional(g, STORE_KEY_ROSTER, out);
}

int apply_history_load(struct engine_group *g, struct buf *out)
{
	int err = load_optional(g, STORE_KEY_HISTORY, out);

	if (paxos_history_ok(buf_slice(out), engine_applied(g)))
		return err;
	buf_reset(out);
	return ERR_CORRUPT;
}

void apply_stop(struct engine_group *g, const struct paxos_entry *e, struct paxos_epoch *epoch)
{
	if (paxos_entry_stops(e, epoch->number, epoch))
		engine_put(g, TABLE_STATE, slice_str(STORE_KEY_EPOCH), slice_of(e->data, e->len));
}

int apply_roster(struct engine_group *g, const struct paxos_entry *e)
{
	struct slice next = slice_of(e->data, e->len);
	struct buf stored = BUF_INIT;
	int err = apply_roster_load(g, &stored);

	if (!err && kv_roster_version_of(next) > kv_roster_version_of(buf_slice(&stored)))
		engine_put(g, TABLE_STATE, slice_str(STORE_KEY_ROSTER), next);
	buf_release(&stored);
	return err;
}

int apply_retire(struct engine_group *g, const struct paxos_epoch *epoch)
{
	struct buf b = BUF_INIT;
	int err;

	paxos_epoch_encode(epoch, &b);
	err = buf_ok(&b) ? engine_replace(g, TABLE_STATE, slice_str(STORE_KEY_RETIRED), buf_slice(&b))
			 : ERR_NOMEM;
	buf_release(&b);
	return err;
}
