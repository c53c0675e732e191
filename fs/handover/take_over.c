/* The successor's side of an upgrade: it checks the saved state, and continues from it. */
#include <inttypes.h>

#include "base/codec.h"
#include "base/u64.h"
#include "fs/claim/claim.h"
#include "fs/handover/handover_internal.h"
#include "fs/lock/lock_internal.h"
#include "fs/names/by_number.h"
#include "fs/pending/pending.h"
#include "kv/succession.h"

int fs_may_take_over(struct fs *fs, struct msg *m)
{
	uint64_t id = 0;
	int err;

	for (uint32_t i = 0; i < FS_TRAIL_SESSIONS; i++)
		id = u64_max(id, fs->o.trail->sessions[i]);
	err = kv_client_may_continue(fs->b.client, id);
	if (err == ERR_ACCESS)
		return msg_set(m, err,
			       "the mount began with another key, or none; a new key needs a remount");
	return err ? msg_set(m, err, "cannot reach the store: %s", err_text(err)) : 0;
}

static int failure_of(uint64_t saved)
{
	return saved == -ERR_NOSPACE || saved == -ERR_QUOTA ? -(int)saved : ERR_IO;
}

/* ---- open files ---- */

/* Fills @f and its node, which belong to no file system. */
static int decode_file(struct dec *d, struct fs_file *f)
{
	struct fs_node *n = f->node;
	uint64_t failure;

	n->ino = dec_u64(d);
	f->flags = dec_u32(d);
	if (fs__inode_decode(dec_bytes(d, FS_INODE_SIZE), &n->seen) != 0)
		dec_fail(d);
	n->writes = dec_u64(d);
	n->gathers = dec_bool(d);
	n->fenced = dec_bool(d);
	failure = dec_u64(d);
	f->failed = failure != 0;
	n->failure = failure_of(failure);
	f->lock_lost = dec_bool(d);
	f->vain_from = dec_u64(d);
	f->vain_to = dec_u64(d);
	f->locker_count = dec_count(d, 2 * FS_LOCKS_MAX);
	f->lockers = mem_must_alloc((f->locker_count + 1) * sizeof(*f->lockers));
	for (uint32_t i = 0; i < f->locker_count; i++) {
		f->lockers[i].owner = dec_u64(d);
		f->lockers[i].kind = dec_u8(d);
	}
	return dec_end(d);
}

static void copy_file(struct fs_file *f, const struct fs_file *from)
{
	struct fs_node *n = f->node;

	n->seen = from->node->seen;
	n->writes = from->node->writes;
	n->gathers = from->node->gathers;
	n->fenced = from->node->fenced;
	f->failed = from->failed;
	if (f->failed) {
		n->failure = from->node->failure;
		n->failed++;
		f->fs->pending.failed++;
	}
	f->lock_lost = from->lock_lost;
	if (f->lock_lost)
		n->lost_epoch = ++f->fs->epoch;
	f->vain_from = from->vain_from;
	f->vain_to = from->vain_to;
	f->lockers = from->lockers;
	f->locker_count = from->locker_count;
}

int fs_file_load(struct fs *fs, struct slice saved, struct fs_file **out)
{
	struct fs_node node = {0};
	struct fs_file file = {.node = &node};
	struct dec d;

	dec_init(&d, saved);
	if (dec_u64(&d) > FS_SAVED_VERSION)
		return ERR_UNSUPPORTED;
	if (decode_file(&d, &file) != 0) {
		mem_free(file.lockers);
		return ERR_CORRUPT;
	}
	*out = fs_file_reopen(fs, node.ino, file.flags);
	copy_file(*out, &file);
	return 0;
}

/* ---- checking ---- */

/* False at the end, and after an error. */
static bool next_item(struct dec *d, struct saved_item *it)
{
	it->kind = (enum saved_kind)dec_u64_max(d, SAVED_KINDS - 1);
	if (!it->kind)
		return false;
	it->number = dec_u64(d);
	it->a = dec_u64(d);
	it->b = dec_u64(d);
	it->bytes = dec_bytes(d, VALUE_SIZE_MAX);
	return !d->err;
}

static int decode_locks(const struct saved_item *it, struct lock_table *mine)
{
	return it->bytes.len > 0 ? lock_table_decode(it->bytes, mine) : 0;
}

static bool is_valid(const struct saved_item *it)
{
	struct lock_table mine = {0};
	int err = it->kind == SAVED_LOCKS ? decode_locks(it, &mine) : 0;

	lock_table_release(&mine);
	return !err && it->kind != SAVED_SESSION && (it->kind != SAVED_NUMBERS || it->number <= it->a);
}

int fs_saved_check(struct fs *fs, struct slice saved, struct msg *m)
{
	struct saved_item session = {0}, it;
	uint64_t version, fingerprint;
	struct dec d;

	dec_init(&d, saved);
	version = dec_u64(&d);
	if (version > FS_SAVED_VERSION)
		return msg_set(m, ERR_UNSUPPORTED,
			       "the saved state has version %" PRIu64 ", and this program knows %u",
			       version, FS_SAVED_VERSION);
	fingerprint = dec_u64(&d);
	if (!next_item(&d, &session) || session.kind != SAVED_SESSION ||
	    kv_client_check_saved(session.bytes) != 0)
		dec_fail(&d);
	while (next_item(&d, &it))
		if (!is_valid(&it))
			dec_fail(&d);
	if (dec_end(&d) != 0)
		return msg_set(m, ERR_CORRUPT, "the saved state is damaged");
	if (fingerprint != fs_fingerprint(fs, FS_ROOT_INO) || fs->o.observer != !session.number)
		return msg_set(m, ERR_STALE, "the saved state is for another file system or key");
	return 0;
}

