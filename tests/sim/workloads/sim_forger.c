/* The commands of a writing tenant. Each choice is one that the nodes admit, though no mount would
 * make it, unless it *strays*. sim_tenant.c garbles some of the commands, and sends them. */
#include "base/err.h"
#include "base/intent.h"
#include "base/u64.h"
#include "fs/fs_internal.h"
#include "fs/lock/lock_table.h"
#include "kv/wire.h"
#include "tests/sim/workloads/sim_tenant.h"
#include "txn/machine/tsm.h"

#define PICK(...)                                                                                  \
	((const uint64_t[]){__VA_ARGS__})[sim_below(sizeof((uint64_t[]){__VA_ARGS__}) / 8)]

struct parts {
	struct txn_part of[TXN_GROUPS_MAX];
	uint32_t count;
};

static struct sim_tenant *t;
static struct txn_mini m;
static uint64_t invented[16]; /* numbers */
static uint64_t last_number, claimed_number;
static struct txn_claim claim;
static struct {
	struct tsm_large id;
	struct parts parts;
	uint32_t step; /* BEGIN, each PIECE, COMMIT, each AWAIT */
	uint64_t stamp;
	struct fs_key key, abandoned; /* one that it writes; the same of the last unfinished one */
} large;
static enum sim_fault counts_as; /* if the command succeeds; or SIM_FAULT_COUNT */

/* ---- numbers and bytes ---- */

static bool strays(void)
{
	return !t->honest && sim_chance(sim_estate.stray_ppm);
}

static bool reuses(void)
{
	return !t->honest && sim_chance(sim_estate.reuse_ppm);
}

static uint64_t or_wild(uint64_t sound)
{
	const uint64_t wild[] = {0,
				 1,
				 sim_below(300),
				 1ull << sim_below(64),
				 UINT64_MAX - sim_below(2),
				 sound + 1,
				 sound - 1,
				 sim_random()};

	return strays() ? wild[sim_below(8)] : sound;
}

static uint64_t number_in(bool outside)
{
	return be64_get(sim_tenant_key(outside, "BDIX")->b + 2);
}

/* Some have the place and the counter of an outside file. */
static uint64_t invent(uint64_t ahead)
{
	uint64_t n = number_in(sim_chance(500000));

	n = fs__number(fs__place(n), ahead ? sim_estate.counter + ahead : fs_counter_of(n));
	return n | (uint64_t)sim_estate.volumes[0] << VOLUME_SHIFT;
}

static uint64_t some_number(void)
{
	uint64_t *n = &invented[sim_below(16)], far = 1ull << sim_between(25, 34);

	if (strays()) {
		const uint64_t near_misses[] = {number_in(true),
						sim_estate.held,
						sim_estate.roots[0],
						FS_ROOT_INO,
						*n | 1ull << 63,
						invent(far),
						0};

		return near_misses[sim_below(7)];
	}
	if (!*n || sim_chance(5000))
		*n = invent(PICK(0, 5, 2000, 1 << 24));
	if (!last_number || sim_chance(m.claimant ? 50000 : 700000))
		last_number = sim_chance(500000) ? *n : number_in(false);
	return last_number;
}

static uint64_t some_session(void)
{
	return strays() ? sim_estate.sessions[sim_below(SIM_LODGERS)] : or_wild(t->id);
}

static uint64_t some_stamp(uint64_t sound)
{
	uint64_t now = sim_clock_wall(&sim_self()->machine->clock);

	return strays() ? now + (NS_PER_S << sim_below(10)) : or_wild(sound);
}

static struct slice some_name(void)
{
	static const char *const names[] = {
		"a", "b", "user.x", "lost+found", "system.posix_acl_access", "..", ".", "../a", ""};

	return slice_str(names[sim_below(strays() ? 9 : 5)]);
}

/* Of about @len bytes: outside numbers, or those that the tenant may use. */
static struct slice some_bytes(size_t len)
{
	static uint8_t bytes[BLOCK_SIZE + 16];
	bool outside = sim_chance(500000);

	len = u64_min(or_wild(len), BLOCK_SIZE + 1);
	for (size_t i = 0; i < len && i < 256; i += 8)
		le64_put(bytes + i, outside ? number_in(true) : some_number());
	return slice_of(bytes, len);
}

static const uint8_t *some_raw_bytes(size_t len)
{
	struct slice s = some_bytes(len);

	return s.p;
}

/* ---- mutations ---- */

