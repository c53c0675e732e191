/* Chooses and fetches the siblings of small files. PREFETCH.md has the states and invariants. */
#include "fs/data/fs_prefetch.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/u64.h"
#include "fs/names/spread.h"

#define FILES	      4096u /* direct-mapped */
#define TOURS	      64u
#define NAMES_FIRST   8u /* of a batch */
#define NAMES_GROWTH  4u
#define NAMES_MAX     128u
#define TRIAL_NAMES   (NAMES_FIRST + NAMES_FIRST * NAMES_GROWTH + NAMES_MAX)
#define NAMES_PER_HIT 16u /* a tour lists no more after its trial */
#define IN_ORDER_MIN  4u  /* steps; by chance, one read in 120 ends such a run */

#define RECORD_BYTES	256ull		/* an inode with its keys, in a listing or beside blocks */
#define DEBT_MAX	(768ull * 1024) /* the rest of 1 MiB is for long names and their leases */
#define BATCH_BYTES_MIN (128ull * 1024)

static_assert((1 + FS_PREFETCH_SIZE_MAX / BLOCK_SIZE) * NAMES_MAX <= TXN_READS_MAX, "one request");
static_assert((NAMES_MAX + 1) * RECORD_BYTES + FS_PREFETCH_SIZE_MAX <= BATCH_BYTES_MIN,
	      "each batch can afford its first file");

struct small_file {
	fs_ino ino, dir;
	uint64_t hash;	       /* of its name */
	uint64_t read_version; /* the data version that the kernel has read; 0: none */
};

struct tour {
	fs_ino dir; /* 0: the slot is free, once it is not busy */
	uint64_t read_ns, read_hash; /* of the last read */
	uint64_t steps;		     /* reads before it that went in the order of a listing */
	uint64_t first;		     /* the hash at which the tour began */
	uint64_t next, end;	     /* the hashes that it has yet to list in this lap */
	uint64_t listed, fetched, hits;
	uint64_t debt;	       /* as the mount's, of this directory alone */
	uint32_t names, files; /* that the last batch could list; that it asked for */
	bool busy;	       /* a batch is under way */
	uint64_t asked_from, asked_to, asked_ns; /* its hashes, once it has chosen files */
};

struct fs_prefetch {
	struct small_file files[FILES];
	struct tour tours[TOURS];
	struct fiber_cond ended; /* a batch */
	uint64_t debt;	     /* fetched bytes that reads have not paid for */
	uint64_t link_bytes; /* what the link carries in FS_PREFETCH_WAIT_NS, by the last batch */
};

struct batch {
	struct fs_op op;
	uint64_t bytes;
	uint32_t count;
	struct sibling {
		fs_ino ino;
		uint64_t data_id, size;
		uint32_t group;
	} files[NAMES_MAX];
};

/* ---- files and tours ---- */

static struct small_file *file_find(struct fs_prefetch *p, fs_ino ino)
{
	return p->files[ino % FILES].ino == ino ? &p->files[ino % FILES] : NULL;
}

static struct tour *tour_find(struct fs_prefetch *p, fs_ino dir)
{
	for (struct tour *t = p->tours; t < p->tours + TOURS; t++)
		if (t->dir == dir)
			return t;
	return NULL;
}

/* The least recently used tour without a batch, or NULL. */
static struct tour *tour_oldest(struct fs_prefetch *p)
{
	struct tour *oldest = NULL;

	for (struct tour *t = p->tours; t < p->tours + TOURS; t++)
		if (!t->busy && (!oldest || t->read_ns < oldest->read_ns))
			oldest = t;
	return oldest;
}

static bool can_afford(const struct fs_prefetch *p, const struct tour *t, uint64_t bytes)
{
	return u64_max(p->debt, t->debt) + bytes <= DEBT_MAX;
}

static void charge(struct fs_prefetch *p, struct tour *t, uint64_t bytes)
{
	p->debt += bytes;
	t->debt += bytes;
}

static void pay(struct fs_prefetch *p, struct tour *t, uint64_t bytes) /* @t may be NULL */
{
	p->debt -= u64_min(p->debt, bytes);
	if (t)
		t->debt -= u64_min(t->debt, bytes);
}

