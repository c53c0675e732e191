/* Where a file holds data: SEEK_DATA and SEEK_HOLE, and the count for st_blocks. Only the keys of blocks
 * are looked at, and only in stripes that S says may hold any. */
#include "base/bytes.h"
#include "base/u64.h"
#include "fs/data/block_versions.h"
#include "fs/pending/pending.h"

#define KEYS_PER_SCAN  128u /* the store may read the values, though it does not send them: 4 MiB */
#define LOOKS_MAX      4u    /* at a file that others change all the time; then what was seen counts */
#define SECTORS	       (BLOCK_SIZE / 512u)

/* A walk over the blocks that are there, [at, end). */
struct walk {
	struct fs *fs;
	uint64_t data_id, at, end; /* blocks */
	const struct fs_stripe_set *far;
	uint64_t tallied; /* blocks that fn has not seen: a tally names only its last one */
	fs_version_fn *each; /* or NULL */
};

static int block_of(const struct txn_item *it, uint64_t *block)
{
	struct fs_key_parts p;

	if (!fs__key_parse(it->key, &p) || p.kind != FS_KIND_BLOCK || p.rest.len != 8)
		return ERR_CORRUPT;
	*block = be64_get(p.rest.p);
	return 0;
}

/* Tells of what one scan found, run by run; w->at: where the next one begins. */
static int tell(struct fs_op *op, struct walk *w, uint64_t end, fs_run_fn *fn, void *ctx, bool *go)
{
	const struct txn_read_result *r = &op->r.reads[0];
	uint64_t first = 0, next = 0, block;

	for (uint32_t i = 0; i < r->item_count && *go; i++) {
		int err = block_of(&r->items[i], &block);

		if (err)
			return err;
		if (op->m.reads[0].limit == TXN_SCAN_TALLY &&
		    r->items[i].version == TXN_VERSION_OUTLINE && r->items[i].value.len == 4)
			w->tallied += le32_get(r->items[i].value.p) - 1;
		if (w->each)
			*go = w->each(ctx, block, r->items[i].version);
		if (i > 0 && block == next) {
			next++;
			continue;
		}
		if (i > 0 && fn)
			*go = fn(ctx, first, next);
		first = block;
		next = block + 1;
	}
	if (r->item_count > 0 && *go && fn)
		*go = fn(ctx, first, next);
	w->at = r->more ? next : end;
	return 0;
}

/* The blocks from w->at on that one request can tell of; all lie in one stripe. */
static int walk_scan(struct fs_op *op, struct walk *w, uint32_t limit, fs_run_fn *fn, void *ctx,
		     bool *go)
{
	struct fs_key from, to, end;
	uint64_t stop;
	int err;

	fs__range_blocks(&from, &to, w->data_id, w->at, w->end);
	fs__range_piece(op->fs, &from, &to, &end);
	/* a group's border may lie between any two keys */
	stop = end.len == FS_KEY_HEAD + 8 && memcmp(end.b, to.b, FS_KEY_HEAD) == 0
		       ? be64_get(end.b + FS_KEY_HEAD)
		       : be64_get(to.b + FS_KEY_HEAD);
	if (stop <= w->at)
		stop = w->at + 1;
	fs__op_reset(op);
	/* These need the version of each block, which outlines and tallies lack. */
	if (op->fs->view || op->fs->o.frozen || fs_is_claimed(op->fs, fs__number(be16_get(from.b), 0)))
		limit = (uint32_t)u64_min(limit, KEYS_PER_SCAN);
	if (limit == TXN_SCAN_OUTLINES)
		txn_scan(&op->m, fs__key_slice(&from), fs__key_slice(&end), limit);
	else
		txn_scan_keys(&op->m, fs__key_slice(&from), fs__key_slice(&end), limit);
	err = fs__op_read(op);
	return err ? err : tell(op, w, stop, fn, ctx, go);
}

/* The first stripe from @stripe on that may hold data. */
static uint64_t next_stripe(const struct walk *w, uint64_t stripe)
{
	if (stripe == 0)
		return 0;
	for (uint32_t i = 0; i < w->far->count; i++)
		if (w->far->stripes[i] >= stripe)
			return w->far->stripes[i];
	return UINT64_MAX;
}

/* Ends with w->at < w->end when fn has said so. */
static int walk_blocks(struct walk *w, uint32_t limit, fs_run_fn *fn, void *ctx)
{
	struct fs_op op;
	bool go = true;
	int err = 0;

	fs__op_begin(&op, w->fs);
	while (!err && go && w->at < w->end) {
		uint64_t stripe = fs__stripe_of_block(w->at), found = next_stripe(w, stripe);

		if (found >= fs__stripe_of_block(w->end - 1) + 1) {
			w->at = w->end;
			break;
		}
		if (found > stripe)
			w->at = found * FS_BLOCKS_PER_STRIPE;
		err = walk_scan(&op, w, limit, fn, ctx, &go);
	}
	fs__op_end(&op);
	return err;
}

