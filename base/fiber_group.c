#include "base/fiber_group.h"

#include "base/mem.h"

static void member_main(void *arg)
{
	struct fiber_member *m = arg;
	struct fiber_group *g = m->group;

	m->fiber = fiber_self();
	if (g->forwarding)
		fiber_interrupt(m->fiber);
	m->fn(m->arg);
	TAILQ_REMOVE(&g->members, m, link);
	mem_free(m);
	g->count--;
	fiber_cond_broadcast(&g->ended);
	if (g->count == 0)
		fiber_cond_broadcast(&g->emptied);
	if (g->count == 0 && g->on_empty)
		g->on_empty(g);
}

int fiber_group_start(struct fiber_group *g, struct fiber_sched *s, fiber_fn *fn, void *arg)
{
	struct fiber_member *m = mem_must_alloc(sizeof(*m));
	int err;

	*m = (struct fiber_member){.group = g, .fn = fn, .arg = arg};
	err = fiber_start(s, member_main, m);
	if (err) {
		mem_free(m);
		return err;
	}
	TAILQ_INSERT_HEAD(&g->members, m, link);
	g->count++;
	return 0;
}

void fiber_group_interrupt(struct fiber_group *g)
{
	struct fiber_member *m;

	TAILQ_FOREACH(m, &g->members, link)
		if (m->fiber)
			fiber_interrupt(m->fiber);
}

void fiber_group_join(struct fiber_group *g)
{
	while (g->count > 0)
		fiber_cond_wait_uninterruptible(&g->ended);
}

static void forward_interrupt(struct fiber_group *g)
{
	struct fiber_member *m;

	g->forwarding = true;
	TAILQ_FOREACH_REVERSE(m, &g->members, fiber_members, link)
		if (m->fiber)
			fiber_interrupt(m->fiber);
}

void fiber_group_join_forwarding(struct fiber_group *g)
{
	while (g->count > 0) {
		if (fiber_interrupted() && !g->forwarding)
			forward_interrupt(g);
		fiber_cond_wait_uninterruptible(&g->emptied);
	}
	g->forwarding = false;
}
