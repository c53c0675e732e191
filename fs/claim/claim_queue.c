/* The one queue of a mount: gathers changes into batches, and sends them in order. */
#include "base/failpoint.h"
#include "base/u64.h"
#include "fs/claim/claim.h"
#include "fs/handover/handover_internal.h"
#include "fs/quota.h"
#include "kv/ahead.h"

#define LOSSES_NAMED 200u
#define WHOLE	     UINT32_MAX /* as `changed_to`: no patch can make the value */

/* ---- sizes ---- */

static uint32_t weight_of(struct slice key, size_t value_len)
{
	return (uint32_t)(key.len + value_len + TXN_ITEM_BYTES);
}

static void add_group(struct claim_size *s, uint32_t group)
{
	for (uint32_t i = 0; i < s->group_count; i++)
		if (s->groups[i] == group)
			return;
	if (s->group_count <= TXN_GROUPS_MAX)
		s->groups[s->group_count++] = group;
}

static bool is_blind_range(const struct txn_mut *u)
{
	return u->kind == TXN_DELETE_RANGE && claim__is_blind(NULL, u);
}

static void measure_range(struct fs_claims *c, const struct txn_mut *u, struct claim_size *s)
{
	for (struct txn_entry *e = txn_overlay_seek(c->overlay, u->key);
	     e && slice_cmp(e->key, u->to) < 0; e = txn_overlay_next(e)) {
		s->items++;
		s->bytes += weight_of(e->key, 0);
	}
}

/* At least what the mutations of this key leave in it, apart from the values of later ones. */
static size_t value_bound(struct fs_claims *c, const struct txn_mut *u)
{
	const struct txn_entry *e;

	if (u->kind == TXN_PATCH)
		return BLOCK_SIZE;
	e = claim__is_blind(c, u) ? NULL : txn_overlay_find(c->overlay, u->key);
	return u->value.len + u->to.len + (e ? e->value.len : 0);
}

/* Adds an upper bound for @m. False: the sum is too large for a batch. */
static bool measure(struct fs_claims *c, const struct txn_mini *m, struct claim_size *s)
{
	bool cuts = false;

	for (uint32_t i = 0; i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];

		if (i == 0 || claim__place_of(u->key) != claim__place_of(u[-1].key))
			add_group(s, c->fs->b.group_of(c->fs->b.ctx, u->key));
		cuts |= is_blind_range(u) && claim__is_costly(c, u);
		if (u->kind == TXN_DELETE_RANGE && !is_blind_range(u)) {
			measure_range(c, u, s);
		} else if (i == 0 || claim__is_blind(c, u) || claim__is_blind(c, &u[-1]) ||
			   !slice_eq(u->key, u[-1].key)) {
			s->items++;
			s->bytes += weight_of(u->key, value_bound(c, u));
		}
	}
	s->cuts += cuts;
	return s->items <= c->limits.batch_items && s->bytes <= CLAIM_BATCH_BYTES &&
	       s->group_count <= TXN_GROUPS_MAX && s->cuts <= CLAIM_BATCH_CUTS;
}

/* ---- the open batch ---- */

static void count_item(struct fs_claims *c, uint32_t weight)
{
	c->queue.open->size.items++;
	c->queue.open->size.bytes += weight;
	c->fs->stats.queued_bytes += weight;
}

static void leave_batch(struct claim_queue *q, struct txn_entry *e)
{
	TAILQ_REMOVE(&q->entries, e, link);
	e->busy = false;
}

/* A tenant may not write the version, type, data id, parent and name hash of its volume's root. */
static void add_root(struct txn_mini *m, const struct txn_entry *e)
{
	static const struct txn_field fields[CLAIM_ROOT_FIELDS] = {{.offset = 2, .width = 4},
								   {.offset = 8, .width = 64},
								   {.offset = 80, .width = 16},
								   {.offset = 112, .width = 16}};

	CHECK(e->value.len >= FS_INODE_SIZE);
	for (const struct txn_field *f = fields; f < fields + CLAIM_ROOT_FIELDS; f++)
		txn_set(m, e->key, *f, slice_of(e->value.p + f->offset, f->width));
}

static void add_value(struct fs_claims *c, const struct txn_entry *e)
{
	struct txn_mini *m = &c->queue.open->m;
	uint32_t len = e->changed_to - e->changed_from;

	if (claim__kind_of(e->key) == FS_KIND_INODE && be64_get(e->key.p + 2) == c->fs->o.volume.root)
		add_root(m, e);
	else if (len < e->value.len && len <= c->limits.patch_bytes)
		txn_patch(m, e->key, e->changed_from, slice_of(e->value.p + e->changed_from, len));
	else
		txn_put(m, e->key, e->value);
}