/* ---- continuing ---- */

/* Without memory the successor crashes, and the next one recovers. */
static void must_start(struct fs *fs, void (*run)(struct fs *fs, struct fs_task *t))
{
	int err = fs__background(fs, run, 0);

	CHECK(err == 0);
}

static void prove_session(struct fs *fs, struct fs_task *t)
{
	while (fs__session_confirm(fs) != 0 && fs__task_sleep(t, HOLD_GATHER_NS))
		;
	fs->handover.unproven = false;
}

static void take_session(struct fs *fs, const struct saved_item *it)
{
	kv_client_continue(fs->b.client, it->bytes);
	fs->b.session = it->number;
	half_clock_raise(&fs->store_clock, it->a, env_mono_ns(fs->b.env));
	lock__session_changed(fs);
	fs->locks->tickets = it->b;
	fs__claims_open(fs);
	fs->handover.unproven = true;
	must_start(fs, prove_session);
}

/* The first reading of the queue finds the session's own batches again. */
static void take_cursor(struct fs *fs, const struct saved_item *it)
{
	struct fs_holds *h = fs->holds;

	h->session = fs->b.session;
	h->cursor = h->queue.head = it->number;
	h->stored = it->a;
	h->unsure = it->b;
	h->version = HOLD_VERSION_ANY;
	h->others = 1;
	must_start(fs, hold__keeper);
}

static void take_numbers(struct fs *fs, const struct saved_item *it)
{
	*(it->b ? &fs->pool.spare_next : &fs->pool.next) = it->number;
	*(it->b ? &fs->pool.spare_end : &fs->pool.end) = it->a;
}

static void take_kept(struct fs *fs, const struct saved_item *it)
{
	struct fs_node *n = fs__node_get(fs, it->number);

	n->held = it->a;
	if (it->b) /* the predecessor may have needed no notice */
		hold__notice(fs, n->ino);
	if (it->b && !fs__orphan_is_open(fs, n->ino))
		hold__add(&fs->holds->fresh, n->ino);
	fs__hold_unused(fs, n);
	fs__node_put(fs, n);
}

/* A delegation must stay: a program that always holds some lock would never get another. Mending
 * removes the predecessor's waiters from the other records. */
static void take_locks(struct fs *fs, const struct saved_item *it)
{
	struct lock_node *n = lock__node_get(fs, it->number);
	int err;

	lock_table_release(&n->mine);
	err = decode_locks(it, &n->mine);
	CHECK(err == 0);
	n->memory.stores = n->mine.flags <= LOCK_STORES_OUTSIDE ? n->mine.flags : LOCK_STORES_NONE;
	n->mine.flags = 0;
	n->table.tag = it->b;
	n->news = true;
	hold__note_locks(fs, true);
	if (it->a)
		lock__keep(fs, n);
	else if (fs->b.session)
		lock__be_unsure(fs, n, ERR_INTERRUPTED);
	lock__node_put(fs, n);
}

static void take_item(struct fs *fs, const struct saved_item *it)
{
	struct fs_holds *h = fs->holds;

	switch (it->kind) {
	case SAVED_SESSION: take_session(fs, it); break;
	case SAVED_CURSOR: take_cursor(fs, it); break;
	case SAVED_NUMBERS: take_numbers(fs, it); break;
	case SAVED_FOUND: (void)fs__hold_lookup(fs, it->number); break;
	case SAVED_KEPT: take_kept(fs, it); break;
	case SAVED_TO_HOLD: hold__add(&h->pending, it->number); break;
	case SAVED_RELEASED: hold__add(&h->released, it->number); break;
	case SAVED_ORPHAN: hold__add(&h->fresh, it->number); break;
	case SAVED_MAYBE_ORPHAN: fs__orphan_unsure(fs, it->number); break;
	case SAVED_DATA: fs__reap_handed(fs, it->number, FS_REAP_DATA); break;
	case SAVED_STAGED: fs__reap_handed(fs, it->number, FS_REAP_STAGED); break;
	case SAVED_UNREAPED: h->unreaped = true; break;
	case SAVED_NOTICE: hold__notice(fs, it->number); break;
	case SAVED_LOCKS: take_locks(fs, it); break;
	case SAVED_LOSS:
		fs__note_loss(fs, (struct fs_loss){it->number, failure_of(it->a), it->b});
		break;
	case SAVED_ATIME: fs__atime_add(fs, it->number, it->a, (int64_t)it->b); break;
	case SAVED_KINDS: break;
	}
}

void fs_take_over(struct fs *fs, struct slice saved)
{
	struct saved_item it;
	struct dec d;

	CHECK(fs->b.session == 0);
	fs__hints_forget(&fs->hints); /* the predecessor may have let those inodes go */
	dec_init(&d, saved);
	(void)dec_u64(&d);
	(void)dec_u64(&d);
	while (next_item(&d, &it))
		take_item(fs, &it);
	hold__kick(fs);
	fs__exclusive_renew(fs);
}
