/* Fills the overlay from the store, with few requests. */
#include "base/u64.h"
#include "fs/claim/claim.h"

#define PAGE_FIRST 128u /* names; a claim's pages double */
#define PAGE_MAX   1024u
#define NAMES_MAX  32768u /* of a claim. Then pages are small: the directory would not fit */
#define PAGE_SMALL 8u
#define LONG_READ  4u	 /* blocks */
#define MISS_NAMES 64ull /* cost as much as one request */

static unsigned traits(void *claims, struct slice key)
{
	(void)claims;
	return claim__kind_of(key) == FS_KIND_BLOCK ? TXN_KEY_BULK : 0;
}

static bool owns(void *claims, struct slice key)
{
	return claim__answers(claim__place(claims, claim__place_of(key)));
}

bool claim__is_blind(void *claims, const struct txn_mut *u)
{
	if (u->kind == TXN_PATCH)
		return ((struct fs_claims *)claims)->patches_blindly;
	if (u->kind == TXN_DELETE_RANGE)
		return claim__kind_of(u->key) == FS_KIND_BLOCK || u->key.len < FS_KEY_HEAD;
	return u->kind == TXN_PUT || u->kind == TXN_DELETE;
}

bool claim__is_costly(struct fs_claims *c, const struct txn_mut *u)
{
	struct fs_attr a;

	if (txn_overlay_covers(c->overlay, u->key))
		return false;
	return u->key.len >= FS_KEY_HEAD || !fs_claimed_attr(c->fs, be64_get(u->key.p + 2), &a) ||
	       a.size > CLAIM_TINY_SIZE;
}

static bool may_read_blocks(const struct txn_mini *m)
{
	for (const struct txn_read *r = m->reads; r < m->reads + m->read_count; r++)
		if (r->kind == TXN_GET ? txn_key_is_block(r->key) : r->kind != TXN_SCAN_REF)
			return true;
	return false;
}

static bool reads_key(const struct txn_mini *m, struct slice key)
{
	for (const struct txn_read *r = m->reads; r < m->reads + m->read_count; r++)
		if (slice_eq(r->key, key) || (slice_cmp(r->key, key) < 0 && slice_cmp(key, r->to) < 0))
			return true;
	return false;
}

static bool reads_patch_of(const struct txn_mini *m, const struct claim_batch *b)
{
	for (uint32_t i = 0; i < b->m.mut_count; i++)
		if (b->m.muts[i].kind == TXN_PATCH && reads_key(m, b->m.muts[i].key))
			return true;
	return false;
}

static bool meets_blind_patch(const struct claim_place *p, const struct txn_mini *m)
{
	const struct claim_queue *q = &p->claims->queue;

	for (const struct claim_batch *b = TAILQ_FIRST(&q->cut); b && b->number <= p->blind_batch;
	     b = TAILQ_NEXT(b, link))
		if (reads_patch_of(m, b))
			return true;
	return q->open && reads_patch_of(m, q->open);
}

/* Only the store can join a block and its blind patches. So they land first, and no more begin. */
static int fetch_blocks(struct claim_place *p, const struct txn_mini *m, struct txn_result *r)
{
	struct fs_claims *c = p->claims;
	int err = 0;

	p->block_fetches++;
	if (meets_blind_patch(p, m)) {
		c->blind_left = 0; /* one such wait between two syncs is enough */
		err = claim__await(c, p->blind_batch, claim__deadline(c, c->fs->o.flush_wait_ns));
	}
	if (!err)
		err = txn_exec(c->store, m, r);
	p->block_fetches--;
	return err;
}

/* Returns 1 if the answer is void, and the transaction must start again. */
static int fetch(void *claims, const struct txn_mini *m, struct txn_result *r)
{
	struct fs_claims *c = claims;
	struct claim_place *p = claim__place(c, claim__place_of(m->reads[0].key));
	struct txn_mini claimed = *m;
	uint64_t serial = p->serial;
	int err;

	/* Keys of several groups would be read twice. The next round fetches the others. */
	claimed.read_count = 1;
	while (claimed.read_count < m->read_count &&
	       claim__place_of(m->reads[claimed.read_count].key) == p->number)
		claimed.read_count++;
	claimed.claimant = c->fs->b.session;
	err = may_read_blocks(&claimed) ? fetch_blocks(p, &claimed, r)
					: txn_exec(c->store, &claimed, r);
	if (!claim__answers(p) || p->serial != serial)
		return 1;
	if (err == ERR_SESSION || err == ERR_STALE) {
		fs__claims_drop(c->fs, ERR_SESSION);
		return 1;
	}
	if (!err && m->reads[0].kind == TXN_SCAN_REF)
		p->fetched += r->reads[0].item_count;
	return err;
}

struct txn_overlay *claim__overlay_new(struct fs_claims *c)
{
	return txn_overlay_new(&(struct txn_overlay_owner){.traits = traits,
							   .fetch = fetch,
							   .changed = claim__changed,
							   .owns = owns,
							   .is_blind = claim__is_blind,
							   .admit = claim__admit,
							   .ctx = c});
}