static void cut(struct fs_claims *c)
{
	struct claim_queue *q = &c->queue;
	struct txn_entry *e;

	while ((e = TAILQ_FIRST(&q->entries)) != NULL) {
		leave_batch(q, e);
		if (e->version != 0)
			add_value(c, e);
		else
			txn_delete(&q->open->m, e->key);
		if (e->version == 0 && txn_overlay_covers(c->overlay, e->key))
			txn_overlay_remove(c->overlay, e);
	}
	if (!TAILQ_EMPTY(&q->cut))
		q->open->ahead = kv_ahead_new(c->fs->b.client, &q->open->m);
	TAILQ_INSERT_TAIL(&q->cut, q->open, link);
	q->open = NULL;
}

static void open_batch(struct fs_claims *c)
{
	struct claim_batch *b = mem_must_alloc(sizeof(*b));

	if (c->queue.open)
		cut(c);
	txn_mini_init(&b->m);
	b->m.claimant = c->fs->b.session;
	b->m.no_deadline = true;
	b->number = ++c->queue.last;
	b->due_ns = claim__now(c) + c->limits.batch_ns;
	c->queue.open = b;
	fiber_cond_broadcast(&c->queue.work);
}

int claim__admit(void *claims, const struct txn_mini *m)
{
	struct fs_claims *c = claims;
	struct claim_queue *q = &c->queue;
	struct claim_size size = q->open ? q->open->size : (struct claim_size){0};

	if (!q->open || !measure(c, m, &size)) {
		size = (struct claim_size){0};
		if (!measure(c, m, &size))
			return ERR_LIMIT;
		open_batch(c);
	}
	size.items = q->open->size.items; /* these two are counted exactly */
	size.bytes = q->open->size.bytes;
	q->open->size = size;
	q->writing = m;
	return 0;
}

static bool range_deletes(const struct txn_mini *m, struct slice key)
{
	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++)
		if (is_blind_range(u) && slice_cmp(u->key, key) <= 0 && slice_cmp(key, u->to) < 0)
			return true;
	return false;
}

/* Widens the bytes of @e that the open batch must send by those that @m has changed. */
static void note_bytes(struct txn_entry *e, const struct txn_mini *m)
{
	bool whole = !txn_key_is_block(e->key);
	uint64_t from = e->busy ? e->changed_from : WHOLE, to = e->busy ? e->changed_to : 0;

	for (const struct txn_mut *u = m->muts; !whole && u < m->muts + m->mut_count; u++) {
		if (u->kind != TXN_DELETE_RANGE && !slice_eq(u->key, e->key))
			continue;
		whole = u->kind != TXN_PATCH;
		from = u64_min(from, u->number);
		to = u64_max(to, u->number + u->value.len);
	}
	e->changed_from = whole ? 0 : (uint32_t)from;
	e->changed_to = whole ? WHOLE : (uint32_t)to;
}

void claim__changed(void *claims, struct txn_entry *e)
{
	struct fs_claims *c = claims;
	struct claim_queue *q = &c->queue;

	e->base_version = 1; /* the store may get it, so a deletion must keep the entry */
	if (c->patches_blindly && txn_key_is_block(e->key))
		return;
	note_bytes(e, q->writing);
	if (e->busy) {
		leave_batch(q, e);
		q->open->size.items--;
		q->open->size.bytes -= e->weight;
		c->fs->stats.queued_bytes -= e->weight;
	}
	if (claim__kind_of(e->key) == FS_KIND_INODE && c->fs->o.changed)
		c->fs->o.changed(c->fs->o.session_ctx, be64_get(e->key.p + 2));
	if (claim__kind_of(e->key) == FS_KIND_LOCK)
		fiber_cond_broadcast(&claim__place(c, claim__place_of(e->key))->news);
	if (e->version == 0 && range_deletes(q->writing, e->key))
		return;
	e->busy = true;
	e->weight = weight_of(e->key, e->value.len);
	TAILQ_INSERT_TAIL(&q->entries, e, link);
	count_item(c, e->weight);
}

/* The overlay has patched an empty block in place of the true one, and must not keep the result. */
static void add_blind_patch(struct fs_claims *c, const struct txn_mut *u)
{
	struct txn_entry *e = txn_overlay_find(c->overlay, u->key);

	if (e)
		txn_overlay_remove(c->overlay, e);
	txn_patch(&c->queue.open->m, u->key, u->number, u->value);
	count_item(c, weight_of(u->key, BLOCK_SIZE));
	claim__place(c, claim__place_of(u->key))->blind_batch = c->queue.last;
	c->blind_left--;
}

