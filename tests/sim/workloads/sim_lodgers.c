/* Honest mounts beside a writing tenant. Three are confined to the neighbouring volume, one in each
 * caching mode, and a trusted one works there, too. Each keeps a file open, which the others
 * delete. The last one is trusted, and uses whatever it finds in the tenant's volume. */
#include "base/err.h"
#include "fs/fence/fs_exclusive.h"
#include "fs/fs_internal.h"
#include "fs/view/fs_view.h"
#include "kv/kv.h"
#include "net/loop.h"
#include "tests/sim/workloads/sim_tenant.h"

#define PAUSE_NS (300 * NS_PER_MS) /* at most, between two calls */
#define VISITOR	 (SIM_LODGERS - 1)

struct lodger {
	uint32_t index;
	struct sim_client_env *env;
	struct kv_client *kv;
	struct fs *fs;
	bool dropped, has_record;
	struct fs_file *held;
	fs_ino ino;	  /* of that file, which has this number as its contents */
	uint64_t session; /* in which it was opened */
};

static const struct fs_cred root;

static void on_dropped(void *lodger, int err, fs_ino ino, const char *name)
{
	(void)err;
	(void)ino;
	(void)name;
	((struct lodger *)lodger)->dropped = true;
}

static void move_in(struct lodger *l)
{
	struct kv_client_config cfg = sim_tenant_client(l->env);
	struct fs_options o = {.cache_close = l->index == 1,
			       .cache_fsync = l->index == 2,
			       .dropped = on_dropped,
			       .session_ctx = l};
	struct fs_backend b;
	struct msg m;

	if (l->index < SIM_CONFINED)
		o.volume = (struct fs_confinement){sim_estate.roots[1], "/" SIM_OUTSIDE};
	cfg.session_ns = 10 * NS_PER_S;
	cfg.piece_items = 6;
	cfg.lease_bytes = sim_below(2) << 20;
	cfg.timeout_ns = l->index == VISITOR ? NS_PER_S : 0;
	while (kv_client_open(&cfg, &l->kv, &m) != 0)
		fiber_sleep(PAUSE_NS);
	do {
		fs_backend_kv(&b, l->kv, cfg.env, cfg.fibers);
		b.space = NULL; /* else disks of unknown size keep every change from memory */
	} while (fs_open(&b, &o, &l->fs, &m) != 0 && fiber_sleep(PAUSE_NS) == 0);
	l->dropped = false;
	if (l->index == 0 && sim_chance(500000))
		(void)fs_exclusive_take(l->fs, &(struct fs_exclusive){.dir = o.volume.root}, 1, &m);
}

static void move_out(struct lodger *l)
{
	if (l->held)
		fs_file_close(l->held);
	l->held = NULL;
	fs_close(l->fs);
	kv_client_close(l->kv);
}

/* ---- open files ---- */

static struct slice held_name(uint64_t index)
{
	return slice_of(&"0123"[index], 1);
}

static void hold(struct lodger *l)
{
	struct fs_attr a;

	if (l->held)
		fs_file_close(l->held);
	l->held = NULL;
	l->has_record = false;
	l->session = fs_session(l->fs);
	(void)fs_unlink(l->fs, sim_estate.roots[1], held_name(l->index));
	if (fs_create(l->fs, &root, sim_estate.roots[1], held_name(l->index), 0644,
		      FS_O_READ | FS_O_WRITE | FS_O_EXCL, &a, &l->held) != 0)
		return;
	l->ino = a.ino;
	if (fs_write(l->held, 0, slice_of(&l->ino, 8), NULL) != 0 || fs_fsync(l->held) != 0)
		l->session = 0;
}