void fs__prefetch_note_lookup(struct fs *fs, const struct fs_name *n, const struct fs_inode *rec)
{
	struct small_file *file;

	if (!fs__is_small_file(rec) || !fs->o.read_ahead_bytes || !fs->o.cache_bytes)
		return;
	if (!fs->prefetch)
		fs->prefetch = mem_must_alloc(sizeof(*fs->prefetch));
	file = &fs->prefetch->files[n->entry.ino % FILES];
	if (file->ino != n->entry.ino)
		*file = (struct small_file){.ino = n->entry.ino};
	file->dir = n->dir;
	file->hash = n->hash;
}

void fs__prefetch_forget(struct fs *fs, fs_ino ino)
{
	struct small_file *file;
	struct tour *t;

	if (!fs->prefetch)
		return;
	file = file_find(fs->prefetch, ino);
	t = file ? NULL : tour_find(fs->prefetch, ino);
	if (file)
		file->ino = 0;
	if (t)
		t->dir = 0;
}

/* ---- a batch ---- */

/* Reading a claimed place together with others would end the claim. */
static bool is_wanted(struct fs *fs, fs_ino ino, const struct fs_inode *rec)
{
	const struct small_file *file = file_find(fs->prefetch, ino);
	size_t len;

	return fs__is_small_file(rec) && fs__place(rec->data_id) == fs__place(ino) &&
	       !fs_is_claimed(fs, ino) && !(file && file->read_version == rec->data_version) &&
	       !block_cache_get(&fs->cache, ino, rec->data_version, 0, &len);
}

/* A lease on an inode elsewhere also shows that its group answers, and that nobody claims it. */
static bool listed_inode(struct fs *fs, fs_ino ino, struct txn_value ref, struct fs_inode *rec)
{
	struct fs_key k;

	fs__key_inode(&k, ino);
	if (ref.status == ERR_ELSEWHERE && fs->b.leased_value &&
	    fs->b.leased_value(fs->b.ctx, fs__key_slice(&k), 0, &ref.value))
		ref.status = 0;
	return !ref.status && fs__inode_decode(ref.value, rec) == 0;
}

/* False: the batch is full. */
static bool batch_add(struct batch *b, struct tour *t, const struct txn_item *name)
{
	struct fs_prefetch *p = b->op.fs->prefetch;
	struct fs_dentry d;
	struct fs_inode rec;
	uint64_t bytes;

	if (fs__dentry_decode(name->value, &d) != 0 ||
	    !listed_inode(b->op.fs, d.ino, name->ref, &rec) || !is_wanted(b->op.fs, d.ino, &rec))
		return true;
	bytes = rec.size + RECORD_BYTES;
	if (b->count == NAMES_MAX || !can_afford(p, t, bytes) ||
	    b->bytes + bytes > u64_max(p->link_bytes, BATCH_BYTES_MIN))
		return false;
	charge(p, t, bytes);
	b->bytes += bytes;
	b->files[b->count++] =
		(struct sibling){d.ino, rec.data_id, rec.size, fs__group_at(b->op.fs, fs__place(d.ino))};
	return true;
}

static void batch_choose(struct batch *b, struct tour *t, const struct txn_read_result *page)
{
	for (uint32_t i = 0; i < page->item_count; i++) {
		const struct txn_item *name = &page->items[i];

		if (name->key.len < FS_DENTRY_HEAD)
			continue;
		if (!batch_add(b, t, name))
			return;
		t->next = be64_get(name->key.p + FS_KEY_HEAD) + 1;
		t->listed++;
	}
	if (!page->more)
		t->next = t->end;
}

static int batch_list(struct batch *b, struct tour *t)
{
	struct fs_prefetch *p = b->op.fs->prefetch;
	struct fs_key from, to;
	struct fs_op op;
	int err;

	fs__key_dentry(&from, t->dir, t->next, (struct slice){0});
	fs__key_dentry(&to, t->dir, t->end, (struct slice){0});
	fs__op_begin(&op, b->op.fs);
	txn_scan_ref(&op.m, fs__key_slice(&from), fs__key_slice(&to), t->names, 0, FS_KIND_INODE,
		     (struct slice){0});
	op.m.prefetch_bytes = (uint32_t)(t->names * RECORD_BYTES);
	err = fs__op_exec(&op);
	if (!err) {
		uint64_t absent = t->names - u64_min(op.r.reads[0].item_count, t->names);

		pay(p, t, absent * RECORD_BYTES);
		batch_choose(b, t, &op.r.reads[0]);
	}
	fs__op_end(&op);
	return err;
}

