#include "base/random.h"
#include "mount/mount_checked.h"
#include "tests/lib/check.h"

enum { NAME = 77, MINE = 1, THEIRS = 2, THREADS = 4, STEPS = 100000 };

static struct mount_checked table;

static void another_threads_lookup_proves_nothing(void)
{
	mount__checked_note(&table, NAME, 1, THEIRS);
	mount__checked_note(&table, NAME, 2, MINE); /* thread 1 may use this one from the cache */
	mount__checked_note(&table, NAME, 2, THEIRS);
	CHECK_U64_EQ(mount__checked_take(&table, NAME, 1), 0);
}

static void a_repeated_call_passes_beside_other_threads(void)
{
	for (uint32_t thread = 0; thread < 2; thread++) {
		(void)mount__checked_take(&table, NAME, thread);
		mount__checked_note(&table, NAME, thread, THEIRS);
		for (uint32_t other = 2; other < CHECKED_SETS / 2; other++) {
			mount__checked_note(&table, NAME, other, THEIRS);
			mount__checked_note(&table, mount__checked_key(&table, other, "f"), other, MINE);
		}
		CHECK_U64_EQ(mount__checked_take(&table, NAME, thread), THEIRS);
	}
}

/* One thread locks the directory and looks the name up. The others revalidate it meanwhile. */
static void the_table_names_no_other_inode(void)
{
	uint64_t seed = 1;

	for (unsigned i = 0; i < STEPS; i++) {
		uint32_t caller = splitmix64(&seed) % 2;
		uint64_t checked = splitmix64(&seed) % 3, told;

		mount__checked_note(&table, NAME, caller, checked);
		for (uint64_t n = splitmix64(&seed) % (CHECKED_WAYS + 2); n > 0; n--)
			mount__checked_note(&table, NAME + n * CHECKED_SETS, 2, MINE);
		while (splitmix64(&seed) % 2) {
			uint32_t other = splitmix64(&seed) % THREADS * 2;

			mount__checked_note(&table, NAME, other, splitmix64(&seed) % 3);
		}
		told = mount__checked_take(&table, NAME, caller);
		if (told)
			CHECK_U64_EQ(told, checked);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(another_threads_lookup_proves_nothing),
	CHECK_TEST(a_repeated_call_passes_beside_other_threads),
	CHECK_TEST(the_table_names_no_other_inode),
};
CHECK_MAIN(tests)
