/* Read-only mini-transactions: they log nothing. One group: one request. Several: rounds until two in
 * a row saw the same; the second starts after all of the first have returned, so that there is a
 * moment at which all of it held (README.md). Others' writes can keep that from happening for ever:
 * after READ_ROUNDS_MAX rounds the caller takes another way. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/client/client_internal.h"

#define READ_ROUNDS_MAX 8u

struct read_round {
	struct kv_client *c;
	const struct txn_mini *m;
	struct txn_part *parts;
	struct buf replies[TXN_GROUPS_MAX];
	struct slice bodies[TXN_GROUPS_MAX];
	struct kv_leased_read leased; /* of a read of one group */
	uint64_t deadline_ns;
};

size_t kv__reply_bytes(const struct kv_client *c, const struct txn_mini *m, uint32_t group)
{
	size_t blocks = 0;

	if (m->prefetch_bytes)
		return m->prefetch_bytes;
	for (uint32_t i = 0; i < m->read_count; i++)
		blocks += m->reads[i].kind == TXN_GET && txn_key_is_block(m->reads[i].key) &&
			  kv_layout_group_of(&c->layout, m->reads[i].key) == group;
	return blocks * BLOCK_SIZE;
}

static int read_part(void *ctx, uint32_t i)
{
	struct read_round *r = ctx;
	struct kv_call call = {.group = r->parts[i].group,
			       .type = KV_READ,
			       .leased = buf_slice(&r->leased.head),
			       .reply_bytes = kv__reply_bytes(r->c, r->m, r->parts[i].group),
			       .request = buf_slice(&r->parts[i].body)};
	bool unknown = false;

	return kv__call(r->c, &call, r->deadline_ns, &unknown, &r->replies[i], &r->bodies[i]);
}

static struct read_round *round_new(struct kv_client *c, struct txn_part *parts,
				    uint64_t deadline_ns)
{
	struct read_round *r = mem_must_alloc(sizeof(*r));

	r->c = c;
	r->parts = parts;
	r->deadline_ns = deadline_ns;
	return r;
}

static void round_free(struct read_round *r) /* takes NULL */
{
	if (!r)
		return;
	for (uint32_t i = 0; i < TXN_GROUPS_MAX; i++)
		buf_release(&r->replies[i]);
	kv__leased_read_release(&r->leased);
	mem_free(r);
}

/* The same bytes: the same values at the same versions. */
static bool rounds_agree(const struct read_round *a, const struct read_round *b, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
		if (!slice_eq(a->bodies[i], b->bodies[i]))
			return false;
	return true;
}

static int merge_round(const struct txn_mini *m, struct read_round *rr, uint32_t n,
		       struct txn_result *r)
{
	txn_result_prepare(r, m);
	if (n == 1) /* no later round is compared with it */
		buf_move(&r->bytes, &rr->replies[0]);
	for (uint32_t i = 0; i < n; i++) {
		int err = txn_result_merge(r, rr->bodies[i]);

		if (err)
			return err;
	}
	return 0;
}

bool kv__lacks_versions(const struct txn_mini *m, const struct txn_result *r)
{
	bool has = false;

	for (uint32_t i = 0; !m->takes_provisional && i < r->read_count; i++) {
		const struct txn_read_result *x = &r->reads[i];

		has |= x->value.version == TXN_VERSION_PROVISIONAL;
		for (const struct txn_item *it = x->items; it && it < x->items + x->item_count; it++)
			has |= it->version == TXN_VERSION_PROVISIONAL ||
			       it->ref.version == TXN_VERSION_PROVISIONAL;
	}
	return has;
}

int kv__read(struct kv_client *c, const struct txn_mini *m, struct txn_part *parts, uint32_t n,
	     uint64_t deadline_ns, bool *starved, struct txn_result *r)
{
	struct read_round *last = NULL, *now;
	uint64_t backoff = BACKOFF_NS_MIN;
	bool agreed = false, is_plain = n > 1 || m->claimant;
	uint32_t rounds = 0;
	int err = 0;

	c->stats.reads++;
	if (c->max_stale_ns && !m->claimant && kv__read_stale(c, m, parts, n, deadline_ns, r))
		return 0;
	while (!err && !agreed && !*starved) {
		now = round_new(c, parts, deadline_ns);
		now->m = m;
		if (!is_plain)
			kv__lease_for_read(c, parts[0].group, m, &now->leased);
		err = kv_fan_out(n, read_part, now);
		if (!err)
			err = merge_round(m, now, n, r);
		agreed = n == 1 || (last && !err && rounds_agree(last, now, n));
		if (!err && now->leased.head.len > 0 && kv__lacks_versions(m, r)) {
			is_plain = true; /* it waits for the commit */
			agreed = false;
		}
		if (!err && r->status != 0 && r->status != ERR_CONDITION)
			agreed = true; /* no part of an answer: the caller tries again, or not */
		round_free(last);
		last = now;
		if (err || agreed || ++rounds < 2)
			continue;
		if (rounds >= READ_ROUNDS_MAX) {
			*starved = true;
		} else if (rounds % 2 == 0) {
			/* Nothing agrees with what was read before a pause, while others write. */
			round_free(last);
			last = NULL;
			err = kv__pause(c, &backoff, deadline_ns);
		}
	}
	round_free(last);
	return err;
}
