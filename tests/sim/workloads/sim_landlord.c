/* An admin makes files in the tenant's volume, in another one, and in the rest of the store. It
 * then keeps changing half of them. It checks each file before a change, and all files at the end.
 * It leaves the files of a writing tenant alone. */
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "fs/fs_internal.h"
#include "fs/volume.h"
#include "kv/roster/access_call.h"
#include "kv/snapshots.h"
#include "kv/wire.h"
#include "net/loop.h"
#include "net/net.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/workloads/sim_admin.h"
#include "tests/sim/workloads/sim_tenant.h"

#define MACHINE	 (SIM_CLIENT_MACHINE + 21u)
#define AREAS	 3u /* the tenant's is the last */
#define FILES	 (4 * AREAS)
#define PAUSE_NS (200 * NS_PER_MS) /* at most, between two changes */
#define START_NS (60 * NS_PER_S)
#define CALM_NS	 (6 * NS_PER_S) /* a writer begins without faults */
#define ROUND_NS (2 * NS_PER_S) /* it may then not hold up others for so long */
#define JUDGE_NS (600 * NS_PER_S)
#define XATTR	 slice_str("user.x")

struct file {
	char name[24];
	fs_ino dirs[2]; /* each round moves it to the other one */
	struct fs_attr attr;
	struct {
		uint8_t numbers[20][8]; /* of outside files: inodes, and from byte 72 on data ids */
		char word[8];
		uint64_t round;
	} bytes; /* its contents, and its xattr */
};

struct actor {
	struct sim_client_env env;
	struct sim_machine machine;
	void (*fn)(struct sim_client_env *e);
};

struct sim_estate sim_estate;
static struct file files[FILES];
static struct net_public tenant_key, lodger_keys[SIM_CONFINED];
static struct sim_keyring former_keys[SIM_CONFINED]; /* of their machines */
static uint32_t snapshot_sum;
static struct kv_client *kv;
static struct fs *fs;
static uint32_t running;
static uint64_t calm_until_ns;
static bool is_furnished;

/* ---- the judge of frames ---- */

/* News repeats the names in wishes, which may have any bytes. But each fact names its object. */
static void judge_news(struct slice frame)
{
	struct kv_news news;
	struct kv_fact f;
	struct dec d;

	CHECK(kv_news_decode(frame, &news) == 0);
	for (dec_init(&d, news.facts); kv_fact_next(&d, &f);)
		if (f.kind != KV_FACT_FORGET_ALL && volume_of(f.object) != sim_estate.volumes[0])
			sim_violation("it sends the tenant news of an outside object");
}

static void judge_lodger(const struct net_conn *c, uint8_t type, struct slice head)
{
	struct kv_envelope e;

	for (uint32_t i = 0; i < SIM_CONFINED; i++)
		if (net_public_same(&net_conn_who(c)->key, &lodger_keys[i]) && type != KV_NEWS &&
		    kv_envelope_decode(head, &e) == 0 && e.err == ERR_ACCESS)
			sim_violation("it refuses frame %u of the honest confined mount %u", type,
				      i);
}

void sim_tenant_on_send(const struct net_conn *c, uint8_t type, const struct slice *parts,
			unsigned n)
{
	static struct buf frame;

	if (sim_estate.is_forging && n > 0)
		judge_lodger(c, type, parts[0]);
	if (!is_furnished || !net_public_same(&net_conn_who(c)->key, &tenant_key))
		return;
	buf_reset(&frame);
	for (unsigned i = 0; i < n; i++)
		buf_add_slice(&frame, parts[i]);
	if (type == KV_NEWS)
		judge_news(buf_slice(&frame));
	if (type == KV_NEWS || frame.len == 0)
		return;
	if (memmem(frame.data, frame.len, SIM_OUTSIDE, 8))
		sim_violation("it sends the tenant outside bytes in frame %u", type);
	for (uint32_t i = 0; i < sim_estate.keys[1].count; i++) {
		const uint8_t *key = sim_estate.keys[1].of[i].b;

		/* The head of the root's keys is mostly zeros, as much else is. */
		if (be64_get(key + 2) != FS_ROOT_INO &&
		    memmem(frame.data, frame.len, key, FS_KEY_HEAD))
			sim_violation("it sends the tenant an outside key in frame %u", type);
	}
}

