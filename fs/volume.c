/* Making volumes, and what a mount knows of their use. */
#include "fs/volume.h"

#include "base/u64.h"
#include "fs/hold/hold.h"
#include "fs/quota.h"

#define FRESH_NS    (KV_VOLUMES_NS / 2) /* then a mount asks again, */
#define STALE_NS    (2 * NS_PER_S)	/* and then it trusts its figures no more */
#define STATFS_NS   (10 * NS_PER_MS)	/* statfs asks sooner */
#define NEAR_PART   8u			/* the last such part of a quota is near it, */
#define NEAR_INODES 16384u		/* but at most so many, or FS_PENDING_BYTES_MAX */
#define FULL_PART   100u		/* within such a part of a quota, df shows 100 % */
#define FREED_NS    (100 * NS_PER_MS)	/* between two looks for freed space */
#define VAIN_MAX    3u			/* after so many waits that left a volume full, */
#define VAIN_NS	    (10 * NS_PER_S)	/* statfs does not wait for so long */
#define DEPTH_MAX   65536u		/* a longer way up is a loop */

static_assert(FRESH_NS + KV_VOLUMES_NS < STALE_NS, "new figures come while the old ones count");

static struct kv_client *client_of(const struct fs *fs)
{
	return (fs->live ? fs->live : fs)->b.client;
}

/* ---- roots ---- */

/* Old mounts have made directories without a volume's number in one, so all ancestors count. */
static int check_outside(struct fs *fs, fs_ino dir)
{
	struct fs_inode rec = {.parent = dir};
	int err = 0;

	for (uint32_t depth = 0; !err && rec.parent != FS_ROOT_INO; depth++) {
		if (volume_of(rec.parent))
			return ERR_CROSS_VOLUME;
		err = depth < DEPTH_MAX ? fs__inode_get(fs, rec.parent, &rec) : ERR_LOOP;
		if (!err && rec.type != FS_T_DIR)
			err = ERR_NOT_DIR;
	}
	return err;
}

/* One at a time: the jobs of a restore would all choose the same id. */
static int add_record(struct fs *fs, struct volume_size quota, fs_ino *root)
{
	struct fs_node *turn = fs__node_get(fs, FS_ROOT_INO);
	int err = fs__node_lock(turn);

	if (!err) {
		err = kv_volume_add(client_of(fs), quota, root);
		fs__node_unlock(turn);
	}
	fs__node_put(fs, turn);
	return err;
}

int fs_volume_make(struct fs *fs, const struct fs_cred *cred, fs_ino parent, struct slice name,
		   struct volume_size quota, struct fs_attr *a)
{
	struct fs_make q = {.cred = cred,
			    .parent = parent,
			    .name = name,
			    .mode = S_IFDIR | 0777,
			    .lenient = true};
	struct fs_inode rec;
	struct fs_attr old;
	uint64_t counter;
	fs_ino ino;
	int err = client_of(fs) ? check_outside(fs, parent) : ERR_LEVEL;

	if (err)
		return err;
	err = fs_lookup(fs, parent, name, &old); /* so that a usual mistake uses up no id */
	if (err != ERR_NOT_FOUND)
		return err ? err : ERR_EXISTS;
	err = fs__ino_next(fs, &counter);
	if (err || counter >> VOLUME_SHIFT)
		return err ? err : ERR_RANGE;
	q.ino = fs__number(fs__place_hash(counter, 0), counter);
	err = add_record(fs, quota, &q.ino);
	if (!err && fs->view)
		err = fs__view_number(fs->view, q.ino);
	if (!err)
		err = fs__make(fs, &q, &ino, &rec);
	if (!err)
		fs__attr(fs, ino, &rec, a);
	return err;
}

int fs_volume_get(struct fs *fs, const struct fs_attr *a, struct kv_volume *out)
{
	int err;

	if (!fs__may_be_volume(a) || !client_of(fs))
		return ERR_NO_DATA;
	err = kv_volume_get(client_of(fs), volume_of(a->ino), out);
	if (!err && !out->root)
		*out = (struct kv_volume){.root = a->ino, .had_writer = true};
	return err || out->root == a->ino ? err : ERR_NO_DATA;
}

