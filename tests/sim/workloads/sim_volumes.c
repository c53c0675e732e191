#include "tests/sim/workloads/sim_volumes.h"

#include <inttypes.h>

#include "base/err.h"
#include "base/mem.h"
#include "fs/hold/hold.h"
#include "fs/tree/fs_tree.h"
#include "fs/view/fs_view.h"
#include "fs/volume.h"
#include "net/loop.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/workloads/sim_spread.h"

#define TENANTS	    3u /* a default mount, cache=close, cache=fsync */
#define VOLUMES	    3u
#define RETRY_NS    (100 * NS_PER_MS)
#define REFUSAL_NS  (3 * NS_PER_S)
#define JUDGE_NS    (600 * NS_PER_S)
#define INODE_BYTES 139u
#define OWN_BYTES   (BLOCK_SIZE + 100u)
#define NAME_BYTES  29u

struct tenant {
	struct sim_client_env env;
	struct sim_machine machine;
	struct kv_client *kv;
	struct fs *fs;
};

static const struct fs_cred root;
static const uint8_t data[2 * BLOCK_SIZE];
static struct tenant tenants[TENANTS];
static uint32_t running;
static bool finishing;

static struct slice letter(uint64_t i)
{
	return slice_of(&"abcdef"[i], 1);
}

static void attach(struct tenant *t)
{
	const struct fs_options o = {.cache_close = t == &tenants[1],
				     .cache_fsync = t == &tenants[2]};
	struct kv_client_config cfg = {.session = true, .piece_items = t == tenants ? 6 : 0};
	struct fs_backend b;
	struct msg why;

	cfg.endpoints = sim_cluster.endpoints;
	cfg.transport = t->env.transport;
	cfg.env = loop_env(t->env.loop);
	cfg.fibers = loop_fibers(t->env.loop);
	while (kv_client_open(&cfg, &t->kv, &why) != 0)
		fiber_sleep(RETRY_NS);
	do {
		fs_backend_kv(&b, t->kv, cfg.env, cfg.fibers);
		b.space = NULL; /* else disks of unknown size keep every change from memory */
	} while (fs_open(&b, &o, &t->fs, &why) != 0 && fiber_sleep(RETRY_NS) == 0);
	t->fs->scatter = true;
	sim_spread_tune(t->fs);
}

static void detach(struct tenant *t)
{
	fs_close(t->fs);
	kv_client_close(t->kv);
	running--;
}

/* ---- the load ---- */

static int write_some(struct fs *fs, fs_ino dir, struct slice name)
{
	uint64_t at = sim_chance(200000) ? sim_below(3) * STRIPE_SIZE : 0;
	size_t len = sim_between(1, sim_chance(100000) ? sizeof(data) : 500);
	struct fs_file *f;
	struct fs_attr a;
	int err = fs_create(fs, &root, dir, name, 0644, FS_O_WRITE, &a, &f);

	if (err)
		return err;
	err = fs_write(f, at + sim_below(1000), slice_of(data, len), &at);
	(void)fs_flush(f);
	fs_file_close(f);
	return err;
}

static void never_refused(int err)
{
	if (err == ERR_QUOTA)
		sim_violation("a quota has refused a call that adds nothing");
}

static fs_ino some_dir(struct fs *fs, fs_ino top)
{
	struct fs_attr a;

	return fs_lookup(fs, top, letter(sim_below(6)), &a) == 0 && S_ISDIR(a.mode) ? a.ino : top;
}

static void change(struct fs *fs, fs_ino top)
{
	struct slice name = letter(sim_below(6)), other = letter(sim_below(6));
	struct fs_attr a, cut = {.size = sim_below(2) * sim_below(2000)};
	fs_ino dir = some_dir(fs, top);
	uint64_t kind = sim_below(10);

	if (kind < 4)
		(void)write_some(fs, dir, name);
	else if (fs_lookup(fs, dir, name, &a) != 0)
		(void)(kind < 7 ? fs_mkdir(fs, &root, dir, name, 0755, &a)
				: fs_symlink(fs, &root, dir, name, other, &a));
	else if (kind == 4)
		(void)fs_setxattr(fs, a.ino, slice_str("user.x"), slice_of(data, cut.size), 0);
	else if (kind == 5)
		(void)fs_link(fs, a.ino, some_dir(fs, top), other, &a);
	else if (kind == 6)
		(void)fs_rename(fs, dir, name, some_dir(fs, top), other, 0);
	else if (kind == 7 && !fs->o.cache_close) /* it would report a refused flush */
		never_refused(fs_setattr(fs, a.ino, FS_SET_SIZE, &cut, &a));
	else
		never_refused((S_ISDIR(a.mode) ? fs_rmdir : fs_unlink)(fs, dir, name));
}

static void burst(struct fs *fs, fs_ino top)
{
	struct fs_view *v = NULL;

	if (sim_chance(200000) &&
	    fs_view_begin(fs, &(struct fs_view_options){.bytes_max = 1 << 26}, &v))
		return;
	for (uint64_t n = sim_between(1, 8); n > 0 && !finishing; n--)
		change(v ? fs_view_fs(v) : fs, top);
	if (!v)
		return;
	(void)fs_view_commit(v, &(struct fs_view_report){0});
	fs_view_free(v);
}