/* Any kind, at any offset. */
static void scribble(struct slice key, size_t size)
{
	struct txn_field f = {.offset = (uint16_t)sim_below(size), .width = 1u << sim_below(4)};
	struct txn_field word = {.offset = f.offset & (strays() ? ~0u : ~7u), .width = 8};

	switch (sim_below(strays() ? 12 : 7)) {
	case 0:
		txn_add(&m, key, f, (int64_t)PICK(1, -1ull, 1ull << VOLUME_SHIFT), f.offset & 1);
		break;
	case 1:
		txn_max(&m, key, f, sim_random() >> (64 - 8 * f.width));
		break;
	case 2:
		txn_set(&m, key, f, slice_of(some_raw_bytes(8), f.width));
		break;
	case 3:
		txn_set_u64(&m, key, word, sim_chance(500000) ? some_number() : sim_below(3));
		break;
	case 4:
		txn_touch_at(&m, key, word, sim_random());
		break;
	case 5:
		txn_set_now(&m, key, word);
		break;
	case 6:
		txn_delete(&m, key);
		break;
	case 7:
		txn_patch(&m, key, f.offset, some_bytes(8));
		break;
	case 8:
		txn_or(&m, key, some_bytes(size));
		break;
	case 9:
		txn_cut(&m, key, f.offset);
		break;
	case 10:
		txn_revert(&m, key);
		break;
	default:
		txn_put(&m, key, some_bytes(size));
	}
}

static struct slice bent(struct fs_key *k)
{
	if (strays() && sim_chance(300000))
		k->b[sim_below(k->len)] ^= (uint8_t)(1u << sim_below(8));
	else if (strays() && sim_chance(300000))
		k->len = (uint16_t)sim_between(1, k->len);
	return fs__key_slice(k);
}

static void put(struct fs_key *k, const uint8_t *value, size_t len)
{
	if (!t->honest && sim_chance(key_kind(fs__key_slice(k)) == FS_KIND_INODE ? 400000 : 120000))
		scribble(bent(k), len + !len);
	else if (sim_chance(be64_get(k->b + 2) == FS_ROOT_INO ? 400000 : 100000))
		txn_delete(&m, bent(k));
	else
		txn_put(&m, bent(k), slice_of(value, strays() ? sim_below(len) : len));
}

static void put_words(struct fs_key *k, size_t count, uint64_t first, uint64_t second)
{
	uint8_t b[16];

	le64_put(b, first);
	le64_put(b + 8, second);
	put(k, b, 8 * count);
}

/* ---- the records of a volume ---- */

static void add_inode(uint64_t ino, uint16_t type, uint64_t parent, uint64_t hash)
{
	struct fs_inode in = {.type = type, .perm = 0755, .parent = parent, .name_hash = hash};
	uint8_t b[FS_INODE_SIZE + 8] = {[FS_INODE_SIZE] = '.', '.', '/', 'a'};
	struct fs_key k;

	in.nlink = (uint32_t)PICK(0, 1, 1, 2);
	in.orphan = sim_chance(in.nlink ? 100000 : 900000);
	in.holes = sim_chance(500000);
	in.xattrs = (uint8_t)sim_below(16);
	in.size = or_wild(PICK(0, 4, 100, 3 * BLOCK_SIZE, 2 * STRIPE_SIZE));
	in.data_id = some_number();
	fs__inode_encode(b, &in);
	fs__key_inode(&k, ino);
	if (sim_chance(100000))
		txn_set_u64(&m, bent(&k), FS_F_NLINK, in.nlink);
	else
		put(&k, b, FS_INODE_SIZE + (type == FS_T_SYMLINK ? 4 : 0));
}

static void add_name(uint64_t dir, uint16_t type)
{
	struct slice name = some_name();
	uint64_t hash = or_wild(fs__name_hash(fs__name_digest(sim_estate.hash_key, dir, name)));
	struct fs_dentry d = {some_number(), (uint8_t)type, (uint8_t)or_wild(0)};
	uint8_t b[FS_DENTRY_SIZE];
	struct fs_key k;

	fs__dentry_encode(b, &d);
	fs__key_dentry(&k, dir, hash, name);
	if (sim_chance(200000)) /* its reads follow these */
		k = *sim_tenant_key(false, "D");
	put(&k, b, sizeof(b));
	if (sim_chance(500000))
		add_inode(d.ino, type, dir, hash);
}

