/* Which new files leave their directory's place, and where they go (fs/names/SPREAD.md). */
#include <stdio.h>

#include "fs/hold/fs_pins.h"
#include "fs/names/spread.h"
#include "fs/tree/tree_internal.h"
#include "kv/kv.h"
#include "tests/lib/fs_claiming.h"
#include "tests/lib/view_case.h"

#define GROUPS	    16u
#define GROUPS_WIDE 64u
#define MIB	    (1ull << 20)
#define FILES	    200u

static struct world {
	uint64_t delay_ns[GROUPS_WIDE + 1]; /* of a probe */
	unsigned probes[GROUPS_WIDE + 1];
	struct txn_claim claim;
	uint64_t weight;
	uint64_t free, least;
	int weigh_err;
	unsigned weighings;
	unsigned names;
	unsigned inode_requests, inode_reads; /* that no lease has answered */
	bool refuses_leases;
	bool is_leased[FS_PLACE_COUNT];
} world;
static fs_ino dir;
static uint8_t zeros[2 * MIB];

static int probe(void *ctx, uint32_t group, kv_claim_fn *fn, void *arg)
{
	(void)ctx;
	fn(arg, &world.claim, false);
	world.probes[group]++;
	return fiber_sleep(world.delay_ns[group]);
}

static int weigh(void *ctx, uint16_t place, uint64_t *bytes)
{
	(void)ctx;
	CHECK_U64_EQ(place, fs__place(dir));
	world.weighings++;
	if (!world.weigh_err)
		*bytes = world.weight;
	return world.weigh_err;
}

static struct fsx_mount *spreading(struct fsx_mount *m)
{
	m->fs->b.probe = probe;
	m->fs->b.weigh = weigh;
	return m;
}

static fsc_fn *story;

static void tell(struct fsx_mount *m)
{
	world = (struct world){.weight = 0};
	dir = fsc_mkdir(m, FS_ROOT_INO, "d");
	story(spreading(m));
}

#define SPREAD_CASE(name)                                                                          \
	static void name##_in(struct fsx_mount *m);                                                \
	static void name(void)                                                                     \
	{                                                                                          \
		story = name##_in;                                                                 \
		fsc_run_on(fsx_new(GROUPS, 1), tell);                                              \
	}                                                                                          \
	static void name##_in(struct fsx_mount *m)

static bool is_away(fs_ino ino)
{
	return fs__place(ino) != fs__place(dir);
}

static void fill(struct fsx_mount *m, fs_ino ino, uint64_t from, uint64_t to)
{
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);

	for (; from < to; from += BLOCK_SIZE)
		fsc_write(f, from, slice_of(zeros, BLOCK_SIZE));
	fs_file_close(f);
}

static fs_ino make(struct fsx_mount *m, uint64_t size)
{
	char name[16];
	fs_ino ino;

	(void)snprintf(name, sizeof(name), "f%u", world.names++);
	ino = fsc_file(m, dir, name, "");
	fill(m, ino, 0, size);
	return ino;
}

static unsigned count_away(struct fsx_mount *m, unsigned files, uint64_t size)
{
	unsigned away = 0;

	for (unsigned i = 0; i < files; i++)
		away += is_away(make(m, size));
	return away;
}

static fs_ino put(struct fsx_mount *m, uint64_t size)
{
	char path[16];
	fs_ino ino;

	(void)snprintf(path, sizeof(path), "d/p%u", world.names++);
	CHECK_OK(fs_kv_put(m->fs, &fsc_cred, slice_str(path), slice_of(zeros, size), false));
	ino = fsc_ino(m, dir, path + 2);
	CHECK_U64_EQ(fs__place(fsc_attr(m, ino).data_id), fs__place(ino));
	return ino;
}

static fs_ino make_temporary(struct fsx_mount *m)
{
	struct fs_file *f = NULL;
	struct fs_attr a = {0};

	CHECK_OK(fs_tmpfile(m->fs, &fsc_cred, dir, 0600, FS_O_WRITE, &a, &f));
	fs_file_close(f);
	fs_unpin(m->fs, a.ino);
	return a.ino;
}

/* ---- credit and sizes ---- */

SPREAD_CASE(small_files_stay_without_a_question)
{
	CHECK_U64_EQ(count_away(m, 20, SPREAD_PRICE), 0);
	CHECK_U64_EQ(world.weighings, 0);
}

