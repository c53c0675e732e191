/* Entries whose blocks lie in cells (README.md, "Entries with cells"). */
#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "wal/wal_internal.h"

#define ITEM_SIZE    12u /* offset, cell, CRC */
#define TRAILER_SIZE 8u	 /* the length of the head, from whose end offsets count; the count */

struct wal_ended { /* a dead record's cells */
	STAILQ_ENTRY(wal_ended) link;
	uint64_t batch; /* of the record that ended it */
	struct cell_set *set;
};

/* ---- bytes ---- */

static void add_le32(struct buf *b, uint32_t v)
{
	uint8_t bytes[4];

	le32_put(bytes, v);
	buf_add(b, bytes, sizeof(bytes));
}

void wal__cells_split(const struct wal_record *r, struct buf *tail)
{
	const struct cell_item *items = cell_set_items(r->cells);
	uint32_t count = cell_set_count(r->cells);
	size_t at = 0;

	buf_reset(tail);
	for (uint32_t i = 0; i < count; i++) {
		CHECK(items[i].offset + CELL_SIZE <= r->tail.len);
		buf_add(tail, r->tail.p + at, items[i].offset - at);
		at = items[i].offset + CELL_SIZE;
	}
	buf_add(tail, r->tail.p + at, r->tail.len - at);
	for (uint32_t i = 0; i < count; i++) {
		add_le32(tail, items[i].offset);
		add_le32(tail, items[i].ref.cell);
		add_le32(tail, items[i].ref.crc);
	}
	add_le32(tail, (uint32_t)r->payload.len);
	add_le32(tail, count);
	buf_must(tail);
}

static uint32_t head_length(struct slice stored)
{
	return le32_get(stored.p + stored.len - TRAILER_SIZE);
}

/* Returns how many there are; 0: the payload is malformed. */
static uint32_t parse_items(struct slice s, struct cell_item items[CELL_SET_MAX])
{
	uint32_t count = s.len >= TRAILER_SIZE ? le32_get(s.p + s.len - 4) : 0;
	size_t listed = TRAILER_SIZE + (size_t)count * ITEM_SIZE;
	uint64_t end = 0;

	if (count == 0 || count > CELL_SET_MAX || listed > s.len)
		return 0;
	for (size_t i = 0; i < count; i++) {
		const uint8_t *p = s.p + s.len - listed + i * ITEM_SIZE;

		items[i] = (struct cell_item){le32_get(p), {le32_get(p + 4), le32_get(p + 8)}};
		if (items[i].offset < end)
			return 0;
		end = (uint64_t)items[i].offset + CELL_SIZE;
	}
	return head_length(s) + end > s.len - listed + (size_t)count * CELL_SIZE ? 0 : count;
}

int wal__cells_settle(struct wal *w, struct slice stored, struct msg *m)
{
	struct cell_item items[CELL_SET_MAX];
	uint32_t count = parse_items(stored, items);

	return w->cells != NULL ? cell_items_settle(w->cells, items, count, m) : 0;
}

void wal__cells_pin_torn(struct wal *w, struct slice stored)
{
	struct cell_item items[CELL_SET_MAX];
	uint32_t count = parse_items(stored, items);

	cell_set_unref(w->torn);
	w->torn = cell_set_restore(w->cells, items, count);
}

int wal__cells_restore(struct wal *w, struct wal_record *r)
{
	struct cell_item items[CELL_SET_MAX];
	uint32_t count = r->type == WAL_ENTRY ? parse_items(r->payload, items) : 0;

	if (count == 0)
		return ERR_CORRUPT;
	if (w->cells == NULL)
		return ERR_UNSUPPORTED;
	r->cells = cell_set_restore(w->cells, items, count);
	wal_index_attach(&w->index, r);
	w->live_cells += count;
	return 0;
}

int wal_record_join(const struct wal_record *r, bool reads, struct buf *out)
{
	const struct cell_item *items = cell_set_items(r->cells);
	size_t count = cell_set_count(r->cells), head = head_length(r->payload);
	size_t len = r->payload.len - TRAILER_SIZE - count * ITEM_SIZE, at = 0;

	buf_reset(out);
	if (buf_reserve(out, len + count * CELL_SIZE) != 0)
		return ERR_NOMEM;
	for (size_t i = 0; i < count; i++) {
		size_t before = head + items[i].offset - out->len;

		buf_add(out, r->payload.p + at, before);
		buf_add_zeros(out, CELL_SIZE);
		at += before;
	}
	buf_add(out, r->payload.p + at, len - at);
	if (!reads || cell_set_read(r->cells, out->data + head) == 0)
		return 0;
	metric_note_damage(DAMAGE_LOG);
	return ERR_IO;
}

/* ---- pins ---- */

void wal__cells_count(struct wal *w, struct cell_set *set, bool live)
{
	struct wal_ended *e;

	if (live) {
		w->live_cells += cell_set_count(cell_set_ref(set));
		return;
	}
	w->live_cells -= cell_set_count(set);
	e = mem_must_alloc(sizeof(*e));
	e->batch = w->cause;
	e->set = set;
	STAILQ_INSERT_TAIL(&w->ended, e, link);
}

void wal__cells_unpin(struct wal *w, uint64_t batch)
{
	struct wal_ended *e;

	if (w->torn != NULL && batch >= w->number_first) {
		cell_set_unref(w->torn);
		w->torn = NULL;
	}
	while ((e = STAILQ_FIRST(&w->ended)) != NULL && e->batch <= batch) {
		STAILQ_REMOVE_HEAD(&w->ended, link);
		cell_set_unref(e->set);
		mem_free(e);
	}
}

void wal_unpin_cells(struct wal *w)
{
	wal__cells_unpin(w, wal_synced(w));
}

bool wal_takes_cells(const struct wal *w, uint32_t count)
{
	return w->live_bytes + (w->live_cells + count) * CELL_SIZE <= w->size_max;
}