static void add_data(uint64_t id)
{
	struct slice bytes = some_bytes(sim_chance(20000) ? BLOCK_SIZE : 100);
	struct fs_key k;

	fs__key_block(&k, id, or_wild(PICK(0, 0, 1, FS_BLOCKS_PER_STRIPE)));
	if (sim_chance(100000))
		be16_put(k.b, fs__place(number_in(true)));
	switch (sim_below(5)) {
	case 0:
		txn_patch(&m, bent(&k), or_wild(8), bytes);
		break;
	case 1:
		txn_cut(&m, bent(&k), or_wild(8));
		break;
	case 2:
		fs__key_stripes(&k, id, or_wild(0));
		txn_or(&m, bent(&k), some_bytes(1));
		break;
	default:
		put(&k, bytes.p, bytes.len);
	}
}

static void add_garbage(uint64_t number)
{
	struct fs_reap g = {.what = (uint8_t)or_wild(sim_between(FS_REAP_INODE, FS_REAP_STAGED))};
	uint8_t b[FS_REAP_SIZE];
	struct fs_key k;

	g.asked = sim_chance(300000);
	g.session = some_session();
	fs__reap_encode(b, &g);
	fs__key_reap(&k, number, (uint8_t)or_wild(g.what));
	put(&k, b, sizeof(b));
}

static void add_lock(uint64_t ino)
{
	uint8_t b[FS_LOCK_HEAD + 2 * FS_LOCK_SIZE] = {
		1, [2] = 1, [4] = 1}; /* a holder and a waiter */
	struct fs_key k;

	for (uint8_t *l = b + FS_LOCK_HEAD; l < b + sizeof(b); l += FS_LOCK_SIZE) {
		l[0] = (uint8_t)sim_between(FS_LOCK_FLOCK, FS_LOCK_DELEGATION);
		l[1] = (uint8_t)or_wild(FS_LOCK_EXCLUSIVE);
		le64_put(l + 16, UINT64_MAX);
		le64_put(l + 32,
			 sim_chance(500000) ? t->id : sim_estate.sessions[sim_below(SIM_LODGERS)]);
	}
	fs__key_head(&k, fs__place(ino), ino, FS_KIND_LOCK);
	put(&k, b, sizeof(b));
}

static void add_deletion(uint64_t number)
{
	struct fs_key from, to;

	fs__range_kind(&from, &to, number, (uint8_t) "BDGILSX"[sim_below(7)]);
	if (sim_chance(200000))
		fs__range_number(&from, &to, number);
	if (strays())
		fs__key_after(&to, sim_tenant_key(true, "BDIX"));
	else if (strays())
		to.b[sim_below(to.len)] += (uint8_t)sim_between(1, 32);
	txn_delete_range(&m, bent(&from), fs__key_slice(&to));
}

/* Waiters and the order of renames go with files. */
static void add_meta(uint64_t ino)
{
	bool waits = sim_chance(500000);
	struct fs_key k;

	fs__meta_key(&k, waits ? KV_KEY_LOCK_WAIT : KV_KEY_RENAME);
	if (waits) {
		fs__key_u64(&k, some_session());
		fs__key_u64(&k, sim_below(2));
		fs__key_u64(&k, sim_below(4));
	}
	put_words(&k, 1, ino, 0);
}

static void add_file(void)
{
	uint16_t type = (uint16_t)or_wild(PICK(FS_T_FILE, FS_T_DIR, FS_T_DIR, FS_T_SYMLINK));
	uint64_t n = sim_chance(100000) ? sim_estate.roots[0] : some_number();
	uint8_t intent[INTENT_KEY_SIZE];
	struct fs_key k;

	fs__key_xattr(&k, n, some_name());
	switch (sim_below(12)) {
	case 0:
	case 1:
	case 2:
		add_inode(n, type, sim_chance(500000) ? some_number() : 0, 0);
		break;
	case 3:
	case 4:
	case 5:
		add_name(sim_chance(300000) ? sim_estate.roots[0] : n, type);
		break;
	case 6:
		put(&k, some_raw_bytes(24), 24);
		break;
	case 7:
		add_data(n);
		break;
	case 8:
		add_garbage(n);
		break;
	case 9:
		add_lock(n);
		break;
	case 10:
		add_deletion(n);
		break;
	default:
		add_meta(n);
	}
	if (strays())
		txn_if_absent(&m, intent_key(intent, fs__key_slice(&k), PICK('f', 'o', 'g')));
}

/* ---- shared records ---- */

