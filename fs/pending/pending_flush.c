/* Sends batches, one fiber for each inode, and lets calls wait for them. */
#include "base/trace.h"
#include "base/u64.h"
#include "fs/claim/claim.h"
#include "fs/handover/handover_internal.h"
#include "fs/pending/pending.h"
#include "fs/quota.h"
#include "fs/rights/rights.h"
#include "kv/reserve.h"
#include "kv/ahead.h"

#define NO_FIBER_NS (10 * NS_PER_MS) /* without memory for a fiber: the next try */

struct fs_flush_wait {		    /* for all batches up to a number */
	const struct fs_node *node; /* only compared; NULL: of all inodes */
	uint64_t number;
	uint32_t left;
	int failure;
	struct fiber_cond flushed;
	LIST_ENTRY(fs_flush_wait) link;
};

/* ---- one transaction ---- */

struct flush {
	struct fs_op op;
	struct fs_batch *batch;
	struct fs_change change;
	bool gap, kills;
	uint16_t perm; /* if it kills set-id bits */
};

static bool in_group(void *ctx, uint32_t gid)
{
	return ((const struct fs_batch *)ctx)->writer_gid == gid;
}

/* The first mutation's group coordinates, so the blocks come first. */
static void add_blocks(struct flush *x)
{
	const struct fs_batch *b = x->batch;
	const struct fs_node *n = b->node;
	const struct fs_inode *rec = &x->change.known;
	uint64_t size = rec->size;

	fs__if_inode_u64(&x->op, n->ino, FS_F_DATA_ID, rec->data_id);
	fs__if_inode_u64(&x->op, n->ino, FS_F_CUT_VERSION, rec->cut_version);
	for (const struct fs_batch_extent *e = b->extents; e < b->extents + b->extent_count; e++) {
		fs__add_blocks(&x->op, rec->data_id, e->offset,
			       slice_of(b->data.data + e->at, e->len));
		x->gap |= fs__leaves_gap(size, e->offset);
		size = u64_max(size, e->offset + e->len);
	}
	for (uint32_t i = 0; i < b->stripe_count; i++)
		if (n->marked_id != rec->data_id || n->marked_stripe != b->stripes[i])
			fs__add_stripes(&x->op, rec->data_id, b->stripes[i] * STRIPE_SIZE, 1);
}

/* What else a write does to the record. It comes after the attributes: its mode has fewer bits. */
static void add_written(struct flush *x, struct slice inode)
{
	struct fs_batch *b = x->batch;
	const struct fs_writer w = {.in_group = in_group, .ctx = b};
	const struct fs_inode *rec = &x->change.known;
	fs_ino ino = b->node->ino;

	if (!(b->set & FS_SET_OWNERS)) /* else that change does it */
		fs__add_capability_kill(&x->op, ino, rec);
	if (b->unprivileged && !(b->set & FS_SET_MODE))
		x->kills = fs__add_setid_kill(&x->op, ino, rec, &w, &x->perm);
	if (x->gap)
		fs__add_holes(&x->op, ino);
	txn_max(&x->op.m, inode, FS_F_SIZE, b->end);
	txn_add(&x->op.m, inode, FS_F_DATA_VERSION, 1, false);
}

/* The record came with the transaction, as it was before. */
static void note_result(struct flush *x)
{
	const struct fs_batch *b = x->batch;
	struct fs_node *n = b->node;
	struct fs_inode rec;

	if (fs__inode_changed(x->op.fs, n->ino, fs__op_value(&x->op, 0), &rec) != 0)
		return;
	fs__change_apply(&rec, &x->change, x->op.r.stamp);
	if (x->kills) {
		rec.perm = x->perm;
		rec.perm_version = x->op.r.stamp;
	}
	if (b->extent_count > 0) {
		rec.size = u64_max(rec.size, b->end);
		rec.holes = rec.holes || x->gap;
		rec.data_version++;
		n->marked_id = rec.data_id;
		n->marked_stripe = b->stripes[b->stripe_count - 1];
	}
	if (b->extent_count > 0 || b->set & FS_SET_OWNERS)
		rec.xattrs &= (uint8_t)~FS_HAS_CAPABILITY;
	if (rec.ctime_ns < b->attr.ctime_ns)
		rec.ctime_ns = b->attr.ctime_ns;
	fs__hint_inode_set(x->op.fs, n->ino, &rec);
}

