/* Reading: inode and blocks of one moment. */
#include "base/counted.h"
#include "base/u64.h"
#include "fs/hold/hold.h"
#include "fs/pending/pending.h"
#include "fs/data/fs_prefetch.h"
#include "fs/data/read_ahead.h"

#define READ_SIZE_MAX  WRITE_SIZE_MAX
#define FAR_TRIES_MAX  4u /* of the two-request way, before one transaction over both groups */

static uint32_t block_count(uint64_t offset, size_t len)
{
	return (uint32_t)((offset + len - 1) / BLOCK_SIZE - offset / BLOCK_SIZE + 1);
}

void fs__get_blocks(struct fs_op *op, uint64_t data_id, uint64_t offset, size_t len)
{
	uint64_t first = offset / BLOCK_SIZE;
	uint32_t n = block_count(offset, len);
	struct fs_key k;

	for (uint32_t i = 0; i < n; i++) {
		fs__key_block(&k, data_id, first + i);
		txn_get(&op->m, fs__key_slice(&k));
	}
}

static void get_inode(struct fs_op *op, fs_ino ino)
{
	struct fs_key k;

	fs__key_inode(&k, ino);
	txn_get(&op->m, fs__key_slice(&k));
}

static void add_piece(struct fs_data *d, struct slice piece)
{
	if (piece.len == 0)
		return;
	CHECK(d->count < sizeof(d->pieces) / sizeof(d->pieces[0]));
	d->pieces[d->count++] = piece;
	d->len += piece.len;
}

static void drop_pieces(struct fs_data *d)
{
	while (d->kept_count > 0)
		counted_unref(d->kept[--d->kept_count]);
	d->count = 0;
	d->len = 0;
}

void fs_data_release(struct fs_data *d)
{
	drop_pieces(d);
	buf_release(&d->own);
}

int fs_data_append(const struct fs_data *d, struct buf *to)
{
	if (buf_reserve(to, d->len) != 0)
		return ERR_NOMEM;
	for (uint32_t i = 0; i < d->count; i++)
		buf_add_slice(to, d->pieces[i]);
	return buf_ok(to) ? 0 : ERR_NOMEM;
}

int fs__lend_blocks(const struct fs_op *op, uint32_t from, uint64_t offset, uint64_t end,
		    struct fs_data *out)
{
	static const uint8_t zeros[BLOCK_SIZE];
	uint64_t first = offset / BLOCK_SIZE;

	while (offset < end) {
		uint64_t block = offset / BLOCK_SIZE;
		size_t at = offset % BLOCK_SIZE;
		size_t n = BLOCK_SIZE - at < end - offset ? BLOCK_SIZE - at : (size_t)(end - offset);
		const struct txn_value *v = fs__op_value(op, from + (uint32_t)(block - first));
		size_t have = 0;

		if (v->status && v->status != ERR_NOT_FOUND)
			return v->status;
		if (!v->status && v->value.len > at)
			have = v->value.len - at < n ? v->value.len - at : n;
		if (have > 0)
			add_piece(out, slice_of(v->value.p + at, have));
		add_piece(out, slice_of(zeros, n - have));
		offset += n;
	}
	return 0;
}

int fs__take_blocks(const struct fs_op *op, uint32_t from, uint64_t offset, uint64_t end,
		    struct buf *out)
{
	struct fs_data data = {0};
	int err = 0;

	for (; !err && offset < end; offset += READ_SIZE_MAX, from += READ_SIZE_MAX / BLOCK_SIZE) {
		err = fs__lend_blocks(op, from, offset, u64_min(end, offset + READ_SIZE_MAX),
				      &data);
		if (!err)
			err = fs_data_append(&data, out);
		drop_pieces(&data);
	}
	return err;
}

static int take_inode(struct fs_op *op, fs_ino ino, uint32_t read, struct fs_inode *rec)
{
	int err = fs__inode_take(op->fs, ino, fs__op_value(op, read), rec);

	return err == ERR_NOT_FOUND ? ERR_STALE : err;
}