static void add_batch(uint64_t head)
{
	uint8_t b[FS_BATCH_HEAD + 16];
	struct fs_key k;

	fs__key_queue(&k);
	if (!strays())
		txn_if_field_u64(&m, fs__key_slice(&k), FS_F_HEAD, head);
	txn_set_u64(&m, fs__key_slice(&k), FS_F_HEAD, or_wild(head + 1));
	le64_put(b, sim_chance(500000) ? t->id : sim_estate.sessions[sim_below(SIM_LODGERS)]);
	le64_put(b + 8, some_number());
	le64_put(b + 16, some_number());
	fs__key_batch(&k, or_wild(head + 1));
	put(&k, b, sizeof(b));
}

static void add_record(void)
{
	uint64_t head = sim_estate.head, other = sim_estate.sessions[sim_below(SIM_LODGERS)];
	bool misses = !t->honest && sim_chance(300000); /* it names the record of another mount */
	struct fs_key k, end;

	switch (sim_below(8)) {
	case 0:
		if (misses)
			fs__key_hold(&k, sim_estate.held, sim_estate.holder);
		else
			fs__key_hold(&k, some_number(), some_session());
		put_words(&k, 1, 0, 0);
		break;
	case 1:
		fs__key_mount(&k, misses ? other : some_session());
		if (sim_chance(500000))
			txn_max(&m, bent(&k), FS_F_CURSOR, PICK(head, head + 50));
		else
			put_words(&k, 2, PICK(head, UINT64_MAX), or_wild(FS_CLEANER_OF_TENANT));
		break;
	case 2:
		add_batch(head);
		break;
	case 3:
		fs__key_batch(&k, head - sim_below(3));
		if (!strays())
			txn_if_field_u64(&m, fs__key_slice(&k), FS_F_OWNER, some_session());
		if (sim_chance(500000))
			txn_set_u64(&m, bent(&k), FS_F_OWNER, other);
		else
			txn_delete(&m, bent(&k));
		break;
	case 4:
		fs__key_queue(&k);
		if (strays())
			txn_if_absent(&m, fs__key_slice(&k));
		if (sim_chance(800000))
			txn_add(&m, bent(&k), FS_F_CHANGES, (int64_t)or_wild(1), false);
		else
			put_words(&k, 2, 0, 0);
		break;
	case 5:
		fs__meta_key(&k, KV_KEY_INODES);
		if (strays())
			scribble(fs__key_slice(&k), 8);
		else
			txn_add(&m, bent(&k), FS_F_COUNTER, (int64_t)or_wild(1024), true);
		break;
	case 6:
		fs__meta_key(&k, KV_KEY_EXCLUSIVE);
		fs__key_u64(&k, sim_below(4));
		fs__key_u64(&k, some_number());
		put_words(&k, 2, sim_below(4), some_session());
		break;
	default: /* it only takes locks, and may wait for a large commit meanwhile */
		fs__meta_key(&k, sim_chance(300000) ? KV_KEY_INODES : KV_KEY_SESSION);
		fs__key_after(&end, &k);
		txn_scan_keys(&m, fs__key_slice(&k), fs__key_slice(&end), 100);
		if (large.abandoned.len > 0 && sim_chance(500000))
			txn_get(&m, fs__key_slice(&large.abandoned));
	}
}

/* ---- commands ---- */

static uint64_t next_sequence(void)
{
	t->sequence += 2; /* a large commit takes two */
	if (reuses())
		return sim_chance(300000) ? large.id.sequence + sim_below(2)
					  : t->sequence - sim_below(8);
	return strays() ? t->sequence - sim_below(64) : t->sequence;
}

static uint64_t some_mark(void)
{
	return strays() && sim_chance(100000) ? or_wild(t->sequence)
					      : u64_max(t->sequence, 64) - 64;
}

static void split(struct parts *p, void (*add)(void))
{
	txn_parts_release(p->of, p->count);
	do {
		uint64_t claimant = m.claimant, floor = m.stamp_floor;

		txn_mini_reset(&m);
		m.claimant = claimant;
		m.stamp_floor = floor;
		for (add(); sim_chance(add == add_file ? 400000 : 100000);)
			(strays() ? add_record : strays() ? add_file : add)();
	} while (txn_split(&m, sim_tenant_route, NULL, p->of, &p->count) != 0);
}

static void add_request(void (*add)(void))
{
	static struct parts p;
	struct tsm_request q = {.client = t->id, .parts = p.of, .age = or_wild(0)};
	struct fs_key home = *sim_tenant_key(strays(), "I");

	split(&p, add);
	q.sequence = next_sequence();
	q.mark = some_mark();
	q.part_count = p.count;
	q.home = fs__key_slice(&home);
	for (uint32_t i = 0; i < m.mut_count; i++)
		if (kv_layout_group_of(sim_estate.layout, m.muts[i].key) == p.of[0].group &&
		    !strays())
			q.home = m.muts[i].key;
	t->group = p.of[0].group;
	if (p.count > 1 && strays())
		p.of[1].group = (uint32_t)sim_below(sim_groups() + 2);
	tsm_request_encode(&q, &t->call);
}