/* ---- SEEK_DATA, SEEK_HOLE ---- */

struct seek {
	bool hole;
	uint64_t at; /* block: hole: the first not known to be there; data: the first that is */
	bool found;
};

static bool seek_run(void *ctx, uint64_t first, uint64_t end)
{
	struct seek *s = ctx;

	if (!s->hole) {
		s->at = first;
		s->found = true;
		return false;
	}
	if (first > s->at) {
		s->found = true;
		return false;
	}
	s->at = end;
	return true;
}

/* A scan of outlines takes no limit, so short ranges keep a near hole cheap. */
static int find_hole(struct walk *w, struct seek *s)
{
	uint64_t end = w->end;
	int err;

	do {
		w->at = s->at;
		w->end = u64_min(w->at + KEYS_PER_SCAN, end);
		err = walk_blocks(w, TXN_SCAN_OUTLINES, seek_run, s);
	} while (!err && s->at == w->end && w->end < end);
	return err;
}

static int look(struct fs *fs, const struct fs_inode *rec, uint64_t offset, bool hole, uint64_t *out)
{
	struct fs_stripe_set far = {0};
	struct walk w = {.fs = fs,
			 .data_id = rec->data_id,
			 .at = offset / BLOCK_SIZE,
			 .end = fs__blocks_end(rec->size) / BLOCK_SIZE,
			 .far = &far};
	struct seek s = {.hole = hole, .at = w.at};
	uint64_t at;
	int err = 0;

	if (rec->size > STRIPE_SIZE)
		err = fs__stripes_get(fs, rec->data_id, &far);
	if (!err)
		err = hole ? find_hole(&w, &s) : walk_blocks(&w, 1, seek_run, &s);
	fs__stripes_release(&far);
	if (err)
		return err;
	if (!hole && !s.found)
		return ERR_NO_DATA;
	at = s.at * BLOCK_SIZE;
	at = at > offset ? at : offset;
	*out = at < rec->size ? at : rec->size;
	return 0;
}

static int seekable(const struct fs_inode *rec, uint64_t offset)
{
	if (rec->type != FS_T_FILE)
		return ERR_INVAL;
	return offset >= rec->size ? ERR_NO_DATA : 0;
}

/* Inode and blocks are of one moment if the inode is what it was before. Of contents that have been
 * replaced meanwhile nothing is said: their blocks may be gone. ERR_ABORTED: again, with the new one. */
static int unchanged(struct fs *fs, fs_ino ino, struct fs_inode *rec, bool enough)
{
	struct fs_inode was = *rec;
	int err = fs__inode_get(fs, ino, rec);

	if (err || (rec->data_id == was.data_id && (enough || rec->data_version == was.data_version)))
		return err;
	return ERR_ABORTED;
}

/* The mark of a file in which no gap was found goes; if it has not changed since. */
static void unmark(struct fs *fs, fs_ino ino, struct fs_inode *rec)
{
	struct fs_op op;

	if (fs->o.read_only || fs->view)
		return;
	fs__op_begin(&op, fs);
	fs__if_inode_u64(&op, ino, FS_F_DATA_ID, rec->data_id);
	fs__if_inode_u64(&op, ino, FS_F_DATA_VERSION, rec->data_version);
	fs__set_inode(&op, ino, FS_F_HOLES, 0);
	if (fs__op_exec(&op) == 0) {
		rec->holes = false;
		fs__hint_inode_set(fs, ino, rec);
	}
	fs__op_end(&op);
}

static int seek(struct fs_op *op, fs_ino ino, uint64_t offset, bool hole, uint64_t *out)
{
	struct fs *fs = op->fs;
	struct fs_inode rec;
	int err = fs__inode_get(fs, ino, &rec), found = 0;

	while (!err) {
		err = seekable(&rec, offset);
		if (err)
			return err;
		if (!rec.holes) { /* one run of data, up to the end */
			*out = hole ? rec.size : offset;
			return 0;
		}
		found = look(fs, &rec, offset, hole, out);
		if (found && found != ERR_NO_DATA)
			return found;
		err = unchanged(fs, ino, &rec, op->conflicts + 1 >= LOOKS_MAX);
		if (err != ERR_ABORTED)
			break;
		err = fs__op_conflict(op);
	}
	if (!err && !found && hole && offset < BLOCK_SIZE && *out == rec.size && op->conflicts == 0)
		unmark(fs, ino, &rec);
	return err ? err : found;
}

