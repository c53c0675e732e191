/* The predecessor's side of an upgrade: it pauses, and saves its state. */
#include "base/codec.h"
#include "base/u64.h"
#include "fs/handover/handover_internal.h"
#include "fs/lock/lock_internal.h"
#include "fs/names/by_number.h"
#include "fs/pending/pending.h"
#include "kv/succession.h"

#define LOOK_NS NS_PER_MS

/* ---- the pause ---- */

void fs__duty_begin(struct fs *fs, struct fs_duty *d, enum saved_kind kind,
		    const struct hold_list *numbers)
{
	*d = (struct fs_duty){.kind = kind, .numbers = numbers};
	LIST_INSERT_HEAD(&fs->handover.duties, d, link);
}

void fs__duty_end(struct fs_duty *d)
{
	LIST_REMOVE(d, link);
}

/* Work that cannot be saved, and must write to end; or NULL. */
static const char *needs_writes(const struct fs *fs)
{
	if (fs->holds->views > 0)
		return "a transaction is open";
	if (fs->holds->lost || fs->handover.renewals > 0)
		return "the mount is opening a new session";
	return fs->stats.pending_files > 0 ? "changes are not stored yet" : NULL;
}

static const char *try_pause(struct fs *fs)
{
	const char *why = needs_writes(fs);

	fs_hurry(fs);
	fs->handover.paused = !why;
	if (why) {
		fiber_cond_broadcast(&fs->handover.resumed);
		return why;
	}
	if (fs->stats.claims > 0)
		return "changes are not stored yet";
	return fs->handover.writes > 0 ? "the store has not answered a write" : NULL;
}

void fs_expect_pause(struct fs *fs, bool expected)
{
	fs->handover.expected = expected;
}

int fs_pause(struct fs *fs, uint64_t wait_ns, struct msg *m)
{
	uint64_t begin_ns = env_mono_ns(fs->b.env);
	const char *why;
	int err = 0;

	kv_client_end_leases(fs->b.client);
	fiber_yield(); /* new background fibers note their duties */
	while (!err && (why = try_pause(fs)) != NULL && !fs->stats.dropped_changes)
		err = env_mono_ns(fs->b.env) - begin_ns < wait_ns ? fiber_sleep(LOOK_NS) : ERR_TIMEOUT;
	if (fs->stats.dropped_changes > 0 || fs->replaced)
		err = msg_set(m, ERR_IO, "the mount has lost changes; unmount it and mount it again");
	else if (err)
		msg_set(m, err, "%s", why);
	if (err)
		fs_resume(fs);
	return err;
}

void fs_resume(struct fs *fs)
{
	fs->handover.paused = false;
	fiber_cond_broadcast(&fs->handover.resumed);
	kv_client_resume_leases(fs->b.client);
}

/* ---- the state ---- */

static void put_item(struct buf *out, struct saved_item it)
{
	enc_u64(out, it.kind);
	enc_u64(out, it.number);
	enc_u64(out, it.a);
	enc_u64(out, it.b);
	enc_bytes(out, it.bytes);
}

static void put(struct buf *out, enum saved_kind kind, uint64_t number, uint64_t a, uint64_t b)
{
	put_item(out, (struct saved_item){.kind = kind, .number = number, .a = a, .b = b});
}

static void put_list(struct buf *out, enum saved_kind kind, const struct hold_list *l)
{
	for (uint32_t i = 0; i < l->count; i++)
		put(out, kind, l->v[i], 0, 0);
}

static void save_session(const struct fs *fs, struct buf *out)
{
	uint64_t clock = half_clock_read(&fs->store_clock, env_mono_ns(fs->b.env));
	struct buf session = BUF_INIT;

	kv_client_save(fs->b.client, &session);
	buf_must(&session);
	put_item(out, (struct saved_item){SAVED_SESSION, fs->b.session, clock,
					  fs->locks ? fs->locks->tickets : 0, buf_slice(&session)});
	buf_release(&session);
}

