/* copy_file_range(2): from file to file without the kernel in between. */
#include "base/u64.h"
#include "fs/pending/pending.h"

/* The part of a hole that is looked for at once; the rest is another piece. */
#define HOLE_MAX (16 * STRIPE_SIZE)

struct next_piece { /* read while the one before it is written */
	struct fiber_group reader;
	uint64_t offset;
	size_t len; /* 0: there is none */
	struct fs_inode rec; /* of the source, when it had this data */
	struct buf data;
};

struct copy {
	struct fs_file *from, *to;
	uint64_t epoch; /* in which the call began */
	uint64_t offset, to_offset, left, done;
	const struct fs_writer *writer;
	struct fs_inode rec; /* of the source */
	struct buf data;
	struct next_piece next;
};

/* One that ends with the source's stripe, and the target's blocks where it can. */
static size_t piece_len(const struct copy *c)
{
	uint64_t n = u64_min(c->left, WRITE_SIZE_MAX - c->to_offset % BLOCK_SIZE);

	return (size_t)u64_min(n, STRIPE_SIZE - c->offset % STRIPE_SIZE);
}

static void advance(struct copy *c, uint64_t n)
{
	c->offset += n;
	c->to_offset += n;
	c->left -= n;
	c->done += n;
}

/* *hole: how many bytes from here on are in no block, of those that are wanted and there are.
 * 0 if that is less than a block. */
static int hole_here(struct copy *c, uint64_t *hole)
{
	struct fs *fs = c->from->fs;
	struct fs_inode was;
	uint64_t end, data;
	int err = fs__inode_get(fs, c->from->node->ino, &c->rec);

	*hole = 0;
	if (err || !c->rec.holes || c->offset >= c->rec.size)
		return err;
	end = u64_min(c->rec.size, c->offset + u64_min(c->left, HOLE_MAX));
	err = fs_seek(fs, c->from->node->ino, c->offset, false, &data);
	if (err && err != ERR_NO_DATA)
		return err;
	if (err || data > end)
		data = end;
	if (data - c->offset < BLOCK_SIZE)
		return 0;
	/* After a truncation, the seek finds no data where the file never had zeros. */
	was = c->rec;
	err = fs__inode_get(fs, c->from->node->ino, &c->rec);
	if (!err && c->rec.data_id == was.data_id && c->rec.cut_version == was.cut_version)
		*hole = data - c->offset;
	return err;
}

static int copy_hole(struct copy *c, uint64_t n)
{
	struct fs_file *to = c->to;
	int err = fs__zero(to, c->epoch, FS_FALLOC_ZERO_RANGE, c->to_offset, c->to_offset + n,
			   c->writer);

	if (!err)
		advance(c, n);
	return fs__file_leave(to, err);
}

static void read_next(void *arg)
{
	struct copy *c = arg;
	struct next_piece *p = &c->next;

	buf_reset(&p->data);
	if (fs__read_stripe(c->from->fs, c->from->node->ino, &p->rec, p->offset, p->len, &p->data) != 0)
		p->len = 0;
}

/* Within one file, each write would make the next piece stale. In a sparse one, it may be a hole. */
static void read_ahead(struct copy *c)
{
	struct copy then = *c;

	advance(&then, c->data.len);
	c->next.offset = then.offset;
	c->next.len = c->from->node == c->to->node || c->rec.holes ? 0 : piece_len(&then);
	c->next.rec = c->rec;
	if (c->next.len > 0 &&
	    fiber_group_start(&c->next.reader, c->from->fs->b.fibers, read_next, c) != 0)
		c->next.len = 0;
}

/* c->rec is newer than the last write. So a piece that fits it is as good as one that is read now. */
static int read_piece(struct copy *c, size_t len)
{
	struct next_piece *p = &c->next;
	bool fits = p->len == len && p->offset == c->offset && p->rec.data_id == c->rec.data_id &&
		    p->rec.data_version == c->rec.data_version && c->epoch == c->from->fs->epoch;

	p->len = 0;
	if (fits) {
		buf_move(&c->data, &p->data);
		return 0;
	}
	buf_reset(&c->data);
	return fs__read_stripe(c->from->fs, c->from->node->ino, &c->rec, c->offset, len, &c->data);
}

