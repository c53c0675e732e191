/* Has a node caught up, so that a rolling restart may stop the next one? Pure. */
#ifndef PAXFS_OBSERVE_HEALTH_CENSUS_READY_H
#define PAXFS_OBSERVE_HEALTH_CENSUS_READY_H

#include "observe/health/census_judge.h"

/* If not, adds the reason to @why. */
bool census_is_ready(const struct census *c, uint32_t node, struct msg *why);

#endif