static void add_large(void)
{
	uint32_t pieces[SIM_GROUPS_MAX] = {0}, n = large.parts.count, step;

	if (large.step == n + 1 && !t->honest && sim_chance(100000)) {
		large.abandoned = large.key;
		large.id.client = 0;
	}
	if (large.id.client != t->id || large.step > 2 * n + 1) {
		split(&large.parts, add_file);
		large.key.len = 0;
		fs__key_bytes(&large.key, m.muts[0].key);
		n = large.parts.count;
		large.id.client = t->id;
		large.id.sequence = next_sequence();
		large.id.mark = some_mark();
		large.stamp = large.step = 0;
	}
	step = reuses() ? (uint32_t)sim_below(2 * n + 2) : large.step;
	large.step += !strays();
	t->group = TSM_LARGE_GROUP;
	counts_as = step == n + 1 ? SIM_FAULT_FORGED_LARGE : SIM_FAULT_COUNT;
	if (step == 0) {
		for (uint32_t i = 0; i < n; i++)
			pieces[large.parts.of[i].group % SIM_GROUPS_MAX] = (uint32_t)or_wild(1);
		tsm_command_begin(&t->call, &large.id, pieces, sim_groups() + 1 + strays());
	} else if (step <= n) {
		t->group = large.parts.of[step - 1].group;
		tsm_command_piece(&t->call, &large.id, next_sequence(),
				  buf_slice(&large.parts.of[step - 1].body));
	} else if (step == n + 1) {
		tsm_command_commit(&t->call, &large.id, some_stamp(large.stamp));
	} else {
		t->group = large.parts.of[step - n - 2].group;
		tsm_command_await(&t->call, &large.id);
	}
}

/* It forgets some claims, which then last as long as its session. */
static void add_claim(void)
{
	bool has_one = claim.session == t->id && !strays();
	uint8_t place[2];

	counts_as = SIM_FAULT_COUNT;
	if (has_one && sim_chance(750000)) {
		last_number = claimed_number;
		m.claimant = some_session();
		m.stamp_floor = some_stamp(0);
		counts_as = SIM_FAULT_FORGED_CLAIMED;
		add_request(add_file);
		return;
	}
	if (has_one) {
		tsm_command_release(&t->call, &claim, next_sequence());
		claim.session = 0;
	} else {
		claimed_number = some_number();
		claim.place = (uint16_t)or_wild(fs__place(claimed_number));
		claim.session = t->id;
		claim.sequence = next_sequence();
		tsm_command_claim(&t->call, &claim, some_mark());
	}
	be16_put(place, claim.place);
	t->group = kv_layout_group_of(sim_estate.layout, slice_of(place, 2));
}

static void add_end(void)
{
	t->group = (uint32_t)sim_below(sim_groups() + 1);
	if (sim_chance(50000))
		tsm_command_close(&t->call, some_session());
	else
		tsm_command_cancel(&t->call, some_session(),
				   sim_chance(500000) ? large.id.sequence
						      : t->sequence - sim_below(12),
				   -(int)sim_between(1, 60));
}

void sim_forger_build(struct sim_tenant *tenant, enum sim_forgery what)
{
	t = tenant;
	m.claimant = m.stamp_floor = 0;
	counts_as = what == SIM_FORGE_FILES	? SIM_FAULT_FORGED_FILES
		    : what == SIM_FORGE_RECORDS ? SIM_FAULT_FORGED_RECORDS
						: SIM_FAULT_COUNT;
	switch (what) {
	case SIM_FORGE_FILES:
		add_request(add_file);
		break;
	case SIM_FORGE_RECORDS:
		add_request(add_record);
		break;
	case SIM_FORGE_LARGE:
		add_large();
		break;
	case SIM_FORGE_CLAIM:
		add_claim();
		break;
	case SIM_FORGE_END:
		add_end();
		break;
	}
	if (reuses() && sim_chance(400000))
		t->group = (uint32_t)sim_below(sim_groups() + 1);
}

bool sim_forger_hears(int status, uint64_t stamp)
{
	if (status || !stamp)
		return false;
	large.stamp = u64_max(large.stamp, stamp);
	if (counts_as != SIM_FAULT_COUNT)
		sim_fault_note(counts_as);
	return counts_as != SIM_FAULT_COUNT;
}
