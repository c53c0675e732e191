/* Gathers changes in batches, and shows them in attributes. */
#include "fs/pending/pending.h"

#include "base/u64.h"
#include "fs/rights/rights.h"
#include "kv/ahead.h"

#define SET_IDS (S_ISUID | S_ISGID)

/* Each extent may begin and end within a block. */
static_assert(2 * FS_BATCH_EXTENTS + WRITE_SIZE_MAX / BLOCK_SIZE + FS_BATCH_STRIPES + 32u <=
		      TXN_MUTS_MAX,
	      "a batch fits a transaction");
static_assert(FS_BATCH_STRIPES < TXN_GROUPS_MAX, "and so do its groups");

/* ---- showing ---- */

static struct fs_pending *pending_of(const struct fs *fs, fs_ino ino)
{
	struct fs_node *n;

	HASH_FIND(hh, fs->nodes, &ino, sizeof(ino), n);
	return n ? n->pending : NULL;
}

static void copy_fields(struct fs_attr *to, unsigned set, const struct fs_attr *from)
{
	if (set & FS_SET_MODE)
		to->mode = (to->mode & S_IFMT) | (from->mode & 07777);
	if (set & FS_SET_UID)
		to->uid = from->uid;
	if (set & FS_SET_GID)
		to->gid = from->gid;
	if (set & FS_SET_ATIME)
		to->atime_ns = from->atime_ns;
	if (set & FS_SET_MTIME)
		to->mtime_ns = from->mtime_ns;
}

static void show_batch(const struct fs_batch *b, struct fs_attr *a)
{
	copy_fields(a, b->set, &b->attr);
	if (a->ctime_ns < b->attr.ctime_ns)
		a->ctime_ns = b->attr.ctime_ns;
	a->size = u64_max(a->size, b->end);
	a->blocks = (a->size + 511) / 512;
}

void fs__pending_show(const struct fs *fs, struct fs_attr *a)
{
	const struct fs_pending *p = pending_of(fs, a->ino);

	if (p)
		show_batch(p->first, a);
	if (p && p->second)
		show_batch(p->second, a);
}

uint64_t fs__pending_blocks(struct fs *fs, fs_ino ino)
{
	const struct fs_pending *p = pending_of(fs, ino);

	return p ? (p->first->data.len + (p->second ? p->second->data.len : 0) + 511) / 512 : 0;
}

int fs__pending_recheck(struct fs *fs, uint64_t flushes, struct fs_attr *a)
{
	struct fs_inode rec;
	int err;

	if (fs->stats.flushes == flushes || fs->pending.landed[fs__landing_of(a->ino)] <= flushes ||
	    !S_ISREG(a->mode))
		return 0;
	err = fs__settle(fs, a->ino); /* else the next landing could cross this read */
	if (!err)
		err = fs__inode_get(fs, a->ino, &rec);
	if (!err)
		fs__attr(fs, a->ino, &rec, a);
	return err == ERR_STALE ? 0 : err; /* it was there during the call */
}

/* ---- what may wait ---- */

static bool may_wait(struct fs *fs, const struct fs_node *n, size_t bytes)
{
	if (n->seen.perm & SET_IDS || n->seen.xattrs & FS_HAS_CAPABILITY || fs->pending.given_up ||
	    fs__view_reserves(fs, n->ino))
		return false;
	/* Times chosen here would stand still. The store's reply tells its clock. */
	if (n->seen.ctime_ns > (int64_t)(fs__clock(fs) + NS_PER_S))
		return false;
	if (fs->stats.pending_bytes + bytes > FS_PENDING_BYTES_MAX ||
	    (!n->pending && fs->stats.pending_files == FS_PENDING_FILES_MAX)) {
		fs__pending_hurry(fs);
		return false;
	}
	return !fs__space_is_short(fs, FS_PENDING_BYTES_MAX) &&
	       !fs__volume_is_short(fs, volume_of(n->seen.data_id));
}

/* The batch that takes changes now, or NULL. */
static struct fs_batch *filling(const struct fs_node *n)
{
	const struct fs_pending *p = n->pending;

	if (!p)
		return NULL;
	return p->second ? p->second : p->first->flying ? NULL : p->first;
}