/* Without its H, an orphan lasts only until somebody looks at it again. */
static int check_record(struct lodger *l)
{
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, l->fs);
	fs__key_hold(&k, l->ino, l->session);
	txn_get(&op.m, fs__key_slice(&k));
	err = fs__op_read(&op);
	err = err ? err : fs__op_value(&op, 0)->status;
	fs__op_end(&op);
	if (err)
		return l->has_record ? err : 0;
	l->has_record = true;
	sim_estate.held = l->ino;
	sim_estate.holder = l->session;
	sim_fault_note(SIM_FAULT_LODGER_ORPHAN);
	return 0;
}

/* An orphan may be gone if the session has ended. */
static void check_held(struct lodger *l)
{
	struct buf data = BUF_INIT;
	struct fs_attr a;
	int err = fs_getattr(l->fs, l->ino, &a);

	err = err ? err : fs_read_noatime(l->held, 0, 100, &data);
	if (!err && !slice_eq(buf_slice(&data), slice_of(&l->ino, 8)))
		err = ERR_CORRUPT;
	buf_release(&data);
	if (!err && a.nlink == 0)
		err = check_record(l);
	if (err != ERR_STALE && err != ERR_NOT_FOUND && err != ERR_CORRUPT)
		return;
	fiber_sleep(NS_PER_S);
	(void)fs_setattr(l->fs, sim_estate.roots[1], FS_SET_MTIME_NOW, &a, &a); /* finds that out */
	(void)fs_drain(l->fs);
	if (l->session == kv_client_id(l->kv) && !kv_client_session_lost(l->kv) && !l->dropped)
		sim_violation("an open outside file is gone, or its hold: %s", err_text(err));
	l->session = 0;
}

/* ---- other calls, which may all fail ---- */

struct entry {
	uint8_t name[FS_NAME_MAX];
	size_t len;
	uint64_t seen;
};

static bool choose(void *entry, const struct fs_dirent *d)
{
	struct entry *e = entry;

	if (volume_of(d->ino) != sim_estate.volumes[0] && !slice_eq(d->name, slice_str("..")))
		sim_violation("a trusted mount lists an outside file in the tenant's volume");
	if (d->name.p[0] != '.' && sim_below(++e->seen) == 0)
		memcpy(e->name, d->name.p, e->len = d->name.len);
	return true;
}

static struct slice some_name(const struct lodger *l, fs_ino dir, struct entry *e)
{
	*e = (struct entry){.name = {(uint8_t)('a' + sim_below(3))}, .len = 1};
	if (l->index == VISITOR && sim_chance(800000))
		(void)fs_readdir(l->fs, dir, 0, true, choose, e);
	return slice_of(e->name, e->len);
}

static fs_ino some_directory(const struct lodger *l)
{
	fs_ino dir = sim_estate.roots[l->index != VISITOR];
	struct fs_attr a;
	struct entry e;

	while (sim_chance(600000) && fs_lookup(l->fs, dir, some_name(l, dir, &e), &a) == 0 &&
	       S_ISDIR(a.mode))
		dir = a.ino;
	return dir;
}

static void use_file(struct fs *fs, fs_ino dir, struct slice name, bool waits)
{
	struct fs_lock lock = {FS_LOCK_POSIX, FS_LOCK_EXCLUSIVE, .end = 9, .owner = 1};
	uint64_t at = sim_below(2) * STRIPE_SIZE;
	struct fs_lock_wait wait = {0};
	struct buf data = BUF_INIT;
	struct fs_file *f;
	struct fs_attr a;

	if (fs_create(fs, &root, dir, name, 0644, FS_O_READ | FS_O_WRITE, &a, &f) != 0)
		return;
	if (sim_chance(300000) && fs_file_lock(f, &lock, waits ? &wait : NULL) == 0)
		fiber_sleep(PAUSE_NS);
	(void)fs_read(f, 0, 100, &data);
	(void)fs_write(f, at, name, NULL);
	(void)fs_write(f, at + 9, name, NULL);
	if (sim_chance(300000))
		(void)fs_fallocate(f, FS_FALLOC_KEEP_SIZE | FS_FALLOC_PUNCH_HOLE, 0, BLOCK_SIZE,
				   NULL);
	if (sim_chance(300000) && a.size < 4 * STRIPE_SIZE)
		(void)fs_setattr(fs, a.ino, FS_SET_SIZE, &(struct fs_attr){.size = 3}, &a);
	(void)fs_lock_release(fs, a.ino, lock.kind, lock.owner);
	fs_file_close(f);
	buf_release(&data);
}

