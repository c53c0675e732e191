/* Several calls of one client at the same time: a fiber each, and one that waits for them. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/client/client_internal.h"

struct fan_item {
	struct fan *fan;
	uint32_t index;
};

struct fan {
	kv_fan_fn *fn;
	void *ctx;
	struct fiber *caller;
	int err; /* the first */
};

static void fan_done(struct fan *f, int err)
{
	if (err && !f->err)
		f->err = err;
}

static void fan_fiber(void *arg)
{
	const struct fan_item *it = arg;
	struct fan *f = it->fan;

	fiber_set_trace(fiber_trace(f->caller));
	fan_done(f, f->fn(f->ctx, it->index));
}

int kv_fan_out(uint32_t n, kv_fan_fn *fn, void *ctx)
{
	struct fan f = {.fn = fn, .ctx = ctx, .caller = fiber_self()};
	struct fiber_group others = {0};
	struct fan_item *items;

	if (n <= 1)
		return n == 0 ? 0 : fn(ctx, 0);
	items = mem_must_alloc(sizeof(*items) * n);
	for (uint32_t i = 1; i < n; i++) {
		items[i] = (struct fan_item){.fan = &f, .index = i};
		fan_done(&f, fiber_group_start(&others, fiber_sched_self(), fan_fiber, &items[i]));
	}
	fan_done(&f, fn(ctx, 0));
	fiber_group_join_forwarding(&others);
	mem_free(items);
	return f.err;
}
