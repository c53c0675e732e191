/* The judges of a writing tenant: of each record that it stores, and of what trusted programs do
 * with its volume after the revocation. */
#include <inttypes.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/u64.h"
#include "fs/fs_internal.h"
#include "fs/hold/hold.h"
#include "fs/tree/fs_tree.h"
#include "fs/tree/fs_tree_empty.h"
#include "kv/roster/access_call.h"
#include "kv/site.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/workloads/sim_admin.h"
#include "tests/sim/workloads/sim_tenant.h"
#include "txn/machine/tsm.h"

#define CLOCK_AHEAD_NS (12 * NS_PER_S)
#define SWEEP_NS       (120 * NS_PER_S)
#define ENTRIES_MAX    10000u /* of a walk */
#define PIECES_MAX     4u     /* that it reads of a file, whose size may be forged */

static struct kv_client *kv;
static struct fs *fs;
static struct msg why;

static void must(int err, const char *what)
{
	if (err)
		sim_violation("after the tenant, nobody can %s: %s; %s", what, err_text(err),
			      why.text);
}

/* ---- at each entry of each replica ---- */

static bool is_inside(uint64_t number)
{
	return !(number >> 63) && volume_of(number) == sim_estate.volumes[0];
}

static bool is_sound_inode(uint64_t ino, struct slice v)
{
	uint64_t root = sim_estate.roots[0], data_id, parent;

	if (v.len < FS_INODE_SIZE)
		return false;
	data_id = le64_get(v.p + FS_F_DATA_ID.offset);
	parent = le64_get(v.p + FS_F_PARENT.offset);
	if (ino == root)
		return v.p[0] == FS_INODE_VERSION && le16_get(v.p + 6) == FS_T_DIR &&
		       parent == FS_ROOT_INO && data_id == root;
	return is_inside(data_id) && data_id != root && (!parent || is_inside(parent));
}

void sim_tenant_on_put(struct slice key, struct slice stored)
{
	struct fs_key_parts k;
	uint64_t version;
	struct slice v;

	if (!sim_estate.is_forging || !fs__key_parse(key, &k) || k.kind == FS_KIND_BLOCK)
		return;
	v = tsm_stored_value(stored, &version);
	if (k.number == FS_ROOT_INO && k.kind == FS_KIND_QUEUE && !k.rest.len && v.len >= 8)
		sim_estate.head = u64_max(sim_estate.head, le64_get(v.p));
	if (!v.p || !is_inside(k.number))
		return;
	if (k.kind == FS_KIND_INODE && !is_sound_inode(k.number, v))
		sim_violation("inode %" PRIx64 " points outside, or is a changed root", k.number);
	if (k.kind == FS_KIND_DENTRY &&
	    (v.len < 8 || !is_inside(le64_get(v.p)) || le64_get(v.p) == sim_estate.roots[0]))
		sim_violation("a name in the tenant's volume points outside, or at its root");
}

/* A group's clock does not follow a wall clock that jumps back, and runs on with its drift. */
void sim_tenant_on_entry(const struct tsm *t)
{
	static uint64_t offset_ns; /* the largest of a node's wall clock to the world's */
	uint64_t now = sim_now(), latest_ns;

	for (uint32_t i = 1; sim_estate.writes && i <= sim_cluster.machines; i++)
		offset_ns = u64_max(offset_ns,
				    sim_clock_wall(&sim_cluster.nodes[i].machine.clock) - now);
	latest_ns = now + offset_ns;
	if (sim_estate.is_forging && tsm_clock(t) > latest_ns + CLOCK_AHEAD_NS + now / 25)
		sim_violation("a group's clock is %" PRIu64 " s ahead",
			      (uint64_t)((tsm_clock(t) - latest_ns) / NS_PER_S));
}

/* ---- trusted programs ---- */

int sim_tenant_check_counter(struct kv_client *c, uint64_t step_max)
{
	uint64_t counter;
	int err = kv_site_get_counter(c, &counter, &why);

	if (!err && sim_estate.counter && counter - sim_estate.counter > step_max)
		sim_violation("the inode counter leaps from %" PRIu64 " to %" PRIu64,
			      sim_estate.counter, counter);
	if (!err)
		sim_estate.counter = counter;
	return err;
}

