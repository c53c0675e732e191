/* Runs kv/space/space_audit.c after each account and each verdict. */
#include "kv/space/space.h"

__typeof__(space_settle) __real_space_settle, __wrap_space_settle;
__typeof__(space_admit) __real_space_admit, __wrap_space_admit;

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
