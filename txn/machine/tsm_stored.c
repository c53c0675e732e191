/* The values of DATA, as they are stored. README.md describes lost blocks. */
#include "base/bytes.h"
#include "txn/machine/tsm_ahead.h"
#include "txn/machine/tsm_internal.h"

#define HEADER_SIZE 16u	  /* of a stored value: version be64 | timestamp be64 */

/* In place of a version, a lost block has: tag u8 | group, 10 bits | slot, 46 bits */
#define TAG_LOST    0xf0u
#define TAG_UNDATED 0xf1u /* its stamp is only a lower bound */
#define SLOT_BITS   46u
#define SLOT_MASK   ((1ull << SLOT_BITS) - 1)

static_assert((uint64_t)TAG_LOST << 56 > TSM_STAMP_MAX, "no version begins with a tag");
static_assert(GROUPS_MAX <= 1u << (56 - SLOT_BITS), "a group fits between tag and slot");

bool tsm_stored_is_lost(struct slice stored)
{
	return stored.p && stored.len >= HEADER_SIZE && (stored.p[0] | 1u) == TAG_UNDATED;
}

bool txn__stored_is_undated(struct slice stored)
{
	return tsm_stored_is_lost(stored) && stored.p[0] == TAG_UNDATED;
}

uint64_t txn__lost_version(struct tsm_loss at, bool is_dated)
{
	return (uint64_t)(is_dated ? TAG_LOST : TAG_UNDATED) << 56 |
	       (uint64_t)at.group << SLOT_BITS | (at.last_slot & SLOT_MASK);
}

bool txn__precedes_loss(const struct tsm *t, uint64_t lost)
{
	return (lost << 8 >> (8 + SLOT_BITS)) == t->cfg.group && t->slot <= (lost & SLOT_MASK);
}

struct slice txn__stored_outline(struct slice stored, uint64_t *version)
{
	if (!stored.p || stored.len < HEADER_SIZE)
		return (struct slice){0};
	*version = tsm_stored_is_lost(stored) ? txn__stored_stamp(stored) : be64_get(stored.p);
	return slice_of(stored.p + HEADER_SIZE, stored.len - HEADER_SIZE);
}

struct slice tsm_stored_value(struct slice stored, uint64_t *version)
{
	if (tsm_stored_is_lost(stored))
		return (struct slice){0};
	return txn__stored_outline(stored, version);
}

bool txn__stored_ok(struct slice stored)
{
	return stored.len >= HEADER_SIZE && stored.len <= HEADER_SIZE + VALUE_SIZE_MAX &&
	       (be64_get(stored.p) <= TSM_STAMP_MAX || tsm_stored_is_lost(stored));
}

uint64_t txn__stored_stamp(struct slice stored)
{
	return stored.len < HEADER_SIZE ? 0 : be64_get(stored.p + 8);
}

int txn__get(struct tsm *t, struct slice key, uint64_t *version, struct slice *value)
{
	int err;

	*version = 0;
	*value = (struct slice){0};
	err = txn__data_get(t, key, &t->value);
	if (t->ahead.is_on && (err = txn__apply_decided(t, key, err, &t->value)) == ERR_BUSY) {
		t->ahead.has_failed = true; /* the reply is dropped */
		err = ERR_NOT_FOUND;
	}
	if (err == ERR_NOT_FOUND)
		return err;
	if (!err) {
		*value = txn__stored_outline(buf_slice(&t->value), version);
		if (!value->p)
			err = ERR_CORRUPT;
	}
	if (err)
		txn__fail(t, err);
	return err;
}

int tsm_give_up(struct txn_store *s, enum txn_table table, struct slice key, struct tsm_loss at,
		struct buf *out)
{
	uint64_t stamp;
	bool is_exact = true;
	size_t len;
	int err;

	s->need = TXN_NEED_HEADER;
	err = s->get(s, table, key, out);
	stamp = err ? 0 : txn__stored_stamp(buf_slice(out));
	s->need = TXN_NEED_LENGTH;
	err = s->get(s, table, key, out);
	s->need = TXN_NEED_ALL;
	if (!err && !stamp)
		err = txn__history_written(s, table, key, &stamp, &is_exact);
	if (err || out->len < HEADER_SIZE)
		return err ? err : ERR_CORRUPT;
	len = out->len;
	buf_reset(out);
	buf_add_be64(out, txn__lost_version(at, is_exact));
	buf_add_be64(out, stamp);
	buf_resize(out, len);
	return buf_ok(out) ? 0 : ERR_NOMEM;
}

void tsm_command_lose(uint8_t *command, size_t len, size_t offset, struct tsm_loss at)
{
	uint8_t *block = command + offset;
	struct part p = {0};
	const uint8_t *kind;
	struct command c;

	CHECK(offset >= HEADER_SIZE && offset + BLOCK_SIZE <= len);
	CHECK(txn__command_decode(slice_of(command, len), &c) == 0);
	if (c.kind == CMD_MOVE) { /* a page has values as they are stored */
		if (!txn__stored_is_undated(slice_of(block - HEADER_SIZE, HEADER_SIZE)))
			be64_put(block - HEADER_SIZE, txn__lost_version(at, true));
		return;
	}
	CHECK(txn__part_decode(&p, c.kind == CMD_REQUEST ? c.parts[0].body : c.body) == 0);
	kind = txn__part_kind_at(&p, block);
	CHECK(kind && (*kind == TXN_PUT || *kind == TXN_LOSE));
	command[kind - command] = TXN_LOSE;
	be64_put(block, at.last_slot);
	txn__part_release(&p);
}
