/* Every state that the store has had until a rescue, as the foremost replica of each group applied it.
 * A state is the sum of a hash of each record. Meta's records are no part of it. */
#ifndef PAXFS_TESTS_SIM_SIM_MOMENTS_H
#define PAXFS_TESTS_SIM_SIM_MOMENTS_H

#include "base/slice.h"

struct tsm;

void sim_moments_start(void); /* before the cluster; otherwise nothing is recorded */
void sim_moments_on_put(const struct tsm *t, struct slice key, struct slice stored);
void sim_moments_on_entry(const struct tsm *t);

uint64_t sim_record_hash(struct slice key, uint64_t version, struct slice value);
/* A time in [@from_ns, @to_ns] at which the store had this state, and no transaction that writes was
 * prepared. A violation about @what if there is none. */
uint64_t sim_moment_of(uint64_t state, uint64_t from_ns, uint64_t to_ns, const char *what);
bool sim_moments_cover(uint64_t id); /* was this snapshot pinned before any rescue? */
uint32_t sim_moments_group_with(uint64_t id); /* that has this pin and owns places; 0: none */
struct slice sim_moments_any_key(void); /* that exists or has existed; empty: there is none */

/* What some replica still has of snapshots, in a static buffer; NULL: nothing. */
const char *sim_snapshot_remains(void);

#endif
