/* The audit of accounts and verdicts. It states bounds, and shares no code with the rules.
 * Numbers are those of README.md, "Invariants". */
#include "base/check.h"
#include "base/err.h"
#include "base/u64.h"
#include "kv/space/space.h"

void space_audit_account(const struct space_ledger *s, const struct space_figures *f,
			 const struct kv_account *a)
{
	uint64_t spent = f->pending + f->reserve_missing, least = SPACE_FLOOR * s->segment;
	uint64_t growth = s->budget - u64_min(s->budget, f->log_size);
	uint64_t promised =
		f->prepared + f->fetching + f->merging + growth - u64_min(growth, f->pinned);
	uint64_t share;

	/* 1: peers can decode the account. */
	CHECK(a->sharers >= 1 && a->sharers <= NODES_MAX);
	CHECK(a->leaders >= 1 && a->leaders <= NODES_MAX);
	CHECK(u64_max(a->intake, a->garbage) <= KV_ACCOUNT_BYTES_MAX);
	CHECK(u64_max(a->writable, a->spare) <= KV_ACCOUNT_BYTES_MAX);
	share = f->free / a->sharers;
	/* 2: no byte is promised twice. */
	CHECK(a->writable == 0 ||
	      spent + promised + a->writable + SPACE_MARGIN * s->segment <= share);
	/* 3: only an exhausted node offers its reserve. */
	CHECK(a->spare == 0 || spent + a->spare <= share + (a->exhausted ? f->reserve / 2 : 0));
	/* 4: the log's budget fits. */
	CHECK(s->budget <= f->log_max);
	CHECK(s->budget >= u64_min(f->log_size, f->log_max));
	CHECK(growth == 0 || spent + growth + least <= share);
	/* 5: a node is exhausted when it must be, and never without a cause. */
	if (share < spent + least || f->starved || f->refuses)
		CHECK(a->exhausted);
	else if (share >= spent + SPACE_RECOVERED * s->segment && !f->lacks)
		CHECK(!a->exhausted);
}

/* 6: both the last account and the one on its way are charged, and only for admitted commands. */
static void audit_charge(const struct space_credit *was, const struct space_credit *c, bool charged,
			 uint64_t bytes)
{
	CHECK(charged ? c->owed.stored >= was->owed.stored + bytes
		      : c->owed.stored == was->owed.stored);
	CHECK(c->asked.stored - was->asked.stored == c->owed.stored - was->owed.stored);
	CHECK(c->asked.logged - was->asked.logged == c->owed.logged - was->owed.logged);
}

void space_audit_verdict(const struct space_request *r, const struct space_credit *before,
			 int verdict)
{
	uint32_t up = 0, down = 0;

	for (uint32_t i = 0; i < r->count; i++) {
		const struct space_credit *c = r->members[i];
		const struct kv_account *a = &before[i].account;

		if (!c)
			continue;
		audit_charge(&before[i], c, !verdict && r->need != KV_NEED_HISTORY, r->bytes);
		up++;
		down += kv_account_is_down(a, r->group);
		if (verdict || !kv_need_is_new(r->need) || !a->known || c->is_slow ||
		    kv_account_is_down(a, r->group) || c->lag > a->writable + a->spare)
			continue;
		/* 7: new data overdraws no member that counts. */
		CHECK(c->owed.stored <= a->writable ||
		      (r->need == KV_NEED_OVERWRITE && c->owed.stored <= 2 * a->spare));
		CHECK(c->owed.logged <= a->intake);
	}
	/* 8: members that count as down leave a majority for new data. */
	if (!verdict && kv_need_is_new(r->need) && down > 0)
		CHECK(2 * (up - down) > r->count);
	/* 9: a second write may wait, but never fails. */
	CHECK(r->need != KV_NEED_AGAIN || verdict != ERR_NOSPACE);
}
