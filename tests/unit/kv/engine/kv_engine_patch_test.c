/* Change lists and patches: what they contain, who refuses them, and what crashes leave. */
#include <rocksdb/c.h>

#include "base/err.h"
#include "kv/engine/engine_cells.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_cells.h"

#define VALUE_SIZE (ENGINE_HEAD_SIZE + CELL_SIZE)
#define CHUNK	   (3 * VALUE_SIZE)
#define SEED	   7u

static struct engine_cells_fixture f; /* the receiver */
static struct engine_fixture other;
static struct engine_group *source;
static struct engine_ops ops;
static const struct engine_ops *real_ops;
static uint8_t value[2 * VALUE_SIZE];
static uint64_t estimated, sent;
static struct buf got;

static void open_groups(void)
{
	ecf_open(&f);
	source = engine_group_open(other.engine, 1);
	CHECK_OK(engine_recount(source));
	CHECK_OK(engine_recount(f.g));
}

static void setup(void)
{
	ef_open_mem(&other);
	open_groups();
}

static void setup_rocks(void)
{
	ef_open_rocks(&other);
	open_groups();
}

static void teardown(void)
{
	buf_release(&got);
	ef_close(&other);
	ecf_close(&f);
}

static void intercept(struct engine *e)
{
	real_ops = e->ops;
	ops = *real_ops;
	e->ops = &ops;
}

/* As in a node, the engine has its cells while it opens. */
static void crash(void)
{
	struct cell_config cells = {.device = &f.disk->device, .step_cells = 32, .inline_io = true};
	struct msg m;

	ef_shut(&f.fx);
	cell_store_close(f.cells);
	cell_fault_tear(f.disk);
	CHECK_OK(cell_store_open(&cells, &f.cells, &m));
	CHECK_OK(engine_rocks_open(&(struct engine_config){.dir = f.fx.dir, .cells = f.cells},
				   &f.fx.engine, &m));
	CHECK_OK(cell_store_start(f.cells, &m));
	ecf_reuse(&f);
	f.g = engine_group_open(f.fx.engine, 1);
}

/* One slot at the source. A @size of 0 deletes. */
static void change(enum engine_table t, const char *key, size_t size)
{
	uint64_t slot = engine_applied(source) + 1;

	memset(value, (int)(slot % 200), size);
	engine_begin(source);
	if (size)
		engine_put(source, t, slice_str(key), slice_of(value, size));
	else
		ef_del(source, t, key);
	engine_commit(source, slot);
}

static int take_chunk(struct engine_group *to)
{
	uint32_t offsets[3];
	uint32_t count = to == f.g ? engine_chunk_blocks(buf_slice(&got), offsets, 3) : 0;
	struct cell_offer *offers[3];
	int err;

	for (uint32_t i = 0; i < count; i++)
		offers[i] = ecf_offer(&f, got.data + offsets[i], true);
	err = engine_install_chunk(to, buf_slice(&got));
	for (uint32_t i = 0; i < count; i++)
		cell_offer_free(offers[i]);
	return err;
}

/* Frees @s. */
static int stream(struct engine_snapshot *s, struct engine_group *to)
{
	int err = engine_patch_begin(to, engine_applied(to));

	for (sent = 0; !err && (err = engine_snapshot_next(s, CHUNK, &got)) == 0 && got.len;) {
		sent += got.len;
		err = take_chunk(to);
	}
	engine_snapshot_free(s);
	return err;
}

static int stage(struct engine_group *from, struct engine_group *to)
{
	struct engine_snapshot *s;
	int err = engine_patch_new(from, engine_applied(to), &s, &estimated);

	return err ? err : stream(s, to);
}

static int decide(void)
{
	CHECK_OK(stage(source, f.g));
	return engine_patch_decide(f.g, engine_applied(source));
}

static int move_all(struct engine_group *g)
{
	int err;

	while ((err = engine_patch_move(g, 4096)) == ERR_BUSY)
		continue;
	return err;
}

static void check_equal(struct engine_group *g)
{
	struct engine_tally own, theirs;

	CHECK_U64_EQ(engine_applied(g), engine_applied(source));
	CHECK_U64_EQ(engine_durable(g), engine_applied(source));
	CHECK_U64_EQ(engine_changes_floor(g), engine_applied(source));
	CHECK_INT_EQ(ef_checksum(g), ef_checksum(source));
	CHECK_TRUE(engine_tally_get(g, &own) && engine_tally_get(source, &theirs));
	CHECK_TRUE(engine_tally_equal(&own, &theirs));
}

