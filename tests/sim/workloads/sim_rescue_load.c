/* Mounts that live through a rescue. They change a small tree across groups, and count up one ledger in
 * each group that `init` made; a ledger moves with its shard. Checked: a ledger goes back only at the
 * first rescue, and only if the operator was told of its last owner; no inode number or session id comes
 * twice; old sessions are closed; fsck repairs everything. */
#include <inttypes.h>
#include <stdio.h>
#include <uthash.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "fs/fs_internal.h"
#include "fs/volume.h"
#include "kv/client/client_internal.h"
#include "kv/session.h"
#include "net/loop.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/sim_places.h"
#include "tests/sim/workloads/sim_admin.h"
#include "tests/sim/workloads/sim_fsync.h"
#include "tests/sim/workloads/sim_spread.h"
#include "tests/sim/workloads/sim_tenant.h"

#define MOUNTS	   3u
#define TIMEOUT_NS (5 * NS_PER_S)
#define RETRY_NS   (100 * NS_PER_MS)

struct mount {
	struct sim_machine machine;
	struct sim_client_env env;
	struct kv_client *kv;
	struct fs *fs;
	uint64_t session;
	bool dropped;
};

struct number {
	uint64_t value;
	UT_hash_handle hh;
};

static const struct fs_cred root;
static struct number *inodes, *sessions;
static struct {
	uint64_t before, after; /* the highest count that was acknowledged, by the cluster number */
	bool excused;
} ledgers[GROUPS_MAX];
static bool meta_is_cut;
static bool is_cut[GROUPS_MAX];
static uint64_t old_session;
static uint32_t finished;
static bool finishing;

static void given_out(struct number **set, uint64_t value, const char *what)
{
	struct number *n;

	HASH_FIND(hh, *set, &value, sizeof(value), n);
	if (n)
		sim_violation("%s %" PRIu64 " is given out twice", what, value);
	n = mem_must_alloc(sizeof(*n));
	n->value = value;
	HASH_ADD(hh, *set, value, sizeof(value), n);
}

/* ---- ledgers ---- */

static uint32_t place_of(uint32_t ledger)
{
	const struct kv_layout_shard *s = sim_cluster.layout.shards;

	while (s->group != ledger)
		s++;
	return be16_get(s->from);
}

void sim_rescue_load_excuse(uint32_t group)
{
	meta_is_cut |= group == 0;
	is_cut[group] = true;
	for (uint32_t i = 0; i <= sim_cluster.cfg.groups; i++)
		ledgers[i].excused |= sim_places_last_owner(place_of(i)) == group;
}

bool sim_rescue_load_is_excused(uint32_t group)
{
	return is_cut[group];
}

/* @client: 0 for the mount's own session. */
static int add_one(struct mount *m, uint32_t group, uint64_t client, uint64_t *count)
{
	static const uint8_t zero[8];
	uint8_t key[] = "\0\0\0\0\0\0\0\0\0\0Tledger";
	struct txn_result r;
	struct txn_mini t;
	int err;

	be16_put(key, (uint16_t)place_of(group));
	txn_mini_init(&t);
	txn_result_init(&r);
	txn_or(&t, slice_of(key, sizeof(key)), slice_of(zero, sizeof(zero))); /* creates it */
	txn_add(&t, slice_of(key, sizeof(key)), (struct txn_field){.width = 8}, 1, true);
	err = client ? kv__exec_as(m->kv, &t, client, UINT64_MAX, &r)
		     : txn_exec(kv_client_executor(m->kv), &t, &r);
	if (!err)
		*count = r.numbers[1];
	txn_result_release(&r);
	txn_mini_release(&t);
	return err;
}

static int count_up(struct mount *m, uint32_t group)
{
	uint64_t before = ledgers[group].before, after = ledgers[group].after, count = 0, *highest;
	int err = add_one(m, group, 0, &count);
	bool rescued = m->kv->number > 0;

	if (err)
		return err;
	if ((rescued && count <= after) || (count <= before && !(rescued && ledgers[group].excused)))
		sim_violation("group %u has lost acknowledged changes: its ledger is at %" PRIu64, group,
			      count);
	highest = rescued ? &ledgers[group].after : &ledgers[group].before;
	*highest = count > *highest ? count : *highest;
	return 0;
}