/* Each inode comes from the same state as its blocks, but the listing may be older. */
static void store_files(const struct fs_op *op, const struct sibling *first, const struct sibling *end)
{
	struct fs_prefetch *p = op->fs->prefetch;
	uint32_t read = 0;

	for (const struct sibling *s = first; s < end; s++) {
		const struct txn_value *v = fs__op_value(op, read++);
		struct fs_inode rec = {0};
		bool same = !v->status && fs__inode_decode(v->value, &rec) == 0 &&
			    rec.data_id == s->data_id;
		uint64_t bytes = 0;

		for (uint64_t block = 0; block * BLOCK_SIZE < s->size; block++) {
			v = fs__op_value(op, read++);
			bytes += v->value.len;
			if (same && !v->status)
				block_cache_put(&op->fs->cache, s->ino, rec.data_version, block,
						v->value);
		}
		if (bytes > s->size)
			p->debt = u64_min(p->debt + bytes - s->size, DEBT_MAX);
	}
	CHECK(read == op->m.read_count);
}

static int fetch_files(struct fs_op *op, const struct sibling *first, const struct sibling *end)
{
	uint32_t rescues = op->fs->rescues;
	struct fs_key k;
	int err;

	fs__op_reset(op);
	op->m.prefetch_bytes = 0;
	for (const struct sibling *s = first; s < end; s++) {
		if (fs_is_claimed(op->fs, s->ino)) /* since the listing */
			return 0;
		fs__key_inode(&k, s->ino);
		txn_get(&op->m, fs__key_slice(&k));
		fs__get_blocks(op, s->data_id, 0, (size_t)s->size);
		op->m.prefetch_bytes += (uint32_t)(s->size + RECORD_BYTES);
	}
	err = fs__op_exec(op);
	if (!err && rescues == op->fs->rescues) /* versions recur after a rescue */
		store_files(op, first, end);
	return err;
}

static int by_group(const void *left, const void *right)
{
	const struct sibling *a = left, *b = right;

	if (a->group != b->group)
		return a->group < b->group ? -1 : 1;
	return (a->ino > b->ino) - (a->ino < b->ino);
}

/* A request over several groups would fetch everything twice. After an error, each read asks for
 * itself. */
static void batch_fetch(struct batch *b, struct tour *t)
{
	struct fs *fs = b->op.fs;
	int err = 0;

	qsort(b->files, b->count, sizeof(b->files[0]), by_group);
	t->asked_to = t->next;
	t->asked_ns = env_mono_ns(fs->b.env);
	for (uint32_t first = 0, end = 0; !err && first < b->count; first = end) {
		while (end < b->count && b->files[end].group == b->files[first].group)
			end++;
		err = fetch_files(&b->op, b->files + first, b->files + end);
	}
	t->asked_to = 0;
	fs->prefetch->link_bytes =
		err ? 0 : b->bytes * FS_PREFETCH_WAIT_NS / (env_mono_ns(fs->b.env) - t->asked_ns + 1);
}

static void batch_main(struct fs *fs, struct fs_task *task)
{
	struct tour *t = &fs->prefetch->tours[task->arg];
	struct batch b = {0};

	CHECK(t->busy && t->next < t->end);
	task->sleeping = true; /* so fs_close interrupts the requests */
	fs__op_begin(&b.op, fs);
	t->asked_from = t->next;
	if (!t->dir || task->stop || batch_list(&b, t) != 0)
		t->next = t->end;
	else if (b.count > 0)
		batch_fetch(&b, t);
	fs__op_end(&b.op);
	CHECK(can_afford(fs->prefetch, t, 0));
	t->files = b.count;
	t->fetched += b.count;
	t->busy = false;
	fiber_cond_broadcast(&fs->prefetch->ended);
}

/* ---- reads ---- */

static bool tour_pays(const struct tour *t)
{
	return t->listed < TRIAL_NAMES ||
	       (2 * t->hits >= t->fetched && t->listed <= TRIAL_NAMES + NAMES_PER_HIT * t->hits);
}

