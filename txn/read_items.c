#include "txn/read_items.h"

#include "txn/mini_codec.h"

void txn_read_items(struct slice body, void (*fn)(void *ctx, const struct txn_mini *m), void *ctx)
{
	struct part p = {0};
	struct dec d;

	dec_init(&d, body);
	if (dec_u64(&d) == PART_AT_PIN) {
		(void)dec_u64(&d);
		body = dec_rest(&d);
	}
	if (txn__part_decode(&p, body) == 0)
		fn(ctx, &(struct txn_mini){.conds = p.conds,
					   .cond_count = p.cond_count,
					   .reads = p.reads,
					   .read_count = p.read_count});
	txn__part_release(&p);
}
