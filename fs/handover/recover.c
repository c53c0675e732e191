/* The trail that a file system leaves for a successor, and the recovery after a crash. */
#include <inttypes.h>

#include "base/u64.h"
#include "fs/handover/handover_internal.h"
#include "fs/lock/lock_internal.h"
#include "fs/pending/pending.h"
#include "kv/succession.h"

#define READERS 64u /* fibers that look at the open inodes */

/* ---- the trail ---- */

/* In a full trail the newest session makes way: it has not recovered, so it has served no call. */
void fs__trail_session(struct fs *fs, uint64_t was)
{
	struct fs_trail *t = fs->o.trail;
	uint64_t id = t ? kv_client_id(fs->b.client) : 0;
	uint32_t at = 0;

	if (!id)
		return;
	for (uint32_t i = 1; i < FS_TRAIL_SESSIONS && t->sessions[at] != was; i++)
		if (t->sessions[i] == was || t->sessions[i] > t->sessions[at])
			at = i;
	t->sessions[at] = id;
}

static bool has_untold_loss(const struct fs *fs)
{
	uint64_t count = u64_min(fs->stats.lost_files, FS_PENDING_FILES_MAX);

	for (uint64_t i = 0; i < count; i++)
		if (fs->pending.losses[i].ino)
			return true;
	return false;
}

void fs__trail_unstored(struct fs *fs)
{
	if (fs->o.trail && fs->b.session)
		fs->o.trail->unstored = fs->handover.queued_changes > 0 ||
					!TAILQ_EMPTY(&fs->pending.batches) ||
					fs->stats.dropped_changes > 0 || fs->pending.failed > 0 ||
					has_untold_loss(fs);
}

/* ---- open files ---- */

/* No inode has these versions, so each call asks the store. */
struct fs_file *fs_file_reopen(struct fs *fs, fs_ino ino, unsigned flags)
{
	struct fs_node *n = fs__node_get(fs, ino);
	struct fs_file *f = fs__file_new(fs, n, flags & ~FS_O_TRUNC);

	if (n->opens++ == 0)
		n->seen = (struct fs_inode){.type = FS_T_FILE,
					    .data_id = ino,
					    .data_version = UINT64_MAX,
					    .cut_version = UINT64_MAX};
	n->writers += (flags & FS_O_WRITE) != 0;
	f->lock_lost = n->fenced;
	return f;
}

void fs__fence(struct fs *fs, struct fs_node *n)
{
	if (n->fenced)
		return;
	for (struct fs_file *f = LIST_FIRST(&fs->files); f; f = LIST_NEXT(f, link))
		if (f->node == n)
			n->fenced = f->lock_lost = true;
}

void fs_file_fence(struct fs_file *f)
{
	fs__fence(f->fs, f->node);
}

bool fs_is_fenced(struct fs *fs, fs_ino ino)
{
	const struct fs_node *n = fs__node_find(fs, ino);

	return n && n->fenced;
}

bool fs_locked_here(struct fs *fs, fs_ino ino)
{
	const struct lock_node *l = fs->locks ? lock__node_find(fs, ino) : NULL;
	const struct fs_node *n = fs__node_find(fs, ino);

	if (l && (l->mine.held.count > 0 || !LIST_EMPTY(&l->queued) || (l->busy && !l->task)))
		return true;
	return n && fs__untold(n, fs);
}

/* ---- recovery ---- */

struct holding {
	struct fs *fs;
	struct hold_list open;
};

/* A damaged inode fails only its own calls. */
static int hold_some(void *ctx, uint32_t index)
{
	struct holding *h = ctx;
	int err = 0;

	for (uint32_t i = index; !err && i < h->open.count; i += READERS) {
		err = hold__renew_one(h->fs, h->open.v[i]);
		if (!err)
			err = hold__inherit_tmpfile(h->fs, h->open.v[i]);
		err = err == ERR_CORRUPT ? 0 : err;
	}
	return err;
}

static int hold_open_orphans(struct fs *fs)
{
	struct holding h = {.fs = fs};
	int err = hold__turn_take(fs);

	if (err)
		return err;
	for (const struct fs_node *n = fs->nodes; n; n = n->hh.next)
		if (n->opens > 0 || n->pinned)
			hold__add(&h.open, n->ino);
	err = kv_fan_out((uint32_t)u64_min(h.open.count, READERS), hold_some, &h);
	hold__turn_give(fs);
	hold__release(&h.open);
	return err;
}

static int end_former(struct fs *fs, bool forget, struct msg *m)
{
	struct kv_client *c = fs->b.client;

	for (uint32_t i = 0; i < FS_TRAIL_SESSIONS; i++) {
		uint64_t id = fs->o.trail->sessions[i];
		int err;

		if (id == 0 || id == kv_client_id(c))
			continue;
		err = forget ? kv_client_forget(c, id) : kv_client_fence(c, id);
		if (err)
			return msg_set(m, err, "cannot close session %" PRIu64 ": %s", id,
				       err_text(err));
		if (forget)
			fs->o.trail->sessions[i] = 0;
	}
	return 0;
}

int fs_recover(struct fs *fs, struct msg *m)
{
	int err;

	if (fs->o.trail->unstored)
		return msg_set(m, ERR_IO, "the previous process had changes that are not stored");
	err = end_former(fs, false, m);
	if (err)
		return err;
	fs__hints_forget(&fs->hints); /* a last unlink may have outdated them */
	err = hold_open_orphans(fs);
	if (err)
		return msg_set(m, err, "cannot reopen the files: %s", err_text(err));
	err = fs__exclusive_check(fs); /* while the former session's record keeps others out */
	if (err && !fs->exclusive.is_lost)
		return msg_set(m, err, "cannot keep the directory's exclusive use: %s", err_text(err));
	err = end_former(fs, true, m);
	if (!err && fs->holds->session)
		hold__look_for_dead(fs);
	return err;
}
