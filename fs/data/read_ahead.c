/* Read-ahead. An open file that reads in sequence becomes a *reader*, and has pieces in the
 * file's order. A piece belongs to its reader; if the reader drops it while its request is under
 * way, the fetching fiber frees it. */
#include "fs/data/read_ahead.h"

#include "base/counted.h"
#include "base/u64.h"

#define SHARE_MIN 2u /* pieces: the program reads one while the next one comes */

struct fs_piece {
	TAILQ_ENTRY(fs_piece) link;
	struct fs_ahead *reader; /* NULL: dropped */
	uint64_t from, to;	 /* bytes of the file */
	struct fs_op op;	 /* its result has the blocks */
	struct counted *memory;	 /* of that result; a read may keep it beyond the piece */
	bool arrived;
};

/* ---- dropping ---- */

static void piece_free(struct fs_piece *p)
{
	p->op.fs->ahead.pieces--;
	counted_unref(p->memory);
	fs__op_end(&p->op);
	mem_free(p);
}

static void piece_drop(struct fs_ahead *a, struct fs_piece *p)
{
	TAILQ_REMOVE(&a->pieces, p, link);
	a->count--;
	if (p->arrived) {
		piece_free(p);
		return;
	}
	p->reader = NULL;
	a->flights--;
	fiber_cond_broadcast(&a->waiters);
}

static void keep_first(struct fs_ahead *a, uint64_t count)
{
	struct fs_piece *p, *next;
	uint64_t i = 0;

	for (p = TAILQ_FIRST(&a->pieces); p; p = next) {
		next = TAILQ_NEXT(p, link);
		if (i++ >= count)
			piece_drop(a, p);
	}
}

/* A piece that has not arrived stays: an earlier read may wait for it. */
static void drop_before(struct fs_ahead *a, uint64_t offset)
{
	struct fs_piece *p, *next;

	for (p = TAILQ_FIRST(&a->pieces); p && p->arrived && p->to <= offset; p = next) {
		next = TAILQ_NEXT(p, link);
		piece_drop(a, p);
	}
}

static void leave(struct fs *fs, struct fs_ahead *a)
{
	a->run = 0;
	if (!a->reading)
		return;
	keep_first(a, 0);
	a->reading = false;
	TAILQ_REMOVE(&fs->ahead.readers, a, link);
	fs->ahead.reader_count--;
}

void fs__ahead_drop(struct fs_file *f)
{
	leave(f->fs, &f->ahead);
}

/* ---- sharing the memory ---- */

static uint64_t pieces_max(const struct fs *fs)
{
	return fs->o.read_ahead_bytes / FS_AHEAD_PIECE;
}

static uint64_t share(const struct fs *fs)
{
	return u64_min(pieces_max(fs) / fs->ahead.reader_count, FS_AHEAD_WINDOW_MAX);
}

/* Makes @a the most recent reader. False: the memory has no share for another one. */
static bool join(struct fs *fs, struct fs_ahead *a)
{
	struct fs_ahead *other;

	a->read_ns = env_mono_ns(fs->b.env);
	if (a->reading) {
		TAILQ_REMOVE(&fs->ahead.readers, a, link);
		TAILQ_INSERT_TAIL(&fs->ahead.readers, a, link);
	}
	while ((other = TAILQ_FIRST(&fs->ahead.readers)) != NULL &&
	       a->read_ns - other->read_ns >= FS_AHEAD_IDLE_NS)
		leave(fs, other);
	if (a->reading)
		return true;
	if (fs->ahead.reader_count >= pieces_max(fs) / SHARE_MIN)
		return false;
	a->reading = true;
	TAILQ_INSERT_TAIL(&fs->ahead.readers, a, link);
	fs->ahead.reader_count++;
	TAILQ_FOREACH(other, &fs->ahead.readers, link)
		keep_first(other, share(fs));
	return true;
}

/* ---- fetching ---- */

/* On a slow network, the calls of programs would wait behind these requests. */
static void pace(struct fs *fs, uint64_t took_ns)
{
	if (took_ns >= FS_AHEAD_SLOW_NS)
		fs->ahead.flights_max /= 2;
	else if (fs->ahead.flights_max < FS_AHEAD_FLIGHTS_MAX)
		fs->ahead.flights_max++;
}

