/* The thread that finds out whether a mount is dead. */
#include <signal.h>
#include <sys/vfs.h>

#include "mount/mount.h"
#include "tests/lib/check.h"
#include "tests/lib/wrap.h"

static int blocks_sigchld = -1;

WRAP(int, statfs, UNUSED const char *path, UNUSED struct statfs *out)
{
	sigset_t mask;

	pthread_sigmask(SIG_BLOCK, NULL, &mask);
	blocks_sigchld = sigismember(&mask, SIGCHLD);
	return 0;
}

/* A slow statfs outlasts the check. `paxfs txn` would then miss the end of its command. */
static void it_takes_no_signal_of_its_caller(void)
{
	struct msg m;

	CHECK_OK(mount_check_alive("/", &m));
	CHECK_INT_EQ(blocks_sigchld, 1);
}

static const struct check_test tests[] = {CHECK_TEST(it_takes_no_signal_of_its_caller)};
CHECK_MAIN(tests)