SPREAD_CASE(large_files_pay_for_their_successors)
{
	CHECK_U64_EQ(count_away(m, 10, SPREAD_LARGE_BYTES), 9);
	CHECK_TRUE(is_away(make_temporary(m)));
	make(m, 2 * SPREAD_CREDIT_MAX);
	CHECK_U64_EQ(count_away(m, 30, 0), SPREAD_CREDIT_MAX / SPREAD_PRICE);
}

SPREAD_CASE(overwrites_and_later_stripes_earn_nothing)
{
	fs_ino ino = make(m, MIB);

	CHECK_U64_EQ(count_away(m, 9, 0), 3);
	fill(m, ino, 0, MIB);
	fill(m, ino, STRIPE_SIZE, STRIPE_SIZE + MIB);
	CHECK_U64_EQ(count_away(m, 9, 0), 0);
}

SPREAD_CASE(a_file_that_gets_its_size_first_earns_once)
{
	fs_ino ino = make(m, 0);
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);

	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_SIZE, &(struct fs_attr){.size = MIB}, NULL));
	fill(m, ino, 0, MIB);
	fill(m, ino, 0, MIB);
	fs_file_close(f);
	CHECK_U64_EQ(count_away(m, 9, 0), 3);
}

SPREAD_CASE(views_and_pending_writes_earn_too)
{
	struct fs_options o = {.cache_close = true};
	struct view_case c;

	vc_begin(&c, m);
	CHECK_U64_EQ(count_away(&c.in, 4, SPREAD_LARGE_BYTES), 3);
	CHECK_OK(vc_commit(&c));
	CHECK_U64_EQ(count_away(spreading(fsx_mount_with(m->x, &o)), 4, SPREAD_LARGE_BYTES), 3);
}

SPREAD_CASE(no_spread_keeps_all_files_at_home)
{
	m->fs->o.no_spread = true;
	CHECK_U64_EQ(count_away(m, 3, MIB), 0);
	CHECK_FALSE(is_away(put(m, 2 * MIB)));
}

SPREAD_CASE(a_put_goes_by_its_size)
{
	CHECK_TRUE(is_away(put(m, SPREAD_LARGE_BYTES)));
	CHECK_TRUE(is_away(put(m, 2 * MIB)));
	make(m, MIB);
	CHECK_FALSE(is_away(put(m, SPREAD_LARGE_BYTES - 1)));
}

/* The maker creates all files at once, before any of them has data. */
SPREAD_CASE(a_restore_goes_by_the_sizes)
{
	struct fs_tree_maker *k = fs_tree_maker_new(m->fs, dir, slice_str(""));
	struct fs_tree_entry e = {.path = "", .attr = {.mode = S_IFDIR | 0755, .nlink = 1}};
	struct msg why;

	CHECK_OK(fs_tree_make(k, &e, NULL, NULL, &why));
	for (const char *name = "abc"; *name; name++) {
		e.depth = 1;
		e.name = slice_of(name, 1);
		e.attr.mode = S_IFREG | 0644;
		e.attr.size = *name == 'c' ? SPREAD_PRICE : SPREAD_RUN_BYTES;
		CHECK_OK(fs_tree_make(k, &e, NULL, NULL, &why));
	}
	CHECK_OK(fs_tree_make_finish(k, &why));
	fs_tree_maker_free(k);
	CHECK_TRUE(is_away(fsc_ino(m, dir, "a")) && is_away(fsc_ino(m, dir, "b")));
	CHECK_TRUE(fs__place(fsc_ino(m, dir, "a")) != fs__place(fsc_ino(m, dir, "b")));
	CHECK_FALSE(is_away(fsc_ino(m, dir, "c")));
}

/* ---- runs ---- */

SPREAD_CASE(files_share_a_run_until_it_is_full)
{
	uint16_t run;

	make(m, MIB);
	run = fs__place(make(m, MIB));
	for (unsigned i = 1; i < SPREAD_RUN_BYTES / MIB; i++)
		CHECK_U64_EQ(fs__place(make(m, MIB)), run);
	CHECK_TRUE(fs__place(make(m, 0)) != run);
}

