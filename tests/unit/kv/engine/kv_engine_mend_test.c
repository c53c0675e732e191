/* Mends on RocksDB: which reads name a bad key, and which values may replace it. */
#include "base/err.h"
#include "kv/engine/engine_cells.h"
#include "kv/engine/engine_mend.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_cells.h"
#include "tests/lib/spoil.h"

#define EPOCH 3u
#define ALL   ((struct slice){0})

enum place { CELL, BLOB };

static struct engine_cells_fixture f;
static struct engine_fixture other;
static struct engine_group *peer;
static struct engine_key key;
static struct engine_value value;
static uint32_t rewritten;
static uint8_t bytes[ENGINE_HEAD_SIZE + CELL_SIZE];

static void setup(void)
{
	ecf_open(&f);
	ef_open_mem(&other);
	peer = engine_group_open(other.engine, 1);
	rewritten = 0;
}

static void teardown(void)
{
	buf_release(&key.bytes);
	buf_release(&value.bytes);
	ef_close(&other);
	ecf_close(&f);
}

/* One slot. */
static void put(struct engine_group *g, const char *name, char fill, enum place place)
{
	const uint8_t *tail = (uint8_t *)memset(bytes, fill, sizeof(bytes)) + ENGINE_HEAD_SIZE;
	struct cell_offer *offer = place == CELL ? ecf_offer(&f, tail, true) : NULL;

	engine_begin(g);
	engine_put_joined(g, TABLE_BLOCK, slice_str(name), slice_of(bytes, ENGINE_HEAD_SIZE),
			  slice_of(tail, CELL_SIZE));
	engine_commit(g, engine_applied(g) + 1);
	if (offer)
		cell_offer_free(offer);
}

/* NULL: the value is a blob. */
static uint8_t *cell_of(char name)
{
	struct engine_pos pos = {TABLE_BLOCK, slice_of(&name, 1)};
	struct cell_ref ref;

	CHECK_OK(engine__get(f.g, pos, true, &value.bytes));
	return engine__ref_decode(pos, buf_slice(&value.bytes), &ref)
		       ? cell_fault_bytes(f.disk, ref.cell)
		       : NULL;
}

/* Both replicas get the keys "a" to "e"; those in @bad then rot on one. */
static void fill(enum place place, const char *bad)
{
	for (char name[2] = "a"; *name <= 'e'; ++*name) {
		put(f.g, name, *name, place);
		put(peer, name, *name, BLOB);
	}
	CHECK_OK(engine_flush(f.fx.engine));
	for (; *bad; bad++) {
		if (place == CELL)
			cell_of(*bad)[100] ^= 1;
		else
			CHECK_TRUE(spoil_run(f.fx.dir, "*.blob", *bad));
	}
}

static int get(const char *name)
{
	return engine_get(f.g, TABLE_BLOCK, slice_str(name), &value.bytes);
}

/* All bad keys; `key` stays at the last. */
static const char *bad_keys(void)
{
	static char names[8];
	size_t count = 0;
	int err;

	key.table = 0;
	while ((err = engine_mend_find(f.g, &key, &rewritten)) != ERR_NOT_FOUND)
		if (!err)
			names[count++] = (char)key.bytes.data[0];
	names[count] = '\0';
	return names;
}

static void meet_b(enum place place)
{
	fill(place, "b");
	CHECK_ERR(get("b"), ERR_CORRUPT);
	CHECK_STR_EQ(bad_keys(), "b");
}

static void give(void)
{
	value.epoch = EPOCH;
	CHECK_OK(engine_mend_give(peer, &key, engine_applied(f.g), &value));
}

static int take(void)
{
	return engine_mend_take(f.g, &key, EPOCH, &value);
}

static int mend(void)
{
	give();
	return take();
}

static int scrub(void)
{
	struct engine_checked out;
	struct engine_check *c;
	uint64_t read = 0;
	int err;

	CHECK_OK(engine_check_new(f.g, 0, ALL, UINT32_MAX, &c));
	err = engine_check_step(c, UINT32_MAX, &read, &out);
	engine_check_free(c);
	return err;
}

/* ---- names ---- */

static void check_names(int err, const char *names)
{
	CHECK_ERR(err, ERR_CORRUPT);
	CHECK_STR_EQ(bad_keys(), names);
	CHECK_FALSE(engine_damage(f.g).unnamed);
	engine_damage_clear(f.g);
	CHECK_STR_EQ(bad_keys(), "");
}

static void each_reader_names(enum place place)
{
	struct engine_snapshot *s;
	uint32_t crc;

	fill(place, "abe");
	check_names(get("b"), "be");
	check_names(engine_checksum(f.g, &crc), "abe");
	check_names(scrub(), "abe");
	CHECK_OK(engine_snapshot_new(f.g, &s));
	check_names(engine_snapshot_next(s, 1 << 20, &value.bytes), "abe");
	engine_snapshot_free(s);
}

static void each_reader_names_bad_cells(void)
{
	each_reader_names(CELL);
}

static void each_reader_names_bad_blobs(void)
{
	each_reader_names(BLOB);
}

