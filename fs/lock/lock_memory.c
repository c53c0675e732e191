/* Finds the files that serve as shared memory, and marks them (README.md, "Shared memory"). */
#include "base/u64.h"
#include "fs/lock/fs_memory.h"
#include "fs/lock/lock_internal.h"

uint64_t lock__exemption(const struct fs *fs)
{
	return (fs->o.reader ? LOCK_TICKET_READER : 0) |
	       (fs->o.shared_maps ? LOCK_TICKET_OPTION : 0);
}

/* A view has its own locks and its own pages. */
static bool obeys_rule(const struct fs *fs)
{
	return lock__exemption(fs) == 0 && !fs->view;
}

/* ---- the evidence ---- */

static bool is_exclusive_range(const struct fs_lock *l)
{
	return l->kind == FS_LOCK_POSIX && l->mode == FS_LOCK_EXCLUSIVE;
}

static bool has_exclusive_range(const struct lock_list *held)
{
	for (uint32_t i = 0; i < held->count; i++)
		if (is_exclusive_range(&held->v[i]))
			return true;
	return false;
}

/* Do exclusive locks cover all these bytes? Neighbouring ranges may have different owners. */
static bool is_guarded(const struct lock_list *held, uint64_t first, uint64_t last)
{
	for (uint32_t i = 0; i < held->count;) {
		const struct fs_lock *l = &held->v[i++];

		if (l->mode != FS_LOCK_EXCLUSIVE || l->start > first || l->end < first)
			continue;
		if (l->end >= last)
			return true;
		first = l->end + 1;
		i = 0;
	}
	return false;
}

static struct lock_node *watcher_of(struct fs *fs, fs_ino ino, uint64_t first, uint64_t last)
{
	struct lock_node *n = fs->locks && obeys_rule(fs) ? lock__node_find(fs, ino) : NULL;

	if (!n || n->memory.inode_byte & FS_SHARED_MEMORY ||
	    n->memory.stores == LOCK_STORES_OUTSIDE)
		return NULL;
	return has_exclusive_range(&n->mine.held) && !is_guarded(&n->mine.held, first, last) ? n
											     : NULL;
}

bool fs_lock_watches_stores(struct fs *fs, fs_ino ino, uint64_t first, uint64_t last)
{
	return watcher_of(fs, ino, first, last) != NULL;
}

void fs_lock_note_stores(struct fs *fs, fs_ino ino, uint64_t first, uint64_t last)
{
	struct lock_node *n = watcher_of(fs, ino, first, last);

	if (n)
		n->memory.stores = LOCK_STORES_OUTSIDE;
}

void fs_lock_note_silent_store(struct fs *fs, fs_ino ino, uint64_t first, uint64_t last)
{
	struct lock_node *n = watcher_of(fs, ino, first, last);
	uint64_t guarded = 0;

	for (uint32_t i = 0; n && i < n->mine.held.count; i++) {
		const struct fs_lock *l = &n->mine.held.v[i];

		if (l->mode == FS_LOCK_EXCLUSIVE && l->start <= last && first <= l->end)
			guarded += u64_min(l->end, last) - u64_max(l->start, first) + 1;
	}
	if (first == 0 && guarded == 1 && is_guarded(&n->mine.held, 0, 0))
		n->memory.stores = LOCK_STORES_SILENT;
}

void lock__forget_old_stores(struct lock_node *n)
{
	if (n->memory.stores != LOCK_STORES_NONE && !has_exclusive_range(&n->mine.held))
		n->memory.stores = LOCK_STORES_NONE;
}

/* The exclusive range that @want releases or downgrades; or NULL. */
static const struct fs_lock *weakened_by(const struct lock_list *held, const struct fs_lock *want)
{
	for (uint32_t i = 0; want->mode != FS_LOCK_EXCLUSIVE && i < held->count; i++) {
		const struct fs_lock *l = &held->v[i];

		if (is_exclusive_range(l) && want->kind == l->kind && want->owner == l->owner &&
		    l->start <= want->end && want->start <= l->end)
			return l;
	}
	return NULL;
}

/* Does the process of @range still have a shared lock after the unlock @want? */
static bool stays_attached(const struct lock_list *held, const struct fs_lock *range,
			   const struct fs_lock *want)
{
	for (uint32_t i = 0; i < held->count; i++) {
		const struct fs_lock *l = &held->v[i];

		if (l->mode == FS_LOCK_SHARED &&
		    (fs__lock_same_owner(l, range) ? l->start < want->start || l->end > want->end
						   : l->pid != 0 && l->pid == range->pid))
			return true;
	}
	return false;
}