static void call(const struct lodger *l, struct fs *fs)
{
	fs_ino dir = some_directory(l), other = some_directory(l);
	struct entry e[2];
	struct slice name = some_name(l, dir, &e[0]), to = some_name(l, other, &e[1]);
	struct fs_attr a = {.mode = 0755};

	switch (sim_below(10)) {
	case 0:
		(void)fs_mkdir(fs, &root, dir, name, 0755, &a);
		break;
	case 1:
		(void)fs_symlink(fs, &root, dir, name, to, &a);
		break;
	case 2:
		(void)fs_rename(fs, dir, name, other, to, (unsigned)sim_below(3));
		break;
	case 3:
		(void)fs_setxattr(fs, dir, slice_str("user.y"), name, 0);
		break;
	case 4:
		(void)fs_setattr(fs, dir, FS_SET_MODE | FS_SET_UID | FS_SET_MTIME, &a, &a);
		break;
	case 5:
		if (fs_lookup(fs, dir, name, &a) == 0)
			(void)fs_link(fs, a.ino, other, to, &a);
		break;
	case 6:
	case 7:
		if (fs_unlink(fs, dir, name) != 0)
			(void)fs_rmdir(fs, dir, name);
		break;
	default:
		use_file(fs, dir, name, fs == l->fs && l->index != VISITOR);
	}
}

static void call_in_view(const struct lodger *l)
{
	const struct fs_view_options o = {1 << 20, .stage_bytes = 1, .top = l->fs->o.volume.root};
	struct fs_view *v;

	if (fs_view_begin(l->fs, &o, &v) != 0)
		return;
	for (int i = 0; i < 3; i++)
		call(l, fs_view_fs(v));
	(void)fs_view_commit(v, &(struct fs_view_report){0});
	fs_view_free(v);
}

/* ---- processes ---- */

static void step(struct lodger *l)
{
	sim_estate.sessions[l->index] = fs_session(l->fs);
	if (l->index != VISITOR &&
	    (!l->held || l->session != fs_session(l->fs) || sim_chance(50000)))
		hold(l);
	else if (l->index != VISITOR)
		check_held(l);
	if (l->index != VISITOR && sim_chance(300000))
		(void)fs_unlink(l->fs, sim_estate.roots[1], held_name(sim_below(VISITOR)));
	else if (sim_chance(100000))
		call_in_view(l);
	else
		call(l, l->fs);
}

void sim_lodger_work(struct sim_client_env *e)
{
	struct lodger l = {.index = sim_self()->machine->id - SIM_CLIENT_MACHINE, .env = e};
	bool is_brief = sim_estate.is_lonely && l.index == SIM_CONFINED;

	while (!sim_estate.finishing) {
		move_in(&l);
		do
			step(&l);
		while (fiber_sleep(sim_below(PAUSE_NS)) == 0 && !sim_estate.finishing &&
		       !l.dropped && !sim_chance(is_brief ? 200000 : 15000));
		move_out(&l);
		fiber_sleep(sim_below(4 * PAUSE_NS));
	}
}

void sim_lodger_abandon(struct sim_client_env *e)
{
	struct lodger l = {.index = sim_self()->machine->id - SIM_CLIENT_MACHINE, .env = e};

	for (move_in(&l); !l.held || !l.session;)
		hold(&l);
	if (fs_unlink(l.fs, sim_estate.roots[1], held_name(l.index)) != 0 || fs_drain(l.fs) != 0)
		sim_violation("without faults, a confined mount cannot delete a file");
	sim_estate.held = l.ino;
	sim_proc_die("killed");
}
