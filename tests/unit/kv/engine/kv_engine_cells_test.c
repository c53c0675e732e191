/* kv/engine with blocks in cells: who keeps a cell, when it is free, and what damage does. */
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/metric.h"
#include "kv/engine/engine_cells.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_cells.h"

#define VALUE_SIZE (ENGINE_HEAD_SIZE + CELL_SIZE)
#define ALL	   ((struct slice){0})

static struct engine_cells_fixture f;
static struct engine_fixture model;
static struct engine_group *plain; /* without cells */
static struct engine_ops ops;
static const struct engine_ops *real_ops;
static uint8_t value[VALUE_SIZE];
static struct buf got;

static void setup(void)
{
	ecf_open(&f);
	ef_open_mem(&model);
	plain = engine_group_open(model.engine, 1);
	real_ops = f.fx.engine->ops;
	ops = *real_ops;
	f.fx.engine->ops = &ops;
}

static void teardown(void)
{
	buf_release(&got);
	ef_close(&model);
	ecf_close(&f);
}

static void put_value(struct engine_group *g, const char *key)
{
	engine_put_joined(g, TABLE_BLOCK, slice_str(key), slice_of(value, ENGINE_HEAD_SIZE),
			  slice_of(value + ENGINE_HEAD_SIZE, CELL_SIZE));
}

static struct cell_offer *offer(uint8_t byte, bool synced)
{
	memset(value, byte, sizeof(value));
	return ecf_offer(&f, value + ENGINE_HEAD_SIZE, synced);
}

/* Byte 0 deletes. */
static void put(struct engine_group *g, const char *key, uint8_t byte)
{
	struct cell_offer *o = offer(byte, true);

	if (byte)
		put_value(g, key);
	else
		ef_del(g, TABLE_BLOCK, key);
	cell_offer_free(o);
}

static void commit(struct engine_group *g)
{
	engine_commit(g, engine_applied(g) + 1);
}

static void store(struct engine_group *g, const char *key, uint8_t byte)
{
	engine_begin(g);
	put(g, key, byte);
	commit(g);
}

/* The byte that fills the value, or an error. */
static int get(const char *key)
{
	int err = engine_get(f.g, TABLE_BLOCK, slice_str(key), &got);

	if (err)
		return err;
	CHECK_INT_EQ(got.len, VALUE_SIZE);
	CHECK_INT_EQ(memcmp(got.data, got.data + 1, VALUE_SIZE - 1), 0);
	return got.data[0];
}

static void flush_and_reuse(void)
{
	CHECK_OK(engine_flush(f.fx.engine));
	ecf_reuse(&f);
}

static uint64_t kept(void)
{
	struct cell_stats s = ecf_stats(&f);

	return s.owned + s.dropped;
}

static struct engine_check *check_new(struct engine_group *g)
{
	struct engine_check *c = NULL;

	CHECK_OK(engine_check_new(g, 0, ALL, UINT32_MAX, &c));
	return c;
}

/* The digest, or an error. */
static int64_t check_end(struct engine_check *c)
{
	struct engine_checked out;
	uint64_t read = 0;
	int err = engine_check_step(c, UINT32_MAX, &read, &out);

	engine_check_free(c);
	return err ? (int64_t)err : out.crc;
}

static int64_t scrub(struct engine_group *g)
{
	return check_end(check_new(g));
}

static void copy(struct engine_group *to, struct engine_group *from)
{
	size_t count;
	struct buf *chunks = ef_chunks(from, 100000, &count);

	ef_install(to, chunks, count, engine_applied(from));
	ef_chunks_free(chunks, count);
}

/* ---- references ---- */

static void nobody_sees_a_reference_or_a_bitmap(void)
{
	struct engine_size size = {0};
	struct engine_stats stats;

	store(f.g, "a", 1);
	store(plain, "a", 1);
	CHECK_U64_EQ(kept(), 1);
	CHECK_TRUE(engine_unflushed_bytes(f.fx.engine) < 1024);
	CHECK_STR_EQ(ef_scan(f.g, TABLE_STATE, "", ""), "");
	CHECK_INT_EQ(ef_checksum(f.g), ef_checksum(plain));
	CHECK_INT_EQ(scrub(f.g), ef_checksum(plain));
	copy(plain, f.g);
	CHECK_INT_EQ(ef_checksum(f.g), ef_checksum(plain));
	CHECK_OK(engine_estimate(f.g, ALL, ALL, &size));
	CHECK_U64_EQ(size.blocks, 1 + VALUE_SIZE);
	engine_stats_get(f.fx.engine, &stats);
	CHECK_TRUE(stats.block_bytes >= CELL_SIZE && stats.disk_bytes >= CELL_SIZE);
}