static void fetch(struct fs *fs, struct fs_task *t)
{
	struct fs_piece *p = (struct fs_piece *)(uintptr_t)t->arg;
	uint64_t begin_ns = env_mono_ns(fs->b.env);
	int err = fs__op_read(&p->op);
	struct fs_ahead *a = p->reader;

	pace(fs, env_mono_ns(fs->b.env) - begin_ns);
	if (!a) {
		piece_free(p);
		return;
	}
	p->memory = counted_adopt(&p->op.r.bytes);
	p->arrived = true;
	a->flights--;
	fiber_cond_broadcast(&a->waiters);
	if (err) /* a read that needs these blocks asks for them itself, and gets its own error */
		leave(fs, a);
}

static bool add_piece(struct fs *fs, struct fs_ahead *a, uint64_t from)
{
	struct fs_piece *p = mem_must_alloc(sizeof(*p));

	p->reader = a;
	p->from = from;
	p->to = u64_min(from - from % FS_AHEAD_PIECE + FS_AHEAD_PIECE, a->of.size);
	fs__op_begin(&p->op, fs);
	fs__get_blocks(&p->op, a->of.data_id, from, (size_t)(p->to - from));
	fs->ahead.pieces++;
	if (fs__background(fs, fetch, (uint64_t)(uintptr_t)p) != 0) {
		piece_free(p);
		return false;
	}
	TAILQ_INSERT_TAIL(&a->pieces, p, link);
	a->count++;
	a->flights++;
	return true;
}

static bool may_add(const struct fs *fs, const struct fs_ahead *a)
{
	return a->count < share(fs) && fs->ahead.pieces < pieces_max(fs) &&
	       (a->flights == 0 || a->flights < fs->ahead.flights_max / fs->ahead.reader_count);
}

/* Stays ahead by half of the run, so a program that stops has wasted no more than that. */
static void fill(struct fs *fs, struct fs_ahead *a)
{
	if (a->run / 2 < FS_AHEAD_PIECE || a->next >= a->of.size || !join(fs, a))
		return;
	while (may_add(fs, a)) {
		const struct fs_piece *last = TAILQ_LAST(&a->pieces, fs_pieces);
		uint64_t from = last && last->to > a->next ? last->to : a->next;

		if (from >= a->of.size || from - a->next + FS_AHEAD_PIECE > a->run / 2 ||
		    !add_piece(fs, a, from))
			break;
	}
}

/* ---- reading ---- */

static struct fs_piece *piece_at(const struct fs_ahead *a, uint64_t offset)
{
	struct fs_piece *p;

	TAILQ_FOREACH(p, &a->pieces, link)
		if (p->from <= offset && offset < p->to)
			break;
	return p;
}

static void note_read(struct fs_file *f, uint64_t offset, size_t len)
{
	struct fs_contents known = fs__contents_of(&f->node->seen);
	struct fs_ahead *a = &f->ahead;
	bool follows = offset == a->next;

	if (!fs__contents_eq(a->of, known) || (!follows && !piece_at(a, offset))) {
		leave(f->fs, a);
		a->of = known;
	} else {
		a->run = follows ? a->run + len : 0;
	}
	a->next = offset + len;
}

int fs__ahead_take(struct fs_file *f, uint64_t offset, size_t len, struct fs_data *out,
		   struct fs_contents *of)
{
	struct fs_ahead *a = &f->ahead;
	uint64_t end = offset + len;
	const struct fs_piece *p;
	int err = 0;

	CHECK(offset % BLOCK_SIZE + len <= FS_DATA_BLOCKS * BLOCK_SIZE && out->count == 0);
	note_read(f, offset, len);
	fill(f->fs, a);
	*of = a->of;
	while (!err && offset < end && fs__contents_eq(a->of, *of) &&
	       (p = piece_at(a, offset)) != NULL) {
		uint32_t block = (uint32_t)(offset / BLOCK_SIZE - p->from / BLOCK_SIZE);
		uint64_t to = u64_min(end, p->to);

		if (!p->arrived) {
			err = fs__wait(&a->waiters);
			continue;
		}
		out->kept[out->kept_count++] = counted_ref(p->memory);
		err = fs__lend_blocks(&p->op, block, offset, to, out);
		offset = to;
	}
	drop_before(a, offset);
	return err;
}