/* Writes [@at, @end) of a file that no other tenant touches. */
static int write_own(struct fs *fs, fs_ino top, struct slice name, uint64_t at, uint64_t end)
{
	struct fs_file *f;
	struct fs_attr a;
	int err = fs_create(fs, &root, top, name, 0644, FS_O_WRITE, &a, &f);

	if (err)
		return err;
	err = fs_write(f, at, slice_of(data, end - at), NULL);
	if (!err)
		err = fs_fsync(f);
	fs_file_close(f);
	return err;
}

/* A view makes the file anew with @size bytes, which it may stage. */
static int replace_own(struct fs *fs, fs_ino top, struct slice name, uint64_t size)
{
	const struct fs_view_options o = {.bytes_max = 1 << 26, .stage_bytes = sim_below(2)};
	struct fs_view *v;
	int err = fs_view_begin(fs, &o, &v);

	if (err)
		return err;
	err = fs_unlink(fs_view_fs(v), top, name);
	if (!err)
		err = write_own(fs_view_fs(v), top, name, 0, size);
	if (!err)
		err = fs_view_commit(v, &(struct fs_view_report){0});
	fs_view_free(v);
	return err;
}

static void keep_size(struct fs *fs, fs_ino top, struct slice name)
{
	uint64_t at = sim_below(2) * sim_below(OWN_BYTES);
	struct fs_attr a;
	int err = 0;

	if (fs_lookup(fs, top, name, &a) != 0 || a.size < OWN_BYTES)
		(void)write_own(fs, top, name, 0, OWN_BYTES);
	else if (sim_chance(500000))
		err = write_own(fs, top, name, at, sim_between(at + 1, OWN_BYTES));
	else
		err = replace_own(fs, top, name, OWN_BYTES);
	if (fs->rescues == 0) /* a rescue may have lost its blocks */
		never_refused(err);
}

static void work(struct sim_client_env *e)
{
	struct tenant *t = container_of(e, struct tenant, env);

	for (attach(t); !finishing; fiber_sleep(sim_below(200 * NS_PER_MS))) {
		struct volume_size quota = {sim_below(3) * 40000, sim_below(3) * 15};
		struct slice name =
			letter(sim_chance(900000) ? t - tenants : (int)sim_below(VOLUMES));
		struct fs_attr top;

		if (fs_lookup(t->fs, FS_ROOT_INO, name, &top) != 0)
			(void)fs_volume_make(t->fs, &root, FS_ROOT_INO, name, quota, &top);
		else if (sim_chance(100000))
			(void)fs_volume_set(t->fs, &top, quota);
		else if (sim_chance(200000))
			keep_size(t->fs, top.ino, slice_of(&"xyz"[t - tenants], 1));
		else
			burst(t->fs, top.ino);
	}
	detach(t);
}

static void launch(struct tenant *t, void (*fn)(struct sim_client_env *e))
{
	running++;
	t->env = (struct sim_client_env){.fn = fn};
	sim_proc_start("tenant", &t->machine, sim_client_main, &t->env);
}

void sim_volumes_start(void)
{
	for (uint32_t i = 0; sim_cluster.cfg.volumes && i < TENANTS; i++) {
		sim_machine_init(&tenants[i].machine, SIM_CLIENT_MACHINE + i, NULL);
		launch(&tenants[i], work);
	}
}

void sim_volumes_finish(void)
{
	finishing = true;
}

bool sim_volumes_finished(void)
{
	return running == 0;
}

/* ---- the end ---- */

static void must(int err, const char *what)
{
	if (err)
		sim_violation("volumes: %s: %s", what, err_text(err));
}

static void refused(int err, const char *what)
{
	if (err != ERR_QUOTA)
		sim_violation("%s in a full volume gives: %s", what, err_text(err));
}

/* A block is stored only up to its last written byte, which no call tells. */
static uint64_t stored_bytes(struct fs *fs, const struct fs_tree_entry *e)
{
	uint64_t sum = 0;
	struct fs_key k;
	struct fs_op op;

	fs__op_begin(&op, fs);
	for (uint32_t i = 0; i < e->run_count; i++)
		for (uint64_t at = 0; at < e->runs[i].len; at += BLOCK_SIZE) {
			fs__op_reset(&op);
			fs__key_block(&k, e->attr.data_id, (e->runs[i].offset + at) / BLOCK_SIZE);
			txn_get(&op.m, fs__key_slice(&k));
			must(fs__op_read(&op), "read a block");
			sum += fs__op_value(&op, 0)->value.len;
		}
	fs__op_end(&op);
	return sum;
}

static struct volume_size walk(struct fs *fs, fs_ino top)
{
	struct fs_tree_walk *w = fs_tree_walk_new(fs, top, NULL, NULL);
	struct volume_size sum = {INODE_BYTES, 1};
	const struct fs_tree_entry *e;
	struct msg m;