static void heads_and_lengths_need_no_cell(void)
{
	struct engine_iter *it;
	uint64_t ticket;

	store(f.g, "a", 1);
	for (enum engine_need need = ENGINE_HEAD; need <= ENGINE_LENGTH; need++) {
		CHECK_OK(engine_get_block(f.g, slice_str("a"), need, &got, &ticket));
		CHECK_TRUE(got.len == VALUE_SIZE && got.data[ENGINE_HEAD_SIZE - 1] == 1);
		it = engine_iter_blocks(f.g, ALL, ALL, need);
		CHECK_INT_EQ(engine_iter_value(it).len, VALUE_SIZE);
		engine_iter_free(it);
	}
	store(f.g, "a", 2);
	store(f.g, "a", 0);
	CHECK_U64_EQ(ecf_stats(&f).read, 0);
}

static void only_a_synced_cell_gets_a_key_and_only_one(void)
{
	for (uint8_t synced = 0; synced < 2; synced++) {
		struct cell_offer *o = offer(1, synced);

		engine_begin(f.g);
		put_value(f.g, "a");
		put_value(f.g, "b");
		commit(f.g);
		cell_offer_free(o);
		CHECK_U64_EQ(kept(), synced);
		store(f.g, "a", 0);
		flush_and_reuse();
		CHECK_INT_EQ(get("b"), 1);
	}
}

static void an_install_takes_no_reference(void)
{
	struct engine_snapshot *s;
	uint8_t ref[REF_SIZE];

	engine__ref_encode(ref, slice_of(value, ENGINE_HEAD_SIZE), (struct cell_ref){0});
	engine_begin(plain);
	engine_put(plain, TABLE_DATA, slice_str("a"), slice_of(ref, sizeof(ref)));
	commit(plain);
	CHECK_OK(engine_snapshot_new(plain, &s));
	CHECK_OK(engine_snapshot_next(s, 1000, &got));
	engine_snapshot_free(s);
	got.data[CHUNK_HEADER_SIZE] = TABLE_BLOCK;
	le32_put(got.data + CHUNK_CRC_AT, crc32c(0, got.data + 8, got.len - 8));
	CHECK_OK(engine_install_begin(f.g));
	CHECK_ERR(engine_install_chunk(f.g, buf_slice(&got)), ERR_CORRUPT);
	CHECK_TRUE(strstr(engine_install_why(f.g), "only the engine") != NULL);
}

/* ---- pins ---- */

static void an_open_batch_keeps_both_cells(void)
{
	store(f.g, "a", 1);
	engine_begin(f.g);
	put(f.g, "a", 2);
	flush_and_reuse();
	CHECK_INT_EQ(get("a"), 2);
	engine_abandon(f.g);
	flush_and_reuse();
	CHECK_INT_EQ(get("a"), 1);
	CHECK_U64_EQ(kept(), 1);
}

static int flush_then_delete(struct engine *e)
{
	int err = real_ops->flush(e);

	store(f.g, "a", 0);
	return err;
}

static int flush_without_space(struct engine *e)
{
	(void)e;
	return ERR_NOSPACE;
}

static void flush_then_commit(struct engine_group *g, uint64_t applied)
{
	flush_and_reuse();
	real_ops->commit(g, applied);
}

static void a_drop_waits_for_a_whole_later_flush(void)
{
	store(f.g, "a", 1);
	store(f.g, "b", 2);
	ops.flush = flush_then_delete;
	flush_and_reuse();
	ops.flush = flush_without_space;
	CHECK_ERR(engine_flush(f.fx.engine), ERR_NOSPACE);
	ecf_reuse(&f);
	ecf_crash(&f);
	CHECK_INT_EQ(get("a"), 1);
	ops = *real_ops;
	ops.commit = flush_then_commit;
	f.fx.engine->ops = &ops;
	store(f.g, "b", 0);
	ecf_crash(&f);
	CHECK_INT_EQ(get("b"), 2);
}