static int build(struct flush *x)
{
	const struct fs_batch *b = x->batch;
	struct fs_change *c = &x->change;
	struct fs_key k;
	int err;

	fs__op_reset(&x->op);
	x->op.m.no_deadline = true;
	x->gap = x->kills = false;
	c->known = b->node->seen;
	c->set = b->set | (b->set & FS_SET_OWNERS ? FS_KILL_SUID : 0);
	if (b->set & FS_SET_PERMISSIONS)
		fs__if_permissions(&x->op, c->ino, &c->known);
	if (b->needs_owner && c->known.uid != b->owner)
		return ERR_PERM;
	if (b->extent_count > 0)
		add_blocks(x);
	err = fs__change_add(&x->op, c);
	fs__key_inode(&k, c->ino);
	if (b->extent_count > 0)
		add_written(x, fs__key_slice(&k));
	txn_max(&x->op.m, fs__key_slice(&k), FS_F_CTIME, (uint64_t)b->attr.ctime_ns);
	txn_get(&x->op.m, fs__key_slice(&k));
	return err;
}

/* Before a flush marks a gap or gives up, it looks whether node->seen is only old. */
static int try_flush(struct flush *x)
{
	const struct fs_node *n = x->batch->node;
	struct fs_inode rec;
	int err = build(x);

	if (err == ERR_PERM || (!err && x->gap && !n->seen.holes)) {
		err = fs__inode_get(x->op.fs, n->ino, &rec); /* into n->seen, too */
		if (!err)
			err = build(x);
	}
	if (err == ERR_TIMEOUT) /* of a read: nothing was sent */
		return ERR_ABORTED;
	if (!err)
		err = fs__op_exec(&x->op);
	if (err == ERR_NOSPACE)
		err = fs__exec_overwrite(&x->op);
	if (!err)
		note_result(x);
	if (err != ERR_CONDITION)
		return err;
	err = fs__op_current_inode(&x->op, n->ino, &rec);
	return err ? err : ERR_ABORTED;
}

static int send_batch(struct fs *fs, struct fs_batch *b)
{
	struct flush x = {.batch = b, .change = {.ino = b->node->ino, .in = &b->attr}};
	int err;

	fs__op_begin(&x.op, fs);
	x.op.epoch = b->epoch;
	x.op.guard = b->node->ino;
	x.op.author = &b->author;
	do {
		/* The calls have returned, so no number of conflicts may drop their changes. */
		x.op.conflicts -= x.op.conflicts == FS_CONFLICTS_MAX;
		err = fs->pending.given_up ? ERR_CANCELED : try_flush(&x);
	} while (fs__op_again(&x.op, &err));
	fs__op_end(&x.op);
	buf_release(&x.change.acl);
	return err;
}

/* ---- the life of a batch ---- */

static void tell(struct fs *fs, fs_ino ino, enum fs_flush_event event, int err)
{
	if (fs->o.flushing)
		fs->o.flushing(fs->o.session_ctx, ino, event, err);
}

static bool awaits(const struct fs_flush_wait *w, const struct fs_batch *b)
{
	return b->number <= w->number && (!w->node || w->node == b->node);
}