	while (must(fs_tree_next(w, &e, &m), "walk"), e) {
		sum.bytes += e->depth ? NAME_BYTES + e->name.len : 0;
		if (e->link || e->depth == 0)
			continue;
		sum.inodes++;
		sum.bytes += INODE_BYTES + e->target.len + stored_bytes(fs, e);
		for (uint32_t i = 0; i < e->xattr_count; i++)
			sum.bytes += FS_KEY_HEAD + e->xattrs[i].name.len + e->xattrs[i].value.len;
	}
	fs_tree_walk_free(w);
	return sum;
}

static void on_problem(void *ctx, const struct fs_fsck_problem *p)
{
	(void)ctx;
	if (strcmp(p->kind, "reap-left") != 0 && strcmp(p->kind, "key-unknown") != 0)
		sim_violation("fsck: %s: %s", p->kind, p->text);
}

/* Files that ended sessions have deleted count until somebody reaps them. */
static void settle(struct fs *fs)
{
	const struct fs_fsck_options o = {.repair = true, .volumes = true, .problem = on_problem};
	struct fs_fsck_result r;
	struct msg m;

	do {
		fiber_sleep(3 * NS_PER_S);
		must(fs_fsck(fs, &o, &r, &m), "fsck");
		must(r.foreign ? ERR_CROSS_VOLUME : 0, "an inode has the number of another volume");
	} while (r.volumes_busy || r.orphans || r.repaired);
}

static void judge_volume(struct fs *fs, const struct fs_attr *top, struct volume_size used)
{
	struct volume_size found = walk(fs, top->ino);

	sim_trace("a volume has %" PRIu64 " bytes, %" PRIu64 " inodes", found.bytes, found.inodes);
	if (!volume_size_eq(found, used))
		sim_violation("a volume counts %" PRIu64 " bytes and %" PRIu64
			      " inodes, and a walk finds %" PRIu64 " and %" PRIu64,
			      used.bytes, used.inodes, found.bytes, found.inodes);
	must(fs_volume_set(fs, top, (struct volume_size){used.bytes + 1, 0}), "set a quota");
	fiber_sleep(REFUSAL_NS);
	must(fs_mknod(fs, &root, top->ino, slice_str("last"), 0644, 0, NULL), "below the quota");
	fiber_sleep(REFUSAL_NS);
	refused(write_some(fs, top->ino, slice_str("last")), "a write");
	must(fs_volume_set(fs, top, (struct volume_size){0}), "lift the quota");
}

/* Beside a mount that never says which deleted files it holds. */
static void judge_full_volume(struct tenant *t)
{
	struct slice name = slice_str("full"), other = slice_str("other");
	struct tenant silent = {.env = t->env};
	struct fs *fs = t->fs;
	struct fs_attr top;

	running++;
	attach(&silent);
	must(hold__turn_take(silent.fs), "silence a mount");
	must(fs_volume_make(fs, &root, FS_ROOT_INO, name, (struct volume_size){OWN_BYTES, 0}, &top),
	     "make one");
	must(write_own(fs, top.ino, name, 0, OWN_BYTES), "fill it");
	fiber_sleep(REFUSAL_NS);
	refused(write_own(fs, top.ino, name, 1, OWN_BYTES + 1), "a write of one more byte");
	refused(replace_own(fs, top.ino, name, OWN_BYTES + 1), "a view that adds one byte");
	must(write_own(fs, top.ino, name, 1, OWN_BYTES), "overwrite in a full volume");
	must(replace_own(fs, top.ino, name, OWN_BYTES), "replace in a full volume");
	must(fs_unlink(fs, top.ino, name), "delete in a full volume");
	fiber_sleep(REFUSAL_NS);
	must(write_own(fs, top.ino, other, 0, 1), "use the space of deleted files");
	hold__turn_give(silent.fs);
	detach(&silent);
	settle(fs);
}

static void inspect(struct sim_client_env *e)
{
	struct tenant *t = container_of(e, struct tenant, env);
	struct kv_volumes *all = mem_must_alloc(sizeof(*all));
	struct fs_attr top;

	attach(t);
	settle(t->fs);
	must(kv_volumes_sum(t->kv, all), "sum the counters");
	for (uint32_t i = 0; i < VOLUMES; i++) {
		if (fs_lookup(t->fs, FS_ROOT_INO, letter(i), &top) == 0)
			judge_volume(t->fs, &top, all->of[volume_of(top.ino) - VOLUME_FIRST].used);
		else
			must(fs_volume_make(t->fs, &root, FS_ROOT_INO, letter(i),
					    (struct volume_size){0}, &top),
			     "make one");
	}
	mem_free(all);
	judge_full_volume(t);
	detach(t);
}

void sim_volumes_judge(void)
{
	if (!sim_cluster.cfg.volumes)
		return;
	sim_run(sim_now() + NS_PER_S); /* the tenants' processes end */
	launch(tenants, inspect);
	if (!sim_run_until(sim_volumes_finished, JUDGE_NS))
		sim_violation("the volumes do not come to rest");
}
