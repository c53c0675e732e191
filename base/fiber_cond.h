/* A condition that fibers wait for, with a deadline. Modelled on Tarantool's fiber_cond.
 *
 *                    fiber_cond_wait             broadcast, deadline,
 *     (no waiter) -------------------> PARKED --------------------------> WOKEN
 *          ^                                    interrupt, any other wake   |
 *          +----------------------------------------------------------------+
 *                          the fiber runs, and its wait returns
 *
 * A condition holds no state but its waiters: a broadcast without waiters is lost. A wait parks
 * once, and any wake of the fiber ends it. So the caller loops until its own predicate holds.
 *
 * A zeroed condition is ready for use, and needs no release. A waiter lies on its fiber's stack.
 * It stays in the queue while PARKED or WOKEN, and until then nobody may free or move the
 * condition. A fiber whose wait has returned may free the condition if no other fiber waits.
 */
#ifndef PAXFS_BASE_FIBER_COND_H
#define PAXFS_BASE_FIBER_COND_H

#include "base/fiber.h"
#include "base/list.h"

#define FIBER_NO_DEADLINE UINT64_MAX

struct fiber_cond {
	TAILQ_HEAD(, fiber_waiter) waiters;
	bool newest_first; /* the owner may set it: the order of a broadcast; else oldest first */
};

/* Parks the running fiber once. @deadline_ns is a time of the scheduler's monotonic clock.
 *
 * The deadline acts as a broadcast, so a late waiter that waits again keeps its place in the
 * queue. A deadline in the past still parks the fiber, until the loop fires its timers.
 *
 * Errors: ERR_INTERRUPTED  the fiber is marked; if it was before the call, it has not parked
 *         ERR_TIMEOUT      this waiter's deadline has come; the predicate may hold all the same
 */
int fiber_cond_wait(struct fiber_cond *c, uint64_t deadline_ns);

/* Parks once even if the fiber is marked, for callers that must not give up. The mark stays. */
void fiber_cond_wait_uninterruptible(struct fiber_cond *c);

/* Makes all waiters ready. None of them runs inside this call, which needs no fiber. */
void fiber_cond_broadcast(struct fiber_cond *c);

static inline bool fiber_cond_has_waiters(const struct fiber_cond *c) /* PARKED or WOKEN */
{
	return !TAILQ_EMPTY(&c->waiters);
}

#endif
