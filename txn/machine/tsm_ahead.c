/* Reading ahead. Nothing here changes replicated state. */
#include "txn/machine/tsm_ahead.h"

#include "base/bytes.h"
#include "txn/machine/tsm_execute_internal.h"
#include "txn/machine/tsm_subscribed.h"

constexpr uint32_t MUTATIONS_MAX = 64; /* of a decided part: each read of a key walks them all */

static const struct part *part_of(struct tx *tx)
{
	int err = tx->part.mut_count > 0 ? 0 : txn__part_decode(&tx->part, tx->body);

	CHECK(err == 0 && !tx->waiting);
	return &tx->part;
}

bool txn__writes_watched(struct tsm *t, struct tx *tx)
{
	const struct part *p;

	if (!tx->writes || !t->cfg.is_watched || !t->cfg.is_watched(t->cfg.ctx, (struct slice){0}))
		return false;
	p = part_of(tx);
	for (const struct txn_mut *u = p->muts; u < p->muts + p->mut_count; u++)
		if (u->to.len > 0 || t->cfg.is_watched(t->cfg.ctx, u->key))
			return true;
	return false;
}

void txn__decided(struct tsm *t, struct tx *tx, uint64_t stamp)
{
	const struct part *p = part_of(tx);

	CHECK(t->leading && !tx->lock_only && stamp >= tx->stamp);
	if (tx->decided || p->mut_count > MUTATIONS_MAX)
		return;
	tx->decided = stamp;
	for (uint32_t i = 0; t->cfg.decided && i < p->mut_count; i++)
		if (p->muts[i].to.len == 0 && (i == 0 || !slice_eq(p->muts[i].key, p->muts[i - 1].key)))
			t->cfg.decided(t->cfg.ctx, p->muts[i].key);
	txn__reads_freed(t, tx);
}

/* The locks of one holder stand together. */
int txn__apply_decided(struct tsm *t, struct slice key, int err, struct buf *stored)
{
	const struct lock_point *point = txn__point_find(t, key);
	const struct tx *last = nullptr;
	bool is_exclusive = false;
	const struct lock *l;

	if (!point || (err && err != ERR_NOT_FOUND))
		return err;
	if (err)
		buf_reset(stored);
	TAILQ_FOREACH(l, &point->locks, link) {
		if (l->mode < LOCK_I || !l->owner->decided)
			continue;
		is_exclusive |= l->mode == LOCK_X;
		if (l->owner != last &&
		    !txn__preview(t, &l->owner->part, l->owner->decided, key, stored))
			return ERR_BUSY;
		last = l->owner;
	}
	if (!last || is_exclusive)
		return stored->len > 0 ? 0 : ERR_NOT_FOUND;
	if (key_kind(key) != FS_KIND_INODE) /* mounts of 0.7.0 make conditions of other versions */
		return ERR_BUSY;
	be64_put(stored->data, TXN_VERSION_PROVISIONAL);
	return 0;
}

void tsm_allow_ahead(struct tsm *t, bool on)
{
	t->ahead.is_allowed = on;
}

int tsm_get_ahead(struct tsm *t, struct slice key, struct buf *stored)
{
	struct txn_store *s = t->cfg.store;
	bool is_pending;

	t->ahead.is_on = true;
	is_pending = tsm_write_pending(t, key, (struct slice){0});
	t->ahead.is_on = false;
	if (is_pending)
		return ERR_BUSY;
	return txn__apply_decided(t, key, s->get(s, TXN_TABLE_DATA, key, stored), stored);
}

bool txn__read_ahead(struct tsm *t)
{
	bool is_free;

	if (t->part.cond_count > 0)
		return false;
	t->ahead.is_on = true;
	t->ahead.has_failed = false;
	is_free = !txn__read_blocker(t);
	if (is_free)
		(void)txn__evaluate_read(t);
	t->ahead.is_on = false;
	if (is_free && (t->err || !t->ahead.has_failed))
		return true;
	buf_reset(&t->gaps);
	return false;
}