/* Chooses the time of a change, which is the batch's ctime from now on. */
static int64_t stamp(struct fs *fs, struct fs_batch *b)
{
	const struct fs_batch *before = b->node->pending->first;
	int64_t now = (int64_t)fs__clock(fs), known = b->node->seen.ctime_ns;

	known = before->attr.ctime_ns > known ? before->attr.ctime_ns : known;
	known = b->attr.ctime_ns > known ? b->attr.ctime_ns : known;
	b->attr.ctime_ns = now > known || known == INT64_MAX ? now : known + 1;
	return b->attr.ctime_ns;
}

/* ---- data ---- */

static bool has_stripe(const struct fs_batch *b, uint64_t stripe)
{
	for (uint32_t i = 0; i < b->stripe_count; i++)
		if (b->stripes[i] == stripe)
			return true;
	return false;
}

static void note_stripe(struct fs_batch *b, uint64_t stripe)
{
	if (!has_stripe(b, stripe))
		b->stripes[b->stripe_count++] = stripe;
}

static bool same_writer(const struct fs_batch *b, const struct fs_writer *w)
{
	return w ? b->unprivileged && b->writer_uid == w->uid && b->writer_gid == w->gid
		 : !b->unprivileged;
}

static bool is_full(const struct fs_batch *b)
{
	return b->data.len == WRITE_SIZE_MAX || b->extent_count == FS_BATCH_EXTENTS;
}

static bool fits(const struct fs_batch *b, uint64_t offset, size_t len, const struct fs_writer *w)
{
	uint64_t first = offset / STRIPE_SIZE, last = (offset + len - 1) / STRIPE_SIZE;
	uint32_t stripes = b->stripe_count + !has_stripe(b, first);

	stripes += last != first && !has_stripe(b, last);
	return !is_full(b) && b->data.len + len <= WRITE_SIZE_MAX && stripes <= FS_BATCH_STRIPES &&
	       (b->extent_count == 0 || same_writer(b, w));
}

/* Replaces bytes of the batch, if the last extent that the range touches has all of it. */
static bool overwrite(struct fs_batch *b, uint64_t offset, struct slice data)
{
	for (uint32_t i = b->extent_count; i > 0; i--) {
		const struct fs_batch_extent *x = &b->extents[i - 1];

		if (offset >= x->offset + x->len || x->offset >= offset + data.len)
			continue;
		if (offset < x->offset || offset + data.len > x->offset + x->len)
			return false;
		memcpy(b->data.data + x->at + (offset - x->offset), data.p, data.len);
		return true;
	}
	return false;
}

static void add_extent(struct fs *fs, struct fs_batch *b, uint64_t offset, struct slice data)
{
	struct fs_batch_extent *x = &b->extents[b->extent_count ? b->extent_count - 1 : 0];

	if (b->extent_count == 0 || x->offset + x->len != offset) {
		x = &b->extents[b->extent_count++];
		*x = (struct fs_batch_extent){.offset = offset, .at = (uint32_t)b->data.len};
	}
	x->len += (uint32_t)data.len;
	buf_add_slice(&b->data, data);
	buf_must(&b->data);
	fs->stats.pending_bytes += data.len;
	note_stripe(b, offset / STRIPE_SIZE);
	note_stripe(b, (offset + data.len - 1) / STRIPE_SIZE);
	b->end = u64_max(b->end, offset + data.len);
}

static void add_write(struct fs *fs, struct fs_batch *b, uint64_t offset, struct slice data,
		      const struct fs_writer *w)
{
	kv_ahead_free(b->ahead); /* the node may have the old bytes */
	b->ahead = NULL;
	if (!overwrite(b, offset, data))
		add_extent(fs, b, offset, data);
	b->unprivileged = w != NULL;
	b->writer_uid = w ? w->uid : 0;
	b->writer_gid = w ? w->gid : 0;
	b->set |= FS_SET_MTIME;
	b->attr.mtime_ns = stamp(fs, b);
	b->node->gathers = true;
	if (is_full(b))
		fs__batch_due(b);
}

static bool write_may_wait(const struct fs_file *f, uint64_t offset, size_t len,
			   const struct fs_write_how *how)
{
	return !how->through && !how->append && !how->within && !how->sparse &&
	       offset <= fs__write_end_max(f->fs) - len && may_wait(f->fs, f->node, len);
}