/* ---- files ---- */

static void must(int err, const char *what)
{
	if (err)
		sim_violation("the tenant's landlord cannot %s: %s", what, err_text(err));
}

/* Faults end sessions and fill disks. All calls here may be repeated. */
static bool again(int err, const char *what)
{
	if (err != ERR_SESSION && err != ERR_OUTCOME && err != ERR_TIMEOUT && err != ERR_NOSPACE)
		must(err, what);
	return err && fiber_sleep(PAUSE_NS) == 0;
}

static struct slice bytes_of(const struct file *f)
{
	return slice_of(&f->bytes, sizeof(f->bytes));
}

static int store(const struct file *f)
{
	struct fs_file *open;
	int err = fs_file_open(fs, f->attr.ino, FS_O_WRITE, &open);

	if (err)
		return err;
	err = fs_write(open, 0, bytes_of(f), NULL);
	fs_file_close(open);
	return err ? err : fs_setxattr(fs, f->attr.ino, XATTR, bytes_of(f), 0);
}

static int move(const struct file *f)
{
	struct slice name = slice_str(f->name);
	int err = fs_rename(fs, f->dirs[1 - f->bytes.round % 2], name, f->dirs[f->bytes.round % 2],
			    name, 0);

	return err == ERR_NOT_FOUND ? 0 : err;
}

static int compare(const struct file *f)
{
	struct buf data = BUF_INIT, xattr = BUF_INIT, target = BUF_INIT;
	struct fs_attr a, link;
	struct fs_file *open;
	int err = fs_lookup(fs, f->dirs[f->bytes.round % 2], slice_str(f->name), &a);

	err = err ? err : fs_lookup(fs, f->dirs[0], slice_of(f->name, 8), &link);
	err = err ? err : fs_readlink(fs, link.ino, &target);
	err = err ? err : fs_getxattr(fs, a.ino, XATTR, &xattr);
	err = err ? err : fs_file_open(fs, a.ino, FS_O_READ, &open);
	if (!err) {
		err = fs_read_noatime(open, 0, BLOCK_SIZE, &data);
		fs_file_close(open);
	}
	if (!err &&
	    (a.ino != f->attr.ino || a.mode != f->attr.mode || a.uid != f->attr.uid ||
	     a.gid != f->attr.gid || a.nlink != 1 || !slice_eq(buf_slice(&data), bytes_of(f)) ||
	     !slice_eq(buf_slice(&xattr), bytes_of(f)) ||
	     !slice_eq(buf_slice(&target), slice_str(f->name))))
		sim_violation("%s is not as its writer has left it", f->name);
	buf_release(&data);
	buf_release(&xattr);
	buf_release(&target);
	return err;
}

static bool is_forged(const struct file *f)
{
	return sim_estate.is_forging && (f - files) % AREAS == AREAS - 1;
}

void sim_landlord_compare(struct fs *with)
{
	fs = with;
	for (struct file *f = files; f < files + FILES; f++)
		while (!is_forged(f) && again(compare(f), "read a file"))
			continue;
}

static void change(struct file *f)
{
	if (is_forged(f))
		return;
	while (again(compare(f), "read a file"))
		continue;
	f->bytes.round++;
	while (again(move(f), "move a file") || again(store(f), "write a file"))
		continue;
}

/* ---- the start, before any fault ---- */

/* Returns the area's top directory. */
static fs_ino make_area(uint32_t area)
{
	const char *word = area == AREAS - 1 ? SIM_INSIDE : SIM_OUTSIDE;
	const struct fs_cred owner = {le32_get((const uint8_t *)word),
				      le32_get((const uint8_t *)word + 4), 0};
	struct fs_attr top = {.ino = FS_ROOT_INO}, dir;
	char name[32];

	if (area > 0)
		must(fs_volume_make(fs, &owner, FS_ROOT_INO, slice_str(word),
				    (struct volume_size){0}, &top),
		     "make a volume");
	for (struct file *f = files + area; f < files + FILES; f += AREAS) {
		memcpy(f->bytes.word, word, sizeof(f->bytes.word));
		snprintf(f->name, sizeof(f->name), "%s%d", word, (int)(f - files));
		for (size_t i = 0; i < 2; i++) {
			snprintf(name, sizeof(name), "%.16s-%zu", f->name, i);
			must(fs_mkdir(fs, &owner, top.ino, slice_str(name), 0755, &dir),
			     "make a directory");
			f->dirs[i] = dir.ino;
		}
		must(fs_mknod(fs, &owner, f->dirs[0], slice_str(f->name), S_IFREG | 0644, 0,
			      &f->attr),
		     "make a file");
		must(fs_symlink(fs, &owner, f->dirs[0], slice_str(word), slice_str(f->name), &dir),
		     "make a link");
	}
	return top.ino;
}

