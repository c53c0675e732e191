/* Admission: a leader takes a command only if the disks of the group's members have space for it.
 *
 * The leader has each member's last account, and counts what it has admitted since. Several leaders
 * do so at once, so each spends only its part of an account, and asks for the next one in time. */
#include "base/err.h"
#include "base/u64.h"
#include "kv/space/space.h"

#define AMPLE_OLD_NS (1 * NS_PER_S) /* as KV_SPACE_OLD_NS, for an account that has much left */
#define WAIT_NS	     (8 * NS_PER_S) /* for space that is being freed; commands time out at 10 s */
#define CALM_NS	     (1 * NS_PER_S) /* without a refusal; then the next wait is a new one */
#define COMMAND_PART 512u /* of a segment, for each command: a small patch rewrites a whole block  \
			   */

enum verdict { TAKES, ABSENT, DOWN, WAITS, FULL, VERDICTS };

static uint64_t part_of(const struct kv_account *a, uint64_t bytes)
{
	return bytes / (a->leaders + 1); /* one more may begin at any time */
}

bool space_wants_account(const struct space_ledger *s, const struct space_credit *c,
			 uint64_t now_ns)
{
	const struct kv_account *a = &c->account;

	if (now_ns - c->heard_ns >= (space_is_ample(s, a) ? AMPLE_OLD_NS : KV_SPACE_OLD_NS))
		return true;
	return a->known && (c->owed.stored > part_of(a, u64_min(a->writable, a->spare)) / 2 ||
			    c->owed.logged > part_of(a, a->intake) / 2);
}

/* It also counts as down if it could not take the entries that it has missed. */
static bool is_down(const struct space_credit *c, uint32_t group)
{
	return kv_account_is_down(&c->account, group) ||
	       (c->account.known && c->lag > c->account.spare + c->account.writable &&
		!c->account.freeing);
}

bool space_is_fit(const struct space_credit *c, uint32_t group)
{
	return c && !is_down(c, group);
}

/* The log needs at most one entry for a command. */
struct space_cost space_cost_of(const struct space_ledger *s, const struct space_request *r)
{
	return (struct space_cost){r->bytes + s->segment / COMMAND_PART,
				   kv_need_is_new(r->need) ? u64_min(r->bytes, s->segment / 4) : 0};
}

static uint64_t blocked_for(struct space_wait *w, uint64_t now_ns)
{
	if (w->since_ns == 0 || now_ns - w->last_ns >= CALM_NS)
		w->since_ns = now_ns;
	w->last_ns = now_ns;
	return now_ns - w->since_ns;
}

/* New data that has waited in vain must not end the wait of an overwrite. */
static struct space_wait *wait_of(const struct space_request *r, struct space_credit *c)
{
	return r->need == KV_NEED_OVERWRITE ? &c->loan_wait : &c->wait;
}

/* The member lacks the space. Is it worth waiting? */
static enum verdict lacking(const struct space_request *r, struct space_credit *c)
{
	c->lacked_ns = r->now_ns;
	if (r->now_ns >= c->heard_ns + SPACE_TRUSTED_NS)
		return WAITS;
	if (c->account.freeing)
		return blocked_for(wait_of(r, c), r->now_ns) < WAIT_NS ? WAITS : FULL;
	wait_of(r, c)->since_ns = 0;
	return FULL;
}

/* An overwrite frees as much as it stores, but only later. It may borrow the member's balance
 * down to two segments. `spare` is just that while the member frees space, and else half of all. */
static uint64_t borrowable(const struct kv_account *a, uint64_t segment)
{
	return a->freeing ? a->spare : 2 * (a->spare - u64_min(a->spare, segment));
}

static enum verdict judge_new(const struct space_ledger *s, const struct space_request *r,
			      struct space_credit *c)
{
	const struct kv_account *a = &c->account;
	struct space_cost cost = space_cost_of(s, r);
	uint64_t loan = r->need == KV_NEED_OVERWRITE ? borrowable(a, s->segment) : 0;
	uint64_t writable = u64_max(a->writable, loan);

	if (writable < cost.stored)
		return lacking(r, c);
	if (c->owed.stored + cost.stored <= writable && c->owed.stored <= part_of(a, writable) &&
	    c->owed.logged + cost.logged <= a->intake && c->owed.logged <= part_of(a, a->intake)) {
		if (cost.logged > 0) { /* else it was only a question */
			wait_of(r, c)->since_ns = 0;
			c->is_slow = false;
		}
		return TAKES;
	}
	if (c == &s->own)
		return blocked_for(wait_of(r, c), r->now_ns) < WAIT_NS ? WAITS : FULL;
	/* Else a repeated request spends each account before its PREPARE. */
	c->lacked_ns = r->now_ns;
	c->is_slow |= blocked_for(wait_of(r, c), r->now_ns) >= SPACE_SLOW_NS;
	return c->is_slow ? ABSENT : WAITS;
}

static enum verdict judge(const struct space_ledger *s, const struct space_request *r,
			  struct space_credit *c)
{
	if (!c)
		return ABSENT;
	if (!c->account.known)
		return TAKES;
	if (r->need == KV_NEED_AGAIN) {
		if (c->account.spare > 0 &&
		    c->owed.stored <= part_of(&c->account, c->account.spare))
			return TAKES;
		c->lacked_ns = r->now_ns; /* the next try needs a fresh account */
		return is_down(c, r->group) ? DOWN : WAITS;
	}
	if (is_down(c, r->group))
		return DOWN;
	if (kv_need_is_new(r->need))
		return judge_new(s, r, c);
	return c->account.writable < space_cost_of(s, r).stored ? FULL : TAKES;
}

/* Members that are down leave no majority, or this node is one of them, and hands over. */
static int without_majority(struct space_ledger *s, const struct space_request *r, bool hands_over)
{
	int err = ERR_NOSPACE;

	for (uint32_t i = 0; i < r->count; i++) {
		struct space_credit *c = r->members[i];

		if (!c || !is_down(c, r->group))
			continue;
		if (hands_over ? c == &s->own && blocked_for(&c->wait, r->now_ns) < WAIT_NS
			       : lacking(r, c) == WAITS)
			err = ERR_BUSY;
	}
	return err;
}

static void charge(struct space_credit *c, struct space_cost cost)
{
	c->owed.stored += cost.stored;
	c->owed.logged += cost.logged;
	c->asked.stored += cost.stored;
	c->asked.logged += cost.logged;
}

int space_admit(struct space_ledger *s, const struct space_request *r)
{
	uint32_t said[VERDICTS] = {0};
	bool too_few;

	for (uint32_t i = 0; i < r->count; i++)
		said[judge(s, r, r->members[i])]++;
	if (said[FULL] || said[WAITS])
		return said[FULL] ? ERR_NOSPACE : ERR_BUSY;
	too_few = said[DOWN] > 0 && 2 * said[TAKES] <= r->count;
	if (kv_need_is_new(r->need) && (too_few || (s->own.account.exhausted && r->leads)))
		return without_majority(s, r, !too_few);
	if (too_few)
		return r->need == KV_NEED_AGAIN ? ERR_BUSY : ERR_NOSPACE;
	for (uint32_t i = 0; r->need != KV_NEED_HISTORY && i < r->count; i++)
		if (r->members[i])
			charge(r->members[i], space_cost_of(s, r));
	return 0;
}

int space_admit_log(struct space_ledger *s, bool has_space, uint64_t now_ns)
{
	if (!has_space)
		return blocked_for(&s->log, now_ns) < WAIT_NS ? ERR_BUSY : ERR_NOSPACE;
	s->log.since_ns = 0;
	return 0;
}