/* The memtable stands in for the kernel's cache. */
static void a_scrub_names_a_bad_blob_that_memory_hides(void)
{
	fill(BLOB, "c");
	put(f.g, "c", 'c', BLOB);
	check_names(scrub(), "");
	CHECK_INT_EQ(rewritten, 1);
	CHECK_TRUE(slice_eq(buf_slice(&key.bytes), slice_str("c")));
}

static void the_name_follows_a_moved_cell(void)
{
	meet_b(CELL);
	engine_begin(f.g);
	CHECK_TRUE(engine_move_block(f.g, slice_str("b"), slice_str("z")));
	engine_commit(f.g, engine_applied(f.g) + 1);
	CHECK_STR_EQ(bad_keys(), "z");
}

static void a_bad_table_has_no_name(void)
{
	engine_begin(f.g);
	for (uint64_t i = 0, dice = 1; i < 3000; i++)
		bytes[i] = i < SPOIL_RUN ? 't' : (uint8_t)ef_random(&dice); /* no compression */
	engine_put(f.g, TABLE_BLOCK, slice_str("t"), slice_of(bytes, 3000));
	engine_commit(f.g, 1);
	CHECK_OK(engine_flush(f.fx.engine));
	CHECK_TRUE(spoil_run(f.fx.dir, "*.sst", 't'));
	CHECK_ERR(get("t"), ERR_CORRUPT);
	CHECK_STR_EQ(bad_keys(), "");
	CHECK_TRUE(engine_damage(f.g).unnamed);
}

/* ---- proofs ---- */

static void a_cell_takes_only_the_value_of_its_reference(void)
{
	static const size_t version_stamp_and_tail[] = {0, 8, ENGINE_HEAD_SIZE};
	uint32_t crc;

	meet_b(CELL);
	crc = ef_checksum(peer);
	for (size_t i = 0; i < 3; i++) {
		give();
		value.bytes.data[version_stamp_and_tail[i]] ^= 1;
		CHECK_ERR(take(), ERR_STALE);
	}
	give();
	value.epoch = value.from = value.to = 99;
	CHECK_OK(take());
	CHECK_U64_EQ(engine_applied(f.g), 5);
	CHECK_U64_EQ(ef_checksum(f.g), crc);
}

static void a_blob_needs_the_same_epoch(void)
{
	meet_b(BLOB);
	give();
	value.epoch++;
	CHECK_ERR(take(), ERR_STALE);
	CHECK_OK(mend());
	CHECK_OK(engine_flush(f.fx.engine));
	CHECK_U64_EQ(ef_checksum(f.g), ef_checksum(peer));
	CHECK_OK(scrub());
}

static void a_later_peer_must_prove_a_blob_unchanged(void)
{
	meet_b(BLOB);
	put(peer, "c", 'x', BLOB);
	CHECK_OK(mend());
	put(peer, "b", 'x', BLOB);
	CHECK_ERR(mend(), ERR_STALE);
}

static void a_later_taker_must_prove_a_blob_unchanged(void)
{
	meet_b(BLOB);
	put(f.g, "c", 'x', BLOB);
	CHECK_OK(mend());
	give();
	put(f.g, "b", 'x', BLOB);
	CHECK_ERR(take(), ERR_STALE);
}

/* ---- effects ---- */

static void a_mend_leaves_the_old_cell_alone(void)
{
	const uint8_t *old;

	meet_b(CELL);
	old = cell_of('b');
	CHECK_OK(mend());
	CHECK_INT_EQ(old[100], 'b' ^ 1);
	CHECK_U64_EQ(ecf_stats(&f).dropped, 1);
	CHECK_OK(engine_flush(f.fx.engine));
	ecf_reuse(&f);
	ecf_crash(&f);
	CHECK_U64_EQ(ef_checksum(f.g), ef_checksum(peer));
}

static void a_value_that_is_readable_again_moves(void)
{
	meet_b(CELL);
	cell_of('b')[100] ^= 1;
	CHECK_STR_EQ(bad_keys(), "");
	CHECK_INT_EQ(rewritten, 1);
	CHECK_TRUE(cell_of('b') == NULL);
}

static void a_mend_clears_no_other_damage(void)
{
	fill(CELL, "bd");
	CHECK_ERR(get("b"), ERR_CORRUPT);
	CHECK_STR_EQ(bad_keys(), "bd");
	CHECK_ERR(engine__bit_check(f.g, NULL, 0), ERR_CORRUPT); /* a doubt */
	CHECK_OK(mend());
	engine_damage_settle(f.g);
	CHECK_STR_EQ(bad_keys(), "b");
	CHECK_OK(mend());
	CHECK_INT_EQ(engine_damage(f.g).open, 0);
	CHECK_TRUE(engine_damage(f.g).unnamed);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(each_reader_names_bad_cells),
	T(each_reader_names_bad_blobs),
	T(a_scrub_names_a_bad_blob_that_memory_hides),
	T(the_name_follows_a_moved_cell),
	T(a_bad_table_has_no_name),
	T(a_cell_takes_only_the_value_of_its_reference),
	T(a_blob_needs_the_same_epoch),
	T(a_later_peer_must_prove_a_blob_unchanged),
	T(a_later_taker_must_prove_a_blob_unchanged),
	T(a_mend_leaves_the_old_cell_alone),
	T(a_value_that_is_readable_again_moves),
	T(a_mend_clears_no_other_damage),
};

CHECK_MAIN(tests)