int fs_seek(struct fs *fs, fs_ino ino, uint64_t offset, bool hole, uint64_t *out)
{
	uint64_t at = 0;
	struct fs_op op;
	int err = fs__settle(fs, ino);

	if (err)
		return err;
	fs__op_begin(&op, fs);
	err = seek(&op, ino, offset, hole, &at);
	fs__op_end(&op);
	if (!err)
		*out = at;
	return err;
}

static int walk_file(struct fs *fs, const struct fs_inode *rec, fs_run_fn *fn, fs_version_fn *each,
		     void *ctx)
{
	struct fs_stripe_set far = {0};
	struct walk w = {.fs = fs,
			 .data_id = rec->data_id,
			 .end = fs__blocks_end(rec->size) / BLOCK_SIZE,
			 .far = &far,
			 .each = each};
	int err = rec->size > STRIPE_SIZE ? fs__stripes_get(fs, rec->data_id, &far) : 0;

	if (!err)
		err = walk_blocks(&w, each ? KEYS_PER_SCAN : TXN_SCAN_OUTLINES, fn, ctx);
	fs__stripes_release(&far);
	return err;
}

int fs__block_runs(struct fs *fs, const struct fs_inode *rec, fs_run_fn *fn, void *ctx)
{
	return walk_file(fs, rec, fn, NULL, ctx);
}

int fs__block_versions(struct fs *fs, const struct fs_inode *rec, fs_version_fn *fn, void *ctx)
{
	return walk_file(fs, rec, NULL, fn, ctx);
}

/* ---- st_blocks ---- */

/* Each open(2) waits for the count. Beyond these bounds it becomes an estimate. */
#define STRIPES_MAX 512u       /* a request each */
#define BLOCKS_MAX  (1u << 19) /* nodes pass over their keys */
#define LISTED_MAX  2048u      /* without tallies, keys travel, and nodes may read the blocks */
#define SAMPLES	    128u
#define SAMPLE_KEYS 8u
#define ROUND_FIRST 8u /* stripes */
#define ROUND_MAX   32u
#define REST_FACTOR 10u /* times its duration, a large count serves a file that keeps changing */
#define REST_NS_MAX (30 * NS_PER_S) /* an outage may have prolonged the count */
#define CREDIT_NS   NS_PER_S	    /* of rest: occasional changes show at once */

struct counting {
	struct fs *fs;
	uint64_t data_id, end; /* blocks */
	struct fs_stripe_set far;
	uint64_t stripes, done, step; /* stripe 0, and those of `far` before the end */
	uint64_t blocks, listed;
	bool has_last, sampled;
	int err;
};

static struct fs_block_count *count_slot(struct fs *fs, uint64_t data_id)
{
	if (!fs->counts)
		fs->counts = mem_must_alloc(sizeof(*fs->counts) * FS_BLOCK_COUNTS);
	return &fs->counts[(data_id ^ data_id >> FS_NUMBER_BITS) % FS_BLOCK_COUNTS];
}

struct found {
	uint64_t keys, end;
};

static bool count_run(void *ctx, uint64_t first, uint64_t end)
{
	struct found *f = ctx;

	f->keys += end - first;
	f->end = end;
	return true;
}

/* Sends one request, and returns the number of keys in the reply. */
static uint64_t count_page(struct counting *c, struct walk *w, uint32_t limit)
{
	struct found f = {0};
	struct fs_op op;
	bool go = true;
	int err;

	fs__op_begin(&op, c->fs);
	err = walk_scan(&op, w, limit, count_run, &f, &go);
	fs__op_end(&op);
	c->err = c->err ? c->err : err;
	c->has_last |= f.keys > 0 && f.end == c->end;
	return f.keys;
}

static struct walk take_stripe(struct counting *c)
{
	uint64_t i = c->done++ * c->step % c->stripes, stripe = i ? c->far.stripes[i - 1] : 0;

	return (struct walk){.data_id = c->data_id,
			     .at = stripe * FS_BLOCKS_PER_STRIPE,
			     .end = u64_min((stripe + 1) * FS_BLOCKS_PER_STRIPE, c->end)};
}

static void count_stripe(void *arg)
{
	struct counting *c = arg;
	struct walk w = take_stripe(c);
	uint16_t place = fs__stripe_place(c->data_id, fs__stripe_of_block(w.at));

	while (!c->err && w.at < w.end && c->listed <= LISTED_MAX) {
		bool claimed = fs_is_claimed(c->fs, fs__number(place, 0));
		uint64_t keys = count_page(c, &w, TXN_SCAN_TALLY);

		c->blocks += keys;
		c->listed += claimed ? 0 : keys; /* a claim must not change the result */
	}
	c->blocks += w.tallied;
}