SPREAD_CASE(a_writer_does_not_wait_for_the_probe_of_its_next_run)
{
	uint64_t start_ns;

	count_away(m, 2, MIB);
	for (unsigned group = 1; group <= GROUPS; group++)
		world.delay_ns[group] = SPREAD_ANSWER_NS / 2;
	make(m, SPREAD_RUN_BYTES);
	CHECK_OK(fiber_sleep(SPREAD_ANSWER_NS / 2));
	start_ns = m->x->now_ns;
	CHECK_TRUE(is_away(make(m, 0)));
	CHECK_TRUE(m->x->now_ns - start_ns < SPREAD_ANSWER_NS / 4);
}

SPREAD_CASE(runs_fill_the_groups_evenly_and_avoid_place_0)
{
	unsigned in_group[GROUPS + 1] = {0};

	m->fs->o.spread_all = true;
	for (unsigned i = 0; i < 20 * GROUPS; i++)
		in_group[fsc_group(m, make(m, 0))]++;
	for (unsigned group = 1; group <= GROUPS; group++)
		CHECK_TRUE(in_group[group] >= 16 && in_group[group] <= 24);
	for (unsigned i = 0; i < 8 * FS_PLACE_COUNT; i++) {
		uint16_t place = fs__spread_place(m->fs, i, FS_ROOT_INO, NULL);

		if (place == 0)
			CHECK_FAIL("run %u has place 0", i);
	}
}

SPREAD_CASE(a_claiming_mount_makes_spread_files_in_memory)
{
	struct fsx_mount *c;
	unsigned fetches;
	fs_ino ino;

	fsx_claims_begin(m->x);
	c = spreading(fsx_mount_claiming(m->x));
	make(c, 0);
	CHECK_U64_EQ(count_away(c, 2, MIB), 0);
	c->fs->o.spread_all = true;
	fetches = fsx_claiming.fetches;
	ino = make(c, MIB);
	CHECK_TRUE(is_away(ino) && fs_is_claimed(c->fs, ino) && fs_is_claimed(c->fs, dir));
	CHECK_U64_EQ(fsx_claiming.fetches, fetches);
}

/* ---- heavy places ---- */

/* Counts bytes without storing them. They earn no credit. */
static void pretend_small_files(struct fsx_mount *m, uint64_t bytes)
{
	for (uint64_t i = 0; i < bytes / SPREAD_PRICE; i++)
		fs__spread_wrote(m->fs, &(struct fs_node){.seen.data_id = dir}, 0, 0, SPREAD_PRICE);
}

static bool spreads_after(struct fsx_mount *m, uint64_t ns)
{
	CHECK_OK(fiber_sleep(ns));
	make(m, 0);
	CHECK_OK(fiber_sleep(NS_PER_MS));
	return is_away(make(m, 0));
}

SPREAD_CASE(a_new_mount_finds_a_heavy_place_and_sees_it_emptied)
{
	count_away(fsx_mount(m->x), SPREAD_VERSION_MIN, 0);
	world.weight = SPREAD_HEAVY_BYTES;
	CHECK_FALSE(is_away(put(spreading(fsx_mount(m->x)), 100)));
	CHECK_TRUE(is_away(put(spreading(fsx_mount(m->x)), BLOCK_SIZE)));
	m = spreading(fsx_mount(m->x));
	CHECK_U64_EQ(count_away(m, 50, 0), 50);
	CHECK_U64_EQ(world.weighings, 2);
	world.weight = 0;
	CHECK_TRUE(spreads_after(m, NS_PER_S));
	CHECK_FALSE(spreads_after(m, SPREAD_HEAVY_NS));
}

SPREAD_CASE(a_writer_weighs_again_and_outlasts_a_failure)
{
	pretend_small_files(m, 2 * SPREAD_HEAVY_BYTES); /* journals, deleted since */
	CHECK_FALSE(spreads_after(m, NS_PER_S));
	world.weight = SPREAD_HEAVY_BYTES;
	CHECK_FALSE(spreads_after(m, NS_PER_S));
	pretend_small_files(m, SPREAD_WEIGH_BYTES);
	world.weigh_err = ERR_TIMEOUT;
	CHECK_FALSE(spreads_after(m, NS_PER_S));
	world.weigh_err = 0;
	CHECK_TRUE(spreads_after(m, NS_PER_S));
	CHECK_U64_EQ(world.weighings, 3);
}

static int space(void *ctx, uint64_t *total, uint64_t *free, uint64_t *least)
{
	(void)ctx;
	*total = *free = world.free;
	*least = world.least;
	return 0;
}