void claim__written(struct fs_claims *c, const struct txn_mini *m, uint64_t stamp, bool by_program)
{
	struct claim_batch *b = c->queue.open;

	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++) {
		if (u->kind == TXN_PATCH && c->patches_blindly)
			add_blind_patch(c, u);
		if (!is_blind_range(u))
			continue;
		txn_overlay_cover(c->overlay, u->key, u->to);
		txn_delete_range(&b->m, u->key, u->to);
		count_item(c, weight_of(u->key, u->to.len));
	}
	CHECK(b->size.items <= TXN_MUTS_MAX);
	b->m.stamp_floor = stamp;
	b->changes += by_program;
	c->fs->handover.queued_changes += by_program;
	fs__trail_unstored(c->fs);
	c->queue.writing = NULL;
}

/* ---- sending ---- */

static void batch_free(struct claim_batch *b)
{
	kv_ahead_free(b->ahead);
	txn_mini_release(&b->m);
	mem_free(b);
}

static void leave_queue(struct fs_claims *c, struct claim_batch *b)
{
	CHECK(b->number == c->queue.landed + 1);
	TAILQ_REMOVE(&c->queue.cut, b, link);
	c->queue.landed = b->number;
	c->fs->stats.queued_bytes -= b->size.bytes;
	c->fs->handover.queued_changes -= b->changes;
	fs__trail_unstored(c->fs);
	fiber_cond_broadcast(&c->queue.progress);
}

static int send_batch(struct fs_claims *c, struct claim_batch *b)
{
	uint64_t end_ns = FIBER_NO_DEADLINE;
	int err;

	do {
		struct txn_result r;

		txn_result_init(&r);
		err = b->m.mut_count > 0 ? txn_exec(c->store, &b->m, &r) : b->m.err;
		claim__saw_stamp(c, err ? 0 : r.stamp);
		txn_result_release(&r);
		if (err == ERR_NOSPACE) {
			if (end_ns == FIBER_NO_DEADLINE) /* the store checks that it adds nothing */
				fs__add_intent(&b->m, b->m.muts[0].key, INTENT_OVERWRITES);
			fs__space_refused(c->fs);
			end_ns = u64_min(end_ns, claim__now(c) + CLAIM_FULL_NS);
		}
	} while ((fs__err_transient(err) || (err == ERR_NOSPACE && claim__now(c) < end_ns)) &&
		 fiber_sleep(CLAIM_RETRY_NS) == 0 && b->number > c->queue.landed);
	return err;
}

/* A moving average. Idle time counts, because the link may be another one afterwards. */
static void note_landed(struct fs_claims *c, uint64_t bytes)
{
	struct claim_queue *q = &c->queue;
	uint64_t ms = (claim__now(c) - q->rate_ns) / NS_PER_MS;

	q->rate = (q->rate + bytes) * 1000 / (1000 + ms);
	q->rate_ns += ms * NS_PER_MS;
}

/* The size of a batch counts a patch as its whole block, which the nodes write again. */
static uint64_t bytes_to_send(const struct txn_mini *m)
{
	uint64_t bytes = 0;

	for (uint32_t i = 0; i < m->mut_count; i++)
		bytes += weight_of(m->muts[i].key, m->muts[i].value.len + m->muts[i].to.len);
	return bytes;
}

static void send_first(struct fs_claims *c)
{
	struct claim_queue *q = &c->queue;
	struct claim_batch *b = TAILQ_FIRST(&q->cut);
	uint64_t bytes = bytes_to_send(&b->m);
	int err;

	q->flying = b;
	q->sent_ns = claim__now(c);
	if (q->sent_ns - q->rate_ns >= NS_PER_S)
		q->rate = 0;
	note_landed(c, 0);
	FAILPOINT(claim_batch_before);
	err = send_batch(c, b);
	FAILPOINT_IF(!err, claim_batch_after);
	note_landed(c, err ? 0 : bytes);
	c->fs->stats.batches += !err;
	if (b->number > q->landed && err)
		fs__claims_drop(c->fs, err == ERR_STALE ? ERR_SESSION : err);
	else if (b->number > q->landed)
		leave_queue(c, b);
	q->flying = NULL;
	batch_free(b);
}

static void sender_main(void *claims)
{
	struct fs_claims *c = claims;
	struct claim_queue *q = &c->queue;

	while (!LIST_EMPTY(&c->all) && !c->abandoned) {
		if (!TAILQ_EMPTY(&q->cut))
			send_first(c);
		else if (q->open && claim__now(c) >= q->open->due_ns)
			cut(c);
		else
			(void)fiber_cond_wait(&q->work,
					      q->open ? q->open->due_ns : FIBER_NO_DEADLINE);
	}
	CHECK(q->landed == q->last);
	q->sending = false;
}

int claim__sender_start(struct fs_claims *c)
{
	int err = c->queue.sending ? 0
				   : fiber_group_start(&c->fibers, c->fs->b.fibers, sender_main, c);

	c->queue.sending = err == 0;
	return err;
}

/* ---- waiting ---- */