/* Counts a stripe's first blocks. A window, placed anew for each sample, stands for the others. */
static void sample_stripe(void *arg)
{
	struct counting *c = arg;
	uint64_t turn = c->done;
	struct walk w = take_stripe(c);
	uint64_t blocks = count_page(c, &w, SAMPLE_KEYS);

	if (!c->err && w.at < w.end) {
		uint64_t rest = w.end - w.at, width = u64_min(rest, SAMPLE_KEYS);

		w.at += (rest - width) * turn / (SAMPLES - 1);
		w.end = w.at + width;
		blocks += count_page(c, &w, SAMPLE_KEYS) * rest / width;
	}
	c->blocks += blocks;
}

/* Near the golden section of @n, and coprime to it: such steps spread evenly, and reach all. */
static uint64_t even_step(uint64_t n)
{
	for (uint64_t step = n * 618034 / 1000000;; step++) {
		uint64_t a = n, b = step;

		while (b) {
			uint64_t rest = a % b;

			a = b;
			b = rest;
		}
		if (a == 1)
			return step;
	}
}

static void run_round(struct counting *c, fiber_fn *job, uint64_t wanted)
{
	struct fiber_group jobs = {0};

	for (uint64_t n = u64_min(wanted, ROUND_MAX); n > 0; n--)
		if (n == 1 || fiber_group_start(&jobs, c->fs->b.fibers, job, c))
			job(c);
	fiber_group_join_forwarding(&jobs);
}

/* In whole rounds, so that the choice of stripes does not depend on timing. */
static void count_stripes(struct counting *c)
{
	uint64_t most = u64_min(c->stripes, STRIPES_MAX);

	c->step = even_step(c->stripes);
	while (!c->err && c->done < most && c->blocks < BLOCKS_MAX && c->listed <= LISTED_MAX)
		run_round(c, count_stripe, u64_min(most - c->done, u64_max(c->done, ROUND_FIRST)));
	c->sampled = c->listed > LISTED_MAX;
	if (c->sampled)
		c->done = c->blocks = 0;
	while (!c->err && c->sampled && c->done < SAMPLES)
		run_round(c, sample_stripe, SAMPLES - c->done);
}

static uint64_t if_full(const struct fs_inode *rec)
{
	return (rec->size + 511) / 512;
}

static uint64_t sectors_of(const struct counting *c, const struct fs_inode *rec)
{
	/* An estimate is never 0: tar would take the file for one hole. */
	uint64_t least = c->sampled ? LISTED_MAX : 1;

	CHECK(c->done > 0);
	if (!c->sampled && c->done == c->stripes)
		return c->blocks * SECTORS - (c->has_last ? c->end * SECTORS - if_full(rec) : 0);
	return u64_min(u64_max(c->blocks * c->stripes / c->done, least) * SECTORS, if_full(rec));
}

static bool is_large(const struct counting *c)
{
	return c->done > ROUND_FIRST || c->blocks > 2 * FS_BLOCKS_PER_STRIPE ||
	       c->listed > 2ull * KEYS_PER_SCAN;
}

/* @out comes with the slot's last count. */
static int count(struct fs *fs, const struct fs_inode *rec, struct fs_block_count *out, bool *full)
{
	struct counting c = {.fs = fs,
			     .data_id = rec->data_id,
			     .end = fs__blocks_end(rec->size) / BLOCK_SIZE,
			     .stripes = 1};
	uint64_t began_ns = env_mono_ns(fs->b.env), now_ns;
	uint64_t owed_ns = out->data_id == rec->data_id ? out->rest_end_ns : 0;

	if (rec->size > STRIPE_SIZE)
		c.err = fs__stripes_get(fs, rec->data_id, &c.far);
	for (uint32_t i = 0; i < c.far.count; i++)
		c.stripes += c.far.stripes[i] * FS_BLOCKS_PER_STRIPE < c.end;
	count_stripes(&c);
	fs__stripes_release(&c.far);
	if (c.err)
		return c.err;
	*out = (struct fs_block_count){.data_id = rec->data_id,
				       .data_version = rec->data_version,
				       .sectors = sectors_of(&c, rec)};
	now_ns = env_mono_ns(fs->b.env);
	if (is_large(&c) && !fs->view)
		out->rest_end_ns = u64_max(owed_ns, now_ns) +
				   u64_min((now_ns - began_ns) * REST_FACTOR, REST_NS_MAX);
	*full = !c.sampled && c.blocks == c.end;
	return 0;
}