static struct fsx_mount *on_disks(struct fsx_mount *m, uint64_t gib, unsigned nodes_per_copy)
{
	world.least = gib << 30;
	world.free = world.least * nodes_per_copy;
	m->fs->b.space = space;
	return m;
}

static bool small_files_spread(struct fsx_mount *m)
{
	world.weight = SPREAD_WEIGH_BYTES;
	pretend_small_files(m, SPREAD_WEIGH_BYTES);
	spreads_after(m, NS_PER_S);
	return spreads_after(m, NS_PER_S);
}

SPREAD_CASE(a_tight_store_spreads_small_files_sooner)
{
	CHECK_FALSE(small_files_spread(on_disks(m, 4, 1)));
	CHECK_FALSE(small_files_spread(on_disks(m, 5, 2)));
	CHECK_TRUE(small_files_spread(on_disks(m, 4, 2)));
}

SPREAD_CASE(a_claiming_mount_spends_credit_in_a_tight_store)
{
	fsx_claims_begin(m->x);
	m = on_disks(spreading(fsx_mount_claiming(m->x)), 64, 2);
	CHECK_U64_EQ(count_away(m, 3, MIB), 0);
	CHECK_TRUE(spreads_after(on_disks(m, 63, 2), 10 * NS_PER_S));
}

/* ---- groups in trouble ---- */

SPREAD_CASE(a_silent_group_gets_one_probe_and_no_file)
{
	uint32_t silent = fsc_group(m, dir) % GROUPS + 1;
	const struct fsx *x = m->x;
	uint64_t start_ns;

	m->fs->o.spread_all = true;
	count_away(m, 50, 0);
	world.delay_ns[silent] = 100 * NS_PER_S;
	world.probes[silent] = 0;
	CHECK_OK(fiber_sleep(SPREAD_ANSWER_NS));
	start_ns = m->x->now_ns;
	for (unsigned i = 0; i < 100; i++) {
		fs_ino ino = make(m, 0);

		CHECK_TRUE(is_away(ino) && fsc_group(m, ino) != silent);
	}
	fsx_umount(m);
	CHECK_U64_EQ(world.probes[silent], 1);
	CHECK_TRUE(x->now_ns - start_ns < 2 * SPREAD_ANSWER_NS);
}

static void delay_all(uint64_t ns)
{
	for (unsigned group = 1; group <= GROUPS; group++)
		world.delay_ns[group] = ns;
}

SPREAD_CASE(a_long_link_spreads_and_a_dead_one_does_not)
{
	uint64_t start_ns;

	m->fs->o.spread_all = true;
	delay_all(SPREAD_ANSWER_NS * 3 / 2);
	CHECK_U64_EQ(count_away(m, 10, 0), 10);
	CHECK_OK(fiber_sleep(NS_PER_S));
	delay_all(100 * NS_PER_S);
	start_ns = m->x->now_ns;
	CHECK_FALSE(is_away(make(m, 0)));
	CHECK_TRUE(m->x->now_ns - start_ns < (SPREAD_CANDIDATES + 1) * SPREAD_ANSWER_NS);
}

static void refuse_elsewhere(struct fsx *x, const struct txn_mini *mini)
{
	struct fs_key home;

	fs__key_inode(&home, dir);
	x->full = false;
	for (uint32_t i = 0; i < mini->mut_count; i++) {
		struct slice key = mini->muts[i].key;
		uint8_t kind = claim__kind_of(key);

		x->full |= (kind == FS_KIND_INODE || kind == FS_KIND_BLOCK) &&
			   fsx_group_of(x, key) != fsx_group_of(x, fs__key_slice(&home));
	}
}

SPREAD_CASE(a_file_that_finds_no_space_stays_with_its_directory)
{
	uint32_t home = fsc_group(m, dir);
	uint64_t cross = m->x->cross;

	m->fs->o.spread_all = true;
	m->x->before = refuse_elsewhere;
	for (unsigned i = 0; i < 2; i++) {
		CHECK_U64_EQ(fsc_group(m, put(m, MIB)), home);
		CHECK_U64_EQ(fsc_group(m, put(m, 2 * MIB)), home);
		CHECK_U64_EQ(fsc_group(m, make_temporary(m)), home);
	}
	for (unsigned i = 0; i < 100; i++)
		CHECK_U64_EQ(fsc_group(m, make(m, 0)), home);
	CHECK_TRUE(m->x->cross - cross < 2ull * GROUPS);
	CHECK_OK(fiber_sleep(20 * NS_PER_S));
	m->x->before = NULL;
	m->x->full = true;
	CHECK_ERR(fs_mknod(m->fs, &fsc_cred, dir, slice_str("x"), 0600, 0, NULL), ERR_NOSPACE);
	CHECK_ERR(fs_kv_put(m->fs, &fsc_cred, slice_str("d/x"), slice_of(zeros, MIB), false),
		  ERR_NOSPACE);
	m->x->full = false;
	CHECK_U64_EQ(count_away(m, 10, 0), 10);
}