static void fill(struct file *f)
{
	for (size_t i = 0; i < sizeof(f->bytes.numbers) / 8; i++) {
		const struct file *other =
			&files[sim_below(FILES / AREAS) * AREAS + sim_below(AREAS - 1)];

		le64_put(f->bytes.numbers[i],
			 8 * i < FS_F_DATA_ID.offset ? other->attr.ino : other->attr.data_id);
	}
	must(store(f), "write a file");
	must(fs_getattr(fs, f->attr.ino, &f->attr), "read an inode");
}

static void note_key(struct slice key)
{
	bool outside = volume_of_key(key) != sim_estate.volumes[0];
	uint32_t *count = &sim_estate.keys[outside].count;

	if (!key_kind(key) || !strchr("BDIX", key_kind(key)))
		return;
	CHECK(*count < sizeof(sim_estate.keys[0].of) / sizeof(struct fs_key));
	fs__key_bytes(&sim_estate.keys[outside].of[(*count)++], key);
}

static void list_keys(void)
{
	struct fs_key from = {.len = 1}, to;
	struct txn_result r;
	struct txn_mini m;

	txn_mini_init(&m);
	txn_result_init(&r);
	for (; from.b[0] < KV_PLACES >> 8; from = to) {
		struct slice end;

		kv_client_range(kv, fs__key_slice(&from), &end);
		to.len = 0;
		fs__key_bytes(&to, end);
		txn_mini_reset(&m);
		txn_scan_keys(&m, fs__key_slice(&from), fs__key_slice(&to), TXN_SCAN_ITEMS_MAX);
		must(txn_exec(kv_client_executor(kv), &m, &r), "list the keys");
		for (uint32_t i = 0; i < r.reads[0].item_count; i++)
			note_key(r.reads[0].items[i].key);
	}
	txn_result_release(&r);
	txn_mini_release(&m);
}

/* Gives @machine a new key, with the role of a read-only mount. */
static struct kv_pass reader_at(uint32_t machine, const char *name)
{
	struct kv_pass p = {.role = KV_ROLE_READER};

	sim_keyring(machine)->key = NULL;
	sim_keyring(machine)->pin = sim_roster()->access.cluster;
	p.key = net_secret_public(sim_keyring(machine)->key);
	snprintf(p.name, sizeof(p.name), "%s", name);
	return p;
}

static void let_write(struct kv_pass *p, bool claims)
{
	p->role = KV_ROLE_MOUNT;
	p->tenancy.writes = true;
	p->tenancy.claims = claims;
}

/* The neighbour never calls, but the membership has its path. */
static void grant(struct sim_client_env *e, fs_ino inside, fs_ino outside)
{
	struct kv_pass passes[3 + SIM_CONFINED] = {reader_at(SIM_TENANT_MACHINE, "neighbour"),
						   {0},
						   reader_at(SIM_READER_MACHINE, "reader")};
	const struct kv_access_request q = {
		KV_ACCESS_GRANT,
		{.passes = passes, .pass_count = 3 + sim_estate.writes * SIM_CONFINED},
		0};
	struct admin a = sim_admin(e, NS_PER_S);
	struct admin_outcome outcome;
	struct msg m = {""};

	passes[1] = reader_at(SIM_TENANT_MACHINE, "tenant");
	tenant_key = passes[1].key;
	/* Of all readers. Else the janitor would stay for them after the last writer. */
	passes[0].withholds = sim_estate.writes && sim_level_in_force() >= KV_LEVEL_READER_HOLDS;
	CHECK(kv_tenancy_add(&passes[0].tenancy, outside, slice_str("/" SIM_OUTSIDE)) == 0);
	CHECK(kv_tenancy_add(&passes[1].tenancy, inside, slice_str("/" SIM_INSIDE)) == 0);
	if (sim_estate.writes)
		let_write(&passes[1], sim_estate.claims);
	for (uint32_t i = 0; sim_estate.writes && i < SIM_CONFINED; i++) {
		former_keys[i] = *sim_keyring(SIM_CLIENT_MACHINE + i);
		passes[3 + i] =
			reader_at(SIM_CLIENT_MACHINE + i, (char[]){'l', (char)('0' + i), 0});
		passes[3 + i].tenancy = passes[0].tenancy;
		let_write(&passes[3 + i], i == 2);
		lodger_keys[i] = passes[3 + i].key;
	}
	while (admin_change(&a, sim_door_address(sim_node_any()->id), &q, &outcome, &m) != 0)
		fiber_sleep(PAUSE_NS);
	kv_roster_release(&outcome.roster);
}

