/* A node's account: how much of its disk is left after all that it has promised. */
#include "base/u64.h"
#include "kv/space/space.h"

#define BUDGET_MIN  5u	/* segments of the log */
#define BUDGET_PART 16u /* of the free space */
#define AMPLE	    64u /* segments */
#define LEFT_PART   4	/* of a segment: the balance that a member's transfer leaves */
#define OVER_PART   2	/* of a segment: what a learner may take of the margin */
#define SHRUNK_PART 4u	/* of a group; a smaller difference may be an error of the estimates */
#define DATA_SHORT  256u /* segments on the first of two disks */
#define KEPT_PART   8u	 /* of that disk's size */

static uint64_t positive(int64_t n)
{
	return n > 0 ? (uint64_t)n : 0;
}

static int64_t segments(const struct space_ledger *s, int count)
{
	return count * (int64_t)s->segment;
}

/* Returns the growth that the log may still claim. It retains entries for members that lag, and so
 * pins cells of deleted files. Their space is kept back beforehand, because segments never shrink.
 */
static uint64_t log_claim(const struct space_ledger *s, const struct space_figures *f)
{
	uint64_t claim = s->budget;
	uint64_t least = u64_min(claim, u64_max(f->log_size, BUDGET_MIN * s->segment));

	if (f->retains_cells)
		claim = u64_max(claim, least + claim / KV_RETAINED_SHARE);
	claim -= u64_min(f->pinned, claim - least);
	return claim > f->log_size ? claim - f->log_size : 0;
}

/* The log of a large disk may outgrow its budget, so that a slow follower holds nobody up. */
static void plan_log(struct space_ledger *s, const struct space_figures *f, uint64_t share,
		     struct space_orders *o)
{
	uint64_t size = f->log_size, most = size + positive(s->balance - segments(s, SPACE_FLOOR));
	uint64_t budget = u64_max((share + size) / BUDGET_PART, BUDGET_MIN * s->segment);

	budget = u64_max(u64_min(budget, most) / s->segment * s->segment, size);
	o->paces_log = budget < f->log_max || most < size + AMPLE * s->segment;
	s->budget = u64_min(budget, f->log_max);
	o->log_limit = o->paces_log ? s->budget : most;
}

/* Leaders go on writing without an exhausted node. So one that holds its floor must count again. */
static bool is_short(struct space_ledger *s, uint64_t now_ns)
{
	if (s->balance < segments(s, SPACE_FLOOR))
		s->short_ns = now_ns;
	else if (s->balance >= segments(s, SPACE_RECOVERED))
		s->short_ns = 0;
	return space_is_recent(s->short_ns, now_ns, SPACE_LACKS_NS);
}

struct space_orders space_plan(struct space_ledger *s, const struct space_figures *f,
			       struct kv_account *a)
{
	uint64_t share = f->free / a->sharers, kept;
	struct space_orders o;

	s->blocks = (struct space_blocks){0};
	s->reserve = f->reserve / 2;
	s->balance = (int64_t)share - (int64_t)(f->reserve_missing + f->pending);
	s->prepared = f->prepared;
	s->fetching = f->fetching;
	plan_log(s, f, share, &o);
	kept = SPACE_MARGIN * s->segment + log_claim(s, f) + f->merging + f->prepared + f->fetching;
	s->surplus = s->balance - (int64_t)kept;
	a->writable = positive(s->surplus);
	a->exhausted = is_short(s, f->now_ns) || f->starved;
	o.wants_garbage = space_is_recent(s->unfit_ns, f->now_ns, SPACE_LACKS_NS);
	o.promise = o.wants_garbage ? f->free : f->free - a->writable;
	/* Unflushed data may compress, or replace other data: only a flush tells. */
	o.flush = f->pending > s->segment / 16 && a->writable < f->pending;
	a->freeing |= o.flush;
	return o;
}

/* A second write frees its first copy, so a full disk only slows it. */
void space_settle(const struct space_ledger *s, const struct space_figures *f, struct kv_account *a)
{
	a->exhausted |= f->refuses || (f->lacks && a->writable < s->segment);
	if (a->freeing)
		a->spare = positive(s->balance - segments(s, SPACE_RECOVERED));
	else
		a->spare =
			positive(a->exhausted ? s->balance + (int64_t)s->reserve : s->balance / 2);
}

