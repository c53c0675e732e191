/* The engine refuses a RocksDB whose option ignore_range_deletions does nothing. A process that
 * has seen the option work asks no more, so this test has a program of its own. */
#include <dlfcn.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

static struct engine_fixture fx = {.dir = "/tmp/paxfs-engine-XXXXXX"};
static bool has_effect;

void rocksdb_readoptions_set_ignore_range_deletions(rocksdb_readoptions_t *how, unsigned char on)
{
	union {
		void *found;
		void (*set)(rocksdb_readoptions_t *, unsigned char);
	} real = {dlsym(RTLD_NEXT, __func__)};

	real.set(how, on && has_effect);
}

static void teardown(void)
{
	ef_close(&fx);
}

static void an_option_without_effect_stops_the_open(void)
{
	struct msg m = {0};

	CHECK_NOT_NULL(mkdtemp(fx.dir));
	for (unsigned i = 0; i < 2; i++)
		CHECK_ERR(ef_try_open(&fx, &m), ERR_UNSUPPORTED);
	CHECK_CONTAINS(m.text, "ignore_range_deletions");
	CHECK_INT_EQ(rmdir(fx.dir), 0); /* that RocksDB has written no file */
	has_effect = true;
	CHECK_OK(ef_try_open(&fx, &m));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(NULL, teardown, an_option_without_effect_stops_the_open),
};
CHECK_MAIN(tests)