static uint32_t fold(uint32_t sum, bool inside, struct slice s)
{
	if (inside && s.len > 0 && memmem(s.p, s.len, SIM_OUTSIDE, 8))
		sim_violation("a backup of the tenant's volume has outside bytes");
	return inside ? sum : crc32c(sum, s.p, s.len);
}

static int fold_entry(struct fs_tree_walk *w, const struct fs_tree_entry *e, uint32_t *sum)
{
	const struct fs_attr *a = &e->attr;
	const uint64_t facts[] = {a->ino, a->mode, a->nlink, a->uid, a->size, a->mtime_ns, e->flaw};
	bool inside = slice_has_prefix(slice_str(e->path), slice_str(SIM_INSIDE));
	struct slice data = slice_str(e->path);
	uint64_t offset;
	int err = 0;

	*sum = fold(*sum, inside, slice_of(facts, sizeof(facts)));
	*sum = fold(*sum, inside, data);
	if (e->flaw && e->flaw != FS_TREE_XATTRS)
		return 0;
	if (inside != is_inside(a->ino) || (e->link && inside != (e->link[0] == SIM_INSIDE[0])))
		sim_violation("a backup takes %s for a file of another volume", e->path);
	*sum = fold(*sum, inside, e->target);
	for (uint32_t i = 0; i < e->xattr_count; i++)
		*sum = fold(*sum, inside, e->xattrs[i].value);
	for (uint32_t i = 0; !err && data.len > 0 && i < PIECES_MAX; i++)
		if ((err = fs_tree_read(w, &offset, &data, &why)) == 0)
			*sum = fold(*sum, inside, data);
	return err;
}

int sim_tenant_back_up(struct fs *live, uint64_t snapshot, uint32_t *sum)
{
	const struct fs_tree_entry *e;
	struct fs_tree_walk *w;
	struct fs_backend b;
	struct kv_pinned p;
	struct fs *past;
	int err;

	kv_pinned_init(&p, live->b.client, snapshot);
	fs_backend_pinned(&b, &p, live->b.env, live->b.fibers);
	past = fs_open_snapshot(live, &b);
	w = fs_tree_walk_new(past, FS_ROOT_INO, NULL, NULL);
	fs_tree_walk_tolerate(w);
	*sum = 0;
	for (uint32_t n = 0; (err = fs_tree_next(w, &e, &why)) == 0 && e; n++) {
		if (n == ENTRIES_MAX)
			sim_violation("a backup does not end");
		if ((err = fold_entry(w, e, sum)) != 0)
			break;
	}
	fs_tree_walk_free(w);
	fs_close(past);
	return err;
}

static uint32_t back_up(const char *name)
{
	struct kv_snap snap;
	uint32_t sum;

	must(kv_snap_create(kv, &(struct kv_snap_request){name, .temporary = true}, &snap, &why),
	     "take a snapshot");
	must(sim_tenant_back_up(fs, snap.id, &sum), "make a backup");
	return sum;
}

static void on_problem(void *ctx, const struct fs_fsck_problem *p)
{
	(void)ctx;
	sim_trace("fsck: %s: %" PRIx64 " %s: %s", p->kind, p->ino, p->path, p->text);
	sim_fault_note(SIM_FAULT_FORGED_FOUND);
}

static void repair(void)
{
	const struct fs_fsck_options o = {.repair = true, .volumes = true, .problem = on_problem};
	struct fs_fsck_result result;

	must(sim_tenant_check_counter(kv, SIM_COUNTER_STEP), "read the counter");
	must(fs_fsck(fs, &o, &result, &why), "repair the store");
	must(sim_tenant_check_counter(kv, (1 << 24) + SIM_COUNTER_STEP), "read the counter");
}

static bool has_reader(const struct kv_access *a)
{
	for (uint32_t i = 0; i < a->pass_count; i++)
		if (a->passes[i].state != KV_PASS_REVOKED && kv_pass_may_hold(&a->passes[i]))
			return true;
	return false;
}