static int copy_data(struct copy *c, bool *end)
{
	size_t n = piece_len(c);
	struct fs_write_how how = {.sparse = true, .writer = c->writer};
	uint64_t at;
	int err = read_piece(c, n);

	*end = !err && c->data.len < n;
	if (!err)
		err = fs_file_lost_lock(c->from); /* it was read without the lock, perhaps */
	if (!err && !*end)
		read_ahead(c);
	if (!err && c->data.len > 0)
		err = fs__write_since(c->to, c->epoch, c->to_offset, buf_slice(&c->data), &how, &at);
	if (err)
		fiber_group_interrupt(&c->next.reader);
	fiber_group_join_forwarding(&c->next.reader);
	if (!err)
		advance(c, c->data.len);
	return err;
}

static int copy_all(struct copy *c)
{
	uint64_t hole;
	bool end = false;
	int err = 0;

	while (!err && !end && c->left > 0) {
		if (fiber_interrupted())
			return ERR_INTERRUPTED;
		err = hole_here(c, &hole);
		if (!err)
			err = fs_file_lost_lock(c->from);
		if (!err && hole > 0)
			err = copy_hole(c, hole);
		else if (!err)
			err = copy_data(c, &end);
		end |= c->to->fs->handover.expected;
	}
	return err;
}

/* The kernel refuses O_APPEND. Only it knows whether fcntl has cleared that flag since the open. */
static int check(const struct copy *c)
{
	if (c->to->fs->o.read_only)
		return ERR_READ_ONLY;
	if (!(c->from->flags & FS_O_READ) || !(c->to->flags & FS_O_WRITE))
		return ERR_BAD_HANDLE;
	if (c->from->node->seen.type == FS_T_DIR || c->to->node->seen.type == FS_T_DIR)
		return ERR_IS_DIR;
	if (c->from->node->seen.type != FS_T_FILE || c->to->node->seen.type != FS_T_FILE)
		return ERR_INVAL;
	return c->to_offset >= fs__write_end_max(c->to->fs) ? ERR_FILE_TOO_BIG : 0;
}

/* The source ends where it ends now: within one file, the copy may make it longer. */
static int clamp(struct copy *c)
{
	int err = fs__inode_get(c->from->fs, c->from->node->ino, &c->rec);

	if (err)
		return err;
	c->left = c->offset < c->rec.size ? u64_min(c->left, c->rec.size - c->offset) : 0;
	c->left = u64_min(c->left, fs__write_end_max(c->to->fs) - c->to_offset);
	if (c->from->node == c->to->node && c->offset < c->to_offset + c->left &&
	    c->to_offset < c->offset + c->left)
		return ERR_INVAL;
	return 0;
}

int fs_copy_range(struct fs_file *from, uint64_t offset, struct fs_file *to, uint64_t to_offset,
		  uint64_t len, const struct fs_writer *w, uint64_t *copied)
{
	struct copy c = {.from = from,
			 .to = to,
			 .epoch = from->fs->epoch,
			 .offset = offset,
			 .to_offset = to_offset,
			 .left = len,
			 .writer = w};
	int err;

	err = check(&c);
	if (!err)
		err = fs_file_lost_lock(from);
	if (!err)
		err = fs_file_lost_lock(to);
	if (!err)
		err = fs__settle(from->fs, from->node->ino);
	if (!err)
		err = fs__settle_writer(to);
	if (!err)
		err = clamp(&c);
	if (!err)
		err = copy_all(&c);
	buf_release(&c.data);
	buf_release(&c.next.data);
	if (!err || c.done > 0)
		err = err == ERR_LOCK_LOST ? err : fs_file_lost_lock(from);
	if (c.done > 0)
		fs__atime_read(from->fs, from->node);
	if (!err && to->flags & FS_O_SYNC)
		err = fs_drain(to->fs);
	if (!err)
		*copied = c.done;
	return err;
}