static bool counts_for(const struct fs_block_count *c, const struct fs_inode *rec)
{
	return c->data_id == rec->data_id && c->data_version == rec->data_version && !c->disturbed;
}

/* Waits while another fiber counts. If that fiber gives up, one waiter takes over; but only once,
 * or the callers' timeouts would add up in an outage. */
static int await_count(struct fs *fs, const struct fs_block_count *slot, uint64_t data_id)
{
	uint64_t turn = slot->turn;
	int err = 0;

	while (!err && slot->busy_id == data_id &&
	       slot->turn - turn < (slot->data_id == data_id ? 1u : 2u))
		err = fiber_cond_wait(&fs->counted, FIBER_NO_DEADLINE);
	return err;
}

/* Fills the file's slot, and reads the inode again into @now. */
static int recount(struct fs *fs, fs_ino ino, const struct fs_inode *rec, struct fs_inode *now,
		   bool *full)
{
	struct fs_block_count *slot = count_slot(fs, rec->data_id), c = *slot;
	int err;

	slot->busy_id = rec->data_id;
	err = count(fs, rec, &c, full);
	if (!err)
		err = fs__inode_get(fs, ino, now);
	if (!err) {
		c.disturbed = !counts_for(&c, now);
		c.turn = slot->turn;
		*slot = c;
	}
	slot->busy_id = 0;
	slot->turn++;
	fiber_cond_broadcast(&fs->counted);
	return err;
}

static bool rests(struct fs *fs, fs_ino ino, const struct fs_block_count *c, bool waited)
{
	bool in_use = waited || c->disturbed || fs_written_here(fs, ino);

	return env_mono_ns(fs->b.env) + (in_use ? 0 : CREDIT_NS) < c->rest_end_ns;
}

/* Of the state that @rec is, if the file is left alone meanwhile; at last of what was seen. */
static int count_current(struct fs *fs, fs_ino ino, struct fs_inode *rec, uint64_t *out)
{
	for (unsigned looks = 0; rec->holes && looks < LOOKS_MAX; looks++) {
		const struct fs_block_count *c = count_slot(fs, rec->data_id);
		bool full = false, waits = looks == 0 && c->busy_id == rec->data_id;
		int err = waits ? await_count(fs, c, rec->data_id) : 0;
		struct fs_inode now;

		*out = c->sectors;
		if (err || counts_for(c, rec))
			return err;
		if (c->data_id == rec->data_id && rests(fs, ino, c, waits)) {
			*out = u64_min(u64_max(c->sectors, SECTORS), if_full(rec));
			return 0;
		}
		err = recount(fs, ino, rec, &now, &full);
		if (err)
			return err;
		*out = c->sectors;
		if (c->disturbed && looks + 1 == LOOKS_MAX && now.data_id == rec->data_id)
			return 0;
		*rec = now;
		if (c->disturbed)
			continue;
		if (rec->holes && full)
			unmark(fs, ino, rec);
		return 0;
	}
	*out = if_full(rec);
	return 0;
}

bool fs_seems_sparse(struct fs *fs, fs_ino ino)
{
	struct fs_inode rec;

	return fs__hint_inode(fs, ino, &rec) && rec.holes;
}

int fs__unmarked_gap(struct fs *fs, fs_ino ino, struct fs_inode *rec, bool *gap)
{
	struct fs_inode now;
	uint64_t at = 0;
	int err = fs__inode_get(fs, ino, rec);

	*gap = false;
	for (unsigned i = 0; !err && i < LOOKS_MAX; i++) {
		if (rec->type != FS_T_FILE || rec->holes || rec->size == 0)
			return 0;
		err = look(fs, rec, 0, true, &at);
		if (!err)
			err = fs__inode_get(fs, ino, &now);
		if (!err && now.data_version == rec->data_version && now.data_id == rec->data_id) {
			*gap = at < rec->size;
			return 0;
		}
		*rec = now;
	}
	return err;
}

int fs_stat(struct fs *fs, fs_ino ino, struct fs_attr *a)
{
	struct fs_inode rec;
	uint64_t blocks = 0, flushes = fs->stats.flushes;
	int err = fs__inode_get(fs, ino, &rec);
	bool counted;

	if (err)
		return err;
	counted = rec.type == FS_T_FILE && rec.holes;
	if (counted)
		err = count_current(fs, ino, &rec, &blocks);
	if (err)
		return err;
	fs__attr(fs, ino, &rec, a);
	if (counted)
		a->blocks = blocks + fs__pending_blocks(fs, ino);
	return fs__pending_recheck(fs, flushes, a);
}
