/* Prefetching of small files: its requests, its bytes, and that it never shows old ones. */
#include <stdio.h>

#include "base/u64.h"
#include "fs/data/fs_prefetch.h"
#include "tests/lib/fs_claiming.h"

#define MIB	  (1024ull * 1024)
#define FILES_MAX 1000u

struct file {
	fs_ino dir, ino;
	char name[12];
	size_t size;
	uint8_t value; /* of all its bytes */
};

static struct {
	struct fsx_mount *reader, *writer;
	struct file files[FILES_MAX]; /* of each directory in the order of its listing */
	unsigned count;
	int (*exec)(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);
	uint64_t requests, batches, bytes, largest; /* of blocks */
	uint64_t listings, ns_per_byte;
	int (*before_batch)(void); /* returns the batch's error */
	void (*after_batch)(void);
	bool unleased;
	uint8_t data[FS_PREFETCH_SIZE_MAX + 1];
} w;

static bool is_leased(void *ctx, struct slice key)
{
	(void)ctx;
	(void)key;
	return !w.unleased;
}

static int count_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	uint64_t blocks = 0, bytes = 0;
	bool is_batch;
	int err;

	for (uint32_t i = 0; i < m->read_count; i++) {
		blocks += txn_key_is_block(m->reads[i].key);
		w.listings += m->reads[i].kind == TXN_SCAN_REF;
	}
	is_batch = blocks > 0 && m->prefetch_bytes;
	for (uint32_t i = 1; is_batch && i < m->read_count; i++)
		CHECK_U64_EQ(fsx_group_of(w.reader->x, m->reads[i].key),
			     fsx_group_of(w.reader->x, m->reads[0].key));
	w.requests += blocks > 0;
	w.batches += is_batch;
	err = is_batch && w.before_batch ? w.before_batch() : 0;
	if (!err)
		err = w.exec(x, m, r);
	if (err || blocks == 0)
		return err;
	for (uint32_t i = 0; i < m->read_count; i++)
		bytes += r->reads[i].value.value.len;
	w.bytes += bytes;
	w.largest = u64_max(w.largest, bytes);
	if (is_batch && w.after_batch)
		w.after_batch();
	return fiber_sleep(NS_PER_MS + bytes * w.ns_per_byte);
}

static void begin_with(struct fsx_mount *reader, struct fsx_mount *writer)
{
	memset(&w, 0, sizeof(w));
	w.reader = reader;
	w.writer = writer;
	reader->fs->o.read_ahead_bytes = MIB;
	reader->fs->o.cache_bytes = reader->fs->cache.bytes_max = 4 * MIB;
	reader->fs->b.is_leased = is_leased;
	w.exec = reader->executor.exec;
	reader->executor.exec = count_exec;
}

static void begin(struct fsx_mount *writer)
{
	begin_with(fsx_mount(writer->x), writer);
}

static struct slice contents(const struct file *f)
{
	return slice_of(memset(w.data, f->value, f->size), f->size);
}

static void rewrite(struct fsx_mount *m, struct file *f, size_t size)
{
	struct fs_file *h = fsc_open(m, f->ino, FS_O_WRITE | (size < f->size ? FS_O_TRUNC : 0));

	f->size = size;
	f->value++;
	fsc_write(h, 0, contents(f));
	fs_file_close(h);
}

static bool note_file(void *dir, const struct fs_dirent *d)
{
	struct file *f = &w.files[w.count++];

	*f = (struct file){.dir = *(fs_ino *)dir, .ino = d->ino, .value = (uint8_t)w.count};
	memcpy(f->name, d->name.p, d->name.len);
	return true;
}

static void add_dir(unsigned files, size_t size)
{
	char name[12];
	fs_ino dir;

	snprintf(name, sizeof(name), "%u", w.count);
	dir = fsc_mkdir(w.writer, FS_ROOT_INO, name);
	for (unsigned i = 0; i < files; i++) {
		snprintf(name, sizeof(name), "%u", i);
		fsc_file(w.writer, dir, name, "");
	}
	CHECK_OK(fs_readdir(w.writer->fs, dir, 2, false, note_file, &dir));
	for (unsigned i = w.count - files; i < w.count; i++)
		rewrite(w.writer, &w.files[i], size);
}

static struct fs_file *open_file(unsigned i)
{
	return fsc_open(w.reader, fsc_ino(w.reader, w.files[i].dir, w.files[i].name), FS_O_READ);
}