static void patch(void)
{
	CHECK_OK(decide());
	CHECK_OK(move_all(f.g));
	check_equal(f.g);
}

static void copy_whole(void)
{
	size_t count;
	struct buf *chunks = ef_chunks(source, CHUNK, &count);

	ef_install(f.g, chunks, count, engine_applied(source));
	ef_chunks_free(chunks, count);
	check_equal(f.g);
}

static bool unchanged(const char *key, uint64_t from, uint64_t to)
{
	return engine_unchanged(source, TABLE_DATA, slice_str(key), from, to);
}

/* ---- lists ---- */

static void a_list_proves_only_what_it_covers(void)
{
	change(TABLE_DATA, "a", 16);
	ef_commit_put(source, 5, TABLE_DATA, "b", "slots 2 to 5");
	change(TABLE_DATA, "a", 0);
	CHECK_TRUE(unchanged("a", 1, 5) && unchanged("b", 0, 1) && unchanged("b", 5, 6));
	CHECK_FALSE(unchanged("a", 0, 1) || unchanged("a", 1, 6) || unchanged("b", 2, 3));
	CHECK_FALSE(unchanged("c", 1, 7));
	CHECK_FALSE(engine_unchanged(source, TABLE_REPLY, slice_str("c"), 1, 2));
	engine_changes_reset(source, 6);
	CHECK_FALSE(unchanged("c", 5, 6));
}

static void the_longest_list_is_trimmed_first(void)
{
	struct engine_group *quiet = engine_group_open(other.engine, 2);
	double half;

	engine_changes_limit(other.engine, 10000);
	ef_work(quiet, SEED, 5);
	ef_work(source, SEED, 500);
	CHECK_TRUE(engine_changes_bytes(other.engine) <= 10000);
	CHECK_U64_EQ(engine_changes_floor(quiet), 0);
	CHECK_ERR(stage(source, f.g), ERR_NOT_FOUND);
	half = engine_changes_load(source, (500 + engine_changes_floor(source)) / 2);
	CHECK_TRUE(half > 0.35 && half < 0.65 && engine_changes_load(source, 0) > 1);
	CHECK_TRUE(engine_changes_load(source, 500) < 0.1 && engine_changes_load(quiet, 0) < 0.3);
	ef_work(f.g, SEED, engine_changes_floor(source) - 1);
	CHECK_ERR(stage(source, f.g), ERR_NOT_FOUND);
	ef_work(f.g, SEED, engine_changes_floor(source));
	patch();
	CHECK_ERR(stage(source, f.g), ERR_STALE);
}

static void a_new_state_empties_the_list(void)
{
	ef_work(source, SEED, 3);
	ef_work(f.g, SEED, 1);
	copy_whole();
	ef_work(f.g, SEED, 5);
	CHECK_OK(engine_flush(f.fx.engine));
	crash();
	CHECK_U64_EQ(engine_changes_floor(f.g), 5);
	ef_work(f.g, SEED, 6);
	CHECK_OK(engine_replace(f.g, TABLE_STATE, slice_str("gone"), slice_str("")));
	CHECK_U64_EQ(engine_changes_floor(f.g), 6);
	CHECK_U64_EQ(engine_changes_bytes(f.fx.engine), 0);
}

static void commit_then_patch(struct engine_group *g, uint64_t applied)
{
	real_ops->commit(g, applied);
	patch();
}

static void keys_are_listed_before_a_view_sees_them(void)
{
	intercept(other.engine);
	ops.commit = commit_then_patch;
	change(TABLE_DATA, "a", 16);
	change(TABLE_TXN, "held", sizeof(value));
	CHECK_TRUE(source->holds_batch);
}

/* ---- contents ---- */

static void a_patch_has_each_changed_key_once(void)
{
	change(TABLE_BLOCK, "old", VALUE_SIZE);
	patch();
	for (unsigned i = 0; i < 5; i++)
		change(TABLE_BLOCK, "hot", VALUE_SIZE);
	change(TABLE_BLOCK, "brief", VALUE_SIZE);
	change(TABLE_BLOCK, "brief", 0);
	change(TABLE_BLOCK, "short", 5000);
	CHECK_OK(stage(source, f.g));
	CHECK_TRUE(sent < VALUE_SIZE + 5500 && estimated <= sent && estimated + 500 > sent);
	CHECK_U64_EQ(engine_patch_unmoved(f.g), 3 + REF_SIZE + 5 + 5000);
	patch();
	CHECK_U64_EQ(ecf_stats(&f).owned, 2);
}

