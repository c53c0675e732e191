/* Each mount has one program. It locks one file, and raises counters that lie in others. Without a
 * fence, a program that has lost the lock stores a value that another one has stored already. */
#include "tests/sim/workloads/sim_guarded.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "fs/fence/fs_fence.h"
#include "kv/kv.h"
#include "net/loop.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/workloads/sim_spread.h"

#define MOUNTS	   3u /* a default mount, cache=close, cache=fsync */
#define VALUES_MAX 65536u
#define RETRY_NS   (100 * NS_PER_MS)
#define HOLD_NS	   (300 * NS_PER_MS) /* at most, between reading and writing */
#define FREEZE_NS  (4 * NS_PER_S)    /* a waiter notices a closed session within 2 s */

enum counter { BY_WRITE, BY_RENAME, BY_OWNER, BY_SIZE, COUNTERS };

static const char *const names[COUNTERS] = {"written", "renamed", "owned", "sized"};

struct guarded_mount {
	struct sim_client_env env;
	struct sim_machine machine;
	struct sim_proc *proc;
	struct kv_client *kv;
	struct fs *fs;
	struct fs_fence fence;
	struct fs_grant grant;
	struct fiber *program;
	uint64_t locked_under; /* a session; 0: the program believes in no lock */
	uint64_t evicted;      /* the last session that the evictor has closed */
	bool too_late;	       /* the change under way began after that */
};

static struct {
	struct guarded_mount mounts[MOUNTS], evictor;
	uint64_t highest[COUNTERS], refusals;
	bool acknowledged[COUNTERS][VALUES_MAX];
	uint32_t running;
	bool finishing;
} load;

/* ---- the mount's part of the fence ---- */

static uint32_t the_program(struct fs_fence *x)
{
	(void)x;
	return 1;
}

static int judge(struct fs_fence *x, uint32_t thread)
{
	if (!thread && fiber_self() != container_of(x, struct guarded_mount, fence)->program)
		return 0;
	load.refusals++;
	return ERR_LOCK_LOST;
}

static void no_second_grant(struct fs_fence *x)
{
	(void)x;
	sim_violation("guarded files: a grant has outlived its lock");
}

static void connect_client(struct guarded_mount *m)
{
	struct kv_client_config cfg = {.endpoints = sim_cluster.endpoints,
				       .session = m != &load.evictor,
				       .transport = m->env.transport,
				       .fibers = loop_fibers(m->env.loop),
				       .env = loop_env(m->env.loop)};

	while (kv_client_open(&cfg, &m->kv, &(struct msg){""}) != 0)
		(void)fiber_sleep(RETRY_NS);
}

static void attach(struct guarded_mount *m)
{
	const struct fs_options o = {.cache_close = m == &load.mounts[1],
				     .cache_fsync = m == &load.mounts[2],
				     .keep_locks = true,
				     .fence = &m->fence};
	struct fs_backend b;

	connect_client(m);
	do {
		fs_backend_kv(&b, m->kv, loop_env(m->env.loop), loop_fibers(m->env.loop));
		b.space = NULL; /* so that changes stay in memory */
	} while (fs_open(&b, &o, &m->fs, &(struct msg){""}) != 0 && fiber_sleep(RETRY_NS) == 0);
	sim_spread_tune(m->fs);
}

/* ---- counters ---- */

static int open_named(struct fs *fs, const char *name, struct fs_file **f)
{
	static const struct fs_cred root;
	struct fs_attr a;

	if (fs_lookup(fs, FS_ROOT_INO, slice_str(name), &a) == 0)
		return fs_file_open(fs, a.ino, FS_O_READ | FS_O_WRITE, f);
	return fs_create(fs, &root, FS_ROOT_INO, slice_str(name), 0644,
			 FS_O_READ | FS_O_WRITE | FS_O_EXCL, &a, f);
}

static int read_value(struct fs *fs, struct fs_file *f, enum counter c, uint64_t *value)
{
	struct buf b = BUF_INIT;
	struct fs_attr a = {0};
	int err = c <= BY_RENAME ? fs_read(f, 0, 8, &b) : fs_getattr(fs, fs_file_ino(f), &a);

	*value = b.len == 8 ? le64_get(b.data) : c == BY_OWNER ? a.uid : a.size;
	buf_release(&b);
	return err;
}

static int write_value(struct fs_file *f, uint64_t value)
{
	uint8_t bytes[8];

	le64_put(bytes, value);
	return fs_write(f, 0, slice_of(bytes, sizeof(bytes)), NULL);
}

static void think(struct guarded_mount *m)
{
	(void)fiber_sleep(sim_below(HOLD_NS));
	m->too_late = m->evicted == m->locked_under;
}

static int replace(struct guarded_mount *m, uint64_t value)
{
	const char draft[] = {(char)('a' + (m - load.mounts)), '\0'};
	struct fs_file *f;
	int err = open_named(m->fs, draft, &f);

	if (err)
		return err;
	err = write_value(f, value);
	if (!err)
		err = fs_fsync(f);
	fs_file_close(f);
	think(m);
	return err ? err
		   : fs_rename(m->fs, FS_ROOT_INO, slice_str(draft), FS_ROOT_INO,
			       slice_str(names[BY_RENAME]), 0);
}

