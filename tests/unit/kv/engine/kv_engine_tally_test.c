/* The tally: commits keep it, and it stops scans that lose records without an error. */
#include <stdio.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "kv/engine/engine_cells.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_cells.h"

#define NOTHING ((struct slice){0})

static struct engine_cells_fixture f;
static struct engine_ops faulty;
static const struct engine_ops *sound;
static uint8_t large[70000];
static unsigned lookups;

static void setup(void)
{
	ecf_open(&f);
	sound = f.fx.engine->ops;
	faulty = *sound;
	f.fx.engine->ops = &faulty;
}

static void teardown(void)
{
	ecf_close(&f);
}

/* Reads the whole state, as a transfer and a recheck do. */
static int read_all(struct engine_group *g)
{
	struct engine_snapshot *s = NULL;
	struct buf chunk = BUF_INIT;
	int err = engine_snapshot_new(g, &s);

	while (!err && (err = engine_snapshot_next(s, 4096, &chunk)) == 0 && chunk.len > 0)
		continue;
	engine_snapshot_free(s);
	buf_release(&chunk);
	return err;
}

/* Changes a record behind the back of the tally. NULL deletes it. */
static void tamper(enum engine_table t, const char *key, const char *value)
{
	engine_layer_write(f.g->batch, (struct engine_pos){t, slice_str(key)},
			   value ? slice_str(value) : NOTHING, NOTHING, !value);
	sound->commit(f.g, engine_applied(f.g));
}

static void put_large(enum engine_table t, const char *key)
{
	engine_begin(f.g);
	engine_put(f.g, t, slice_str(key), slice_of(large, sizeof(large)));
	engine_commit(f.g, engine_applied(f.g) + 1);
}

static void put_cell(const char *key)
{
	struct cell_offer *o = ecf_offer(&f, large, true);

	engine_begin(f.g);
	engine_put_joined(f.g, TABLE_BLOCK, slice_str(key), slice_of(large, ENGINE_HEAD_SIZE),
			  slice_of(large, CELL_SIZE));
	engine_commit(f.g, engine_applied(f.g) + 1);
	cell_offer_free(o);
}

/* ---- upkeep ---- */

static void commits_keep_it_through_crashes(void)
{
	CHECK_OK(engine_recount(f.g));
	for (unsigned round = 0; round < 3; round++) {
		put_large(TABLE_TXN, "held");
		put_cell("a");
		engine_begin(f.g);
		CHECK_TRUE(engine_move_block(f.g, slice_str("a"), slice_str("b")));
		if (round == 1)
			engine_abandon(f.g);
		else
			engine_commit(f.g, engine_applied(f.g) + 1);
		ef_work(f.g, round, engine_applied(f.g) + 400);
		CHECK_OK(engine_flush(f.fx.engine));
		ef_work(f.g, round, engine_applied(f.g) + 50);
		CHECK_OK(read_all(f.g));
		ecf_crash(&f);
		CHECK_TRUE(engine_has_tally(f.g));
	}
}

static void a_count_adds_the_commits_beside_it(void)
{
	struct engine_count *c = NULL;
	uint64_t read = 0;

	ef_work(f.g, 1, 300);
	CHECK_OK(engine_flush(f.fx.engine));
	CHECK_OK(engine_count_new(f.g, &c));
	while (engine_count_step(c, 4000, &read) == ERR_BUSY)
		ef_work(f.g, 1, engine_applied(f.g) + 5);
	CHECK_STR_EQ(ef_get(f.g, TABLE_STATE, "\377tally"), "(none)"); /* 0.4.0 would show it */
	CHECK_OK(engine_count_finish(c));
	engine_count_free(c);
	CHECK_INT_EQ(engine_tally_state(f.g), TALLY_COUNTED);
	CHECK_OK(read_all(f.g));
	CHECK_INT_EQ(ef_checksum(f.g), ef_work_checksum(1, engine_applied(f.g)));
}