static void a_stream_outlives_its_list_and_state(void)
{
	struct engine_snapshot *s;

	ef_work(source, SEED, 50);
	CHECK_OK(engine_patch_new(source, 0, &s, &estimated));
	ef_work(source, SEED, 100);
	CHECK_OK(engine_replace(source, TABLE_STATE, slice_str("gone"), slice_str("")));
	CHECK_OK(stream(s, f.g));
	CHECK_OK(engine_patch_decide(f.g, 50));
	CHECK_OK(move_all(f.g));
	CHECK_INT_EQ(ef_checksum(f.g), ef_work_checksum(SEED, 50));
}

static void a_source_reads_only_listed_cells(void)
{
	struct engine_group *third = engine_group_open(other.engine, 2);
	uint64_t read;

	change(TABLE_BLOCK, "a", VALUE_SIZE);
	change(TABLE_BLOCK, "b", VALUE_SIZE);
	patch();
	engine_begin(f.g);
	CHECK_TRUE(engine_move_block(f.g, slice_str("a"), slice_str("c")));
	engine_commit(f.g, 3);
	read = ecf_stats(&f).read;
	CHECK_OK(stage(f.g, source));
	CHECK_U64_EQ(ecf_stats(&f).read, read + 1);
	CHECK_TRUE(estimated > VALUE_SIZE);
	CHECK_OK(engine_patch_decide(source, 3));
	CHECK_OK(move_all(source));
	CHECK_INT_EQ(ef_checksum(source), ef_checksum(f.g));
	CHECK_ERR(engine_patch_begin(third, 0), ERR_UNSUPPORTED); /* it has no tally */
}

/* ---- refusals ---- */

static void check_tally_refuses(void)
{
	uint32_t before = ef_checksum(f.g);

	CHECK_ERR(decide(), ERR_CONDITION);
	CHECK_CONTAINS(engine_install_why(f.g), "tally");
	CHECK_INT_EQ(ef_checksum(f.g), before);
	copy_whole();
}

static void the_tally_catches_a_forgotten_delete(void)
{
	change(TABLE_BLOCK, "a", VALUE_SIZE);
	patch();
	engine_begin(source);
	ef_del(source, TABLE_BLOCK, "a");
	engine_commit(source, 1); /* the same slot, so it is not listed */
	change(TABLE_DATA, "b", 16);
	check_tally_refuses();
}

static void the_tally_catches_an_ignored_floor(void)
{
	change(TABLE_DATA, "a", 16);
	patch();
	change(TABLE_DATA, "a", 16);
	engine_changes_reset(source, 0);
	change(TABLE_DATA, "b", 16);
	check_tally_refuses();
}

static void the_tally_catches_a_patched_tombstone(void)
{
	change(TABLE_DATA, "a", 16);
	patch();
	CHECK_OK(engine_replace(f.g, TABLE_STATE, slice_str("gone"), slice_str("")));
	change(TABLE_DATA, "b", 16);
	check_tally_refuses();
}

static void a_patch_fits_only_its_slot(void)
{
	struct engine_snapshot *s;

	ef_work(source, SEED, 9);
	CHECK_OK(engine_patch_new(source, 1, &s, &estimated));
	CHECK_ERR(stream(s, f.g), ERR_CORRUPT);
	CHECK_ERR(engine_patch_decide(f.g, 9), ERR_CORRUPT);
	CHECK_OK(stage(source, f.g));
	CHECK_ERR(engine_patch_decide(f.g, 8), ERR_INVAL);
	ef_work(f.g, SEED, 1);
	CHECK_ERR(engine_patch_decide(f.g, 9), ERR_STALE);
	patch();
}

static void patches_and_whole_copies_do_not_mix(void)
{
	struct engine_snapshot *s;

	ef_work(source, SEED, 9);
	CHECK_OK(engine_snapshot_new(source, &s));
	CHECK_ERR(stream(s, f.g), ERR_CORRUPT);
	CHECK_OK(stage(source, f.g));
	CHECK_ERR(engine_install_finish(f.g, 9), ERR_INVAL);
	CHECK_OK(engine_patch_new(source, 0, &s, &estimated));
	CHECK_OK(engine_snapshot_next(s, 1, &got));
	engine_snapshot_free(s);
	CHECK_OK(engine_install_begin(f.g));
	CHECK_ERR(take_chunk(f.g), ERR_CORRUPT);
}