static void delete_under_a_reader(void)
{
	store(f.g, "a", 0);
	flush_and_reuse();
	CHECK_U64_EQ(kept(), 1);
}

static void snapshots_checks_and_fetches_keep_their_cells(void)
{
	struct engine_snapshot *s;
	struct engine_check *c;
	struct engine_fetch *x;
	uint64_t ticket;

	store(f.g, "a", 1);
	CHECK_OK(engine_snapshot_new(f.g, &s));
	delete_under_a_reader();
	CHECK_OK(engine_snapshot_next(s, 1, &got));
	engine_snapshot_free(s);

	store(f.g, "a", 2);
	c = check_new(f.g);
	delete_under_a_reader();
	CHECK_TRUE(check_end(c) >= 0);

	store(f.g, "a", 3);
	CHECK_OK(engine_get_block(f.g, slice_str("a"), ENGINE_HEAD, &got, &ticket));
	x = engine_fetch_new(f.g);
	delete_under_a_reader();
	engine_fetch_add(x, ticket, value);
	CHECK_OK(engine_fetch_run(x));
	CHECK_INT_EQ(value[CELL_SIZE - 1], 3);
	engine_fetch_free(x);
	CHECK_U64_EQ(kept(), 0);
}

static void a_check_sees_the_bitmaps_of_its_own_moment(void)
{
	struct engine_check *c;

	store(f.g, "a", 1);
	store(f.g, "c", 1);
	cell_protect(f.cells, 1);
	store(f.g, "b", 2); /* in another file */
	c = check_new(f.g);
	store(f.g, "b", 0);
	store(f.g, "c", 0);
	CHECK_TRUE(check_end(c) >= 0);
}

static int finish_without_space(struct engine_group *g, uint64_t applied)
{
	(void)applied;
	return flush_without_space(g->engine);
}

static void only_a_replaced_state_gives_up_its_cells(void)
{
	struct engine_group *other = engine_group_open(f.fx.engine, 2);

	store(f.g, "a", 1);
	store(other, "a", 2);
	ops.install_finish = finish_without_space;
	CHECK_ERR(engine_replace(f.g, TABLE_STATE, slice_str("k"), ALL), ERR_NOSPACE);
	ops = *real_ops;
	CHECK_OK(engine_replace(other, TABLE_STATE, slice_str("k"), ALL));
	flush_and_reuse();
	CHECK_U64_EQ(kept(), 1);
	copy(f.g, f.g);
	flush_and_reuse();
	CHECK_U64_EQ(kept(), 0);
	ecf_crash(&f);
	CHECK_U64_EQ(kept(), 0);
	CHECK_INT_EQ(get("a"), 1);
}

/* ---- damage ---- */

static void a_rotten_cell_is_damage_and_can_be_deleted(void)
{
	store(f.g, "a", 1);
	f.disk->stale_cache = true;
	CHECK_INT_EQ(get("a"), 1);
	f.disk->stale_cache = false;
	cell_fault_bytes(f.disk, 0)[100] ^= 1;
	CHECK_ERR(get("a"), ERR_CORRUPT);
	CHECK_INT_EQ(scrub(f.g), ERR_CORRUPT);
	store(f.g, "a", 0);
	CHECK_TRUE(scrub(f.g) >= 0);
}

static void each_read_of_a_rotten_cell_counts_in_the_metrics(void)
{
	uint64_t ticket, before = metric_damages(DAMAGE_ENGINE);
	struct engine_fetch *x;

	store(f.g, "a", 1);
	CHECK_INT_EQ(get("a"), 1);
	cell_fault_bytes(f.disk, 0)[100] ^= 1;
	CHECK_ERR(get("a"), ERR_CORRUPT);
	CHECK_U64_EQ(metric_damages(DAMAGE_ENGINE), before + 1);

	CHECK_OK(engine_get_block(f.g, slice_str("a"), ENGINE_HEAD, &got, &ticket));
	x = engine_fetch_new(f.g);
	engine_fetch_add(x, ticket, value);
	CHECK_ERR(engine_fetch_run(x), ERR_CORRUPT);
	engine_fetch_free(x);
	CHECK_U64_EQ(metric_damages(DAMAGE_ENGINE), before + 2);
}