static uint64_t clamp_end(const struct fs_inode *rec, uint64_t offset, size_t len)
{
	uint64_t end = offset + len;

	return rec->size < end ? rec->size : end;
}

/* Inode and blocks in one transaction. ERR_ABORTED: the data id was another one. */
static int read_together(struct fs_op *op, fs_ino ino, struct fs_inode *rec, uint64_t offset,
			 size_t len, struct buf *out)
{
	uint64_t data_id = rec->data_id;
	int err;

	fs__op_reset(op);
	get_inode(op, ino);
	fs__get_blocks(op, data_id, offset, len);
	err = fs__op_read(op);
	if (!err)
		err = take_inode(op, ino, 0, rec);
	if (err)
		return err;
	if (rec->data_id != data_id)
		return ERR_ABORTED;
	return fs__take_blocks(op, 1, offset, clamp_end(rec, offset, len), out);
}

/* Blocks of another group, then the inode: they belong together if the inode is what it was before
 * the blocks were read. */
static int read_apart(struct fs_op *op, fs_ino ino, struct fs_inode *rec, uint64_t offset,
		      size_t len, struct buf *out)
{
	struct fs_inode before = *rec;
	size_t mark = out->len;
	int err;

	fs__op_reset(op);
	fs__get_blocks(op, before.data_id, offset, len);
	err = fs__op_read(op);
	if (!err)
		err = fs__take_blocks(op, 0, offset, clamp_end(&before, offset, len), out);
	if (err)
		return err;
	err = fs__inode_get(op->fs, ino, rec);
	if (!err && (rec->data_version != before.data_version || rec->data_id != before.data_id))
		err = ERR_ABORTED;
	if (err)
		buf_resize(out, mark);
	return err;
}

int fs__read_stripe(struct fs *fs, fs_ino ino, struct fs_inode *rec, uint64_t offset, size_t len,
		    struct buf *out)
{
	bool far = offset >= STRIPE_SIZE;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	for (;;) {
		if (far && op.conflicts < FAR_TRIES_MAX)
			err = read_apart(&op, ino, rec, offset, len, out);
		else
			err = read_together(&op, ino, rec, offset, len, out);
		if (err != ERR_ABORTED)
			break;
		err = fs__op_conflict(&op);
		if (err)
			break;
	}
	fs__op_end(&op);
	return err;
}

/* As fs__read_stripe, beginning with the bytes that were read ahead. The inode that is read after
 * them, alone or with the rest, tells whether they are still true. They go to the empty @lent
 * without a copy, unless that is NULL. */
static int read_with_ahead(struct fs_file *f, struct fs_inode *rec, uint64_t offset, size_t len,
			   struct fs_data *lent, struct buf *out)
{
	struct fs_data copied = {0}, *ahead = lent ? lent : &copied;
	fs_ino ino = f->node->ino;
	size_t mark = out->len, got;
	struct fs_contents of;
	int err = fs__ahead_take(f, offset, len, ahead, &of);

	got = ahead->len;
	if (!err)
		err = fs_data_append(&copied, out);
	drop_pieces(&copied);
	if (err)
		return err;
	if (got > 0) {
		if (got == len || offset + got == of.size)
			err = fs__inode_get(f->fs, ino, rec);
		else
			err = fs__read_stripe(f->fs, ino, rec, offset + got, len - got, out);
		if (err || fs__contents_eq(of, fs__contents_of(rec)))
			return err;
		fs__ahead_drop(f);
		drop_pieces(ahead);
		buf_resize(out, mark);
	}
	return fs__read_stripe(f->fs, ino, rec, offset, len, out);
}

