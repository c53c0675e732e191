/* Runs the product's audits of cells and of a mount's claims. They take no simulated time and draw
 * no random number, so each seed keeps its schedule. */
#include "cell/cell_internal.h"
#include "fs/claim/claim_audit.h"
#include "tests/sim/world/sim.h"

SIM_WRAP(struct cell_offer *, cell_offer_new, (struct cell_set * set, const uint8_t *bytes))
{
	struct cell_offer *o = __real_cell_offer_new(set, bytes);

	cell__audit(set->store);
	return o;
}

SIM_WRAP(void, cell_flush_end, (struct cell_store * s, uint64_t ticket))
{
	cell__audit(s);
	__real_cell_flush_end(s, ticket);
	cell__audit(s);
}

/* Before a transaction executes in the overlay. */
SIM_WRAP(int, claim__fetch_ahead, (struct fs_claims * c, const struct txn_mini *m))
{
	claim__audit(c);
	return __real_claim__fetch_ahead(c, m);
}

/* Before a claim is released, and before a change goes to the store. */
SIM_WRAP(int, claim__await, (struct fs_claims * c, uint64_t batch, uint64_t deadline_ns))
{
	int err = __real_claim__await(c, batch, deadline_ns);

	claim__audit(c);
	return err;
}
