/* Which bytes of a dirty page go to the store. */
#include "mount/cache/mount_pages.h"
#include "tests/lib/check.h"

#define PAGE ((size_t)4096)

static struct mount mt;
static struct mount_inode inode = {.ino = 7};
static struct mount_pages pages = {.mount = &mt, .inode = &inode, .mappers = 1};
static struct fs_extent found[FS_EXTENTS_MAX];
static uint8_t kernel[3 * PAGE];

/* The kernel has the first two pages of a file of 5,000 bytes. */
static void setup(void)
{
	block_cache_init(&mt.copies, 1 << 20);
	mount__hashes_init(&mt.hashes, 1 << 20, (const uint8_t *)"sixteen  letters");
	memset(kernel, 0, sizeof(kernel));
	memset(kernel, 'a', 5000);
	mount__copies_fill(&pages, 0, 2 * PAGE, slice_of(kernel, 5000));
}

static void teardown(void)
{
	mount__copies_drop(&mt, inode.ino);
}

static uint32_t diff(size_t len, size_t *at)
{
	return mount__copies_diff(&pages, 0, slice_of(kernel, len), at, found);
}

static void only_changed_bytes_differ(void)
{
	CHECK_U64_EQ(diff(2 * PAGE, &(size_t){0}), 0);
	kernel[0] = 'b';
	memset(kernel + PAGE - 2, 'b', 5);
	kernel[6000] = 'b';
	CHECK_U64_EQ(diff(2 * PAGE, &(size_t){0}), 3);
	CHECK_TRUE(found[0].at == 0 && found[0].len == 1);
	CHECK_TRUE(found[1].at == PAGE - 2 && found[1].len == 5);
	CHECK_TRUE(found[2].at == 6000 && found[2].len == 1);
}

static void a_page_without_a_copy_differs_whole(void)
{
	CHECK_U64_EQ(diff(3 * PAGE, &(size_t){0}), 1);
	CHECK_TRUE(found[0].at == 2 * PAGE && found[0].len == PAGE);
}

static void without_a_copy_no_page_undoes_a_write_that_it_misses(void)
{
	struct mount_transfer write = {.range = {2 * PAGE + 10, 2 * PAGE + 20}};

	TAILQ_INIT(&pages.unseen);
	TAILQ_INSERT_TAIL(&pages.unseen, &write, link);
	CHECK_U64_EQ(diff(3 * PAGE, &(size_t){0}), 2);
	CHECK_TRUE(found[0].len == 10 && found[1].at == 2 * PAGE + 20);
	TAILQ_INIT(&pages.unseen);
}

static void without_copies_only_the_changed_page_of_a_folio_differs(void)
{
	block_cache_clear(&mt.copies);
	CHECK_U64_EQ(diff(5000, &(size_t){0}), 0);
	for (size_t i = PAGE; i < 2 * PAGE; i++) {
		kernel[i] ^= 1;
		CHECK_U64_EQ(diff(2 * PAGE, &(size_t){0}), 1);
		CHECK_TRUE(found[0].at == PAGE && found[0].len == PAGE);
		kernel[i] ^= 1;
	}
}

/* A store that brings the old bytes back is a change. */
static void a_hash_follows_each_write(void)
{
	mount__copies_update(&pages, 10, slice_str("w"));
	block_cache_clear(&mt.copies);
	mount__copies_update(&pages, PAGE + 10, slice_str("w"));
	CHECK_U64_EQ(diff(2 * PAGE, &(size_t){0}), 1);
	CHECK_TRUE(found[0].at == 0 && found[0].len == 2 * PAGE);
	kernel[10] = 'w';
	CHECK_U64_EQ(diff(PAGE, &(size_t){0}), 0);
}

static bool base_is(const struct slice *stored, const uint8_t *wanted)
{
	uint8_t base[PAGE];

	return mount__copies_base(&pages, PAGE, slice_of(kernel + PAGE, 5000 - PAGE), stored,
				  base) &&
	       memcmp(base, wanted, 5000 - PAGE) == 0;
}

static void the_hash_tells_whether_the_store_has_the_base(void)
{
	uint8_t old[PAGE] = {};
	struct slice stored = slice_of(old, 5000 - PAGE), appended = slice_of(old, PAGE);

	memset(old, 'a', sizeof(old));
	kernel[PAGE] = 'b';
	CHECK_TRUE(base_is(NULL, old));
	block_cache_clear(&mt.copies);
	CHECK_FALSE(base_is(NULL, old));
	CHECK_TRUE(base_is(&stored, old));
	CHECK_TRUE(base_is(&appended, old));
	old[7] = 't';
	CHECK_FALSE(base_is(&stored, old));
}

static void written_bytes_differ_no_more(void)
{
	memset(kernel + 100, 'w', 3 * PAGE - 100);
	mount__copies_update(&pages, 100, slice_of(kernel + 100, 3 * PAGE - 100));
	CHECK_U64_EQ(diff(3 * PAGE, &(size_t){0}), 0);
}

static void scattered_changes_come_in_several_lists(void)
{
	size_t at = 0;

	for (size_t i = 0; i <= FS_EXTENTS_MAX; i++)
		kernel[2 * i] = 'b';
	CHECK_U64_EQ(diff(PAGE, &at), FS_EXTENTS_MAX);
	CHECK_U64_EQ(diff(PAGE, &at), 1);
	CHECK_U64_EQ(found[0].at, 2 * FS_EXTENTS_MAX);
	CHECK_U64_EQ(at, PAGE);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, only_changed_bytes_differ),
	CHECK_TEST_WITH(setup, teardown, a_page_without_a_copy_differs_whole),
	CHECK_TEST_WITH(setup, teardown, without_a_copy_no_page_undoes_a_write_that_it_misses),
	CHECK_TEST_WITH(setup, teardown, without_copies_only_the_changed_page_of_a_folio_differs),
	CHECK_TEST_WITH(setup, teardown, a_hash_follows_each_write),
	CHECK_TEST_WITH(setup, teardown, the_hash_tells_whether_the_store_has_the_base),
	CHECK_TEST_WITH(setup, teardown, written_bytes_differ_no_more),
	CHECK_TEST_WITH(setup, teardown, scattered_changes_come_in_several_lists),
};
CHECK_MAIN(tests)