/* Only blocks go to the second disk, so its free cells are as good as free space. Nobody knows which
 * disk the next write needs, so a short first disk must have space for all of it. */
uint64_t space_add_blocks(struct space_ledger *s, const struct space_block_figures *b,
			  struct kv_account *a)
{
	struct space_blocks *x = &s->blocks;
	uint64_t data_free = a->writable + a->garbage, blocks_free;

	s->fetching = b->fetching;
	x->counts = true;
	x->balance = (int64_t)(b->share + b->free_cells) - (int64_t)(b->pending + b->fetching);
	x->writable = positive(x->balance - segments(s, SPACE_MARGIN) - (int64_t)s->prepared);
	blocks_free = x->writable + b->dropped;
	x->data_kept = u64_min(b->data_total / KEPT_PART, AMPLE * s->segment);
	x->data_short = b->data_share < DATA_SHORT * s->segment || !space_is_ample(s, a);
	x->data_limits = a->exhausted || (x->data_short && data_free < blocks_free);
	a->writable = x->data_short ? u64_min(a->writable, x->writable) : x->writable;
	a->garbage = (x->data_short ? u64_min(data_free, blocks_free) : blocks_free) - a->writable;
	/* Pending data may replace other data, or need no cell. */
	a->freeing |= (b->unflushed > 0 && x->writable < SPACE_RECOVERED * s->segment) ||
		      (b->pending > s->segment / 16 && x->writable < b->pending);
	return positive((int64_t)b->share - segments(s, SPACE_FLOOR)) / 2;
}

bool space_is_ample(const struct space_ledger *s, const struct kv_account *a)
{
	return !a->known || a->writable >= AMPLE * s->segment;
}

bool space_takes(const struct space_ledger *s, uint64_t bytes, bool needed)
{
	if (needed)
		return s->balance + (int64_t)s->reserve >= (int64_t)bytes;
	return s->balance - segments(s, SPACE_FLOOR) >= (int64_t)(bytes + s->prepared);
}

/* A source does not say how much of its state is blocks. So the second disk must have space for all of
 * it, and the transfer ends before the rest fills the first. Later @bytes are never blocks. */
static bool fits_two_disks(const struct space_ledger *s, bool learner, bool begins, uint64_t bytes)
{
	int64_t data = learner ? s->surplus - (int64_t)s->blocks.data_kept
			       : s->balance - segments(s, SPACE_RECOVERED);
	int64_t blocks = s->blocks.balance - segments(s, SPACE_FLOOR);

	if (!begins)
		return data >= (int64_t)bytes && blocks >= 0;
	if (learner)
		blocks = s->blocks.balance - segments(s, SPACE_MARGIN) - (int64_t)s->prepared +
			 segments(s, 1) / OVER_PART;
	return data >= 0 && blocks >= (int64_t)bytes;
}

/* A learner takes little more than writers could: no two equal disks need quite the same space for
 * a full store. A member may use the whole margin, for its old state goes then. */
bool space_fits(const struct space_ledger *s, bool learner, bool begins, uint64_t bytes)
{
	int64_t least = learner ? segments(s, SPACE_RECOVERED) : segments(s, 1) / LEFT_PART;

	if (s->blocks.counts && fits_two_disks(s, learner, begins, bytes))
		return true;
	if (s->blocks.counts && learner) /* a member's blocks may also go to the engine */
		return false;
	return learner && begins ? s->surplus + segments(s, 1) / OVER_PART >= (int64_t)bytes
				 : s->balance - least >= (int64_t)(bytes + s->fetching);
}

/* Only a transfer brings the deletes that would make space for it. The loan is for a disk on which no
 * further delete would help: nothing fits, or the group is all but empty. */
bool space_lends(const struct space_ledger *s, uint64_t own, uint64_t offered)
{
	int64_t left = segments(s, 1) / LEFT_PART;

	return offered < own - own / SHRUNK_PART &&
	       s->balance < (offered <= (uint64_t)left ? 2 * left : left);
}

bool space_fits_on_loan(const struct space_ledger *s, uint64_t bytes)
{
	return space_takes(s, bytes + s->fetching, true);
}