/* ---- the move ---- */

static void check_unreadable(int err)
{
	struct engine_snapshot *s;
	uint32_t crc;

	CHECK_ERR(engine_get(f.g, TABLE_DATA, slice_str("a"), &got), err);
	CHECK_ERR(engine_checksum(f.g, &crc), err);
	CHECK_ERR(engine_snapshot_new(f.g, &s), err);
	CHECK_ERR(engine_recount(f.g), err);
	CHECK_FALSE(engine_takes_patches(f.g));
}

static void deletes_go_first_and_nobody_sees_the_mix(void)
{
	change(TABLE_BLOCK, "z", VALUE_SIZE);
	patch();
	change(TABLE_BLOCK, "z", 0);
	change(TABLE_DATA, "a", 99);
	change(TABLE_DATA, "b", 99);
	CHECK_OK(decide());
	for (uint64_t left = 200; left > 0; left -= 100) {
		CHECK_ERR(engine_patch_move(f.g, 1), ERR_BUSY);
		CHECK_U64_EQ(engine_patch_unmoved(f.g), left);
		CHECK_U64_EQ(ecf_stats(&f).owned, 0);
		CHECK_U64_EQ(engine_applied(f.g), 1);
		check_unreadable(ERR_BUSY);
		CHECK_ERR(engine_replace(f.g, TABLE_STATE, slice_str("x"), slice_str("")),
			  ERR_BUSY);
	}
	CHECK_OK(engine_patch_move(f.g, 1));
	CHECK_U64_EQ(engine_unflushed_bytes(f.fx.engine), 0);
	check_equal(f.g);
}

static int decide_then_view(struct engine_group *g, struct engine_view **out)
{
	int err;

	CHECK_OK(decide());
	err = real_ops->view_new(g, out);
	CHECK_OK(move_all(g));
	return err;
}

static void a_view_that_races_with_a_move_is_refused(void)
{
	struct engine_snapshot *s;

	change(TABLE_DATA, "a", 16);
	intercept(f.fx.engine);
	ops.view_new = decide_then_view;
	CHECK_ERR(engine_snapshot_new(f.g, &s), ERR_BUSY);
}

/* Leaves two blocks in cells. */
static void change_each_kind(unsigned round)
{
	for (enum engine_table t = TABLE_DATA; t <= TABLE_REPLY; t++) {
		size_t size = t == TABLE_BLOCK ? VALUE_SIZE : t == TABLE_TXN ? sizeof(value) : 20;

		change(t, "kept", size);
		change(t, round % 2 ? "odd" : "even", size);
		change(t, round % 2 ? "even" : "odd", 0);
	}
}

static void a_crash_before_the_decision_leaves_the_old_state(void)
{
	uint32_t before;

	change_each_kind(0);
	patch();
	before = ef_checksum(f.g);
	change_each_kind(1);
	CHECK_OK(stage(source, f.g));
	CHECK_OK(engine_flush(f.fx.engine));
	crash();
	CHECK_INT_EQ(ef_checksum(f.g), before);
	CHECK_U64_EQ(ecf_stats(&f).owned, 2);
	patch();
}

static void an_open_finishes_the_move_after_any_batch(void)
{
	for (int steps = 0, err = ERR_BUSY; err; steps++) {
		change_each_kind(steps);
		CHECK_OK(decide());
		for (int i = 0; i < steps && err; i++)
			err = engine_patch_move(f.g, 1);
		CHECK_TRUE(err == ERR_BUSY || (!err && steps > 10));
		if (steps > 0)
			CHECK_OK(engine_flush(f.fx.engine));
		ecf_reuse(&f);
		crash();
		check_equal(f.g);
		CHECK_U64_EQ(ecf_stats(&f).owned, 2);
		CHECK_FALSE(engine_in_doubt(f.g));
	}
}

static void doubt_frees_no_cell_of_a_decided_patch(void)
{
	change_each_kind(0);
	CHECK_OK(decide());
	CHECK_ERR(engine__bit_check(f.g, NULL, 0), ERR_CORRUPT);
	CHECK_OK(engine_save_doubt(f.g));
	crash();
	check_equal(f.g);
	crash();
	check_equal(f.g);
	CHECK_FALSE(engine_in_doubt(f.g));
	CHECK_U64_EQ(ecf_stats(&f).owned, 2);
}

