/* Cold reads, in a quarter of the seeds: probes miss, and readers keep their jobs for a while. So
 * entries, other reads and all faults overtake a read. */
#include "kv/engine/engine_warm.h"
#include "tests/sim/world/sim.h"

#define MISS_PPM 50000u /* of the lookups */
#define LONG_PPM 5000u	/* of the misses */

SIM_WRAP(uint64_t, engine_waited_ns, (struct engine * e))
{
	bool cold = (sim_seed() * 0x9e3779b97f4a7c15ull >> 51 & 3) == 0;

	return cold ? NS_PER_MS : __real_engine_waited_ns(e);
}

/* A reader waits only in its first lookup; `generation` counts them. */
SIM_WRAP(void, engine_warm, (struct engine_warmer * w, const struct engine_lookup *l))
{
	(void)l;
	if (!w->waits) {
		w->missed = w->missed || sim_chance(MISS_PPM);
	} else if (w->generation++ == 0) {
		sim_trace("a cold read");
		sim_sleep(sim_below((sim_chance(LONG_PPM) ? 200 : 5) * NS_PER_MS));
	}
}