static void end_first(struct fs_pending *p, int failure)
{
	struct fs_batch *b = p->first;
	struct fs *fs = p->fs;
	struct fs_flush_wait *w;

	LIST_FOREACH(w, &fs->pending.waits, link)
	{
		if (!awaits(w, b))
			continue;
		w->failure = failure ? failure : w->failure;
		if (--w->left == 0)
			fiber_cond_broadcast(&w->flushed);
	}
	p->first = p->second;
	p->second = NULL;
	TAILQ_REMOVE(&fs->pending.batches, b, link);
	env_timer_cancel(fs->b.env, &b->timer);
	fs->stats.pending_bytes -= b->data.len;
	kv_ahead_free(b->ahead);
	buf_release(&b->data);
	mem_free(b);
}

static struct fs_loss *find_loss(struct fs *fs, fs_ino ino)
{
	uint64_t count = u64_min(fs->stats.lost_files, FS_PENDING_FILES_MAX);

	for (uint64_t i = 0; i < count; i++)
		if (fs->pending.losses[i].ino == ino)
			return &fs->pending.losses[i];
	return NULL;
}

/* Returns its failure, and forgets it. NULL gives 0. */
static int take_loss(struct fs *fs, struct fs_loss *l)
{
	if (!l)
		return 0;
	l->ino = 0;
	fs__trail_unstored(fs);
	return l->failure;
}

void fs__note_loss(struct fs *fs, struct fs_loss loss)
{
	struct fs_loss *before = find_loss(fs, loss.ino);

	if (!fs->pending.losses)
		fs->pending.losses = mem_must_alloc(FS_PENDING_FILES_MAX * sizeof(struct fs_loss));
	loss.permissions |= before && before->permissions;
	if (before)
		before->ino = 0;
	fs->pending.losses[fs->stats.lost_files++ % FS_PENDING_FILES_MAX] = loss;
}

void fs__pending_emptied(struct fs *fs, fs_ino ino)
{
	struct fs_loss *l = find_loss(fs, ino);

	if (l && !l->permissions)
		(void)take_loss(fs, l);
}

/* Calls repeat or reinterpret most other errors, so only these two are passed on. */
static void fail(struct fs *fs, struct fs_node *n, int err)
{
	struct fs_file *f;
	unsigned set = 0;

	n->failure = err == ERR_NOSPACE || err == ERR_QUOTA ? err : ERR_IO;
	fs->pending.failed += n->writers - n->failed;
	n->failed = n->writers;
	LIST_FOREACH(f, &fs->files, link)
	f->failed |= f->node == n && f->flags & FS_O_WRITE;
	while (n->pending->first) {
		set |= n->pending->first->set;
		end_first(n->pending, n->failure);
	}
	fs__note_loss(fs, (struct fs_loss){n->ino, n->failure, (set & FS_SET_PERMISSIONS) != 0});
}

static void flush_first(struct fs *fs, struct fs_node *n)
{
	struct fs_batch *b = n->pending->first;
	enum fs_flush_event done = b->extent_count > 0 ? FS_FLUSH_WROTE : FS_FLUSH_SET;
	int err;

	b->flying = true;
	tell(fs, n->ino, FS_FLUSH_BEGUN, 0);
	err = send_batch(fs, b);
	if (err) {
		fail(fs, n, err);
	} else {
		fs->pending.landed[fs__landing_of(n->ino)] = ++fs->stats.flushes;
		end_first(n->pending, 0);
	}
	fs__trail_unstored(fs);
	tell(fs, n->ino, err ? FS_FLUSH_FAILED : done, err);
}

static void flusher_main(struct fs *fs, struct fs_task *t)
{
	struct fs_node *n = fs__node_find(fs, t->arg);
	struct fs_pending *p = n->pending;

	p->flusher = fiber_self();
	while (p->first && p->first->due)
		flush_first(fs, n);
	p->flusher = NULL;
	p->flushing = false;
	if (p->first)
		return;
	mem_free(p);
	n->pending = NULL;
	fs->stats.pending_files--;
	n->opens--;
	fs__hold_unused(fs, n);
	fs__node_put(fs, n);
}

static void announce(struct fs *fs, struct fs_batch *b)
{
	struct flush x = {.batch = b, .change.known = b->node->seen};

	fs__op_begin(&x.op, fs);
	add_blocks(&x);
	b->ahead = kv_ahead_new(fs->b.client, &x.op.m);
	fs__op_end(&x.op);
}