/* The sleep stands for the way through the kernel, in which other fibers run. */
static void read_and_close(struct fs_file *h, unsigned i)
{
	struct buf all = BUF_INIT;
	struct fs_data d = {0};

	for (size_t at = 0; at < w.files[i].size; at += BLOCK_SIZE) {
		CHECK_OK(fs_read_pages(h, at, BLOCK_SIZE, true, &d));
		CHECK_OK(fs_data_append(&d, &all));
	}
	CHECK_TRUE(slice_eq(buf_slice(&all), contents(&w.files[i])));
	fs_data_release(&d);
	buf_release(&all);
	fs_file_close(h);
	CHECK_OK(fiber_sleep(NS_PER_US));
}

static void read_files(unsigned first, unsigned count, unsigned step)
{
	for (unsigned i = first; count-- > 0; i = (i + step) % w.count)
		read_and_close(open_file(i), i);
}

FSC_CASE(a_listing_is_fetched_once_in_growing_batches)
{
	begin(m);
	add_dir(550, 1000);
	read_files(0, 1, 1);
	CHECK_U64_EQ(w.listings, 0);
	read_files(1, 549, 1);
	CHECK_U64_EQ(w.requests, 2 + 6);
	CHECK_U64_EQ(w.bytes, 550 * (1000 + FS_INODE_SIZE));
	CHECK_U64_EQ(w.reader->fs->cache.bytes, 0);
}

FSC_CASE(any_order_gains_also_in_several_directories_at_once)
{
	begin(m);
	for (unsigned i = 0; i < 3; i++)
		add_dir(100, 1000);
	read_files(50, 300, 137);
	CHECK_TRUE(w.requests <= 3 * 10);
	CHECK_U64_EQ(w.bytes, 300 * (1000 + FS_INODE_SIZE));
}

FSC_CASE(a_tour_starts_anew_when_idle_or_forgotten)
{
	begin(m);
	add_dir(30, 100);
	for (unsigned round = 1; round <= 3; round++) {
		read_files(0, 30, 1);
		CHECK_U64_EQ(w.requests, 4 * round);
		for (unsigned i = 0; i < 30; i++)
			fs_uncache(w.reader->fs, w.files[i].ino);
		if (round == 1)
			fs_uncache(w.reader->fs, w.files[0].dir);
		else
			CHECK_OK(fiber_sleep(FS_PREFETCH_IDLE_NS));
	}
}

FSC_CASE(a_finished_tour_starts_anew_in_a_busy_directory)
{
	begin(m);
	add_dir(30, 100);
	read_files(0, 30, 1);
	CHECK_OK(fiber_sleep(FS_PREFETCH_IDLE_NS / 2));
	read_files(0, 4, 1);
	CHECK_OK(fiber_sleep(FS_PREFETCH_IDLE_NS / 2));
	read_files(4, 1, 1);
	for (unsigned i = 0; i < 30; i++)
		rewrite(m, &w.files[i], 100);
	w.requests = 0;
	read_files(5, 25, 1);
	CHECK_TRUE(w.requests <= 4);
}

/* Earlier hits must not pay for later waste, nor may each directory waste its own MiB. */
FSC_CASE(few_reads_fetch_at_most_twice_their_bytes_and_one_mib)
{
	begin(m);
	for (unsigned i = 0; i < 6; i++)
		add_dir(40, FS_PREFETCH_SIZE_MAX);
	read_files(0, 40, 1);
	CHECK_TRUE(w.requests < 20);
	w.bytes = 0;
	for (unsigned i = 1; i < 6; i++) {
		read_files(40 * i, 3, 13);
		CHECK_TRUE(w.bytes <= 2 * 3 * i * FS_PREFETCH_SIZE_MAX + MIB);
	}
}

FSC_CASE(reads_in_another_directory_pay_for_no_waste)
{
	uint64_t bytes = 0;

	begin(m);
	add_dir(100, FS_PREFETCH_SIZE_MAX);
	add_dir(1, FS_PREFETCH_SIZE_MAX);
	for (unsigned i = 1; i <= 8; i++) {
		w.bytes = 0;
		read_files(i * 37 % 100, 1, 1);
		CHECK_OK(fiber_sleep(FS_PREFETCH_WAIT_NS));
		bytes += w.bytes;
		CHECK_TRUE(bytes <= 2 * i * FS_PREFETCH_SIZE_MAX + MIB);
		read_files(100, 12, 0);
	}
}

FSC_CASE(a_tour_stops_while_under_half_is_read)
{
	begin(m);
	add_dir(FILES_MAX, 10);
	read_files(0, 200, 5);
	CHECK_U64_EQ(w.listings, 3);
}