/* ---- fetching ahead ---- */

static bool lacks(struct fs_claims *c, struct slice key, uint8_t kind)
{
	return claim__kind_of(key) == kind && !txn_overlay_covers(c->overlay, key) &&
	       !txn_overlay_find(c->overlay, key);
}

/* True: @m does nothing to blocks but patch a few that the overlay lacks. */
bool claim__may_patch_blindly(struct fs_claims *c, const struct txn_mini *m)
{
	uint32_t count = 0;

	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++) {
		if (u->kind != TXN_PATCH && u->kind != TXN_DELETE_RANGE && !txn_key_is_block(u->key))
			continue;
		if (u->kind != TXN_PATCH || ++count > c->blind_left ||
		    !lacks(c, u->key, FS_KIND_BLOCK) ||
		    claim__place(c, claim__place_of(u->key))->block_fetches > 0)
			return false;
	}
	return count > 0;
}

/* The first names of the directory that the overlay lacks, with their inodes. A few calls in a
 * large directory must not load all of it, so misses have to earn the pages after the first.
 * Calls that miss while a page is under way get a few names, instead of that page again. */
static int load_names(struct fs_claims *c, struct slice key, struct txn_mini *m)
{
	struct claim_place *p = claim__place(c, claim__place_of(key));
	uint64_t page = u64_min(u64_max(p->fetched, PAGE_FIRST), PAGE_MAX);
	fs_ino dir = be64_get(key.p + 2);
	struct fs_key first, to;
	struct slice from;
	bool is_small;
	int err;

	fs__range_kind(&first, &to, dir, FS_KIND_DENTRY);
	from = fs__key_slice(&first);
	is_small = p->loads_page || (txn_overlay_covers(c->overlay, from) &&
				     p->fetched > u64_min(++p->misses * MISS_NAMES, NAMES_MAX));
	p->misses += p->loads_page;
	if (is_small) {
		from = slice_of(key.p, u64_min(key.len, FS_DENTRY_HEAD));
		page = PAGE_SMALL;
	} else {
		p->loads_page = true;
	}
	while (txn_overlay_covers(c->overlay, from))
		from = txn_overlay_range(c->overlay, from)->to;
	txn_scan_ref(m, from, fs__key_slice(&to), (uint32_t)page, 0, FS_KIND_INODE,
		     (struct slice){0});
	fs__key_inode(&first, dir);
	txn_get(m, fs__key_slice(&first));
	err = txn_overlay_load(c->overlay, m);
	if (!is_small)
		p->loads_page = false;
	return err;
}

/* At the end of a file, this learns that all later blocks of the stripe are absent. */
static int load_blocks(struct fs_claims *c, struct slice key, struct txn_mini *m)
{
	struct fs_key from, to;

	fs__range_blocks(&from, &to, be64_get(key.p + 2), be64_get(key.p + FS_KEY_HEAD),
			 UINT64_MAX);
	txn_scan(m, fs__key_slice(&from), fs__key_slice(&to), 2);
	return txn_overlay_load(c->overlay, m);
}

static int load_first_missing(struct fs_claims *c, const struct txn_mini *m, struct txn_mini *ahead)
{
	for (uint32_t i = 0; i < m->read_count; i++)
		if (lacks(c, m->reads[i].key, FS_KIND_DENTRY))
			return load_names(c, m->reads[i].key, ahead);
	for (uint32_t i = 0; i < m->cond_count; i++)
		if (lacks(c, m->conds[i].key, FS_KIND_DENTRY))
			return load_names(c, m->conds[i].key, ahead);
	for (uint32_t i = 0; i < m->mut_count; i++)
		if (m->muts[i].kind == TXN_PATCH && m->muts[i].number == 0 &&
		    lacks(c, m->muts[i].key, FS_KIND_BLOCK))
			return load_blocks(c, m->muts[i].key, ahead);
	return 0;
}

int claim__fetch_ahead(struct fs_claims *c, const struct txn_mini *m)
{
	struct txn_mini ahead;
	int err;

	txn_mini_init(&ahead);
	err = load_first_missing(c, m, &ahead);
	if (!err)
		err = ahead.read_count > 0;
	txn_mini_release(&ahead);
	return err == ERR_CORRUPT ? 0 : err; /* the call itself may not need the damaged block */
}

/* ---- reading past the overlay ---- */

/* The store has the newest value of each key that the overlay lacks. Keeping a sequential reader's
 * blocks would cost copies, fill the memory, and thereby end all claims. */
int claim__step(struct fs_claims *c, const struct txn_mini *m, struct txn_result *r)
{
	bool passes = m->read_count >= LONG_READ && m->cond_count == 0 && m->mut_count == 0;

	for (uint32_t i = 0; passes && i < m->read_count; i++)
		passes = m->reads[i].kind == TXN_GET && lacks(c, m->reads[i].key, FS_KIND_BLOCK) &&
			 claim__place_of(m->reads[i].key) == claim__place_of(m->reads[0].key);
	return passes ? fetch(c, m, r) : txn_overlay_step(c->overlay, m, claim__clock(c), r);
}
