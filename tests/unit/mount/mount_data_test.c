/* What one answer to copy_file_range can tell. */
#include "mount/mount_internal.h"
#include "tests/lib/check.h"

#define MIB (1024ull * 1024)
#define GIB (1024 * MIB)

static void a_copy_fits_its_answer(void)
{
	CHECK_U64_EQ(mount__copy_len(0), 0);
	CHECK_U64_EQ(mount__copy_len(GIB), GIB);
	for (size_t len = 4 * GIB - MIB; len > 0; len *= 2) {
		CHECK_TRUE(mount__copy_len(len) > 3 * GIB);
		CHECK_TRUE(mount__copy_len(len) <= UINT32_MAX);
		CHECK_U64_EQ(mount__copy_len(len) % STRIPE_SIZE, 0);
	}
	CHECK_TRUE(mount__copy_len(SIZE_MAX) <= UINT32_MAX);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_copy_fits_its_answer),
};

CHECK_MAIN(tests)
