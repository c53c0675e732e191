/* Runs kv/space/space_audit.c after each account and each verdict. */
#include "base/check.h"
#include "kv/engine/engine.h"
#include "kv/space/space.h"

typeof(engine_space) __real_engine_space, __wrap_engine_space;
typeof(space_plan) __real_space_plan, __wrap_space_plan;
typeof(space_settle) __real_space_settle, __wrap_space_settle;
typeof(space_admit) __real_space_admit, __wrap_space_admit;

/* No other thread runs between a node's look at its disk and its plan. */
static struct engine_space disk;

void __wrap_engine_space(struct engine *e, struct engine_space *out)
{
	__real_engine_space(e, out);
	disk = *out;
}

/* The audit trusts the figures, so they must be those of the simulated disk. */
struct space_orders __wrap_space_plan(struct space_ledger *s, const struct space_figures *f,
				      struct kv_account *a)
{
	CHECK(f->free <= disk.free);
	CHECK(f->pending >= disk.unflushed);
	CHECK(f->reserve_missing >= disk.reserve_missing);
	return __real_space_plan(s, f, a);
}

void __wrap_space_settle(const struct space_ledger *s, const struct space_figures *f,
			 struct kv_account *a)
{
	__real_space_settle(s, f, a);
	space_audit_account(s, f, a);
}

int __wrap_space_admit(struct space_ledger *s, const struct space_request *r)
{
	struct space_credit before[GROUP_REPLICAS_MAX] = {0};
	int verdict;

	for (uint32_t i = 0; i < r->count; i++)
		if (r->members[i])
			before[i] = *r->members[i];
	verdict = __real_space_admit(s, r);
	space_audit_verdict(r, before, verdict);
	return verdict;
}