void fs__batch_due(struct fs_batch *b)
{
	struct fs_pending *p = b->node->pending;

	if (b == p->second && !b->due && b->data.len >= BLOCK_SIZE)
		announce(p->fs, b);
	b->due = p->first->due = true;
	p->flushing = p->flushing || fs__background(p->fs, flusher_main, b->node->ino) == 0;
	if (!p->flushing)
		env_timer_set(p->fs->b.env, &b->timer, env_mono_ns(p->fs->b.env) + NO_FIBER_NS);
}

static void batch_is_old(struct env_timer *t)
{
	fs__batch_due(container_of(t, struct fs_batch, timer));
}

struct fs_batch *fs__batch_new(struct fs *fs, struct fs_node *n, uint64_t epoch)
{
	struct fs_batch *b = mem_must_alloc(sizeof(*b));

	b->node = n;
	b->number = ++fs->pending.last;
	b->epoch = epoch;
	b->timer.fire = batch_is_old;
	env_timer_set(fs->b.env, &b->timer, env_mono_ns(fs->b.env) + FS_PENDING_NS);
	TAILQ_INSERT_TAIL(&fs->pending.batches, b, link);
	fs__trail_unstored(fs);
	if (n->pending) {
		CHECK(!n->pending->second);
		n->pending->second = b;
		return b;
	}
	n->pending = mem_must_alloc(sizeof(*n->pending));
	*n->pending = (struct fs_pending){.fs = fs, .first = b};
	n->refs++;
	n->opens++;
	fs->stats.pending_files++;
	return b;
}

void fs__pending_hurry(struct fs *fs)
{
	struct fs_batch *b;

	TAILQ_FOREACH(b, &fs->pending.batches, link)
	fs__batch_due(b);
}

/* fs__op_exec fails them, unless it finds that their author has lost no lock. */
void fs__pending_doom(struct fs *fs)
{
	struct fs_batch *b;

	TAILQ_FOREACH(b, &fs->pending.batches, link)
		if (!fs__author_suspect(fs, &b->author))
			b->node->lost_epoch = fs->epoch;
	fs__pending_hurry(fs);
}

static struct fs_batch *newest(const struct fs_node *n)
{
	return n->pending->second ? n->pending->second : n->pending->first;
}

void fs__pending_close(struct fs_file *f)
{
	f->node->failed -= f->failed;
	f->fs->pending.failed -= f->failed;
	if (f->failed)
		fs__trail_unstored(f->fs);
	if (f->node->pending && f->flags & FS_O_WRITE)
		fs__batch_due(newest(f->node));
}

/* ---- waiting ---- */

constexpr uint64_t USUAL_NS = UINT64_MAX; /* as a limit: the mount's timeout */

/* For @last and the earlier batches of its inode; NULL: for all. *@failure: of one that was
 * dropped. */
static int await(struct fs *fs, struct fs_batch *last, uint64_t limit_ns, int *failure)
{
	uint64_t wait_ns = limit_ns == USUAL_NS ? fs->o.flush_wait_ns : limit_ns;
	struct fs_flush_wait w = {.number = fs->pending.last};
	struct trace_span span;
	struct fs_batch *b;
	uint64_t waits;
	int err;

	if (last) {
		w.node = last->node;
		w.number = last->number;
		w.left = last == last->node->pending->first ? 1 : 2;
		fs__batch_due(last);
	} else {
		TAILQ_FOREACH(b, &fs->pending.batches, link)
		w.left++;
		fs__pending_hurry(fs);
	}
	if (w.left == 0)
		return 0;
	LIST_INSERT_HEAD(&fs->pending.waits, &w, link);
	trace_enter(&span, (struct trace_place){.where = TRACE_QUEUE});
	do { /* the mount's timeout is for a store that does not answer */
		uint64_t deadline_ns = wait_ns ? env_mono_ns(fs->b.env) + wait_ns : FIBER_NO_DEADLINE;

		waits = kv_client_reservation_waits(fs->b.client);
		for (err = 0; w.left > 0 && !err;)
			err = fiber_cond_wait(&w.flushed, deadline_ns);
	} while (err == ERR_TIMEOUT && limit_ns == USUAL_NS &&
		 waits != kv_client_reservation_waits(fs->b.client));
	trace_leave(&span);
	LIST_REMOVE(&w, link);
	if (failure)
		*failure = w.failure;
	return w.left == 0 ? 0 : err;
}

