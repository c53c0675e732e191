/* Making, opening and closing a file system; statistics. */
#include "base/bytes.h"
#include "fs/claim/claim.h"
#include "fs/handover/handover_internal.h"
#include "fs/hold/hold.h"
#include "fs/names/spread.h"
#include "fs/pending/pending.h"
#include "fs/lock/lock_internal.h"
#include "fs/data/read_ahead.h"
#include "kv/layout.h"

#define COUNTER_FIRST 1024u

/* ---- format ---- */

static void add_counter(struct fs_op *op, const char *name, uint64_t value)
{
	struct fs_key k;
	uint8_t b[8];

	fs__meta_key(&k, name);
	le64_put(b, value);
	txn_if_absent(&op->m, fs__key_slice(&k));
	txn_put(&op->m, fs__key_slice(&k), slice_of(b, sizeof(b)));
}

/* A store that has no counters yet gets them; in a cluster they are there from the start. */
static int make_counters(struct fs *fs)
{
	static const struct {
		const char *name;
		uint64_t first;
	} counters[] = {{KV_KEY_INODES, COUNTER_FIRST}, {KV_KEY_RENAME, 0}};

	for (size_t i = 0; i < sizeof(counters) / sizeof(counters[0]); i++) {
		struct fs_op op;
		int err;

		fs__op_begin(&op, fs);
		do {
			fs__op_reset(&op);
			add_counter(&op, counters[i].name, counters[i].first);
			err = fs__op_exec(&op);
		} while (fs__op_again(&op, &err));
		fs__op_end(&op);
		if (err && err != ERR_CONDITION)
			return err;
	}
	return 0;
}

static void add_system(struct fs_op *op)
{
	struct fs_system sys = {.version = FS_FORMAT_VERSION};
	uint8_t b[FS_SYSTEM_SIZE];
	struct fs_key k;

	le64_put(sys.hash_key, env_random(op->fs->b.env));
	le64_put(sys.hash_key + 8, env_random(op->fs->b.env));
	fs__system_encode(b, &sys);
	fs__key_system(&k);
	txn_if_absent(&op->m, fs__key_slice(&k));
	txn_put(&op->m, fs__key_slice(&k), slice_of(b, sizeof(b)));
}

static void add_root(struct fs_op *op, const struct fs_cred *owner)
{
	struct fs_inode root = {.perm = 0755,
				.type = FS_T_DIR,
				.uid = owner->uid,
				.gid = owner->gid,
				.nlink = 2,
				.data_id = FS_ROOT_INO,
				.data_version = 1,
				.perm_version = 1,
				.parent = FS_ROOT_INO};
	struct fs_key k;

	fs__key_inode(&k, FS_ROOT_INO);
	txn_if_absent(&op->m, fs__key_slice(&k));
	fs__put_inode(op, FS_ROOT_INO, &root, (struct slice){0});
}

static int is_formatted(struct fs *fs, bool *yes)
{
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	fs__key_system(&k);
	txn_get(&op.m, fs__key_slice(&k));
	err = fs__op_read(&op);
	*yes = !err && fs__op_value(&op, 0)->status != ERR_NOT_FOUND;
	fs__op_end(&op);
	return err;
}

int fs_format(const struct fs_backend *b, const struct fs_cred *owner)
{
	struct fs fs = {.b = *b};
	struct fs_op op;
	bool exists;
	int err = is_formatted(&fs, &exists); /* a full store writes nothing, and need not */

	if (exists || err == ERR_READ_ONLY) /* a standby gets its file system from its source */
		return ERR_EXISTS;
	if (!err)
		err = make_counters(&fs);
	if (err)
		return err;
	fs__op_begin(&op, &fs);
	do {
		fs__op_reset(&op);
		add_system(&op);
		add_root(&op, owner);
		err = fs__op_exec(&op);
	} while (fs__op_again(&op, &err));
	fs__op_end(&op);
	return err == ERR_CONDITION ? ERR_EXISTS : err;
}

/* ---- open and close ---- */

struct fs *fs__new(const struct fs_backend *b, const struct fs_options *o)
{
	struct fs *fs = mem_must_alloc(sizeof(*fs));

	fs->b = *b;
	if (o)
		fs->o = *o;
	CHECK(!fs->o.observer || !fs->o.reader);
	fs->o.read_only |= fs->o.observer || fs->o.reader;
	fs->o.keep_locks &= !fs->o.reader; /* a delegation is exclusive */
	if (fs->o.observer)
		fs->b.session = 0;
	fs->hash_mask = UINT64_MAX;
	fs__hints_init(&fs->hints);
	block_cache_init(&fs->cache, fs->o.cache_bytes);
	fs__holds_init(fs);
	TAILQ_INIT(&fs->reap.jobs);
	TAILQ_INIT(&fs->reap.handed);
	TAILQ_INIT(&fs->ahead.readers);
	TAILQ_INIT(&fs->pending.batches);
	LIST_INIT(&fs->files);
	return fs;
}

