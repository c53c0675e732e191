#include "kv/replica/apply_warm.h"

#include "base/check.h"
#include "kv/lease_wire.h"
#include "kv/replica/store_engine.h"
#include "txn/read_items.h"

#define CHAIN_MAX     16u /* references that the state machine follows */
#define LOOKUP_CHARGE 64u /* bytes that a lookup or a record counts for, beside the value */

struct walk {
	struct engine_warmer *warmer;
	size_t bytes; /* so far. A job reads no more than a reply holds, and neither does the walk */
};

struct step {
	struct walk *walk;
	const struct txn_read *const *refs; /* to follow from each value, in turn; ends with NULL */
	bool only_names;		    /* other records have no reference */
	bool spares_blobs;
	uint32_t left;	/* records of a range */
	uint32_t bare;	/* the last so many of them lead to no reference */
	size_t end;	/* a range ends when the walk has so many bytes; 0: no such limit */
};

static const struct txn_read *const no_refs[] = {NULL};

static void look_up(struct step s, struct slice key, struct slice to);

static bool visit(void *ctx, struct slice key, struct slice stored)
{
	struct step *s = ctx;
	struct buf next = BUF_INIT;
	uint64_t version;

	s->walk->bytes += stored.len + LOOKUP_CHARGE;
	if (s->left-- == 0) /* a scan sees one record more than it returns */
		return false;
	if (s->refs[0] && s->left >= s->bare &&
	    (!s->only_names || key_kind(key) == FS_KIND_DENTRY) &&
	    txn_ref_key(s->refs[0], tsm_stored_value(stored, &version), &next))
		look_up((struct step){.walk = s->walk, .refs = s->refs + 1}, buf_slice(&next),
			(struct slice){0});
	buf_release(&next);
	return s->walk->bytes < (s->end ? s->end : REPLY_SIZE_MAX);
}

static void look_up_in(enum engine_table table, struct step s, struct slice key, struct slice to)
{
	s.walk->bytes += LOOKUP_CHARGE;
	if (s.walk->bytes < REPLY_SIZE_MAX)
		engine_warm(s.walk->warmer,
			    &(struct engine_lookup){table, key, to, s.spares_blobs, visit, &s});
}

static void look_up(struct step s, struct slice key, struct slice to)
{
	bool block = txn_key_is_block(key), data = !block;

	if (to.len > 0)
		store_tables_of_range(key, to, &data, &block);
	else
		s.left = 1;
	if (data)
		look_up_in(TABLE_DATA, s, key, to);
	if (block)
		look_up_in(TABLE_BLOCK, s, key, to);
}

static void walk_get(struct walk *w, const struct txn_mini *m, const struct txn_read *r)
{
	const struct txn_read *chain[CHAIN_MAX + 1] = {NULL}, **first = chain + CHAIN_MAX;

	for (; r->kind == TXN_GET_REF && first > chain; r = &m->reads[r->from])
		*--first = r;
	if (r->kind == TXN_GET)
		look_up((struct step){.walk = w, .refs = first}, r->key, (struct slice){0});
}

static void walk_scan(struct walk *w, const struct txn_read *r)
{
	const struct txn_read *refs[] = {r->kind == TXN_SCAN_REF ? r : NULL, NULL};
	struct step s = {.walk = w, .refs = refs, .left = txn_scan_limit(r)};

	s.spares_blobs = r->limit == TXN_SCAN_OUTLINES || r->limit == TXN_SCAN_TALLY;
	s.end = r->kind == TXN_SCAN_KEYS ? 0 : w->bytes + REPLY_SIZE_MAX / 2;
	look_up(s, r->key, r->to);
}

static void walk_items(void *ctx, const struct txn_mini *m)
{
	for (uint32_t i = 0; i < m->cond_count; i++) {
		const struct txn_cond *c = &m->conds[i];
		struct step s = {.walk = ctx, .refs = no_refs, .left = c->count};

		s.spares_blobs = c->kind == TXN_RANGE_EMPTY;
		look_up(s, c->key, c->to);
	}
	for (uint32_t i = 0; i < m->read_count; i++) {
		if (m->reads[i].kind == TXN_GET || m->reads[i].kind == TXN_GET_REF)
			walk_get(ctx, m, &m->reads[i]);
		else
			walk_scan(ctx, &m->reads[i]);
	}
}

static void walk_job(struct kv_job *job)
{
	static const struct txn_read inode = {.ref_kind = FS_KIND_INODE};
	static const struct txn_read *const refs[] = {&inode, NULL};
	struct walk w = {.warmer = &job->read.warmer};
	struct step s = {.walk = &w, .refs = refs, .only_names = true};
	struct kv_wish wish;
	struct dec d;

	CHECK(job->kind == KV_JOB_READ);
	txn_read_items(buf_slice(&job->bytes), walk_items, &w);
	for (dec_init(&d, buf_slice(&job->wishes)); kv_wish_next(&d, &wish);) {
		s.left = wish.limit;
		s.bare = wish.inodes && wish.inodes < wish.limit ? wish.limit - wish.inodes : 0;
		look_up(s, wish.key, wish.to);
	}
}

void kv_apply_probe(struct kv_job *job)
{
	job->read.warmer = (struct engine_warmer){.group = kv_apply_engine(job->apply)};
	walk_job(job);
}

void kv_apply_warm(struct kv_job *job)
{
	CHECK(job->read.warmer.missed);
	job->read.warmer.missed = false;
	job->read.warmer.waits = true;
	walk_job(job);
}
