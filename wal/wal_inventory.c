/* Inventories name all live records, so that a start can tell exactly what damage has taken. */
#include <inttypes.h>

#include "base/check.h"
#include "base/err.h"
#include "wal/wal_internal.h"

/* Without one, the log only heals less. So it never takes room that other records may need. */
void wal__inventory_tend(struct wal *w)
{
	struct wal_frame f = {.type = WAL_INVENTORY};
	struct wal_place at;

	w->inventory_due = w->inventory_due && w->inventory_old && w->applied != NULL;
	if (!w->inventory_due || !wal__space_present(w, w->unit_max))
		return;
	buf_reset(&w->scratch);
	wal_index_items(&w->index, 0, &w->scratch);
	if (buf_ok(&w->scratch) && w->scratch.len <= w->unit_max) {
		f.payload = buf_slice(&w->scratch);
		wal__lock(w);
		(void)wal__place(w, &f, &at);
		wal__unlock(w);
		w->inventory_old = false;
	}
	w->inventory_due = false;
}

struct wal_record wal__item_record(const struct wal_item *item)
{
	CHECK(item->type == WAL_PROMISE || item->type == WAL_MARK);
	return (struct wal_record){.type = item->type,
				   .group = item->group,
				   .ballot = item->ballot,
				   .slot = item->slot};
}

/* Until the start has appended the record, its place at offset 0 keeps @source from being reused.
 */
static void restore(struct wal *w, const struct wal_item *item, const struct wal_segment *source)
{
	struct wal_record r = wal__item_record(item);

	wal_index_add(&w->index, &r, &(struct wal_place){.segment = source->number});
	wal__item_add(&w->restored, item);
}

static bool is_missing(const struct wal *w, const struct wal_item *item)
{
	if (item->type == WAL_PROMISE)
		return wal_index_promise(&w->index, item->group) < item->ballot;
	return item->type == WAL_MARK && wal_index_mark(&w->index, item->group) < item->slot;
}

/* An entry of a lower ballot does not count: its value may never have been chosen. */
static bool find_last_missing(const struct wal *w, const struct wal_item *item, uint64_t *slot)
{
	uint64_t first = wal__max(item->slot, wal_index_mark(&w->index, item->group)), ballot;
	struct wal_place at;

	for (uint64_t end = item->slot + item->count; end > first; end--) {
		*slot = end - 1;
		if (!wal_index_find(&w->index, item->group, *slot, &ballot, &at) ||
		    ballot < item->ballot)
			return true;
	}
	return false;
}

int wal__inventory_settle(struct wal *w, struct slice items, const struct wal_segment *source,
			  bool entries, struct msg *m)
{
	struct wal_item item;
	uint64_t slot;

	while (wal__item_take(&items, &item)) {
		CHECK(w->applied != NULL);
		if (is_missing(w, &item))
			restore(w, &item, source);
		if (!entries || item.type != WAL_ENTRY || !find_last_missing(w, &item, &slot))
			continue;
		if (slot > w->applied(w->ctx, item.group))
			return msg_set(m, ERR_CORRUPT,
				       "entry %" PRIu64 " of group %" PRIu32 " is lost", slot,
				       item.group);
		restore(w, &(struct wal_item){WAL_MARK, item.group, .slot = slot + 1}, source);
	}
	return buf_ok(&w->restored) ? 0 : ERR_NOMEM;
}