static void another_state_ends_a_count_and_a_vote(void)
{
	struct engine_count *c = NULL;
	uint64_t read = 0, era;

	CHECK_OK(engine_recount(f.g));
	ef_commit_put(f.g, 1, TABLE_DATA, "a", "1");
	era = engine_tally_era(f.g);
	CHECK_OK(engine_count_new(f.g, &c));
	CHECK_OK(engine_count_step(c, UINT64_MAX, &read));
	CHECK_OK(engine_replace(f.g, TABLE_STATE, slice_str("retired"), NOTHING));
	CHECK_ERR(engine_count_finish(c), ERR_STALE);
	engine_count_free(c);
	engine_tally_trust(f.g, era);
	CHECK_INT_EQ(engine_tally_state(f.g), TALLY_COUNTED);
	ef_commit_put(f.g, 2, TABLE_DATA, "a", "2");
	CHECK_OK(read_all(f.g));
}

static uint64_t bytes_read(void)
{
	FILE *io = fopen("/proc/thread-self/io", "r");
	unsigned long long bytes = 0;

	CHECK_INT_EQ(fscanf(io, "rchar: %llu", &bytes), 1);
	fclose(io);
	return bytes;
}

static void put_blobs(void)
{
	for (char key[] = "a"; key[0] < 'k'; key[0]++)
		for (unsigned t = TABLE_BLOCK; t <= TABLE_QUEUE; t++)
			put_large(t, key);
}

static void counts_and_commits_read_no_blob(void)
{
	uint64_t before;

	put_blobs();
	CHECK_OK(engine_flush(f.fx.engine));
	ecf_crash(&f);
	before = bytes_read();
	CHECK_OK(engine_recount(f.g));
	put_blobs();
	CHECK_TRUE(bytes_read() - before < sizeof(large));
	CHECK_OK(read_all(f.g));
}

static int get_or_fail(struct engine_group *g, struct engine_pos pos, struct buf *out)
{
	lookups++;
	return slice_eq(pos.key, slice_str("bad")) ? ERR_CORRUPT : sound->get(g, pos, out);
}

static void a_commit_repeats_no_lookup(void)
{
	CHECK_OK(engine_recount(f.g));
	faulty.get = get_or_fail;
	lookups = 0;
	engine_begin(f.g);
	CHECK_STR_EQ(ef_get(f.g, TABLE_DATA, "a"), "(none)");
	ef_put(f.g, TABLE_DATA, "a", "1");
	engine_commit(f.g, 1);
	ef_commit_put(f.g, 2, TABLE_DATA, "a", "2");
	engine_begin(f.g);
	ef_del(f.g, TABLE_DATA, "a");
	for (char key[] = "a"; key[0] <= 'b'; key[0]++) {
		engine_tally_absent(f.g, TABLE_DATA, slice_str(key));
		ef_put(f.g, TABLE_DATA, key, "3");
	}
	engine_commit(f.g, 3);
	CHECK_INT_EQ(lookups, 1);
	CHECK_OK(read_all(f.g));
}

static void an_unreadable_old_record_needs_a_new_count(void)
{
	CHECK_OK(engine_recount(f.g));
	faulty.get = get_or_fail;
	ef_commit_put(f.g, 1, TABLE_DATA, "bad", "1");
	CHECK_FALSE(engine_has_tally(f.g));
	CHECK_ERR(read_all(f.g), ERR_CORRUPT);
	CHECK_OK(engine_recount(f.g));
	CHECK_OK(read_all(f.g));
}

static void the_hashes_never_change(void)
{
	struct engine_tally t = {.state = TALLY_COUNTED};

	for (unsigned i = 0; i < TABLE_COUNT; i++)
		engine__tally_add(&t, (struct engine_pos){i, slice_str("a key of 17 bytes")},
				  slice_str("version1 and more"));
	CHECK_U64_EQ(engine_tally_digest(&t), 0xcd4c8bbd5d08581au);
}

/* ---- short and wrong states ---- */

static void a_short_or_stale_scan_is_damage(void)
{
	CHECK_OK(engine_recount(f.g));
	for (unsigned t = 0; t < TABLE_COUNT; t++) {
		ef_commit_put(f.g, t + 1, t, "a", "version2");
		tamper(t, "a", NULL);
		CHECK_ERR(read_all(f.g), ERR_CORRUPT);
		tamper(t, "b", "version2");
		CHECK_ERR(read_all(f.g), ERR_CORRUPT);
		tamper(t, "b", NULL);
		tamper(t, "a", "version2");
		CHECK_OK(read_all(f.g));
	}
	tamper(TABLE_DATA, "a", "version1");
	CHECK_ERR(read_all(f.g), ERR_CORRUPT);
	CHECK_OK(engine_recount(f.g));
	CHECK_INT_EQ(engine_tally_state(f.g), TALLY_CHANGED);
	CHECK_OK(read_all(f.g));
	tamper(TABLE_STATE, "\377tally", NULL);
	CHECK_ERR(read_all(f.g), ERR_CORRUPT);
}