SPREAD_CASE(a_refused_write_ends_the_run)
{
	struct fs_file *f;
	fs_ino ino;

	make(m, MIB);
	ino = make(m, 0);
	f = fsc_open(m, ino, FS_O_WRITE);
	m->x->full = true;
	CHECK_ERR(fs_write(f, 0, slice_of(zeros, MIB), NULL), ERR_NOSPACE);
	m->x->full = false;
	fs_file_close(f);
	CHECK_TRUE(fsc_group(m, make(m, 0)) != fsc_group(m, ino));
}

SPREAD_CASE(a_run_avoids_only_the_claims_of_others)
{
	make(m, MIB);
	world.claim = (struct txn_claim){.place = fs__place(make(m, 0)), .session = m->b.session};
	CHECK_OK(fiber_sleep(NS_PER_S));
	CHECK_U64_EQ(fs__place(make(m, 0)), world.claim.place);
	world.claim.session++;
	CHECK_OK(fiber_sleep(NS_PER_S));
	CHECK_TRUE(fs__place(make(m, 0)) != world.claim.place);
}

/* ---- more groups than a request has ---- */

static struct fs_kv_item items[FS_CALL_ITEMS_MAX];
static struct fsx_mount *rival;
static uint64_t rival_at; /* it writes before the read with this number */

static void put_all(struct fsx_mount *m, const char *value)
{
	static char paths[FS_CALL_ITEMS_MAX][8];
	struct fs_kv_item puts[FS_CALL_ITEMS_MAX];
	uint32_t failed;

	for (unsigned i = 0; i < FS_CALL_ITEMS_MAX; i++) {
		(void)snprintf(paths[i], sizeof(paths[i]), "d/%u", i);
		items[i].path = slice_str(paths[i]);
		puts[i] = (struct fs_kv_item){.path = items[i].path, .value = slice_str(value)};
	}
	CHECK_OK(fs_kv_mput(m->fs, &fsc_cred, puts, FS_CALL_ITEMS_MAX, false, &failed));
}

static void overtake(struct fsx *x, const struct txn_mini *mini)
{
	(void)x;
	if (mini->read_count > 1 && rival_at > 0 && --rival_at == 0)
		put_all(rival, "new");
}

/* Of the first and the last name, only one exists. A read of just one of them never finds it. */
static void dodge(struct fsx *x, const struct txn_mini *mini)
{
	static const char *const names[] = {"0", "63"};
	bool reads[2] = {false};
	struct fs_name n;

	(void)x;
	for (unsigned k = 0; k < 2; k++) {
		CHECK_OK(fs__name_init(rival->fs, dir, slice_str(names[k]), &n));
		for (uint32_t i = 0; i < mini->read_count; i++)
			reads[k] |= slice_eq(mini->reads[i].key, fs__key_slice(&n.key));
	}
	if (reads[0] == reads[1] || rival_at == 0)
		return;
	rival_at--;
	(void)fsc_rename(rival, dir, names[reads[1]], dir, names[reads[0]], 0);
}

static void read_beside_renames(struct fsx_mount *m)
{
	struct buf store = BUF_INIT;

	CHECK_OK(fsc_unlink(m, dir, "63"));
	rival_at = 20;
	m->x->before = dodge;
	CHECK_OK(fs_kv_mget(m->fs, items, FS_CALL_ITEMS_MAX, &store));
	m->x->before = NULL;
	CHECK_TRUE(items[0].absent != items[63].absent);
	buf_release(&store);
}