static int read_from_a_bad_disk(struct cell_device *d, uint32_t cell, void *const *blocks,
				uint32_t count, bool from_disk)
{
	(void)d;
	(void)cell;
	(void)count;
	memset(blocks[0], !from_disk, CELL_SIZE);
	return 0;
}

static void a_scrub_trusts_no_cache(void)
{
	static struct cell_device_ops bad;

	store(f.g, "a", 1);
	bad = *f.disk->device.ops;
	bad.read = read_from_a_bad_disk;
	f.disk->device.ops = &bad;
	CHECK_INT_EQ(get("a"), 1);
	CHECK_INT_EQ(scrub(f.g), ERR_CORRUPT);
}

static void store_with_a_blank_bitmap(size_t len)
{
	static const uint8_t zeros[CELL_BITMAP_BYTES];

	store(f.g, "a", 1);
	engine_begin(f.g);
	engine_put(f.g, TABLE_STATE, slice_of("\377cells/\0\0\0\0", 11), slice_of(zeros, len));
	commit(f.g);
	CHECK_OK(engine_flush(f.fx.engine));
}

static void the_next_open_mends_it(uint64_t cells)
{
	flush_and_reuse();
	ecf_crash(&f);
	CHECK_U64_EQ(kept(), cells);
	CHECK_U64_EQ(ecf_stats(&f).frozen, 0);
	flush_and_reuse();
	CHECK_INT_EQ(get("a"), 1);
	CHECK_TRUE(scrub(f.g) >= 0);
}

static void a_scrub_finds_a_missing_bit(void)
{
	store_with_a_blank_bitmap(CELL_BITMAP_BYTES);
	ecf_crash(&f);
	CHECK_INT_EQ(scrub(f.g), ERR_CORRUPT);
	CHECK_OK(engine_save_doubt(f.g));
	the_next_open_mends_it(1);
}

static void a_commit_meets_a_damaged_bitmap(void)
{
	store_with_a_blank_bitmap(3);
	store(f.g, "b", 2);
	CHECK_U64_EQ(ecf_stats(&f).free, 0);
	the_next_open_mends_it(2);
}

static void a_repair_frees_the_cells_of_a_damaged_bitmap(void)
{
	store(engine_group_open(f.fx.engine, 2), "a", 2);
	store_with_a_blank_bitmap(3);
	store(f.g, "b", 2);
	copy(f.g, f.g);
	flush_and_reuse();
	CHECK_U64_EQ(kept(), 1);
	CHECK_TRUE(scrub(engine__group_find(f.fx.engine, 2)) >= 0);
}

/* A scan that fails at once. */
static struct engine_source *unreadable(struct engine_group *g, struct engine_pos from,
					struct engine_pos to)
{
	struct engine_source *s = real_ops->size_source(g, from, to);

	s->valid = false;
	s->err = ERR_CORRUPT;
	return s;
}

static unsigned unreadable_sources(struct engine_group *g, struct engine_pos from,
				   struct engine_pos to, struct engine_source **out)
{
	*out = unreadable(g, from, to);
	return 1;
}

static void unreadable_bitmaps_free_no_cell(void)
{
	store(f.g, "a", 1);
	ops.sources = unreadable_sources;
	ecf_restart_cells(&f);
	CHECK_U64_EQ(kept(), 1);
	ops.size_source = unreadable;
	ecf_restart_cells(&f);
	ops = *real_ops;
	flush_and_reuse();
	CHECK_INT_EQ(get("a"), 1);
	CHECK_INT_EQ(scrub(f.g), ERR_CORRUPT);
	copy(f.g, f.g);
	CHECK_U64_EQ(ecf_stats(&f).frozen, 0);
	CHECK_TRUE(scrub(f.g) >= 0);
}

/* ---- staged cells ---- */

/* Stages the state of `plain`, and offers its blocks as a node does. */
static void stage(struct engine_group *to, bool synced)
{
	size_t count;
	struct buf *chunks = ef_chunks(plain, 1, &count);

	CHECK_OK(engine_install_begin(to));
	for (struct buf *c = chunks; c < chunks + count; c++) {
		struct cell_offer *o = NULL;
		uint32_t at;

		CHECK_INT_EQ(engine_chunk_blocks(slice_of(c->data, c->len - 1), &at, 1), 0);
		if (engine_chunk_blocks(buf_slice(c), &at, 1))
			o = ecf_offer(&f, c->data + at, synced);
		CHECK_OK(engine_install_chunk(to, buf_slice(c)));
		if (o)
			cell_offer_free(o);
	}
	ef_chunks_free(chunks, count);
}