int fs__settle_first(struct fs *fs, struct fs_node *n)
{
	return await(fs, n->pending->first, USUAL_NS, NULL);
}

int fs__settle_within(struct fs *fs, fs_ino ino, uint64_t ns)
{
	const struct fs_node *n = fs->stats.pending_files > 0 ? fs__node_find(fs, ino) : NULL;

	return n && n->pending ? await(fs, newest(n), ns, NULL) : 0;
}

int fs__settle(struct fs *fs, fs_ino ino)
{
	return fs__settle_within(fs, ino, USUAL_NS);
}

int fs_flush_all(struct fs *fs)
{
	int err = fs->claims ? fs_drain(fs) : await(fs, NULL, USUAL_NS, NULL);

	return err == ERR_IO ? 0 : err;
}

int fs__settle_to_empty(struct fs *fs, fs_ino ino)
{
	int err = fs__settle(fs, ino);
	struct fs_loss *l = find_loss(fs, ino);

	return !err && l && l->permissions ? take_loss(fs, l) : err;
}

int fs__settle_writer(struct fs_file *f)
{
	int err = fs__settle(f->fs, f->node->ino);

	return err ? err : fs__file_failure(f);
}

int fs__sync(struct fs *fs, fs_ino ino)
{
	const struct fs_node *n = fs->o.cache_close ? fs__node_find(fs, ino) : NULL;
	int err = 0, failure = 0;

	if (n && n->failed > 0)
		failure = n->failure;
	else if (n && n->pending)
		err = await(fs, newest(n), USUAL_NS, &failure);
	if (!err)
		err = take_loss(fs, find_loss(fs, ino));
	return err ? err : failure;
}

int fs__sync_all(struct fs *fs)
{
	int failure = 0, err = await(fs, NULL, USUAL_NS, &failure);

	return err ? err : failure;
}

int fs_fsync(struct fs_file *f)
{
	return f->fs->claims ? fs_drain(f->fs) : fs__sync(f->fs, f->node->ino);
}

int fs_flush(struct fs_file *f)
{
	if (f->flags & FS_O_WRITE)
		f->node->gathers = false;
	return fs__settle_writer(f);
}

void fs_hurry(struct fs *fs)
{
	fs__pending_hurry(fs);
	if (fs->claims)
		claim__end_all(fs->claims);
}

static void give_up(struct fs *fs)
{
	bool interrupted = fiber_interrupted();
	const struct fs_batch *b;

	fs->pending.given_up = true;
	TAILQ_FOREACH(b, &fs->pending.batches, link)
	if (b->node->pending->flusher)
		fiber_interrupt(b->node->pending->flusher);
	do
		fiber_interrupt_clear();
	while (await(fs, NULL, 0, NULL) != 0);
	if (interrupted)
		fiber_interrupt(fiber_self());
}

uint32_t fs_flush_last(struct fs *fs, uint64_t wait_ns)
{
	uint64_t before = fs->stats.lost_files;
	uint32_t failed = 0;

	for (const struct fs_node *n = fs->nodes; n; n = n->hh.next)
		failed += n->failed > 0;
	if (await(fs, NULL, wait_ns, NULL) != 0)
		give_up(fs);
	fs__claims_stop(fs, wait_ns);
	return failed + (uint32_t)(fs->stats.lost_files - before + fs->stats.dropped_changes);
}