static void fs_free(struct fs *fs)
{
	CHECK(fs->nodes == NULL && fs->tasks.count == 0 && TAILQ_EMPTY(&fs->reap.jobs));
	CHECK(fs->atime.count == 0 && fs->ahead.pieces == 0);
	lock__free(fs);
	fs__holds_free(fs);
	fs__hints_release(&fs->hints);
	block_cache_clear(&fs->cache);
	mem_free(fs->counts);
	mem_free(fs->gauges);
	mem_free(fs->lease_ahead);
	mem_free(fs->prefetch);
	fs__spread_free(fs);
	mem_free(fs->pending.losses);
	buf_release(&fs->notify.closes);
	mem_free(fs);
}

int fs_open(const struct fs_backend *b, const struct fs_options *o, struct fs **out, struct msg *m)
{
	struct fs *fs = fs__new(b, o);
	int err = fs__settle_version(fs, m);

	if (!err) {
		err = fs__holds_join(fs);
		if (err)
			msg_set(m, err, "joining the other mounts: %s", err_text(err));
	}
	if (err) {
		fs_free(fs);
		return err;
	}
	fs__claims_open(fs);
	if (b->on_session)
		b->on_session(b->ctx, fs);
	*out = fs;
	return 0;
}

struct fs *fs_open_snapshot(const struct fs *live, const struct fs_backend *b)
{
	struct fs *fs = fs__new(b, &(struct fs_options){.read_ahead_bytes = live->o.read_ahead_bytes,
							.volume = live->o.volume,
							.observer = true,
							.frozen = true});

	fs->hash_mask = live->hash_mask;
	fs->is_version_3 = live->is_version_3;
	memcpy(fs->hash_key, live->hash_key, sizeof(live->hash_key));
	return fs;
}

struct fs *fs_open_treeless(const struct fs_backend *b, const struct fs_options *o)
{
	struct fs *fs = fs__new(b, o);

	CHECK(o->observer && b->on_session);
	fs__trail_session(fs, 0);
	b->on_session(b->ctx, fs);
	return fs;
}

int fs_read_hash_key(const struct fs_backend *b, uint8_t key[FS_HASH_KEY_SIZE])
{
	struct fs fs = {.b = *b};
	uint32_t version;
	struct msg m;
	int err = fs__read_system(&fs, &version, &m);

	if (!err)
		memcpy(key, fs.hash_key, sizeof(fs.hash_key));
	return err;
}

void fs_set_hash_key(struct fs *fs, const uint8_t key[FS_HASH_KEY_SIZE])
{
	memcpy(fs->hash_key, key, sizeof(fs->hash_key));
}

static void wake_sleepers(struct fs *fs, bool all)
{
	struct fiber_member *m;

	TAILQ_FOREACH(m, &fs->tasks.members, link) {
		struct fs_task *t = m->arg;

		t->stop = true;
		if (m->fiber && (all || t->sleeping))
			fiber_interrupt(m->fiber);
	}
}

void fs_close(struct fs *fs)
{
	struct fs_file *f;

	if (!fs)
		return;
	(void)fs_flush_last(fs, 0);
	while ((f = LIST_FIRST(&fs->files)) != NULL) { /* not closed by the kernel: a lazy umount */
		fs_file_close(f);
		fs->abandoned = fs->abandoned || fiber_interrupted();
	}
	hold__unpin_all(fs);
	lock__drop_all(fs);
	fs->closing = true;
	wake_sleepers(fs, false);
	while (fs->tasks.count > 0) {
		if (fs__wait(&fs->tasks.ended)) { /* an interrupt: the rest is left */
			fs->abandoned = true;
			wake_sleepers(fs, true);
			fiber_interrupt_clear();
		}
	}
	fs__claims_close(fs);
	fs__holds_leave(fs);
	if (fs->b.on_session)
		fs->b.on_session(fs->b.ctx, NULL);
	fs_free(fs);
}

/* ---- numbers ---- */

void fs_stats_get(const struct fs *fs, struct fs_stats *out)
{
	const struct fs_batch *oldest = TAILQ_FIRST(&fs->pending.batches);

	*out = fs->stats;
	out->batch_last = fs->claims ? fs->claims->queue.last : fs->pending.last;
	out->batch_done = fs->claims ? fs->claims->queue.landed : fs->pending.last;
	if (oldest)
		out->batch_done = oldest->number - 1;
	out->unreaped = hold__backlog(fs) + fs->reap.waiting + fs->reap.running;
	out->ahead_bytes = fs->ahead.pieces * FS_AHEAD_PIECE;
	out->cache_bytes = fs->cache.bytes;
	out->claim_bytes = fs->claims ? txn_overlay_bytes(fs->claims->overlay) : 0;
}