static int store_value(struct guarded_mount *m, struct fs_file *f, enum counter c, uint64_t value)
{
	struct fs_attr a = {.uid = (uint32_t)value, .size = value}, out;
	int err;

	if (c == BY_RENAME)
		return (err = replace(m, value)) != 0 ? err : fs_drain(m->fs);
	think(m);
	if (c == BY_WRITE)
		err = write_value(f, value);
	else
		err = fs_setattr(m->fs, fs_file_ino(f), c == BY_OWNER ? FS_SET_UID : FS_SET_SIZE,
				 &a, &out);
	(void)fiber_sleep(sim_below(HOLD_NS / 4));
	return err ? err : fs_fsync(f);
}

static void raise_counter(struct guarded_mount *m, enum counter c)
{
	uint64_t least = load.highest[c], value;
	struct fs_file *f;
	int err = open_named(m->fs, names[c], &f);

	if (err)
		return;
	err = read_value(m->fs, f, c, &value);
	if (!err && value < least)
		sim_violation("guarded files: \"%s\" fell from %" PRIu64 " to %" PRIu64, names[c],
			      least, value);
	if (!err && ++value < VALUES_MAX && store_value(m, f, c, value) == 0) {
		if (m->too_late)
			sim_violation("guarded files: \"%s\" changed under a lost lock", names[c]);
		if (load.acknowledged[c][value])
			sim_violation(
				"guarded files: two holders of one lock raised \"%s\" to %" PRIu64,
				names[c], value);
		load.acknowledged[c][value] = true;
		load.highest[c] = value > load.highest[c] ? value : load.highest[c];
	}
	fs_file_close(f);
}

/* ---- the programs ---- */

static void work_under_lock(struct guarded_mount *m, struct fs_file *f)
{
	struct fs_lock lock = {.kind = FS_LOCK_FLOCK, .mode = FS_LOCK_EXCLUSIVE, .end = UINT64_MAX};
	const struct fs_grant who = {.ino = fs_file_ino(f)};
	uint64_t session = fs_session(m->fs);

	if (fs_file_lock(f, &lock, &(struct fs_lock_wait){0}) != 0)
		return;
	fs_fence_locked(m->fs, session, &lock, &who);
	m->locked_under = fs_session(m->fs);
	for (unsigned i = 0; i < 3 && !load.finishing; i++) /* it ignores errors */
		raise_counter(m, (enum counter)sim_below(COUNTERS));
	m->locked_under = 0;
	(void)fs_lock_release(m->fs, who.ino, lock.kind, lock.owner);
	fs_fence_unlocked(m->fs, who.ino, &lock);
}

/* A mount that has dropped its queue is read-only, so it starts anew. */
static void program_main(struct sim_client_env *e)
{
	static const struct fs_fence_ops ops = {no_second_grant, NULL, the_program, judge};
	struct guarded_mount *m = container_of(e, struct guarded_mount, env);
	struct fs_file *f;

	m->program = fiber_self();
	m->fence.ops = &ops;
	fs_fence_adopt(&m->fence, &m->grant);
	while (!load.finishing) {
		for (attach(m); !load.finishing && fs_drain(m->fs) == 0;
		     (void)fiber_sleep(RETRY_NS)) {
			if (open_named(m->fs, "lock", &f) != 0)
				continue;
			work_under_lock(m, f);
			fs_file_close(f);
		}
		fs_close(m->fs);
		kv_client_close(m->kv);
	}
	fs_fence_release(&m->fence);
	load.running--;
}

static void evictor_main(struct sim_client_env *e)
{
	struct guarded_mount *self = container_of(e, struct guarded_mount, env);

	for (connect_client(self); !load.finishing; (void)fiber_sleep(sim_below(NS_PER_S))) {
		struct guarded_mount *m = &load.mounts[sim_below(MOUNTS)];
		uint64_t session = m->locked_under;
		int err;

		if (!session)
			continue;
		if (sim_chance(700000))
			sim_proc_pause(m->proc, sim_between(RETRY_NS, FREEZE_NS));
		while ((err = kv_client_evict(self->kv, session)) != 0 && err != ERR_NOT_FOUND)
			(void)fiber_sleep(RETRY_NS);
		m->evicted = session;
	}
	kv_client_close(self->kv);
	load.running--;
}

void sim_guarded_start(void)
{
	for (uint32_t i = 0; i <= MOUNTS; i++) {
		struct guarded_mount *m = i < MOUNTS ? &load.mounts[i] : &load.evictor;

		load.running++;
		sim_machine_init(&m->machine, SIM_CLIENT_MACHINE + i, NULL);
		m->env.fn = i < MOUNTS ? program_main : evictor_main;
		m->proc = sim_proc_start("guarded", &m->machine, sim_client_main, &m->env);
	}
}

void sim_guarded_finish(void)
{
	load.finishing = true;
}

bool sim_guarded_finished(void)
{
	return load.running == 0;
}

uint64_t sim_guarded_refusals(void)
{
	return load.refusals;
}