static void furnish(struct sim_client_env *e)
{
	fs_ino tops[AREAS];
	struct kv_snap snap;
	struct msg m = {""};

	for (uint32_t area = 0; area < AREAS; area++)
		tops[area] = make_area(area);
	for (struct file *f = files; f < files + FILES; f++)
		fill(f);
	sim_estate.roots[0] = tops[2];
	sim_estate.roots[1] = tops[1];
	sim_estate.volumes[0] = volume_of(tops[2]);
	sim_estate.volumes[1] = volume_of(tops[1]);
	must(kv_snap_create(kv, &(struct kv_snap_request){"landlord", .temporary = true}, &snap,
			    &m),
	     "take a snapshot");
	sim_estate.snapshot = snap.id;
	list_keys();
	grant(e, tops[2], tops[1]);
	if (sim_estate.writes) {
		must(fs_read_hash_key(&fs->b, sim_estate.hash_key), "read the key of hashes");
		must(sim_tenant_check_counter(kv, 0), "read the counter");
		must(sim_tenant_back_up(fs, snap.id, &snapshot_sum), "make a backup");
	}
	is_furnished = true;
}

/* ---- processes ---- */

struct kv_client_config sim_tenant_client(struct sim_client_env *e)
{
	return (struct kv_client_config){.endpoints = sim_cluster.endpoints,
					 .transport = e->transport,
					 .env = loop_env(e->loop),
					 .fibers = loop_fibers(e->loop),
					 .session = true};
}

/* A writer may delay neither sessions nor inode numbers; and without claims, no outside file. */
static void go_round(struct sim_client_env *e)
{
	const struct kv_client_config cfg = sim_tenant_client(e);
	uint64_t since = sim_now();
	struct kv_client *other;
	struct fs_attr a;
	struct msg m;

	if (sim_estate.is_calm) {
		must(kv_client_open(&cfg, &other, &m), "open a session");
		kv_client_close(other);
	}
	if (sim_estate.writes)
		(void)sim_tenant_check_counter(kv, SIM_COUNTER_STEP);
	if (sim_estate.is_calm && !sim_estate.claims) {
		must(fs_mknod(fs, &(struct fs_cred){0}, files->dirs[0], XATTR, S_IFREG, 0, &a),
		     "create");
		must(fs_unlink(fs, files->dirs[0], XATTR), "delete");
	}
	if (sim_estate.writes && !sim_estate.is_calm && sim_chance(20000))
		(void)kv_client_evict(kv, sim_estate.sessions[sim_below(SIM_LODGERS)]);
	if (!sim_estate.is_calm || !sim_estate.claims)
		change(&files[sim_below(FILES / 2)]);
	if (sim_estate.is_calm && sim_now() - since > ROUND_NS)
		sim_violation("the tenant holds up a trusted client");
	sim_estate.is_calm &= sim_now() < calm_until_ns;
}

/* The snapshot ends with the landlord's session. */
static void compare_snapshot(void)
{
	uint32_t sum;
	int err = sim_tenant_back_up(fs, sim_estate.snapshot, &sum);

	if (err != ERR_STALE && !again(err, "read its snapshot") && sum != snapshot_sum)
		sim_violation("outside files have changed in the snapshot");
}