static void stage_two_blocks_beside_one(bool synced)
{
	store(f.g, "a", 1);
	store(plain, "a", 2);
	store(plain, "b", 3);
	stage(f.g, synced);
}

static void finish_and_keep(uint64_t cells)
{
	flush_and_reuse();
	CHECK_OK(engine_install_finish(f.g, engine_applied(plain)));
	for (unsigned starts = 0; starts < 2; starts++) {
		flush_and_reuse();
		CHECK_U64_EQ(kept(), cells);
		CHECK_U64_EQ(f.g->cells.count, cells);
		CHECK_INT_EQ(scrub(f.g), ef_checksum(plain));
		ecf_crash(&f);
	}
}

static void an_installed_state_takes_its_cells_over(void)
{
	stage_two_blocks_beside_one(true);
	CHECK_TRUE(engine_unflushed_bytes(f.fx.engine) < CELL_SIZE);
	ops.install_finish = finish_without_space;
	CHECK_ERR(engine_install_finish(f.g, engine_applied(plain)), ERR_NOSPACE);
	ops = *real_ops;
	finish_and_keep(2);
}

static void no_staged_key_names_an_unsynced_cell(void)
{
	stage_two_blocks_beside_one(false);
	finish_and_keep(0);
}

static void an_unfinished_install_keeps_no_cell(void)
{
	stage_two_blocks_beside_one(true);
	stage(f.g, true);
	flush_and_reuse();
	CHECK_U64_EQ(kept(), 3);
	ecf_crash(&f);
	flush_and_reuse();
	CHECK_U64_EQ(kept(), 1);
	CHECK_INT_EQ(get("a"), 1);
}

static int finish_as_the_node_stops(struct engine_group *g, uint64_t applied)
{
	CHECK_OK(real_ops->install_finish(g, applied));
	return ERR_CANCELED;
}

static void a_canceled_swap_keeps_the_cells_of_both_states(void)
{
	stage_two_blocks_beside_one(true);
	ops.install_finish = finish_as_the_node_stops;
	CHECK_ERR(engine_install_finish(f.g, engine_applied(plain)), ERR_CANCELED);
	CHECK_OK(engine_install_begin(f.g));
	flush_and_reuse();
	CHECK_U64_EQ(kept(), 3);
	ecf_crash(&f);
	CHECK_INT_EQ(get("b"), 3);
}

static void a_repair_spares_the_staged_cells_of_other_groups(void)
{
	struct engine_group *other = engine_group_open(f.fx.engine, 2);

	stage_two_blocks_beside_one(true);
	store(other, "a", 4);
	CHECK_ERR(engine__bit_check(other, NULL, 0), ERR_CORRUPT);
	CHECK_OK(engine_replace(other, TABLE_STATE, slice_str("k"), ALL));
	finish_and_keep(2);
}

static void a_dropped_generation_spares_the_cells_that_a_batch_took(void)
{
	stage_two_blocks_beside_one(true);
	engine_begin(f.g);
	engine__staged_claim(f.g);
	commit(f.g);
	CHECK_OK(engine_install_begin(f.g));
	flush_and_reuse();
	CHECK_U64_EQ(kept(), 3);
	ecf_crash(&f);
	CHECK_U64_EQ(kept(), 3);
}

/* ---- the copy for a rebuild ---- */

static void a_copy_reads_no_cell_and_derives_its_bitmaps(void)
{
	struct engine_fixture fresh;
	bool unreadable;

	store_with_a_blank_bitmap(CELL_BITMAP_BYTES);
	ef_open_rocks(&fresh);
	CHECK_OK(engine_copy(f.g, engine_group_open(fresh.engine, 1), &unreadable));
	CHECK_U64_EQ(ecf_stats(&f).read, 0);
	ef_close(&f.fx);
	f.fx = fresh;
	the_next_open_mends_it(1);
	CHECK_U64_EQ(engine_applied(f.g), 2);
}

