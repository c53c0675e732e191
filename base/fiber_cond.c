#include "base/fiber_cond.h"

#include "base/err.h"

struct fiber_waiter {
	struct fiber *fiber;
	TAILQ_ENTRY(fiber_waiter) link;
};

struct deadline {
	struct env_timer timer;
	struct fiber_cond *cond;
	bool reached;
};

void fiber_cond_wait_uninterruptible(struct fiber_cond *c)
{
	struct fiber_waiter w = {.fiber = fiber_self()};

	if (c->newest_first || TAILQ_EMPTY(&c->waiters)) /* a zeroed queue has no tail yet */
		TAILQ_INSERT_HEAD(&c->waiters, &w, link);
	else
		TAILQ_INSERT_TAIL(&c->waiters, &w, link);
	fiber_park();
	TAILQ_REMOVE(&c->waiters, &w, link);
}

static void deadline_fire(struct env_timer *t)
{
	struct deadline *d = container_of(t, struct deadline, timer);

	d->reached = true;
	fiber_cond_broadcast(d->cond);
}

int fiber_cond_wait(struct fiber_cond *c, uint64_t deadline_ns)
{
	struct deadline d = {.timer = {.fire = deadline_fire}, .cond = c};

	if (fiber_interrupted())
		return ERR_INTERRUPTED;
	if (deadline_ns != FIBER_NO_DEADLINE)
		env_timer_set(fiber_env(), &d.timer, deadline_ns);
	fiber_cond_wait_uninterruptible(c);
	if (deadline_ns != FIBER_NO_DEADLINE)
		env_timer_cancel(fiber_env(), &d.timer);
	if (fiber_interrupted())
		return ERR_INTERRUPTED;
	return d.reached ? ERR_TIMEOUT : 0;
}

void fiber_cond_broadcast(struct fiber_cond *c)
{
	struct fiber_waiter *w;

	TAILQ_FOREACH(w, &c->waiters, link)
		fiber_wake(w->fiber);
}