static void save_holds(const struct fs *fs, struct buf *out)
{
	const struct fs_holds *h = fs->holds;

	if (h->session)
		put(out, SAVED_CURSOR, h->cursor, h->stored, h->unsure);
	for (const struct fs_node *n = TAILQ_FIRST(&h->found); n; n = TAILQ_NEXT(n, found_link))
		put(out, SAVED_FOUND, n->ino, 0, 0);
	for (const struct fs_node *n = fs->nodes; n; n = n->hh.next)
		if (n->held || n->orphan)
			put(out, SAVED_KEPT, n->ino, n->held, n->orphan);
	put_list(out, SAVED_TO_HOLD, &h->pending);
	put_list(out, SAVED_RELEASED, &h->released);
	put_list(out, SAVED_ORPHAN, &h->fresh);
	if (h->unreaped)
		put(out, SAVED_UNREAPED, 0, 0, 0);
	for (uint64_t i = 0; i < VOLUME_IDS; i++)
		if (h->notices[i] >= HOLD_NOTICE_FRESH)
			put(out, SAVED_NOTICE, (VOLUME_FIRST + i) << VOLUME_SHIFT, 0, 0);
}

enum saved_kind fs__saved_kind_of(enum fs_reap_what what)
{
	if (what == FS_REAP_INODE)
		return SAVED_ORPHAN;
	return what == FS_REAP_STAGED ? SAVED_STAGED : SAVED_DATA;
}

static void save_jobs(const struct fs_reap_jobs *jobs, struct buf *out)
{
	for (const struct fs_reap_job *j = TAILQ_FIRST(jobs); j; j = TAILQ_NEXT(j, link))
		put(out, fs__saved_kind_of(j->what), j->object, 0, 0);
}

static void save_locks(const struct lock_node *n, struct buf *out)
{
	struct lock_table t = n->mine;
	struct buf mine = BUF_INIT;

	t.flags = n->memory.stores; /* `mine` has no flags, and older versions ignore them */
	t.waiters.count = 0;	    /* the successor runs their calls again */
	if (!lock_table_empty(&t))
		lock_table_encode(&mine, &t);
	buf_must(&mine);
	put_item(out, (struct saved_item){SAVED_LOCKS, n->ino, n->delegated, n->table.tag,
					  buf_slice(&mine)});
	buf_release(&mine);
}

/* The oldest first. */
static void save_losses(const struct fs *fs, struct buf *out)
{
	uint64_t end = fs->stats.lost_files;

	for (uint64_t i = end - u64_min(end, FS_PENDING_FILES_MAX); i < end; i++) {
		const struct fs_loss *l = &fs->pending.losses[i % FS_PENDING_FILES_MAX];

		if (l->ino)
			put(out, SAVED_LOSS, l->ino, (uint64_t)-l->failure, l->permissions);
	}
}

void fs_save(struct fs *fs, struct buf *out)
{
	CHECK(fs->handover.paused && fs->handover.writes == 0);
	CHECK(fs->stats.pending_files == 0 && fs->stats.claims == 0);
	enc_u64(out, FS_SAVED_VERSION);
	enc_u64(out, fs_fingerprint(fs, FS_ROOT_INO));
	save_session(fs, out);
	put(out, SAVED_NUMBERS, fs->pool.next, fs->pool.end, false);
	put(out, SAVED_NUMBERS, fs->pool.spare_next, fs->pool.spare_end, true);
	save_holds(fs, out);
	save_jobs(&fs->reap.jobs, out);
	save_jobs(&fs->reap.handed, out);
	for (const struct fs_duty *d = LIST_FIRST(&fs->handover.duties); d; d = LIST_NEXT(d, link))
		put_list(out, d->kind, d->numbers);
	for (const struct lock_node *n = fs->locks ? fs->locks->nodes : NULL; n; n = n->hh.next)
		save_locks(n, out);
	save_losses(fs, out);
	for (const struct fs_atime *p = fs->atime.pending; p; p = p->hh.next)
		put(out, SAVED_ATIME, p->ino, p->set, (uint64_t)p->ns);
	enc_u64(out, 0);
}

void fs_file_save(const struct fs_file *f, struct buf *out)
{
	const struct fs_node *n = f->node;
	uint8_t record[FS_INODE_SIZE];

	fs__inode_encode(record, &n->seen);
	enc_u64(out, FS_SAVED_VERSION);
	enc_u64(out, n->ino);
	enc_u64(out, f->flags);
	enc_bytes(out, slice_of(record, sizeof(record)));
	enc_u64(out, n->writes);
	enc_bool(out, n->gathers);
	enc_bool(out, n->fenced);
	enc_u64(out, (uint64_t)-fs__file_failure(f));
	enc_bool(out, f->lock_lost);
	enc_u64(out, f->vain_from);
	enc_u64(out, f->vain_to);
	enc_u64(out, f->locker_count);
	for (uint32_t i = 0; i < f->locker_count; i++) {
		enc_u64(out, f->lockers[i].owner);
		enc_u64(out, f->lockers[i].kind);
	}
}