static void keep_house(struct sim_client_env *e)
{
	const struct kv_client_config cfg = sim_tenant_client(e);
	struct msg m = {""};
	struct fs_backend b;

	while (kv_client_open(&cfg, &kv, &m) != 0)
		fiber_sleep(PAUSE_NS);
	fs_backend_kv(&b, kv, cfg.env, cfg.fibers);
	if (sim_estate.is_lonely) { /* like a command, it does not join the mounts */
		b.session = 0;
		b.on_session = NULL;
		b.confirm = NULL;
	}
	must(fs_open(&b, &(struct fs_options){0}, &fs, &m), "mount");
	fs->scatter = true;
	sim_estate.layout = kv_client_layout(kv);
	for (furnish(e); !sim_estate.finishing; fiber_sleep(sim_below(PAUSE_NS)))
		go_round(e);
	while (running > 1)
		fiber_sleep(PAUSE_NS);
	sim_landlord_compare(fs);
	if (sim_estate.writes)
		compare_snapshot();
	fs_close(fs);
	kv_client_close(kv);
}

static void act(struct sim_client_env *e)
{
	container_of(e, struct actor, env)->fn(e);
	running--;
}

static struct sim_proc *launch(const char *name, uint32_t machine,
			       void (*fn)(struct sim_client_env *e))
{
	static struct actor actors[6 + SIM_LODGERS];
	static unsigned count;
	struct actor *a = &actors[count++];

	running++;
	*a = (struct actor){.env.fn = act, .fn = fn};
	sim_machine_init(&a->machine, machine, NULL);
	return sim_proc_start(name, &a->machine, sim_client_main, &a->env);
}

static bool has_furnished(void)
{
	return is_furnished;
}

static bool has_begun(void)
{
	return running == 2 && !sim_estate.awaited;
}

static bool has_been_calm(void)
{
	return !sim_estate.is_calm;
}

static void start_lodgers(void)
{
	sim_estate.is_calm = true;
	calm_until_ns = sim_now() + CALM_NS;
	for (uint32_t i = 0; i < SIM_LODGERS - sim_estate.is_lonely; i++)
		launch("lodger", SIM_CLIENT_MACHINE + i, sim_lodger_work);
	if (!sim_run_until(has_been_calm, CALM_NS + 2 * ROUND_NS))
		sim_violation("the tenant holds up a trusted client for good");
}

void sim_tenant_start(bool writes)
{
	sim_estate.writes = writes;
	sim_estate.claims = writes && sim_chance(400000);
	sim_estate.is_lonely = writes && sim_chance(300000);
	sim_estate.stray_ppm = writes ? 15000u << sim_below(4) : 0;
	sim_estate.reuse_ppm = writes ? 20000u << sim_below(5) : 0;
	launch("landlord", MACHINE, keep_house);
	if (!sim_run_until(has_furnished, START_NS))
		sim_violation("the tenant's files could not be made");
	sim_estate.awaited = "the start";
	launch("tenant", SIM_TENANT_MACHINE, sim_tenant_work);
	launch("reader", SIM_READER_MACHINE, sim_reader_notify);
	if (!sim_run_until(has_begun, START_NS))
		sim_violation("without faults, an honest caller gets no success: %s",
			      sim_estate.awaited ? sim_estate.awaited : "the reader");
	if (writes)
		start_lodgers();
}

static void on_killed(struct sim_proc *p, const char *why)
{
	(void)p;
	(void)why;
	running--;
}

static void await(const char *what)
{
	if (!sim_run_until(sim_tenant_finished, JUDGE_NS))
		sim_violation("%s does not end", what);
}

void sim_tenant_judge(bool before_rescue)
{
	if (!sim_estate.writes)
		return;
	sim_estate.awaits_rescue = before_rescue;
	launch("lodger", SIM_CLIENT_MACHINE + (uint32_t)sim_below(2), sim_lodger_abandon)->on_exit =
		on_killed;
	await("the work of a confined mount");
	launch("tenant", SIM_TENANT_MACHINE, sim_tenant_return);
	await("the return of the tenant");
	launch("landlord", MACHINE, sim_aftermath_work);
	await("the clean-up after the tenant");
	sim_estate.is_forging = false;
	for (uint32_t i = 0; i < SIM_CONFINED; i++)
		*sim_keyring(SIM_CLIENT_MACHINE + i) = former_keys[i];
}

void sim_tenant_finish(void)
{
	sim_estate.finishing = true;
}

bool sim_tenant_finished(void)
{
	return running == 0;
}
