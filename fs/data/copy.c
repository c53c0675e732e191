/* copy_file_range(2): from file to file without the kernel in between. */
#include "base/fiber_group.h"
#include "base/u64.h"
#include "fs/pending/pending.h"

/* The part of a hole that is looked for at once; the rest is another piece. */
#define HOLE_MAX (16 * STRIPE_SIZE)

constexpr uint32_t WINDOW = 4; /* pieces that have been read, and are not written yet */

struct piece {
	struct copy *copy;
	uint64_t number, to_offset;
	bool overlaps; /* it is sent before the one before it has ended */
	struct buf data;
};

struct copy {
	struct fs_file *from, *to;
	uint64_t epoch;			  /* in which the call began */
	uint64_t offset, to_offset, left; /* of what is not read yet */
	const struct fs_writer *writer;
	struct trace *trace;
	struct fs_inode rec; /* of the source */

	/* Each piece but the first has a fiber. They end in order. */
	struct piece pieces[WINDOW];
	struct fiber_group fibers;
	struct fiber_cond turn;
	uint64_t begun, ended; /* pieces */
	bool has_missed;       /* a piece has come too early, and so will all that are in flight */
	uint64_t done;	       /* bytes before the first failure */
	bool is_interrupted;
	int err;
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
}

/* Until at most @count pieces are in flight. */
static int await_pieces(struct copy *c, uint32_t count)
{
	while (!c->err && c->begun - c->ended > (c->has_missed ? 0 : count))
		if (fiber_cond_wait(&c->turn, FIBER_NO_DEADLINE) == ERR_INTERRUPTED)
			return ERR_INTERRUPTED;
	c->has_missed = false;
	return c->err;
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
	int err = await_pieces(c, 0);

	if (err)
		return err;
	err = fs__zero(to, c->epoch, FS_FALLOC_ZERO_RANGE, c->to_offset, c->to_offset + n, c->writer);
	if (!err) {
		advance(c, n);
		c->done += n;
	}
	return fs__file_leave(to, err);
}

static int write_piece(const struct piece *p, bool overlaps)
{
	const struct copy *c = p->copy;
	struct fs_write_how how = {
		.sparse = true, .if_at_end = overlaps, .overlaps = overlaps, .writer = c->writer};

	return fs__write_since(c->to, c->epoch, p->to_offset, buf_slice(&p->data), &how, nullptr);
}

static void piece_main(void *arg)
{
	struct piece *p = arg;
	struct copy *c = p->copy;
	int err = ERR_CONDITION;

	fiber_set_trace(c->trace);
	if (p->overlaps && !c->is_interrupted) {
		err = write_piece(p, true);
		c->has_missed |= err == ERR_CONDITION;
	}
	while (c->ended != p->number)
		fiber_cond_wait_uninterruptible(&c->turn);
	if (err == ERR_CONDITION && !c->err)
		err = c->is_interrupted ? ERR_INTERRUPTED : write_piece(p, false);
	if (!c->err || err == ERR_LOCK_LOST) /* which is told only once */
		c->err = err;
	if (!c->err)
		c->done += p->data.len;
	c->ended++;
	fiber_cond_broadcast(&c->turn);
}

/* Only pieces that extend the target overlap. The first runs alone, as it may renew the data id. */
static int copy_data(struct copy *c, bool *end)
{
	struct piece *p = &c->pieces[c->begun % WINDOW];
	size_t n = piece_len(c);
	int err;

	buf_reset(&p->data);
	err = fs__read_stripe(c->from->fs, c->from->node->ino, &c->rec, c->offset, n, &p->data);
	*end = p->data.len < n;
	if (!err)
		err = fs_file_lost_lock(c->from); /* it was read without the lock, perhaps */
	if (!err)
		err = await_pieces(c, WINDOW);
	if (err || p->data.len == 0)
		return err;
	p->copy = c;
	p->number = c->begun;
	p->to_offset = c->to_offset;
	p->overlaps = c->begun > c->ended && c->to->node->seen.size < c->to_offset;
	if (p->number > 0 && fiber_group_start(&c->fibers, c->to->fs->b.fibers, piece_main, p) != 0)
		return ERR_NOMEM;
	c->begun++;
	advance(c, p->data.len);
	if (p->number == 0)
		piece_main(p);
	return 0;
}

/* Each interrupt goes on to the pieces, because a write may use one up. */
static void join_pieces(struct copy *c)
{
	while (c->begun > c->ended) {
		if (fiber_cond_wait(&c->turn, FIBER_NO_DEADLINE) != ERR_INTERRUPTED)
			continue;
		fiber_interrupt_clear();
		c->is_interrupted = true;
		fiber_group_interrupt(&c->fibers);
	}
	fiber_group_join(&c->fibers);
	if (c->is_interrupted)
		fiber_interrupt(fiber_self());
}

static int copy_all(struct copy *c)
{
	/* Within one file, a write would make the read beside it begin again. */
	uint32_t beside_read = c->from->node == c->to->node ? 0 : WINDOW - 1;
	uint64_t hole;
	bool end = false;
	int err = 0;

	while (!err && !end && c->left > 0) {
		err = fiber_interrupted() ? ERR_INTERRUPTED : await_pieces(c, beside_read);
		if (!err)
			err = hole_here(c, &hole);
		if (!err)
			err = fs_file_lost_lock(c->from);
		if (!err && hole > 0)
			err = copy_hole(c, hole);
		else if (!err)
			err = copy_data(c, &end);
		end |= c->to->fs->handover.expected;
	}
	join_pieces(c);
	for (uint32_t i = 0; i < WINDOW; i++)
		buf_release(&c->pieces[i].data);
	return c->err && err != ERR_LOCK_LOST ? c->err : err;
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
	if (c->left <= WRITE_SIZE_MAX)
		return 0;
	/* copy_data needs the target's true end. */
	return fs__inode_get(c->to->fs, c->to->node->ino, &(struct fs_inode){0});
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
			 .writer = w,
			 .trace = fiber_trace(fiber_self())};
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
