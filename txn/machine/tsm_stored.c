/* The values of DATA, as they are stored. */
#include "base/bytes.h"
#include "txn/machine/tsm_internal.h"

#define HEADER_SIZE 16u /* of a stored value: version be64 | timestamp be64 */

struct slice tsm_stored_value(struct slice stored, uint64_t *version)
{
	if (!stored.p || stored.len < HEADER_SIZE)
		return (struct slice){0};
	*version = be64_get(stored.p);
	return slice_of(stored.p + HEADER_SIZE, stored.len - HEADER_SIZE);
}

bool txn__stored_ok(struct slice stored)
{
	return stored.len >= HEADER_SIZE && stored.len <= HEADER_SIZE + VALUE_SIZE_MAX &&
	       be64_get(stored.p) <= TSM_STAMP_MAX;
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
	if (err == ERR_NOT_FOUND)
		return err;
	if (!err) {
		*value = tsm_stored_value(buf_slice(&t->value), version);
		if (!value->p)
			err = ERR_CORRUPT;
	}
	if (err)
		txn__fail(t, err);
	return err;
}