/* And the store has what this mount has written. */
static int readable(const struct fs_file *f)
{
	if (!(f->flags & FS_O_READ))
		return ERR_BAD_HANDLE;
	if (f->node->seen.type == FS_T_DIR)
		return ERR_IS_DIR;
	if (f->node->seen.type != FS_T_FILE)
		return ERR_INVAL;
	return f->node->pending ? fs__settle(f->fs, f->node->ino) : 0;
}

/* The beginning may go to @lent, as above. */
static int read_range(struct fs_file *f, uint64_t offset, size_t len, struct fs_data *lent,
		      struct buf *out)
{
	int err = readable(f);
	struct fs_inode rec = f->node->seen;

	if (err)
		return err;
	buf_reset(out);
	if (offset >= FS_FILE_SIZE_MAX)
		return 0;
	if (len > FS_FILE_SIZE_MAX - offset)
		len = (size_t)(FS_FILE_SIZE_MAX - offset);
	while (len > 0) {
		size_t before = out->len;
		uint64_t in_stripe = STRIPE_SIZE - offset % STRIPE_SIZE;
		size_t n = len < READ_SIZE_MAX ? len : READ_SIZE_MAX;

		if (n > in_stripe)
			n = (size_t)in_stripe;
		err = read_with_ahead(f, &rec, offset, n, lent, out);
		if (err)
			return err;
		if (out->len - before + (lent ? lent->len : 0) < n)
			break;
		lent = NULL;
		offset += n;
		len -= n;
	}
	return 0;
}

int fs_read_noatime(struct fs_file *f, uint64_t offset, size_t len, struct buf *out)
{
	uint64_t epoch;
	int err = fs__file_enter(f, &epoch);

	if (!err)
		err = read_range(f, offset, len, NULL, out);
	return err ? err : fs_file_lost_lock(f); /* it was read without the lock, perhaps */
}

int fs_read(struct fs_file *f, uint64_t offset, size_t len, struct buf *out)
{
	int err = fs_read_noatime(f, offset, len, out);

	if (!err && offset < FS_FILE_SIZE_MAX)
		fs__atime_read(f->fs, f->node);
	return err;
}

/* ---- the cache of blocks ---- */

#define ALL_CACHED  UINT64_MAX
#define CACHE_TRIES 2u /* the first one may find blocks of an older version */

/* Points @out at the range as it is in the state @rec. Returns where the first missing block begins. */
static uint64_t take_cached(struct fs_file *f, const struct fs_inode *rec, uint64_t offset,
			    size_t len, struct fs_data *out)
{
	uint64_t end = clamp_end(rec, offset, len);

	out->count = 0;
	out->len = 0;
	while (offset < end) {
		size_t at = offset % BLOCK_SIZE, n = u64_min(BLOCK_SIZE - at, end - offset), have;
		const uint8_t *block = block_cache_get(&f->fs->cache, f->node->ino, rec->data_version,
						       offset / BLOCK_SIZE, &have);

		if (!block || have < at + n)
			return offset - at;
		out->pieces[out->count++] = slice_of(block + at, n);
		out->len += n;
		offset += n;
	}
	return ALL_CACHED;
}

static int fetch_into_cache(struct fs_file *f, struct fs_inode *rec, uint64_t from, uint64_t to,
			    struct buf *bytes)
{
	uint32_t rescues = f->fs->rescues;
	int err;

	buf_reset(bytes);
	err = read_with_ahead(f, rec, from, (size_t)(to - from), NULL, bytes);
	if (err || rescues != f->fs->rescues) /* versions recur after a rescue */
		return err;
	for (size_t at = 0; at < bytes->len; at += BLOCK_SIZE)
		block_cache_put(&f->fs->cache, f->node->ino, rec->data_version,
				(from + at) / BLOCK_SIZE,
				slice_of(bytes->data + at, u64_min(BLOCK_SIZE, bytes->len - at)));
	return 0;
}

