/* Cached reads: what they fetch, the memory that they take, and that they never show old bytes.
 * And the writes that store a dirty page. */
#include "tests/lib/fs_case.h"

#define MIB    (1024ull * 1024)
#define MEMORY (2 * MIB)
#define SIZE   (3 * MIB + 1000)

static struct {
	uint8_t bytes[SIZE];
	uint64_t base, size; /* the file is a hole up to base */
	uint64_t blocks;     /* that were asked for */
	struct fs_file *reader, *writer;
	bool write_now;
} w;

static void put(uint64_t at, size_t len, uint8_t value)
{
	memset(w.bytes + at, value, len);
	fsc_write(w.writer, w.base + at, slice_of(w.bytes + at, len));
}

static void before(struct fsx *x, const struct txn_mini *mini)
{
	for (uint32_t i = 0; i < mini->read_count; i++)
		w.blocks += mini->reads[i].key.len > TXN_KEY_HEAD &&
			    mini->reads[i].key.p[TXN_KEY_HEAD - 1] == FS_KIND_BLOCK;
	if (w.write_now && fsx_random(x) % 2)
		put(0, 3 * BLOCK_SIZE, (uint8_t)(w.bytes[0] + 1));
}

static void begin(struct fsx_mount *m, uint64_t base)
{
	struct fsx_mount *other = fsx_mount(m->x);
	fs_ino ino = fsc_file(other, FS_ROOT_INO, "f", "");

	memset(&w, 0, sizeof(w));
	w.base = base;
	w.size = SIZE;
	for (size_t i = 0; i < SIZE; i++)
		w.bytes[i] = (uint8_t)fsx_random(m->x);
	w.writer = fsc_open(other, ino, FS_O_WRITE);
	fsc_write(w.writer, base, slice_of(w.bytes, SIZE));
	m->fs->o.cache_bytes = m->fs->cache.bytes_max = MEMORY;
	w.reader = fsc_open(m, ino, FS_O_READ | FS_O_WRITE);
	m->x->before = before;
}

static void end(struct fsx_mount *m)
{
	m->x->before = NULL;
	fs_file_close(w.reader);
	fs_file_close(w.writer);
}

/* Returns how many blocks the read fetched. */
static uint64_t expect(uint64_t at, size_t len)
{
	struct fs_data data = {0};
	uint64_t blocks = w.blocks;

	CHECK_OK(fs_read_cached(w.reader, w.base + at, len, false, &data));
	CHECK_U64_EQ(data.len, at >= w.size ? 0 : w.size - at < len ? w.size - at : len);
	for (uint32_t i = 0; i < data.count; at += data.pieces[i++].len)
		CHECK_TRUE(slice_eq(data.pieces[i], slice_of(w.bytes + at, data.pieces[i].len)));
	buf_release(&data.own);
	CHECK_TRUE(w.reader->fs->cache.bytes <= MEMORY);
	return w.blocks - blocks;
}

FSC_CASE(each_block_is_fetched_once)
{
	uint64_t blocks = 0;

	begin(m, 0);
	for (uint64_t at = 0; at + 10000 <= MIB; at += 10000)
		blocks += expect(at, 10000);
	CHECK_U64_EQ(blocks, MIB / BLOCK_SIZE);
	CHECK_U64_EQ(expect(5, MIB - 5), 0);
	CHECK_U64_EQ(expect(SIZE - 10, 100), 1);
	CHECK_U64_EQ(expect(SIZE - 10, MIB), 0);
	CHECK_U64_EQ(expect(SIZE, MIB), 0);
	fs_uncache(m->fs, fs_file_ino(w.reader));
	CHECK_U64_EQ(m->fs->cache.bytes, 0);
	CHECK_U64_EQ(expect(5, 1), 1);
	end(m);
}

FSC_CASE(the_least_recently_used_block_goes)
{
	begin(m, 0);
	for (uint64_t at = 0; at < SIZE; at += BLOCK_SIZE) {
		CHECK_U64_EQ(expect(at, 1), 1);
		CHECK_U64_EQ(expect(0, 1), 0);
	}
	CHECK_U64_EQ(expect(BLOCK_SIZE, 1), 1);
	end(m);
}

FSC_CASE(changes_show_at_once_also_across_stripes)
{
	struct fs_attr attr;

	begin(m, STRIPE_SIZE - MIB - 77);
	for (unsigned i = 0; i < 300; i++) {
		uint64_t at = fsx_random(m->x) % (SIZE - MIB);

		expect(at, MIB);
		put(at + fsx_random(m->x) % MIB, 1, (uint8_t)i);
		expect(at, MIB);
	}
	expect(SIZE - 5000, 5000);
	w.size -= 3000;
	attr.size = w.base + w.size;
	CHECK_OK(fs_setattr(w.writer->fs, fs_file_ino(w.writer), FS_SET_SIZE, &attr, &attr));
	expect(SIZE - 5000, 5000);
	end(m);
}

