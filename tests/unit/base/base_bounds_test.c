/* The compiler's checks of sizes are on. The Makefile builds this file with the product's flags. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/mem.h"
#include "tests/lib/check.h"
#include "tests/lib/skip.h"

#if defined(__has_feature)
#if __has_feature(undefined_behavior_sanitizer) && !defined(__clang__)
#define CHECKS_INDICES
#elif defined(__OPTIMIZE__) && !__has_feature(undefined_behavior_sanitizer) &&                     \
	!__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer)
#define CHECKS_COPIES
#endif
#endif

#if defined(CHECKS_COPIES) || defined(CHECKS_INDICES)
/* The compiler does not know the size. One byte more still lies inside the allocator's block. */
static volatile size_t size = 10;
static const uint8_t frame[64];

/* @use(0) must pass. @use(1) goes one byte too far, and must end its process with @complaint. */
static void ends_one_byte_later(void (*use)(size_t beyond), const char *complaint)
{
	char text[512] = "";
	FILE *log = tmpfile();
	int status = 0;
	pid_t child;

	CHECK_NOT_NULL(log);
	use(0);
	child = fork();
	if (child == 0) {
		(void)setrlimit(RLIMIT_CORE, &(struct rlimit){0});
		(void)dup2(fileno(log), STDERR_FILENO);
		use(1);
		_exit(0);
	}
	CHECK_INT_EQ(waitpid(child, &status, 0), child);
	CHECK_TRUE(pread(fileno(log), text, sizeof(text) - 1, 0) >= 0);
	(void)fclose(log);
	CHECK_CONTAINS(text, complaint);
	CHECK_TRUE(status != 0);
}
#endif

#if defined(CHECKS_COPIES)
#define FILLS(name, allocation)                                                                    \
	static void name(size_t beyond)                                                            \
	{                                                                                          \
		size_t n = size;                                                                   \
		void *block = allocation;                                                          \
                                                                                                   \
		if (block)                                                                         \
			memcpy(block, frame, n + beyond);                                          \
		mem_free(block);                                                                   \
	}

FILLS(fill_must_alloc, mem_must_alloc(n))
FILLS(fill_must_realloc, mem_must_realloc(NULL, n))
FILLS(fill_must_dup, mem_must_dup(frame, n))
FILLS(fill_try_alloc, mem_try_alloc(n))
FILLS(fill_try_realloc, mem_try_realloc(NULL, n))

static void an_overrun_is_stopped(void)
{
	ends_one_byte_later(fill_must_alloc, "buffer overflow detected");
	ends_one_byte_later(fill_must_realloc, "buffer overflow detected");
	ends_one_byte_later(fill_must_dup, "buffer overflow detected");
	ends_one_byte_later(fill_try_alloc, "buffer overflow detected");
	ends_one_byte_later(fill_try_realloc, "buffer overflow detected");
}
#elif defined(CHECKS_INDICES)
static volatile uint8_t sink;

/* Both stay inside their block, so ASan sees nothing. */
static void read_slice(size_t beyond)
{
	struct slice s = slice_of(frame, size);

	sink = s.p[s.len - 1 + beyond];
}

static void write_buf(size_t beyond)
{
	static uint8_t block[64];
	struct buf b = {.data = block, .cap = size};

	b.data[b.cap - 1 + beyond] = 1;
}

static void an_overrun_is_stopped(void)
{
	ends_one_byte_later(read_slice, "index 10 out of bounds");
	ends_one_byte_later(write_buf, "index 10 out of bounds");
}
#else
static void an_overrun_is_stopped(void)
{
	check_skip("it needs the optimiser without sanitizers, or GCC's UBSan");
}
#endif

static const struct check_test tests[] = {
	CHECK_TEST(an_overrun_is_stopped),
};
CHECK_MAIN(tests)