/* ---- the tree ---- */

static struct slice some_name(void)
{
	static const char *const names[] = {"r0", "r1", "r2", "r3", "r4", "r5"};

	return slice_str(names[sim_below(sizeof(names) / sizeof(names[0]))]);
}

static fs_ino some_directory(struct fs *fs)
{
	struct slice name = some_name();
	struct fs_attr a;

	if (fs_lookup(fs, FS_ROOT_INO, name, &a) == 0)
		return a.ino;
	if (sim_cluster.cfg.volumes
		    ? fs_volume_make(fs, &root, FS_ROOT_INO, name, (struct volume_size){0}, &a)
		    : fs_mkdir(fs, &root, FS_ROOT_INO, name, 0755, &a))
		return 0;
	given_out(&inodes, fs_ino_shown(a.ino), "inode number");
	return a.ino;
}

static void create(struct fs *fs, fs_ino dir, struct slice name)
{
	struct fs_file *f;
	struct fs_attr a;
	uint64_t end;

	if (fs_create(fs, &root, dir, name, 0644, FS_O_WRITE | FS_O_EXCL, &a, &f) != 0)
		return;
	given_out(&inodes, fs_ino_shown(a.ino), "inode number");
	(void)fs_write(f, sim_below(3) * STRIPE_SIZE, name, &end);
	fs_file_close(f);
}

/* Any call may fail: between the rescue and fsck, the tree has damage. */
static void change_tree(struct fs *fs)
{
	fs_ino dir = some_directory(fs), other = some_directory(fs);
	struct slice name = some_name();
	uint64_t kind = sim_below(7);
	struct fs_attr a;

	if (!dir || !other)
		return;
	if (kind < 2)
		create(fs, dir, name);
	else if (kind < 4)
		(void)fs_rename(fs, dir, name, other, some_name(), 0);
	else if (kind == 4)
		(void)fs_mkdir(fs, &root, dir, name, 0755, &a);
	else if (fs_unlink(fs, dir, name) != 0)
		(void)fs_rmdir(fs, dir, name);
}

/* ---- mounts ---- */

static void unmount(struct mount *m)
{
	fs_close(m->fs);
	kv_client_close(m->kv);
	m->fs = NULL;
	m->kv = NULL;
}

static void on_dropped(void *ctx, int err, fs_ino ino, const char *name)
{
	(void)err;
	(void)ino;
	(void)name;
	((struct mount *)ctx)->dropped = true;
}

static void mount_store(struct mount *m, struct sim_client_env *e)
{
	struct kv_client_config cfg = {.endpoints = sim_cluster.endpoints,
				       .transport = e->transport,
				       .env = loop_env(e->loop),
				       .fibers = loop_fibers(e->loop),
				       .timeout_ns = TIMEOUT_NS,
				       .connect_timeout_ns = TIMEOUT_NS,
				       .session = true,
				       .lease_bytes = 1 << 20};
	struct fs_options o = {.dropped = on_dropped, .session_ctx = m};
	struct fs_backend b;
	struct msg why;

	m->dropped = false;
	o.cache_fsync = fsim_cfg.fsync && m->machine.id > SIM_CLIENT_MACHINE;
	while (kv_client_open(&cfg, &m->kv, &why) != 0)
		fiber_sleep(RETRY_NS);
	do {
		fiber_sleep(RETRY_NS);
		fs_backend_kv(&b, m->kv, cfg.env, cfg.fibers);
		(void)fs_format(&b, &root); /* as `paxfs rescue` does */
		if (o.cache_fsync)
			b.space = NULL;
	} while (sim_admin_raise_again(&b) != 0 || fs_open(&b, &o, &m->fs, &why) != 0);
	m->fs->scatter = true;
	sim_spread_tune(m->fs);
	if (o.cache_fsync)
		ysim_tune(m->fs);
}