int fs__pending_write(struct fs_file *f, uint64_t epoch, uint64_t offset, struct slice data,
		      const struct fs_write_how *how, bool *pending)
{
	struct fs_node *n = f->node;
	struct fs *fs = f->fs;
	struct fs_batch *b;

	if (!fs->o.cache_close)
		return 0;
	for (;;) {
		int err = fs__fence_check(fs, NULL);

		if (!err)
			err = fs__locks_lost(fs, n->ino, epoch) ? ERR_LOCK_LOST : fs__file_failure(f);
		if (err)
			return err;
		if (!write_may_wait(f, offset, data.len, how))
			return fs__settle_writer(f);
		b = filling(n);
		if (b && fits(b, offset, data.len, how->writer))
			break;
		if (b)
			fs__batch_due(b);
		if (!n->pending || !n->pending->second) {
			b = fs__batch_new(fs, n, epoch);
			break;
		}
		err = fs__settle_first(fs, n);
		if (err)
			return err;
	}
	add_write(fs, b, offset, data, how->writer);
	fs__author_note(fs, &b->author);
	*pending = true;
	if (how->pending)
		*how->pending = true;
	return 0;
}

/* ---- attributes ---- */

static bool setattr_may_wait(struct fs *fs, const struct fs_node *n, unsigned set,
			     const struct fs_attr *in)
{
	if (!n || !n->gathers || n->writers == 0 || n->failed > 0 || n->seen.type != FS_T_FILE ||
	    set & (FS_SET_SIZE | FS_SET_CTIME))
		return false;
	if (set & FS_SET_MODE && (in->mode & SET_IDS || n->seen.xattrs & FS_HAS_ACCESS_ACL))
		return false;
	return may_wait(fs, n, 0);
}

static void add_setattr(struct fs *fs, struct fs_batch *b, unsigned set, const struct fs_attr *in,
			const struct fs_writer *w)
{
	int64_t now = stamp(fs, b);

	set &= ~(unsigned)FS_KILL_SUID; /* it has no such bits */
	if (set & FS_SET_PERMISSIONS && !(b->set & FS_SET_PERMISSIONS)) {
		struct fs_attr shown;

		fs__attr(fs, b->node->ino, &b->node->seen, &shown);
		b->owner = shown.uid;
	}
	b->needs_owner |= set & FS_SET_PERMISSIONS && w && w->uid != 0;
	copy_fields(&b->attr, set, in);
	if (set & FS_SET_ATIME_NOW)
		b->attr.atime_ns = now;
	if (set & FS_SET_MTIME_NOW)
		b->attr.mtime_ns = now;
	b->set |= set & FS_SET_PERMISSIONS;
	b->set |= set & (FS_SET_ATIME | FS_SET_ATIME_NOW) ? FS_SET_ATIME : 0;
	b->set |= set & (FS_SET_MTIME | FS_SET_MTIME_NOW) ? FS_SET_MTIME : 0;
}

/* No change may follow a lost one: a set-id mode would land without the chown before it. But lost
 * data does not keep a file from being emptied. */
static int before_setattr(struct fs *fs, fs_ino ino, unsigned set, const struct fs_attr *in)
{
	if (set & FS_SET_SIZE && in->size == 0 && !(set & FS_SET_PERMISSIONS))
		return fs__settle_to_empty(fs, ino);
	return fs__sync(fs, ino);
}

int fs__pending_setattr(struct fs *fs, fs_ino ino, unsigned set, const struct fs_attr *in,
			const struct fs_writer *w, struct fs_attr *out, bool *pending)
{
	uint64_t epoch = fs->epoch;
	struct fs_batch *b;
	struct fs_node *n;
	struct fs_attr a;
	int err;

	if (!fs->o.cache_close)
		return 0;
	if (!setattr_may_wait(fs, fs__node_find(fs, ino), set, in))
		return before_setattr(fs, ino, set, in);
	err = fs_getattr(fs, ino, &a); /* for the answer, and for a fresh node->seen */
	if (!err)
		err = fs__fence_check(fs, NULL);
	if (err)
		return err;
	n = fs__node_find(fs, ino);
	if (!setattr_may_wait(fs, n, set, in) || fs->epoch != epoch)
		return before_setattr(fs, ino, set, in);
	if (!fs__writer_may_set(w, set, in, a.uid, a.mode))
		return ERR_PERM;
	/* The kernel's removal of set-id bits: later, this mode could undo the owner's chmod. */
	if (set & FS_SET_MODE && w && w->acts_as_owner && w->uid != a.uid)
		return before_setattr(fs, ino, set, in);
	b = filling(n) ? filling(n) : fs__batch_new(fs, n, epoch);
	add_setattr(fs, b, set, in, w);
	fs__author_note(fs, &b->author);
	show_batch(b, &a);
	if (out)
		*out = a;
	*pending = true;
	return 0;
}