/* The records of a mount stay until the sweep after its death has ended. */
static void await_sweep(bool of_all)
{
	struct hold_mounts m = {0};
	bool any = true;

	for (uint64_t until = sim_now() + SWEEP_NS; any; fiber_sleep(NS_PER_S)) {
		must(hold__mounts_read(fs, &m), "list the mounts");
		any = false;
		for (uint32_t i = 0; i < m.count; i++)
			any |= of_all || m.v[i].rec.cleaner != 0;
		if (any && sim_now() > until)
			sim_violation(
				"the sweep after the tenant does not end, or the janitor stays");
	}
	hold__mounts_release(&m);
}

static void refuse_claim(void *ctx, const struct txn_claim *k, bool wanted)
{
	(void)ctx;
	(void)wanted;
	sim_violation("a second after the revocation, place %u is claimed", k->place);
}

static void revoke_key(struct sim_client_env *e, const char *name)
{
	struct kv_pass p = *kv_access_by_name(&sim_roster()->access, name);
	const struct kv_access_request q = {KV_ACCESS_REVOKE, {.passes = &p, .pass_count = 1}, 0};
	struct admin a = sim_admin(e, 5 * NS_PER_S);
	struct admin_outcome outcome;

	must(admin_change(&a, sim_door_address(sim_cluster_leader(0)), &q, &outcome, &why),
	     "revoke");
	kv_roster_release(&outcome.roster);
	why.text[0] = 0;
}

static void revoke_tenant(struct sim_client_env *e)
{
	revoke_key(e, "tenant");
	fiber_sleep(NS_PER_S);
	for (uint32_t group = 1; group <= sim_groups(); group++)
		must(kv_client_claims(kv, group, refuse_claim, NULL), "list the claims");
}

/* No mount lives now, but the janitor. */
static void await_space(void)
{
	struct txn_result r;
	struct txn_mini m;
	struct fs_key k;

	txn_mini_init(&m);
	txn_result_init(&r);
	fs__key_inode(&k, sim_estate.held);
	txn_if_absent(&m, fs__key_slice(&k));
	for (uint64_t until = sim_now() + SWEEP_NS; txn_exec(kv_client_executor(kv), &m, &r) != 0;)
		if (fiber_sleep(NS_PER_S) == 0 && sim_now() > until)
			sim_violation("nobody frees the deleted file of a killed mount");
	txn_result_release(&r);
	txn_mini_release(&m);
}

void sim_aftermath_work(struct sim_client_env *e)
{
	const struct kv_client_config cfg = sim_tenant_client(e);
	struct fs_backend b;
	struct fs_attr top = {.ino = sim_estate.roots[0]};
	uint32_t sum;

	must(kv_client_open(&cfg, &kv, &why), "connect");
	revoke_tenant(e);
	if (sim_chance(300000))
		await_space();
	fs_backend_kv(&b, kv, cfg.env, cfg.fibers);
	must(fs_open(&b, &(struct fs_options){0}, &fs, &why), "mount");
	sim_landlord_compare(fs);
	sum = back_up("before");
	if (sim_chance(500000))
		await_sweep(false);
	if (sim_chance(500000))
		(void)fs_tree_empty(fs, sim_estate.roots[0], NULL, NULL);
	if (!sim_estate.awaits_rescue) { /* else the repair after the rescue meets the records */
		repair();
		sim_trace("emptying: %s",
			  err_text(fs_tree_empty(fs, sim_estate.roots[0], NULL, NULL)));
	}
	for (char name[] = "l0"; name[1] < '0' + (int)SIM_CONFINED; name[1]++)
		revoke_key(e, name);
	await_sweep(!has_reader(&sim_roster()->access)); /* the janitor stays for such a guest */
	if (!sim_estate.awaits_rescue) /* its root may count no links until the repair */
		must(fs_lookup(fs, FS_ROOT_INO, slice_str(SIM_INSIDE), &top), "find the volume");
	if (back_up("after") != sum || top.ino != sim_estate.roots[0])
		sim_violation("a sweep, a repair or a removal has changed outside files");
	fs_close(fs);
	kv_client_close(kv);
}