static void read_beside_a_writer(struct fsx_mount *m)
{
	rival = fsx_mount(m->x);
	m->fs->o.spread_all = true;
	for (uint64_t at = 1; rival_at == 0; at++) {
		struct buf store = BUF_INIT;

		put_all(m, "old");
		rival_at = at;
		m->x->before = overtake;
		CHECK_OK(fs_kv_mget(m->fs, items, FS_CALL_ITEMS_MAX, &store));
		m->x->before = NULL;
		for (unsigned i = 0; i < FS_CALL_ITEMS_MAX; i++)
			CHECK_TRUE(slice_eq(items[i].value, slice_str(rival_at ? "old" : "new")));
		buf_release(&store);
	}
	read_beside_renames(m);
}

static void mget_and_mput_are_atomic_over_64_groups(void)
{
	story = read_beside_a_writer;
	fsc_run_on(fsx_new(GROUPS_WIDE, 1), tell);
}

/* ---- puts that race ---- */

static void make_or_delete(struct fsx *x, const struct txn_mini *mini)
{
	if (mini->mut_count == 0 || !txn_key_is_block(mini->muts[0].key))
		return;
	x->before = NULL;
	if (fsc_unlink(rival, dir, "p0") != 0)
		fsc_file(rival, dir, "p0", "");
}

SPREAD_CASE(an_overtaken_put_keeps_its_data_with_the_inode)
{
	rival = spreading(fsx_mount(m->x));
	rival->fs->o.spread_all = true;
	for (unsigned i = 0; i < 2; i++) {
		world.names = 0;
		m->x->before = make_or_delete;
		put(m, 2 * MIB);
		CHECK_TRUE(m->x->before == NULL);
	}
}

/* ---- readers ---- */

SPREAD_CASE(a_tree_walk_asks_each_group_once)
{
	struct tree_crew crew;
	struct tree_list *l;
	uint64_t reads;
	size_t held = 0;

	m->fs->o.spread_all = true;
	count_away(m, FILES, 0);
	reads = m->x->reads;
	tree__crew_init(&crew, m->fs);
	l = tree__list_start(&crew, dir, 0, mem_must_strdup(""), &held);
	while (l->jobs > 0)
		CHECK_OK(tree__wait(&crew, &crew.jobs.ended));
	CHECK_U64_EQ(m->x->reads - reads, GROUPS);
	for (size_t i = 0; i < FILES; i++)
		CHECK_U64_EQ(l->children[i].rec.data_id, l->children[i].ino);
	tree__crew_stop(&crew);
	tree__list_free(l);
}

static bool is_leased(void *ctx, struct slice key)
{
	(void)ctx;
	return claim__kind_of(key) == FS_KIND_DENTRY || world.is_leased[claim__place_of(key)];
}

static void grant_leases(struct fsx *x, const struct txn_mini *mini)
{
	if (mini->read_count == 0 || is_leased(x, mini->reads[0].key))
		return;
	world.inode_requests++;
	world.inode_reads += mini->read_count;
	for (uint32_t i = 0; i < mini->read_count; i++)
		world.is_leased[claim__place_of(mini->reads[i].key)] = !world.refuses_leases;
}

static bool look_up(void *fs, const struct fs_dirent *d)
{
	struct fs_attr a;

	CHECK_OK(fs_lookup(fs, dir, d->name, &a));
	return true;
}

SPREAD_CASE(a_listing_asks_each_group_once)
{
	m->fs->o.spread_all = true;
	count_away(m, FILES, 0);
	m->fs->b.is_leased = is_leased;
	m->x->before = grant_leases;
	world.refuses_leases = true;
	CHECK_OK(fs_readdir(m->fs, dir, 2, false, look_up, m->fs));
	CHECK_TRUE(world.inode_reads <= 2 * FILES);
	world.refuses_leases = false;
	world.inode_requests = 0;
	CHECK_OK(fs_readdir(m->fs, dir, 2, false, look_up, m->fs));
	CHECK_TRUE(world.inode_requests <= GROUPS + 4);
	m->x->before = NULL;
}

static struct {
	struct fs *fs;
	const struct fs_dirent *entry;
	unsigned repeats;
} current;

static bool note_and_look_up(void *fs, const struct fs_dirent *d)
{
	current.fs = fs;
	current.entry = d;
	look_up(fs, d);
	current.entry = NULL;
	return true;
}

static void repeat_during_scans(struct fsx *x, const struct txn_mini *mini)
{
	uint64_t reads = x->reads;

	if (!current.entry || mini->read_count != 1 || mini->reads[0].kind != TXN_SCAN)
		return;
	look_up(current.fs, current.entry);
	CHECK_TRUE(x->reads <= reads + 2); /* the name and its inode */
	current.repeats++;
}

