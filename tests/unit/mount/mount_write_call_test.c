/* Which lines of /proc/TID/syscall are writes, and with which flag. */
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/uio.h>

#include "mount/mount_append.h"
#include "tests/lib/check.h"

static void only_write_calls_count(void)
{
	static const struct {
		long number;
		unsigned flags, stack;
		struct mount_write_call want; /* fd 0: no write */
	} rows[] = {
		{SYS_write, RWF_APPEND, 1, {.fd = 3, .buffers = 1, .bytes = 7}},
		{SYS_pwrite64, 0, 1, {.fd = 3, .buffers = 1, .bytes = 7}},
		{SYS_writev, RWF_APPEND, 1, {.fd = 3, .buffers = 7, .vector = 0x40}},
		{SYS_pwritev2, RWF_APPEND | RWF_SYNC, 1, {3, RWF_APPEND, 7, 0x40, .bytes = 0}},
		{SYS_pwritev2, RWF_NOAPPEND, 1, {3, RWF_NOAPPEND, 7, 0x40, .bytes = 0}},
		{SYS_pwritev2, RWF_APPEND, 0, {0}}, /* a worker of io_uring */
		{SYS_read, 0, 1, {0}},
	};

	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		const struct mount_write_call *want = &rows[i].want;
		struct mount_write_call got = {0};
		struct proc_call call;
		char text[128];

		snprintf(text, sizeof(text), "%ld 0x3 0x40 0x7 0x0 0x0 0x%x 0x%x 0x1\n",
			 rows[i].number, rows[i].flags, rows[i].stack);
		CHECK_TRUE(proc_parse_call(text, &call));
		CHECK_INT_EQ(mount__write_call_of(&call, &got), want->fd != 0);
		CHECK_TRUE(got.fd == want->fd && got.flag == want->flag && got.bytes == want->bytes);
		CHECK_TRUE(got.buffers == want->buffers && got.vector == want->vector);
	}
}

static const struct check_test tests[] = {CHECK_TEST(only_write_calls_count)};
CHECK_MAIN(tests)