static void note_session(struct mount *m)
{
	if (m->session == kv_client_id(m->kv))
		return;
	m->session = kv_client_id(m->kv);
	given_out(&sessions, m->session, "session id");
	if (m->kv->number == 0)
		old_session = m->session;
}

static void work(struct sim_client_env *e)
{
	struct mount *m = container_of(e, struct mount, env);

	mount_store(m, e);
	while (!finishing) {
		note_session(m);
		if (sim_chance(500000))
			change_tree(m->fs);
		else
			(void)count_up(m, (uint32_t)sim_below(sim_cluster.cfg.groups + 1));
		fiber_sleep(sim_below(sim_rescue_forked ? 300 * NS_PER_MS : 30 * NS_PER_MS));
		if (m->dropped ||
		    (m->machine.id == SIM_CLIENT_MACHINE && sim_chance(100000))) { /* new numbers */
			unmount(m);
			mount_store(m, e);
		}
	}
	for (uint32_t group = 0; group <= sim_cluster.cfg.groups; group++)
		while (count_up(m, group) != 0)
			fiber_sleep(RETRY_NS);
	unmount(m);
	finished++;
}

void sim_rescue_load_start(void)
{
	static struct mount mounts[MOUNTS];

	for (uint32_t i = 0; i < MOUNTS; i++) {
		sim_machine_init(&mounts[i].machine, SIM_CLIENT_MACHINE + i, NULL);
		mounts[i].env.fn = work;
		sim_proc_start("witness", &mounts[i].machine, sim_client_main, &mounts[i].env);
	}
}

void sim_rescue_load_finish(void)
{
	finishing = true;
}

bool sim_rescue_load_finished(void)
{
	return finished == MOUNTS;
}

/* ---- the end ---- */

/* A tenant may write numbers above the counter, which a rescue raises only if it cuts meta. */
static bool is_forged(const struct fs_fsck_problem *p)
{
	return volume_of(p->ino) == sim_estate.volumes[0] ||
	       (strcmp(p->kind, "number-counter") == 0 && !meta_is_cut);
}

static void on_problem(void *ctx, const struct fs_fsck_problem *p)
{
	const struct fs_fsck_options *o = ctx;

	if (strcmp(p->kind, "key-unknown") == 0) /* of ledgers and key-value clients */
		return;
	sim_trace("fsck: %s: %s", p->kind, p->text);
	if (sim_estate.writes && is_forged(p))
		return;
	if (!o->repair)
		sim_violation("fsck --repair has left damage: %s: %s", p->kind, p->text);
	if (strcmp(p->kind, "number-counter") == 0)
		sim_violation("after the rescue, %s", p->text);
	sim_fault_note(SIM_FAULT_RESCUE_DAMAGE);
}

/* In a closed store it names the own pass, or the group would never see it. */
static uint64_t unused_old_id(const struct mount *m)
{
	uint32_t pass;

	if (!kv_id_pass(kv_client_id(m->kv), &pass))
		return old_session + 1000;
	return (old_session / KV_ID_PASSES + 1000) * KV_ID_PASSES + pass;
}

void sim_rescue_inspect(struct sim_client_env *e)
{
	struct fs_fsck_options o = {.repair = true, .problem = on_problem, .ctx = &o};
	struct fs_fsck_result result;
	struct mount m = {0};
	struct msg why = {""};
	uint64_t count;

	o.volumes = sim_cluster.cfg.volumes;
	mount_store(&m, e);
	for (uint32_t group = 0; old_session && group <= sim_cluster.cfg.groups; group++)
		if (add_one(&m, group, unused_old_id(&m), &count) == 0)
			sim_violation("group %u admits a session from before the rescue", group);
	if (e->trust.who.door == KV_DOOR_CLOSED && add_one(&m, 0, kv_client_id(m.kv) + 1, &count) == 0)
		sim_violation("meta admits the id of another pass");
	for (unsigned pass = 0; pass < 2; pass++, o.repair = false)
		if (fs_fsck(m.fs, &o, &result, &why) != 0)
			sim_violation("fsck after the rescue: %s", why.text);
	unmount(&m);
}