int fs_volume_confirm(struct fs *snapshot, struct kv_volume *v)
{
	struct fs_inode root;
	int err = kv_volume_is_trusted(v) ? fs__inode_get(snapshot, v->root, &root) : 0;

	if (err != ERR_STALE && err != ERR_CORRUPT)
		return err;
	v->root = 0;
	return 0;
}

int fs_volume_set(struct fs *fs, const struct fs_attr *a, struct volume_size quota)
{
	struct kv_volume v;
	int err;

	do {
		err = fs_volume_get(fs, a, &v);
		if (err)
			return err;
		v.quota.bytes = quota.bytes == FS_QUOTA_KEEP ? v.quota.bytes : quota.bytes;
		v.quota.inodes = quota.inodes == FS_QUOTA_KEEP ? v.quota.inodes : quota.inodes;
		err = kv_volume_put(client_of(fs), &v);
	} while (err == ERR_CONDITION);
	return err;
}

int fs_volume_note_writer(struct fs *fs, const struct fs_attr *a)
{
	struct kv_volume v;
	int err;

	do {
		err = fs_volume_get(fs, a, &v);
		if (err || (v.had_writer && v.version))
			return err;
		v.had_writer = true;
		err = kv_volume_put(client_of(fs), &v);
	} while (err == ERR_CONDITION);
	return err;
}

/* ---- use ---- */

struct fs_gauge { /* of one volume */
	struct volume_size quota, used;
	struct volume_size sent;  /* by this mount, and perhaps not in `used` yet; it fades */
	uint64_t asked_ns, at_ns; /* 0: never */
	bool asking;
	bool shown_full; /* by the last statfs: a long `rm -r` may have freed only a part by now */
	uint32_t vain_waits;
	uint64_t vain_ns; /* the end of the last one */
	struct fs_grace grace;
};

static struct fs_gauge *gauge_of(struct fs *fs, uint32_t id)
{
	if (!fs->gauges)
		fs->gauges = mem_must_alloc(VOLUME_IDS * sizeof(*fs->gauges));
	return &fs->gauges[id - VOLUME_FIRST];
}

struct fs_grace *fs__grace_of(struct fs *fs, uint32_t volume)
{
	return &gauge_of(fs, volume ? volume : VOLUME_BENCH)->grace; /* no volume has that id */
}

static int refresh(struct fs *fs, uint32_t id, uint64_t wait_ns)
{
	struct fs_gauge *g = gauge_of(fs, id);
	struct kv_volume v;
	int err = kv_volume_ask(client_of(fs), id, wait_ns, &v);

	if (err)
		return err;
	g->quota = v.quota;
	g->used = v.used;
	g->at_ns = env_mono_ns(fs->b.env) | 1;
	return 0;
}

static void refresh_task(struct fs *fs, struct fs_task *t)
{
	struct fs_gauge *g = gauge_of(fs, (uint32_t)t->arg);

	t->sleeping = true; /* closing does not wait for it */
	if (!t->stop && refresh(fs, (uint32_t)t->arg, STALE_NS) == 0)
		g->sent = (struct volume_size){g->sent.bytes * 3 / 4, g->sent.inodes * 3 / 4};
	t->sleeping = g->asking = false;
}

void fs__volumes_sent(struct fs *fs, const struct txn_mini *m)
{
	for (uint32_t i = 0; fs->gauges && i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];
		uint32_t id =
			u->kind == TXN_PUT || u->kind == TXN_PATCH ? volume_of_key(u->key) : 0;

		if (id)
			volume_charge(&gauge_of(fs, id)->sent, u->key, u->value.len);
	}
}

static bool is_near(uint64_t quota, uint64_t used, uint64_t margin_max)
{
	return quota && used + u64_min(quota / NEAR_PART, margin_max) >= quota;
}