SPREAD_CASE(a_lookup_does_not_ask_for_inodes_that_are_on_their_way)
{
	m->fs->o.spread_all = true;
	count_away(m, FILES, 0);
	m->fs->b.is_leased = is_leased;
	m->x->before = repeat_during_scans;
	CHECK_OK(fs_readdir(m->fs, dir, 2, false, note_and_look_up, m->fs));
	CHECK_TRUE(current.repeats > 0);
	m->x->before = NULL;
}

static bool pass_over(void *ctx, const struct fs_dirent *d)
{
	(void)ctx, (void)d;
	return true;
}

SPREAD_CASE(lookups_by_name_after_a_listing_ask_each_group_once)
{
	char name[16];

	m->fs->o.spread_all = true;
	count_away(m, FILES, 0);
	m->fs->b.is_leased = is_leased;
	m->x->before = grant_leases;
	fsc_ino(m, dir, "f0");
	CHECK_TRUE(world.inode_reads <= 1);
	CHECK_OK(fs_readdir(m->fs, dir, 2, false, pass_over, NULL));
	for (unsigned i = 0; i < FILES; i++) {
		(void)snprintf(name, sizeof(name), "f%u", i);
		fsc_ino(m, dir, name);
	}
	CHECK_TRUE(world.inode_requests <= GROUPS + 4);
	CHECK_TRUE(world.inode_reads <= FILES);
	m->x->before = NULL;
}

SPREAD_CASE(access_times_take_one_write_for_each_group)
{
	struct fs_inode rec;
	uint64_t writes;

	m->fs->o.spread_all = true;
	for (unsigned i = 0; i < FILES; i++) {
		fs_ino ino = make(m, 0);

		CHECK_OK(fs__inode_get(m->fs, ino, &rec));
		fs__atime_add(m->fs, ino, rec.atime_set, rec.atime_ns + 1);
	}
	writes = m->x->writes;
	fsc_idle(m);
	CHECK_U64_EQ(m->x->writes - writes, GROUPS);
}

static const struct check_test tests[] = {
	CHECK_TEST(small_files_stay_without_a_question),
	CHECK_TEST(large_files_pay_for_their_successors),
	CHECK_TEST(overwrites_and_later_stripes_earn_nothing),
	CHECK_TEST(a_file_that_gets_its_size_first_earns_once),
	CHECK_TEST(views_and_pending_writes_earn_too),
	CHECK_TEST(no_spread_keeps_all_files_at_home),
	CHECK_TEST(a_put_goes_by_its_size),
	CHECK_TEST(a_restore_goes_by_the_sizes),
	CHECK_TEST(files_share_a_run_until_it_is_full),
	CHECK_TEST(a_writer_does_not_wait_for_the_probe_of_its_next_run),
	CHECK_TEST(runs_fill_the_groups_evenly_and_avoid_place_0),
	CHECK_TEST(a_claiming_mount_makes_spread_files_in_memory),
	CHECK_TEST(a_new_mount_finds_a_heavy_place_and_sees_it_emptied),
	CHECK_TEST(a_writer_weighs_again_and_outlasts_a_failure),
	CHECK_TEST(a_tight_store_spreads_small_files_sooner),
	CHECK_TEST(a_claiming_mount_spends_credit_in_a_tight_store),
	CHECK_TEST(a_silent_group_gets_one_probe_and_no_file),
	CHECK_TEST(a_long_link_spreads_and_a_dead_one_does_not),
	CHECK_TEST(a_file_that_finds_no_space_stays_with_its_directory),
	CHECK_TEST(a_refused_write_ends_the_run),
	CHECK_TEST(a_run_avoids_only_the_claims_of_others),
	CHECK_TEST(mget_and_mput_are_atomic_over_64_groups),
	CHECK_TEST(an_overtaken_put_keeps_its_data_with_the_inode),
	CHECK_TEST(a_tree_walk_asks_each_group_once),
	CHECK_TEST(a_listing_asks_each_group_once),
	CHECK_TEST(a_lookup_does_not_ask_for_inodes_that_are_on_their_way),
	CHECK_TEST(lookups_by_name_after_a_listing_ask_each_group_once),
	CHECK_TEST(access_times_take_one_write_for_each_group),
};
CHECK_MAIN(tests)