static int check_first_record(void)
{
	struct engine_check *c = NULL;
	struct engine_checked out;
	uint64_t read = 0;
	int err;

	CHECK_OK(engine_check_new(f.g, 0, NOTHING, 1, &c));
	CHECK_OK(engine_check_tally(c));
	while ((err = engine_check_step(c, 100, &read, &out)) == ERR_BUSY)
		continue;
	engine_check_free(c);
	return err;
}

static void a_check_can_count_the_whole_state(void)
{
	ef_commit_put(f.g, 1, TABLE_HISTORY, "z", "");
	ef_work(f.g, 1, 10);
	CHECK_OK(engine_recount(f.g));
	CHECK_OK(check_first_record());
	tamper(TABLE_HISTORY, "z", NULL);
	CHECK_ERR(check_first_record(), ERR_CORRUPT);
}

static void flip_last_bit(struct buf *chunk)
{
	const size_t begin = CHUNK_CRC_AT + 4;

	chunk->data[chunk->len - 1] ^= 1;
	le32_put(chunk->data + CHUNK_CRC_AT, crc32c(0, chunk->data + begin, chunk->len - begin));
}

static void a_receiver_counts_for_itself(void)
{
	struct engine_group *to = engine_group_open(f.fx.engine, 2);
	struct buf *chunks;
	size_t count;

	ef_commit_put(to, 1, TABLE_DATA, "old", "kept");
	ef_work(f.g, 1, 20);
	CHECK_OK(engine_recount(f.g));
	engine_tally_trust(f.g, engine_tally_era(f.g));
	chunks = ef_chunks(f.g, SIZE_MAX, &count);
	flip_last_bit(&chunks[1]);
	CHECK_OK(engine_install_begin(to));
	CHECK_OK(engine_install_chunk(to, buf_slice(&chunks[0])));
	CHECK_ERR(engine_install_chunk(to, buf_slice(&chunks[1])), ERR_CORRUPT);
	CHECK_ERR(engine_install_finish(to, 20), ERR_CORRUPT);
	CHECK_STR_EQ(ef_get(to, TABLE_DATA, "old"), "kept");
	flip_last_bit(&chunks[1]);
	ef_install(to, chunks, count, 20);
	ef_chunks_free(chunks, count);
	CHECK_INT_EQ(engine_tally_state(to), TALLY_TRUSTED);
	ef_work(to, 1, 200);
	CHECK_OK(read_all(to));
}

static struct engine_source *skip_first(struct engine_group *g, struct engine_pos from,
					struct engine_pos to)
{
	struct engine_source *s = sound->size_source(g, from, to);

	s->ops->next(s);
	return s;
}

static void a_short_scan_rebuilds_no_bitmap(void)
{
	put_cell("a");
	put_cell("b");
	CHECK_OK(engine_recount(f.g));
	tamper(TABLE_STATE, "\377cells/", "doubt");
	faulty.size_source = skip_first;
	ecf_restart_cells(&f);
	CHECK_TRUE(engine_in_doubt(f.g));
	ecf_reuse(&f);
	faulty = *sound;
	ecf_restart_cells(&f);
	CHECK_FALSE(engine_in_doubt(f.g));
	CHECK_OK(read_all(f.g));
}

#define TEST(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	TEST(commits_keep_it_through_crashes),
	TEST(a_count_adds_the_commits_beside_it),
	TEST(another_state_ends_a_count_and_a_vote),
	TEST(counts_and_commits_read_no_blob),
	TEST(a_commit_repeats_no_lookup),
	TEST(an_unreadable_old_record_needs_a_new_count),
	CHECK_TEST(the_hashes_never_change),
	TEST(a_short_or_stale_scan_is_damage),
	TEST(a_check_can_count_the_whole_state),
	TEST(a_receiver_counts_for_itself),
	TEST(a_short_scan_rebuilds_no_bitmap),
};
CHECK_MAIN(tests)