bool fs__volume_is_short(struct fs *fs, uint32_t id)
{
	struct fs_gauge *g;
	uint64_t now;

	if (!id || !fs->b.client)
		return false;
	g = gauge_of(fs, id);
	now = env_mono_ns(fs->b.env);
	if (!g->asking && (!g->asked_ns || now > g->asked_ns + FRESH_NS)) {
		if (now > g->asked_ns + STALE_NS)
			g->sent = (struct volume_size){0};
		g->asked_ns = now;
		g->asking = fs__background(fs, refresh_task, id) == 0;
	}
	return !g->at_ns || now > g->at_ns + STALE_NS ||
	       is_near(g->quota.bytes, g->used.bytes + g->sent.bytes + fs->stats.pending_bytes,
		       FS_PENDING_BYTES_MAX) ||
	       is_near(g->quota.inodes, g->used.inodes + g->sent.inodes, NEAR_INODES);
}

static bool is_full(const struct fs_gauge *g)
{
	return is_near(g->quota.bytes, g->used.bytes, g->quota.bytes / FULL_PART) ||
	       is_near(g->quota.inodes, g->used.inodes, g->quota.inodes / FULL_PART);
}

/* Has the controller seen all that this mount has deleted? */
static bool is_settled(struct fs *fs, uint32_t id, uint64_t deadline_ns)
{
	const struct fs_gauge *g = gauge_of(fs, id);
	struct kv_volumes *all;
	bool settled;

	if (is_full(g) || hold__backlog(fs) + fs->reap.running > 0 || fs->o.volume.root)
		return false;
	all = mem_must_alloc(sizeof(*all));
	settled = kv_volumes_sum_once(fs->b.client, deadline_ns, all) == 0 &&
		  g->used.bytes <= all->of[id - VOLUME_FIRST].used.bytes;
	mem_free(all);
	return settled;
}

/* Waits for deleted files as long as a refused write would. sync(2) cannot do that, because most
 * kernels do not pass it on. */
static int await_freed(struct fs *fs, uint32_t id)
{
	struct fs_gauge *g = gauge_of(fs, id);
	uint64_t now = env_mono_ns(fs->b.env), end_ns = now;
	int err;

	if (!is_full(g))
		g->vain_waits = 0;
	if ((is_full(g) || g->shown_full) && (g->vain_waits < VAIN_MAX || now > g->vain_ns + VAIN_NS))
		end_ns += kv_volume_freeing_ns(fs->b.client, id);
	if (end_ns == now)
		return 0;
	do {
		err = fiber_sleep(FREED_NS);
		if (!err)
			err = refresh(fs, id, KV_VOLUMES_NS);
		now = env_mono_ns(fs->b.env);
	} while (!err && now < end_ns && !is_settled(fs, id, end_ns));
	g->vain_waits = is_full(g) ? g->vain_waits + 1 : 0;
	g->vain_ns = now;
	return err;
}

int fs_statfs_at(struct fs *fs, fs_ino ino, struct fs_statfs *out)
{
	struct fs_gauge *g;
	uint64_t used;
	bool silent;
	int err = fs_statfs(fs, out);

	fs = fs->live ? fs->live : fs;
	if (err || !volume_of(ino) || !fs->b.client)
		return err;
	g = gauge_of(fs, volume_of(ino));
	silent = fs->space.asking || fs->space.err; /* then df has waited long enough */
	if ((!g->at_ns || (!silent && env_mono_ns(fs->b.env) > g->at_ns + STATFS_NS)) &&
	    refresh(fs, volume_of(ino), g->at_ns ? KV_VOLUMES_NS : STALE_NS) == ERR_INTERRUPTED)
		return ERR_INTERRUPTED;
	if (!silent && await_freed(fs, volume_of(ino)) == ERR_INTERRUPTED)
		return ERR_INTERRUPTED;
	g->shown_full = is_full(g);
	if (!g->used.inodes)
		return 0;
	used = (g->used.bytes + out->block_size - 1) / out->block_size;
	out->blocks = g->quota.bytes ? (g->quota.bytes + out->block_size - 1) / out->block_size
				     : used + out->blocks_free;
	out->blocks_free = out->blocks - u64_min(used, out->blocks);
	out->blocks_available = u64_min(out->blocks_available, out->blocks_free);
	out->files = g->quota.inodes ? g->quota.inodes : 1ull << VOLUME_SHIFT;
	out->files_free = out->files - u64_min(g->used.inodes, out->files);
	return 0;
}