static void a_copy_refuses_a_short_scan(void)
{
	bool unreadable;

	store(f.g, "a", 1);
	CHECK_OK(engine_recount(f.g));
	CHECK_OK(engine_copy(f.g, plain, &unreadable));
	CHECK_TRUE(engine_has_tally(plain));
	engine_layer_write(f.g->batch, (struct engine_pos){TABLE_BLOCK, slice_str("a")}, ALL, ALL, true);
	ops.commit(f.g, 2);
	plain = engine_group_open(model.engine, 2);
	CHECK_ERR(engine_copy(f.g, plain, &unreadable), ERR_CORRUPT);
	CHECK_TRUE(unreadable);
	CHECK_U64_EQ(engine_applied(plain), 0);
}

/* ---- all at once ---- */

#define KEYS  6u
#define SLOTS 300u

static void random_change(uint64_t *dice, uint8_t bytes[KEYS])
{
	static const uint8_t prepared[70000]; /* the engine holds such a batch */
	unsigned a = ef_random(dice) % KEYS, b = (a + 1) % KEYS, what = ef_random(dice) % 6;
	char key[2] = {(char)('a' + a)}, next[2] = {(char)('a' + b)};

	if (what == 0) {
		engine_put(f.g, TABLE_TXN, slice_str("P"),
			   slice_of(prepared, a % 2 * sizeof(prepared)));
	} else if (what == 1 && engine_move_block(f.g, slice_str(key), slice_str(next))) {
		bytes[b] = bytes[a];
		bytes[a] = 0;
	} else {
		bytes[a] = what == 2 ? 0 : ef_random(dice) % 200;
		put(f.g, key, bytes[a]);
	}
}

static void no_crash_loses_or_leaks_a_cell(void)
{
	static uint8_t states[SLOTS + 1][KEYS];
	uint64_t dice = 1;

	for (unsigned round = 0; round < SLOTS; round++) {
		uint64_t slot = engine_applied(f.g), live = 0, what = ef_random(&dice) % 24;

		memcpy(states[slot + 1], states[slot], KEYS);
		engine_begin(f.g);
		for (unsigned i = 0; i < 3; i++)
			random_change(&dice, states[slot + 1]);
		commit(f.g);
		if (what < 2)
			flush_and_reuse();
		if (what == 2) {
			ecf_reuse(&f);
			ecf_crash(&f);
		}
		for (unsigned i = 0; i < KEYS; i++) {
			uint8_t byte = states[engine_applied(f.g)][i];

			CHECK_INT_EQ(get((char[]){'a' + i, 0}), byte ? byte : ERR_NOT_FOUND);
			live += byte > 0;
		}
		CHECK_U64_EQ(what <= 2 ? kept() : ecf_stats(&f).owned, live);
	}
	CHECK_TRUE(scrub(f.g) >= 0);
}

#define TEST(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	TEST(nobody_sees_a_reference_or_a_bitmap),
	TEST(heads_and_lengths_need_no_cell),
	TEST(only_a_synced_cell_gets_a_key_and_only_one),
	TEST(an_install_takes_no_reference),
	TEST(an_open_batch_keeps_both_cells),
	TEST(a_drop_waits_for_a_whole_later_flush),
	TEST(snapshots_checks_and_fetches_keep_their_cells),
	TEST(a_check_sees_the_bitmaps_of_its_own_moment),
	TEST(only_a_replaced_state_gives_up_its_cells),
	TEST(a_rotten_cell_is_damage_and_can_be_deleted),
	TEST(each_read_of_a_rotten_cell_counts_in_the_metrics),
	TEST(a_scrub_trusts_no_cache),
	TEST(a_scrub_finds_a_missing_bit),
	TEST(a_commit_meets_a_damaged_bitmap),
	TEST(a_repair_frees_the_cells_of_a_damaged_bitmap),
	TEST(unreadable_bitmaps_free_no_cell),
	TEST(an_installed_state_takes_its_cells_over),
	TEST(no_staged_key_names_an_unsynced_cell),
	TEST(an_unfinished_install_keeps_no_cell),
	TEST(a_canceled_swap_keeps_the_cells_of_both_states),
	TEST(a_repair_spares_the_staged_cells_of_other_groups),
	TEST(a_dropped_generation_spares_the_cells_that_a_batch_took),
	TEST(a_copy_reads_no_cell_and_derives_its_bitmaps),
	TEST(a_copy_refuses_a_short_scan),
	TEST(no_crash_loses_or_leaks_a_cell),
};
CHECK_MAIN(tests)