int claim__wait_for_space(struct fs_claims *c, uint64_t deadline_ns)
{
	struct claim_queue *q = &c->queue;
	uint64_t until_ns = deadline_ns;
	int err;

	if (c->fs->stats.queued_bytes < u64_min(c->limits.memory_bytes, CLAIM_QUEUE_BYTES + q->rate)) {
		if (q->last - q->landed <= 2)
			return 0;
		until_ns = (q->flying ? q->sent_ns : claim__now(c)) + CLAIM_STALL_NS;
		if (claim__now(c) >= until_ns)
			return 0;
	} else if (q->open) {
		q->open->due_ns = 0;
		fiber_cond_broadcast(&q->work);
	}
	err = fs__wait_until(&q->progress, until_ns);
	return !err || (err == ERR_TIMEOUT && until_ns != deadline_ns) ? 1 : err;
}

int claim__await(struct fs_claims *c, uint64_t batch, uint64_t deadline_ns)
{
	struct claim_queue *q = &c->queue;
	int err = 0;

	if (q->open && q->open->number == batch) {
		q->open->due_ns = 0;
		fiber_cond_broadcast(&q->work);
	}
	while (!err && q->landed < batch)
		err = fs__wait_until(&q->progress, deadline_ns);
	return q->landed >= batch ? 0 : err;
}

int claim__await_kept(struct fs *fs, uint64_t batch, uint64_t drops)
{
	struct fs_claims *c = fs->claims;
	int err;

	if (!c || batch == 0)
		return 0;
	err = claim__await(c, batch, claim__deadline(c, fs->o.flush_wait_ns));
	return c->queue.drops != drops ? ERR_OUTCOME : err;
}

bool fs__claims_queued(const struct fs *fs)
{
	return fs->claims && fs->claims->queue.landed < fs->claims->queue.last;
}

int fs_drain(struct fs *fs)
{
	struct fs_claims *c = fs->claims;
	int err = c ? claim__await(c, c->queue.last, claim__deadline(c, fs->o.flush_wait_ns)) : 0;

	if (c)
		c->blind_left = c->limits.sync_patches;
	return c && c->failed ? ERR_IO : err;
}

int fs__claims_sync_write(struct fs *fs)
{
	struct fs_claims *c = fs->claims;
	uint64_t batch = c ? c->queue.last : 0;
	int err = fs_drain(fs);

	if (!c || err != ERR_INTERRUPTED)
		return err;
	fiber_interrupt_clear();
	return claim__await(c, batch, claim__now(c) + CLAIM_SIGNAL_NS) || c->failed ? ERR_IO : 0;
}

/* ---- dropping ---- */

/* Tells of a name, or of a file that has one. */
static bool name_loss(struct fs *fs, int why, const struct txn_mut *u)
{
	uint8_t kind = claim__kind_of(u->key);
	char name[FS_NAME_MAX + 1] = "";
	struct fs_inode rec;

	if (kind == FS_KIND_DENTRY)
		memcpy(name, u->key.p + FS_DENTRY_HEAD, u->key.len - FS_DENTRY_HEAD);
	else if (kind != FS_KIND_INODE || fs__inode_decode(u->value, &rec) != 0 || rec.nlink == 0)
		return false;
	fs->o.dropped(fs->o.session_ctx, why, be64_get(u->key.p + 2), name[0] ? name : NULL);
	return true;
}

static void fail(struct fs_claims *c, int why)
{
	struct fs *fs = c->fs;
	uint32_t named = 0;

	c->failed = c->stopped = fs->o.read_only = true;
	fs__hints_forget(&fs->hints);
	fs__rescued(fs);
	if (!fs->o.dropped)
		return;
	fs->o.dropped(fs->o.session_ctx, why, 0, NULL);
	for (const struct claim_batch *b = TAILQ_FIRST(&c->queue.cut); b; b = TAILQ_NEXT(b, link))
		for (uint32_t i = 0; i < b->m.mut_count && named < LOSSES_NAMED; i++)
			named += name_loss(fs, why, &b->m.muts[i]);
}

void fs__claims_drop(struct fs *fs, int why)
{
	struct fs_claims *c = fs->claims;
	struct claim_batch *b, *next;
	uint64_t changes = 0;

	if (!c)
		return;
	if (c->queue.open)
		cut(c);
	for (struct claim_place *p = LIST_FIRST(&c->all); p; p = LIST_NEXT(p, link))
		claim__forget(p);
	for (b = TAILQ_FIRST(&c->queue.cut); b; b = TAILQ_NEXT(b, link))
		changes += b->changes;
	fs->stats.dropped_changes += changes;
	if (changes > 0)
		fail(c, why);
	for (b = TAILQ_FIRST(&c->queue.cut); b; b = next) {
		next = TAILQ_NEXT(b, link);
		c->queue.drops++;
		leave_queue(c, b);
		if (b != c->queue.flying)
			batch_free(b);
	}
}
