/* Pushes (kv/chain/README.md), in three seeds of four. In the others, all links pass for loopback.
 * Nodes lose, repeat, evict and damage blocks; the network also delays them. The check of one value
 * per slot judges the restored messages. */
#include "base/random.h"
#include "kv/chain/chain_internal.h"
#include "kv/wire.h"
#include "net/net.h"
#include "net/round_trip.h"
#include "tests/sim/world/sim.h"

#define FAR_NS	  (10 * NS_PER_MS)
#define FAULT_PPM 10000u /* of each kind, per frame; times 0 to 3 */

enum trait { PUSHES, FAULTS, DISTANCES };

static unsigned quarter_of_seed(enum trait trait)
{
	uint64_t state = sim_seed();

	return splitmix64(&state) >> 2 * trait & 3;
}

SIM_WRAP(uint64_t, net_conn_round_trip_ns, (const struct net_conn *c))
{
	if (quarter_of_seed(PUSHES) == 0)
		return 0;
	return quarter_of_seed(DISTANCES) == 0 && net_conn_id(c) % 2 ? FAR_NS : 1;
}

static bool strikes(enum sim_fault fault)
{
	if (!sim_chance(quarter_of_seed(FAULTS) * FAULT_PPM))
		return false;
	sim_fault_note(fault);
	return true;
}

static struct chain_batch *recent_batch(struct kv_chain *ch)
{
	struct chain_batch *batch, *chosen = TAILQ_FIRST(&ch->batches);

	TAILQ_FOREACH(batch, &ch->batches, link)
		if (sim_chance(300000))
			chosen = batch;
	return chosen;
}

static void may_evict(struct kv_chain *ch)
{
	if (!TAILQ_EMPTY(&ch->batches) && strikes(SIM_FAULT_PUSH_EVICTED))
		chain__batch_free(ch, recent_batch(ch));
}

SIM_WRAP(int, kv_chain_packed, (struct kv_chain * ch, const struct kv_chain_frame *f))
{
	may_evict(ch);
	return __real_kv_chain_packed(ch, f);
}

SIM_WRAP(int, kv_chain_hear, (struct kv_chain * ch, uint32_t from, const struct kv_chain_frame *f))
{
	unsigned times = 1;

	may_evict(ch);
	if (f->type == KV_NODE_PACKED)
		sim_fault_note(SIM_FAULT_PACKED);
	else if (strikes(SIM_FAULT_PUSH_LOST))
		times = 0;
	else if (strikes(SIM_FAULT_PUSH_REPEATED))
		times = 2;
	else if (f->type == KV_NODE_BLOCKS && strikes(SIM_FAULT_PUSH_DAMAGED))
		((uint8_t *)f->body.p)[f->body.len - 1 - sim_below(BLOCK_SIZE)] ^= 1;
	while (times-- > 0)
		if (__real_kv_chain_hear(ch, from, f) != 0)
			sim_violation("node %u has sent a malformed frame of type %u", from,
				      f->type);
	return 0;
}
