/* The check of the hooks. This program hides its hook for pread() from RocksDB. */
#include <stdlib.h>

#include "base/err.h"
#include "kv/engine/rocks/engine_rocks_calls.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

__asm__(".hidden pread, pread64");

static void an_engine_whose_hook_is_hidden_does_not_open(void)
{
	struct engine_fixture f = {.dir = "/tmp/paxfs-hooks.XXXXXX"};
	struct msg m;
	int err;

	CHECK_NOT_NULL(mkdtemp(f.dir));
	err = ef_try_open(&f, &m);
	ef_close(&f);
	CHECK_ERR(err, ERR_UNSUPPORTED);
	CHECK_CONTAINS(m.text, "hook for pread()");
}

/* As with a RocksDB that makes its system calls in another way. */
static void a_visible_hook_must_also_fire(void)
{
	rocks__hooks_await();
	CHECK_STR_EQ(rocks__hook_missed(false), "write");
}

static const struct check_test tests[] = {
	CHECK_TEST(an_engine_whose_hook_is_hidden_does_not_open),
	CHECK_TEST(a_visible_hook_must_also_fire),
};
CHECK_MAIN(tests)
