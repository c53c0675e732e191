/* The history of each mount with cache=fsync, for the checker of prefixes. */
#include "base/check.h"
#include "tests/sim/workloads/sim_fsync.h"

#define LIVES_MAX 4096u

struct queued { /* a change in memory */
	uint64_t stamp, at_ns;
	size_t event;
	struct fsim_call *call;
};

static struct life {
	struct buf events; /* struct prefix_event */
	struct buf queue;  /* struct queued */
	size_t stored;	   /* so many of the queue */
	uint64_t dropped_ns;
} lives[LIVES_MAX];

static struct life *life_of(uint32_t mount)
{
	CHECK(mount < LIVES_MAX);
	return &lives[mount];
}

static struct queued *queued_at(const struct life *l, size_t i)
{
	struct queued *all = (void *)l->queue.data;

	return i < l->queue.len / sizeof(*all) ? &all[i] : NULL;
}

struct prefix_event *ysim_event(uint32_t mount, size_t index)
{
	return (struct prefix_event *)(void *)life_of(mount)->events.data + index;
}

size_t ysim_record(uint32_t mount, enum prefix_kind kind, uint64_t invoke_ns, const char *what)
{
	struct prefix_event e = {kind, invoke_ns, sim_now(), .stored_ns = HISTORY_NEVER,
				 .what = what};
	struct buf *events = &life_of(mount)->events;

	buf_add(events, &e, sizeof(e));
	buf_must(events);
	return events->len / sizeof(e) - 1;
}

void ysim_queued(uint32_t mount, uint64_t stamp, struct fsim_call *c)
{
	struct queued q = {stamp, sim_now(), .call = c};

	q.event = ysim_record(mount, PREFIX_CHANGE, sim_now(), "in memory");
	buf_add(&life_of(mount)->queue, &q, sizeof(q));
	buf_must(&life_of(mount)->queue);
	sim_fs_stats.fsync[SIM_FSYNC_QUEUED]++;
}

/* If the batch lacks one of these changes, the other judges miss its effect. */
void ysim_stored(uint32_t mount, uint64_t stamp)
{
	struct life *l = life_of(mount);

	for (const struct queued *q; (q = queued_at(l, l->stored)) && q->stamp <= stamp;
	     l->stored++)
		ysim_event(mount, q->event)->stored_ns = sim_now();
}

void ysim_dropped(uint32_t mount)
{
	life_of(mount)->dropped_ns = sim_now();
	(void)ysim_record(mount, PREFIX_LOSS, sim_now(), "logged");
}

bool ysim_in_doubt(uint32_t mount, uint64_t from_ns, uint64_t to_ns)
{
	const struct life *l = life_of(fsim_cfg.fsync ? mount : 0);
	const struct queued *lost = queued_at(l, l->stored);

	return lost && lost->at_ns <= to_ns && (!l->dropped_ns || from_ns <= l->dropped_ns);
}

static void add_written_through(const struct fsim_call *c)
{
	size_t index = ysim_record(c->mount, PREFIX_CHANGE, c->invoke_ns, "written through");
	struct prefix_event *e = ysim_event(c->mount, index);

	e->return_ns = e->stored_ns = c->commit_ns;
}

static uint64_t judge_life(uint32_t mount)
{
	static struct verdict v;
	const struct life *l = life_of(mount);
	const struct queued *q;

	prefix_check(ysim_event(mount, 0), l->events.len / sizeof(struct prefix_event), &v);
	if (v.code != VERDICT_OK)
		sim_violation("the calls of mount %u: %s\n%s", mount, v.name, v.text);
	for (size_t i = l->stored; (q = queued_at(l, i)); i++) {
		sim_fs_stats.fsync[SIM_FSYNC_LOST]++;
		sim_fs_stats.fsync[SIM_FSYNC_CRASH] += i == l->stored && !l->dropped_ns;
		if (q->call)
			q->call->stamp = 0;
	}
	return v.checked;
}

uint64_t ysim_judge(void)
{
	uint64_t judged = 0;

	for (uint32_t i = 0; i < fsim_call_count; i++) {
		const struct fsim_call *c = fsim_calls[i];

		if (c->stamp && !c->queued && life_of(c->mount)->events.len > 0)
			add_written_through(c);
		sim_fs_stats.fsync[SIM_FSYNC_DOUBT] +=
			ysim_in_doubt(c->mount, c->invoke_ns, c->return_ns);
	}
	for (uint32_t mount = 0; mount < LIVES_MAX; mount++)
		if (lives[mount].events.len > 0)
			judged += judge_life(mount);
	return judged;
}