FSC_CASE(a_tour_stops_if_it_finds_nothing_to_fetch)
{
	begin(m);
	add_dir(FILES_MAX, 10);
	m->x->narrow_refs = true;
	for (fs_ino dir = fsc_mkdir(m, FS_ROOT_INO, "links"), i = 0; i < FILES_MAX; i++) {
		CHECK_OK(fsc_link(m, w.files[i].ino, dir, w.files[i].name));
		w.files[i].dir = dir;
	}
	read_files(0, 50, 1);
	CHECK_U64_EQ(w.batches, 0);
	CHECK_TRUE(w.listings >= 3 && w.listings <= 4);
}

static bool leased_value(void *ctx, struct slice key, uint64_t span_ns, struct slice *value)
{
	(void)ctx;
	(void)span_ns;
	*value = buf_slice(&fsx_find(w.reader->x, key)->value);
	return true;
}

FSC_CASE(leased_files_of_other_groups_come_group_by_group)
{
	fs_ino dir = fsc_mkdir(m, FS_ROOT_INO, "links");

	begin(m);
	for (unsigned i = 0; i < 10; i++)
		add_dir(15, 1000);
	for (struct file *f = w.files; f < w.files + w.count; f++) {
		snprintf(f->name, sizeof(f->name), "%u", (unsigned)(f - w.files));
		CHECK_OK(fsc_link(m, f->ino, dir, f->name));
	}
	w.count = 0;
	CHECK_OK(fs_readdir(m->fs, dir, 2, false, note_file, &dir));
	for (unsigned i = 0; i < w.count; i++)
		rewrite(m, &w.files[i], 1000);
	read_files(0, 8, 1);
	w.reader->fs->b.leased_value = leased_value; /* after the tour has passed all names */
	read_files(8, 142, 1);
	CHECK_TRUE(w.batches > w.listings && w.requests <= 40);
}

FSC_CASE(a_change_between_open_and_read_shows)
{
	static const size_t sizes[] = {1000, 10, 2000, FS_PREFETCH_SIZE_MAX + 1};

	begin(m);
	add_dir(20, 1000);
	read_files(0, 3, 1);
	for (unsigned i = 3; i < 11; i++) {
		struct fs_file *h = open_file(i);
		size_t len;

		CHECK_OK(fiber_sleep(10 * NS_PER_MS));
		CHECK_TRUE(block_cache_get(&h->fs->cache, h->node->ino, h->node->seen.data_version, 0,
					   &len) != NULL);
		rewrite(i < 7 ? w.writer : w.reader, &w.files[i], sizes[i % 4]);
		read_and_close(h, i);
	}
}

/* The old blocks stay, as they do until they are reaped. */
static int replace_data(void)
{
	struct file *f = &w.files[4];
	uint64_t counter;
	struct fs_op op;

	w.before_batch = NULL;
	f->value++;
	CHECK_OK(fs__ino_next(w.writer->fs, &counter));
	fs__op_begin(&op, w.writer->fs);
	fs__add_blocks(&op, fs__number(fs__place(f->ino), counter), 0, contents(f));
	fs__set_inode(&op, f->ino, FS_F_DATA_ID, fs__number(fs__place(f->ino), counter));
	fs__add_write_times(&op, f->ino);
	CHECK_OK(fs__op_exec(&op));
	fs__op_end(&op);
	rewrite(w.writer, &w.files[5], BLOCK_SIZE + 1);
	return fsc_unlink(w.writer, f->dir, w.files[7].name);
}

FSC_CASE(changes_between_listing_and_batch_show)
{
	begin(m);
	add_dir(8, 1000);
	w.before_batch = replace_data;
	read_files(0, 7, 1);
	CHECK_TRUE(!w.before_batch);
	CHECK_OK(fs__reap_blocks(m->fs, w.files[4].ino));
}

FSC_CASE(absent_and_short_blocks_read_as_zeros)
{
	begin(m);
	add_dir(8, 1000);
	for (struct file *f = &w.files[3]; f < &w.files[5]; f++) {
		struct fs_attr a = {.size = f == &w.files[3] ? 2000 : FS_PREFETCH_SIZE_MAX};

		f->value = UINT8_MAX;
		rewrite(m, f, 1000);
		f->size = a.size;
		CHECK_OK(fs_setattr(m->fs, f->ino, FS_SET_SIZE, &a, &a));
	}
	read_files(0, 8, 1);
}

static void rescue(void)
{
	struct fs_key k;

	w.files[4].value++;
	fs__key_block(&k, w.files[4].ino, 0);
	fsx_put(w.reader->x, fs__key_slice(&k), contents(&w.files[4]));
	fs__rescued(w.reader->fs);
}

