/* kv/engine: RocksDB computes its checksums with base/crc32c. Stored files depend on the results. */
#include <dlfcn.h>
#include <rocksdb/c.h>

#include "kv/engine/rocks/engine_rocks.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

union crc_symbol {
	void *address;
	uint32_t (*fn)(uint32_t crc, const char *p, size_t len);
};

static void the_replacement_is_in_use_and_agrees_with_rocksdb(void)
{
	int err = rocks__library_load(&(struct msg){""});
	union crc_symbol used = {dlsym(RTLD_DEFAULT, ROCKS_CRC32C_SYMBOL)};
	union crc_symbol own = {dlsym(RTLD_NEXT, ROCKS_CRC32C_SYMBOL)};
	static char bytes[70000];
	uint64_t seed = 1;

	if (err || !own.address || !used.address || used.address == own.address) {
		CHECK_FAIL("the engine does not replace %s", ROCKS_CRC32C_SYMBOL);
		return;
	}
	for (size_t i = 0; i < sizeof(bytes); i++)
		bytes[i] = (char)ef_random(&seed);
	for (size_t len = 0; len < sizeof(bytes) - 16; len += 1 + len / 16) {
		uint32_t before = len % 2 ? (uint32_t)ef_random(&seed) : 0;
		const char *p = bytes + ef_random(&seed) % 16;

		CHECK_U64_EQ(used.fn(before, p, len), own.fn(before, p, len));
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(the_replacement_is_in_use_and_agrees_with_rocksdb),
};
CHECK_MAIN(tests)