static void put_all_but_replies(struct engine_group *g, struct engine_pos pos, struct slice v)
{
	if (pos.table != TABLE_REPLY)
		real_ops->install_put(g, pos, v);
}

/* Unlike the move's scan, a get honours a range delete before any compaction. */
static int get_staged(const char *name)
{
	struct rocks *r = rocks_of(f.fx.engine);
	uint8_t key[ROCKS_KEY_MAX];

	return rocks__read(r, r->read, ROCKS_TABLE(TABLE_DATA),
			   rocks__key(key, 1, ROCKS_FIRST_GENERATION + 1, slice_str(name)), &got);
}

static void a_torn_state_is_unreadable_until_a_whole_copy(void)
{
	change_each_kind(0);
	intercept(f.fx.engine);
	ops.install_put = put_all_but_replies;
	CHECK_OK(decide());
	CHECK_ERR(move_all(f.g), ERR_CORRUPT);
	check_unreadable(ERR_CORRUPT);
	CHECK_OK(engine_install_begin(f.g));
	CHECK_OK(engine_flush(f.fx.engine));
	crash();
	check_unreadable(ERR_CORRUPT);
	CHECK_OK(get_staged("kept"));
	copy_whole();
	CHECK_ERR(get_staged("kept"), ERR_NOT_FOUND);
	CHECK_U64_EQ(ecf_stats(&f).owned, 0);
	crash();
	check_equal(f.g);
}

static void random_patches_and_crashes_match_the_source(void)
{
	uint64_t dice = SEED;
	unsigned blocks = 0; /* a bit for each key with a cell */

	for (unsigned round = 0; round < 15; round++) {
		int err = ERR_BUSY;

		ef_work(source, SEED, engine_applied(source) + 1 + ef_random(&dice) % 150);
		ef_work(f.g, SEED, engine_applied(f.g) + ef_random(&dice) % 2);
		for (unsigned i = 0; i < 6; i++) {
			unsigned key = ef_random(&dice) % 8, halves = ef_random(&dice) % 3;

			change(TABLE_BLOCK, &"abcdefgh"[key], halves * VALUE_SIZE / 2);
			blocks = (blocks & ~(1u << key)) | (halves == 2) << key;
		}
		CHECK_OK(decide());
		while (err == ERR_BUSY && ef_random(&dice) % 16 != 0) {
			err = engine_patch_move(f.g, 1 + ef_random(&dice) % 100000);
			if (ef_random(&dice) % 8 == 0)
				CHECK_OK(engine_flush(f.fx.engine));
		}
		ecf_reuse(&f);
		if (err == ERR_BUSY)
			crash();
		check_equal(f.g);
		CHECK_INT_EQ(ecf_stats(&f).owned, __builtin_popcount(blocks));
	}
}

#define CASE(fn)       CHECK_TEST_WITH(setup, teardown, fn)
#define ROCKS_CASE(fn) CHECK_TEST_WITH(setup_rocks, teardown, fn)

static const struct check_test tests[] = {
	CASE(a_list_proves_only_what_it_covers),
	CASE(the_longest_list_is_trimmed_first),
	CASE(a_new_state_empties_the_list),
	ROCKS_CASE(keys_are_listed_before_a_view_sees_them),
	CASE(a_patch_has_each_changed_key_once),
	ROCKS_CASE(a_stream_outlives_its_list_and_state),
	CASE(a_source_reads_only_listed_cells),
	CASE(the_tally_catches_a_forgotten_delete),
	CASE(the_tally_catches_an_ignored_floor),
	CASE(the_tally_catches_a_patched_tombstone),
	CASE(a_patch_fits_only_its_slot),
	CASE(patches_and_whole_copies_do_not_mix),
	CASE(deletes_go_first_and_nobody_sees_the_mix),
	CASE(a_view_that_races_with_a_move_is_refused),
	CASE(a_crash_before_the_decision_leaves_the_old_state),
	CASE(an_open_finishes_the_move_after_any_batch),
	CASE(doubt_frees_no_cell_of_a_decided_patch),
	CASE(a_torn_state_is_unreadable_until_a_whole_copy),
	ROCKS_CASE(random_patches_and_crashes_match_the_source),
};
CHECK_MAIN(tests)