FSC_CASE(a_rescue_voids_a_batch_under_way)
{
	begin(m);
	add_dir(8, 1000);
	w.after_batch = rescue;
	read_files(0, 8, 1);
	CHECK_U64_EQ(w.batches, 1);
}

static int fail_batch(void)
{
	return ERR_CORRUPT;
}

FSC_CASE(a_failed_batch_fails_no_read)
{
	begin(m);
	add_dir(30, 1000);
	w.before_batch = fail_batch;
	read_files(0, 30, 1);
	CHECK_U64_EQ(w.requests, 30 + 2);
}

static int hang(void)
{
	return fiber_sleep(100 * NS_PER_S);
}

FSC_CASE(a_stuck_batch_delays_reads_once_and_no_unmount)
{
	uint64_t begin_ns;

	begin(m);
	add_dir(30, 1000);
	w.before_batch = hang;
	begin_ns = m->x->now_ns;
	read_files(0, 2, 1);
	CHECK_TRUE(m->x->now_ns - begin_ns < FS_PREFETCH_WAIT_NS);
	read_files(2, 28, 1);
	CHECK_U64_EQ(w.batches, 1);
	fsx_umount(w.reader);
	CHECK_TRUE(m->x->now_ns - begin_ns < 2 * FS_PREFETCH_WAIT_NS);
}

FSC_CASE(a_slow_link_gets_small_batches)
{
	begin(m);
	add_dir(60, 20000);
	w.ns_per_byte = 4000; /* 2 Mbit/s */
	read_files(0, 60, 1);
	CHECK_TRUE(w.batches > 2 && w.largest <= MIB / 8);
}

FSC_CASE(only_a_read_sets_an_access_time)
{
	begin(m);
	add_dir(8, 1000);
	read_files(0, 3, 1);
	CHECK_U64_EQ(w.batches, 1);
	CHECK_U64_EQ(w.reader->fs->atime.count, 3);
}

FSC_CASE(large_files_and_mounts_without_a_lease_or_read_ahead_fetch_nothing)
{
	begin(m);
	add_dir(8, 10);
	add_dir(8, FS_PREFETCH_SIZE_MAX + 1);
	w.reader->fs->o.read_ahead_bytes = 0;
	read_files(0, 8, 1);
	w.reader->fs->o.read_ahead_bytes = MIB;
	read_files(8, 8, 1);
	w.unleased = true;
	read_files(0, 8, 1);
	CHECK_U64_EQ(w.listings, 0);
}

FSC_CASE(a_claim_stays)
{
	fsx_claims_begin(m->x);
	begin_with(fsx_mount_claiming(m->x), m);
	add_dir(30, 1000);
	read_files(0, 3, 1);
	for (unsigned i = 3; i < 8; i++)
		rewrite(w.reader, &w.files[i], 1000);
	read_files(3, 27, 1);
	CHECK_TRUE(fs_is_claimed(w.reader->fs, w.files[0].dir));
	CHECK_U64_EQ(w.batches, 1);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_listing_is_fetched_once_in_growing_batches),
	CHECK_TEST(any_order_gains_also_in_several_directories_at_once),
	CHECK_TEST(a_tour_starts_anew_when_idle_or_forgotten),
	CHECK_TEST(a_finished_tour_starts_anew_in_a_busy_directory),
	CHECK_TEST(few_reads_fetch_at_most_twice_their_bytes_and_one_mib),
	CHECK_TEST(reads_in_another_directory_pay_for_no_waste),
	CHECK_TEST(a_tour_stops_while_under_half_is_read),
	CHECK_TEST(a_tour_stops_if_it_finds_nothing_to_fetch),
	CHECK_TEST(leased_files_of_other_groups_come_group_by_group),
	CHECK_TEST(a_change_between_open_and_read_shows),
	CHECK_TEST(changes_between_listing_and_batch_show),
	CHECK_TEST(absent_and_short_blocks_read_as_zeros),
	CHECK_TEST(a_rescue_voids_a_batch_under_way),
	CHECK_TEST(a_failed_batch_fails_no_read),
	CHECK_TEST(a_stuck_batch_delays_reads_once_and_no_unmount),
	CHECK_TEST(a_slow_link_gets_small_batches),
	CHECK_TEST(only_a_read_sets_an_access_time),
	CHECK_TEST(large_files_and_mounts_without_a_lease_or_read_ahead_fetch_nothing),
	CHECK_TEST(a_claim_stays),
};
CHECK_MAIN(tests)