/* A reader in the order of a listing needs no name that it has passed. Others get a second lap, for
 * the names before the first one. False: no name is left. */
static bool tour_advance(struct tour *t)
{
	if (t->names == 0) {
		t->first = t->next = t->read_hash;
		t->end = UINT64_MAX;
	}
	if (t->steps >= IN_ORDER_MIN && t->end == UINT64_MAX) {
		t->next = u64_max(t->next, t->read_hash + 1);
	} else if (t->next == UINT64_MAX) {
		t->next = 0;
		t->end = t->first;
	}
	return t->next < t->end;
}

static void batch_start(struct fs *fs, struct tour *t)
{
	struct fs_prefetch *p = fs->prefetch;

	if (t->busy || !can_afford(p, t, BATCH_BYTES_MIN) || !tour_pays(t) || !tour_advance(t) ||
	    fs__background(fs, batch_main, (uint64_t)(t - p->tours)) != 0)
		return;
	t->busy = true;
	t->names = t->names ? (uint32_t)u64_min((uint64_t)t->names * NAMES_GROWTH, NAMES_MAX)
			    : NAMES_FIRST;
	charge(p, t, t->names * RECORD_BYTES);
}

/* Returns the directory's tour if it has seen another file before this one. */
static struct tour *tour_visit(struct fs *fs, const struct small_file *file)
{
	struct tour *t = tour_find(fs->prefetch, file->dir);
	uint64_t now_ns = env_mono_ns(fs->b.env);

	if (!t || (!t->busy && now_ns - t->read_ns >= FS_PREFETCH_IDLE_NS)) {
		uint64_t debt = t ? t->debt : 0;

		t = t ? t : tour_oldest(fs->prefetch);
		if (!t)
			return NULL;
		*t = (struct tour){
			.dir = file->dir, .read_hash = file->hash, .read_ns = now_ns, .debt = debt};
	}
	if (t->read_hash == file->hash)
		return NULL;
	t->steps = t->read_hash < file->hash ? t->steps + 1 : 0;
	t->read_hash = file->hash;
	if (t->names == 0 || t->next < t->end) /* a finished tour must not keep new files out */
		t->read_ns = now_ns;
	return t;
}

void fs__prefetch_note_read(const struct fs_file *f, uint64_t offset, size_t len, bool hit)
{
	struct fs *fs = f->fs;
	const struct fs_inode *rec = &f->node->seen;
	struct small_file *file = file_find(fs->prefetch, f->node->ino);
	uint64_t bytes = u64_min(len, rec->size - u64_min(offset, rec->size)) + 2 * RECORD_BYTES;
	struct tour *t;

	pay(fs->prefetch, file ? tour_find(fs->prefetch, file->dir) : NULL, hit ? 2 * bytes : bytes);
	if (!file || offset > 0)
		return;
	file->read_version = rec->data_version;
	t = tour_visit(fs, file);
	if (!t)
		return;
	t->hits += hit;
	/* The lookup of a spread file may just have leased siblings that the tour has passed. */
	if (!hit && !t->busy && t->steps >= IN_ORDER_MIN &&
	    fs__group_at(fs, fs__place(file->ino)) != fs__group_at(fs, fs__place(file->dir))) {
		t->next = t->listed = 0;
		t->end = UINT64_MAX;
	}
	if (hit && t->fetched > t->hits + t->files / 2)
		return;
	/* Without a lease, each read needs a request anyway. */
	if (!fs_is_claimed(fs, file->dir) && fs_is_leased(fs, file->ino))
		batch_start(fs, t);
}

int fs__prefetch_await(struct fs *fs, fs_ino ino)
{
	const struct small_file *file = file_find(fs->prefetch, ino);
	const struct tour *t = file ? tour_find(fs->prefetch, file->dir) : NULL;
	uint64_t to;
	int err = 0;

	if (!t || file->hash < t->asked_from || file->hash >= t->asked_to)
		return 0;
	CHECK(t->busy);
	to = t->asked_to;
	while (!err && t->asked_to == to)
		err = fs__wait_until(&fs->prefetch->ended, t->asked_ns + FS_PREFETCH_WAIT_NS);
	return err == ERR_TIMEOUT ? 0 : err;
}