FSC_CASE(cached_and_fetched_blocks_are_of_one_moment)
{
	begin(m, 0);
	put(0, 3 * BLOCK_SIZE, 1);
	w.write_now = true;
	for (unsigned i = 0; i < 200; i++) {
		expect(0, 1);
		expect(0, 3 * BLOCK_SIZE);
	}
	end(m);
}

FSC_CASE(a_rescue_empties_the_cache)
{
	begin(m, 0);
	expect(0, MIB);
	fs__rescued(m->fs);
	CHECK_U64_EQ(expect(0, 1), 1);
	end(m);
}

FSC_CASE(extents_leave_the_other_bytes_and_the_end_alone)
{
	static const struct fs_extent extents[] = {{1, 2}, {100, 1}, {990, 2000}, {5000, 1}};
	struct fs_write_how how = {.within = true, .extents = extents, .extent_count = 4};
	static const uint8_t zeros[2 * BLOCK_SIZE];

	begin(m, 0);
	CHECK_OK(fs_write_how(w.reader, 3 * MIB, slice_of(zeros, sizeof(zeros)), &how, NULL));
	w.bytes[3 * MIB + 1] = w.bytes[3 * MIB + 2] = w.bytes[3 * MIB + 100] = 0;
	memset(w.bytes + 3 * MIB + 990, 0, 10);
	expect(3 * MIB - 10, MIB);
	end(m);
}

FSC_CASE(a_write_for_one_version_misses_no_change)
{
	struct fs_write_how how = {.within = true};

	begin(m, 0);
	how.if_version = fsc_attr(m, fs_file_ino(w.reader)).data_version;
	put(0, 1, 'a');
	CHECK_INT_EQ(fs_write_how(w.reader, 0, slice_str("b"), &how, NULL), ERR_CONDITION);
	expect(0, 10);
	how.if_version++;
	CHECK_OK(fs_write_how(w.reader, 0, slice_str("b"), &how, NULL));
	w.bytes[0] = 'b';
	expect(0, 10);
	end(m);
}

FSC_CASE(only_followers_pass_each_other)
{
	struct fs_write_how how = {.within = true, .follows = true};

	begin(m, 0);
	how.if_version = fsc_attr(m, fs_file_ino(w.reader)).data_version;
	CHECK_OK(fs_write_how(w.reader, 0, slice_str("b"), &how, NULL));
	w.bytes[0] = 'b';
	expect(0, 10);
	CHECK_OK(fs_write_how(w.reader, 1, slice_str("c"), &how, NULL));
	w.bytes[1] = 'c';
	expect(0, 10);
	CHECK_U64_EQ(fsc_attr(m, fs_file_ino(w.reader)).data_version,
		     how.if_version + 2 * FS_FOLLOWER_STEP);
	put(0, 1, 'a');
	CHECK_INT_EQ(fs_write_how(w.reader, 0, slice_str("d"), &how, NULL), ERR_CONDITION);
	expect(0, 10);
	end(m);
}

static uint8_t held(uint64_t owner, uint64_t start, uint64_t end)
{
	struct fs_lock l = {.kind = FS_LOCK_POSIX, .owner = owner, .start = start, .end = end};

	return fs_file_lock_held(w.reader, &l);
}

/* This decides which unlock writes dirty pages back. */
FSC_CASE(an_owner_is_told_its_strongest_lock_in_a_range)
{
	struct fs_lock l = {.kind = FS_LOCK_POSIX, .mode = FS_LOCK_SHARED, .owner = 1, .end = 99};

	begin(m, 0);
	CHECK_OK(fs_file_lock(w.reader, &l, NULL));
	l.mode = FS_LOCK_EXCLUSIVE;
	l.end = 9;
	CHECK_OK(fs_file_lock(w.reader, &l, NULL));
	CHECK_U64_EQ(held(1, 9, 200), FS_LOCK_EXCLUSIVE);
	CHECK_U64_EQ(held(1, 10, 200), FS_LOCK_SHARED);
	CHECK_U64_EQ(held(1, 100, 200), FS_LOCK_NONE);
	CHECK_U64_EQ(held(2, 0, 200), FS_LOCK_NONE);
	CHECK_OK(fs_lock_release(m->fs, fs_file_ino(w.reader), FS_LOCK_POSIX, 1));
	end(m);
}

static const struct check_test tests[] = {
	CHECK_TEST(each_block_is_fetched_once),
	CHECK_TEST(the_least_recently_used_block_goes),
	CHECK_TEST(changes_show_at_once_also_across_stripes),
	CHECK_TEST(cached_and_fetched_blocks_are_of_one_moment),
	CHECK_TEST(a_rescue_empties_the_cache),
	CHECK_TEST(extents_leave_the_other_bytes_and_the_end_alone),
	CHECK_TEST(a_write_for_one_version_misses_no_change),
	CHECK_TEST(only_followers_pass_each_other),
	CHECK_TEST(an_owner_is_told_its_strongest_lock_in_a_range),
};
CHECK_MAIN(tests)