static bool proves_shared_memory(const struct lock_node *n, const struct fs_lock *want)
{
	const struct fs_lock *range = weakened_by(&n->mine.held, want);

	if (!range)
		return false;
	if (n->memory.stores == LOCK_STORES_SILENT)
		return want->mode == FS_LOCK_SHARED && range->end == 0;
	return want->mode == FS_LOCK_SHARED || stays_attached(&n->mine.held, range, want);
}

/* ---- the mark ---- */

static void learn_mark(struct lock_node *n)
{
	n->memory.is_marked = true;
	n->table.flags |= LOCK_ONE_MOUNT;
}

/* It leaves the record alone, because a change there would end a delegation. */
static int store_mark(struct fs *fs, fs_ino ino)
{
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	do {
		fs__op_reset(&op);
		fs__if_inode_u64(&op, ino, FS_F_TYPE, FS_T_FILE);
		fs__set_inode(&op, ino, FS_F_SHARED_MEMORY, FS_SHARED_MEMORY);
		err = fs__op_exec_for(&op, TXN_FOR_RECORDS);
	} while (fs__op_again(&op, &err));
	fs__op_end(&op);
	return err;
}

void lock__judge_stores(struct fs *fs, fs_ino ino, const struct fs_lock *want)
{
	struct lock_node *n = fs->locks ? lock__node_find(fs, ino) : NULL;
	int err;

	if (!n || n->memory.stores == LOCK_STORES_NONE || !proves_shared_memory(n, want))
		return;
	n->users++;
	learn_mark(n);
	err = store_mark(fs, ino);
	if (!err) {
		n->memory.inode_byte = FS_SHARED_MEMORY;
		n->memory.stores = LOCK_STORES_NONE;
	} else if (err == ERR_INTERRUPTED) {
		fiber_interrupt(fiber_self()); /* the unlock must hurry, too */
	}
	lock__node_put(fs, n);
}

void lock__if_unmarked(struct fs_op *op, const struct lock_node *n)
{
	if (obeys_rule(op->fs) && !(n->table.flags & LOCK_ONE_MOUNT))
		fs__if_inode_u64(op, n->ino, FS_F_SHARED_MEMORY, n->memory.inode_byte);
}

/* A directory has a part of its name hash in that byte. */
bool lock__take_mark(struct lock_node *n, const struct txn_value *inode)
{
	if (inode->status != 0 || inode->value.len < FS_INODE_SIZE)
		return false;
	n->memory.inode_byte = inode->value.p[FS_F_SHARED_MEMORY.offset];
	if (n->memory.inode_byte & FS_SHARED_MEMORY)
		learn_mark(n);
	return true;
}

void lock__note_death(const struct fs *fs, struct lock_table *t, uint64_t session)
{
	if ((obeys_rule(fs) || fs->o.reader) && t->home == session)
		t->flags |= LOCK_HOME_DIED;
}

/* ---- telling the user ---- */

void lock__tell_shut_out(struct lock_call *c)
{
	struct fs *fs = c->fs;
	const struct lock_node *n = c->n;
	struct lock_recent *told = &fs->locks->told[n->ino % FS_LOCK_TOLD];
	uint64_t now = env_mono_ns(fs->b.env);

	if (!lock_table_shuts_out(&n->table, &c->want))
		return;
	c->was_shut_out = true;
	if (!fs->o.shut_out || lock__session_dead(fs, volume_of(n->ino), n->table.home) ||
	    (told->ino == n->ino && now < told->until_ns))
		return;
	*told = (struct lock_recent){n->ino, now + FS_LOCK_TOLD_NS};
	fs->o.shut_out(fs->o.session_ctx, n->ino, n->table.home);
}

bool lock__misses_memory(const struct lock_call *c, const struct lock_table *t)
{
	constexpr uint8_t both = LOCK_ONE_MOUNT | LOCK_HOME_DIED;

	return (t->flags & both) == both && t->home == 0 && c->queued && !c->recalls &&
	       c->want.mode == FS_LOCK_SHARED && obeys_rule(c->fs);
}

bool lock__lost_sight(const struct lock_call *c, int err)
{
	if (!c->wait || c->recalls || c->want.mode != FS_LOCK_SHARED || err == ERR_INTERRUPTED)
		return false;
	return (c->was_shut_out || lock_table_shuts_out(&c->n->table, &c->want)) &&
	       (err == ERR_SESSION || c->want.session != c->fs->locks->session);
}

int lock__refuse_waiter(const struct lock_call *c)
{
	if (c->fs->o.shut_out)
		c->fs->o.shut_out(c->fs->o.session_ctx, c->n->ino, 0);
	return ERR_IO;
}
