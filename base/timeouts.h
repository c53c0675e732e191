/* Timeouts on whose order several folders rely. Programs of different releases work together, so a
 * new value must also keep its order with the released ones. */
#ifndef PAXFS_BASE_TIMEOUTS_H
#define PAXFS_BASE_TIMEOUTS_H

#include "base/env.h"

#define LEADER_LEASE_NS	  (250 * NS_PER_MS)    /* the default of paxos_timing.lease */
#define CLAIM_TRUST_NS	  (437500 * NS_PER_US) /* from a question that found the session alive */
#define RESCUE_WAIT_NS	  (500 * NS_PER_MS)    /* from the halt of all groups to a new epoch */
#define CLAIM_GRACE_NS	  (600 * NS_PER_MS)    /* a claim outlives its session by this time */
#define CLAIMS_SESSION_NS (10 * NS_PER_S) /* others wait so long for the claims of a dead mount */

/* An eighth is left for clocks that run faster. */
static_assert(CLAIM_TRUST_NS <= CLAIM_GRACE_NS / 8 * 7, "an evicted mount gives no stale answer");
static_assert(CLAIM_TRUST_NS <= RESCUE_WAIT_NS / 8 * 7, "no mount trusts a claim after a rescue");
static_assert(LEADER_LEASE_NS <= RESCUE_WAIT_NS / 8 * 7, "no old leader reads after a rescue");

#endif
