/* The target of a move takes any parcel and any pages, and has nothing left after DISCARD. An input is
 * the parcel, then the records of each page. All of it also goes to the mover's decoders. */
#include "tests/fuzz/fuzz.h"
#include "tests/lib/txn_movers.h"

#define PAGES_MAX 8u

static void decode(struct slice reply)
{
	struct tsm_move_reply move;
	struct tsm_holdings holdings;
	struct tsm_page page;

	(void)tsm_move_reply_decode(reply, &move);
	(void)tsm_holdings_decode(reply, &holdings);
	(void)tsm_page_decode(reply, &page);
}

static void import(struct slice records)
{
	struct buf page = BUF_INIT;

	enc_bytes(&page, txm.target->is.position);
	enc_bytes(&page, txm.target->is.position);
	buf_add_slice(&page, records);
	buf_must(&page);
	txm.page.bytes = buf_slice(&page);
	(void)txm_tell(TSM_MOVE_IMPORT);
	buf_release(&page);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct fuzz_in in = fuzz_in_of(data, size);
	const struct txh *target;

	decode(in.left);
	txm_setup();
	txm_vacate_target();
	target = &txm.target->h;
	txm.id = 1;
	txm.source->is.parcel = fuzz_item(&in);
	(void)txm_tell(TSM_MOVE_EXPECT);
	for (unsigned i = 0; i < PAGES_MAX && in.left.len > 0; i++)
		import(fuzz_item(&in));
	CHECK(txm_tell(TSM_MOVE_DISCARD) == 0);
	txm_settle(txm.target);
	CHECK(txn_mem_count(target->mem[0], TXN_TABLE_DATA) == 0);
	CHECK(txn_mem_count(target->mem[0], TXN_TABLE_HISTORY) == 0);
	CHECK(txn_mem_count(target->mem[0], TXN_TABLE_COPIES) == 0);
	CHECK(target->tsm[0]->pins.bytes == 0 && target->tsm[0]->pins.hidden == 0);
	txm_teardown();
	return 0;
}