/* An inode that was read during the call says which blocks are true. */
static int read_cached(struct fs_file *f, uint64_t offset, size_t len, struct fs_data *out)
{
	uint64_t to = fs__blocks_end(offset + len);
	bool fits = f->fs->o.cache_bytes > 0 && len <= READ_SIZE_MAX && offset < FS_FILE_SIZE_MAX &&
		    offset % STRIPE_SIZE + len <= STRIPE_SIZE;
	int err = readable(f);
	struct fs_inode rec = f->node->seen;

	for (unsigned i = 0; !err && fits && i < CACHE_TRIES; i++) {
		uint64_t from = take_cached(f, &rec, offset, len, out);

		if (from == ALL_CACHED)
			err = fs__inode_get(f->fs, f->node->ino, &rec);
		else
			err = fetch_into_cache(f, &rec, from, to, &out->own);
		if (!err && take_cached(f, &rec, offset, len, out) == ALL_CACHED)
			return 0;
	}
	if (!err)
		err = read_range(f, offset, len, NULL, &out->own);
	out->pieces[0] = buf_slice(&out->own);
	out->count = 1;
	out->len = out->own.len;
	return err;
}

int fs_read_cached(struct fs_file *f, uint64_t offset, size_t len, bool atime, struct fs_data *out)
{
	int err = fs_file_lost_lock(f);

	if (!err)
		err = read_cached(f, offset, len, out);
	if (!err)
		err = fs_file_lost_lock(f);
	if (!err && atime && offset < FS_FILE_SIZE_MAX)
		fs__atime_read(f->fs, f->node);
	return err;
}

void fs_uncache(struct fs *fs, fs_ino ino)
{
	block_cache_drop(&fs->cache, ino);
	fs__prefetch_forget(fs, ino);
	hold__forgotten(fs, ino);
}

/* ---- reads for the kernel's pages ---- */

/* Copies the range to @out if the cache has it in the file's present version, and then sets *hit. */
static int read_prefetched(struct fs_file *f, uint64_t offset, size_t len, struct buf *out, bool *hit)
{
	struct fs_inode rec = f->node->seen;
	struct fs_data cached = {0};
	int err;

	if (take_cached(f, &rec, offset, len, &cached) != ALL_CACHED)
		return 0;
	err = fs__inode_get(f->fs, f->node->ino, &rec);
	if (err || take_cached(f, &rec, offset, len, &cached) != ALL_CACHED)
		return err;
	*hit = true;
	buf_reset(out);
	return fs_data_append(&cached, out);
}

static int read_pages(struct fs_file *f, uint64_t offset, size_t len, struct fs_data *out)
{
	const struct fs_inode *seen = &f->node->seen;
	bool hit = false;
	int err;

	if (!f->fs->prefetch || !fs__is_small_file(seen) || offset >= seen->size || len > READ_SIZE_MAX)
		return read_range(f, offset, len, out, &out->own);
	err = readable(f);
	if (!err)
		err = fs__prefetch_await(f->fs, f->node->ino);
	if (!err)
		err = read_prefetched(f, offset, len, &out->own, &hit);
	if (err)
		return err;
	if (offset + len >= seen->size)
		block_cache_drop(&f->fs->cache, f->node->ino);
	fs__prefetch_note_read(f, offset, len, hit);
	return hit ? 0 : read_range(f, offset, len, out, &out->own);
}

int fs_read_pages(struct fs_file *f, uint64_t offset, size_t len, bool atime, struct fs_data *out)
{
	int err;

	drop_pieces(out);
	err = f->lock_lost ? ERR_LOCK_LOST : read_pages(f, offset, len, out);
	add_piece(out, buf_slice(&out->own));
	if (!err && f->lock_lost)
		err = ERR_LOCK_LOST;
	if (err == ERR_LOCK_LOST)
		fs__file_leave_pages(f, offset, offset + len);
	if (!err && atime && offset < FS_FILE_SIZE_MAX)
		fs__atime_read(f->fs, f->node);
	return err;
}
