/* What a successor does with each kind of request that was in flight at a crash
 * (mount/handover/README.md). This file takes the place of the kernel and the store. */
#include <errno.h>
#include <fcntl.h>

#include "base/logger.h"
#include "base/mem.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/views/mount_views.h"
#include "tests/lib/check.h"
#include "tests/lib/wrap.h"

enum { RUNS_AGAIN = -1, DROPPED = -2 }; /* the other fates are errnos */

static const uint32_t harmless[] = {
	FUSE_LOOKUP,   FUSE_GETATTR,   FUSE_READLINK, FUSE_READ,    FUSE_LSEEK,	  FUSE_STATFS,
	FUSE_GETXATTR, FUSE_LISTXATTR, FUSE_OPEN,     FUSE_OPENDIR, FUSE_READDIR, FUSE_GETLK,
	FUSE_FLUSH,    FUSE_FSYNC,     FUSE_FSYNCDIR, FUSE_SYNCFS,  0};

static const struct mount_options options = {.file_fence = true};
static const struct mount_config cfg = {.options = &options, .mountpoint = "/mnt"};
static struct mount_views views;
static struct mount mt;
static bool awaited;
static int fate;

static void decide(int new_fate)
{
	CHECK_INT_EQ(fate, DROPPED);
	fate = new_fate;
}

WRAP(bool, mount__request_awaited, UNUSED const struct mount *m, UNUSED uint64_t unique)
{
	return awaited;
}

WRAP(struct mount_request *, mount__request_new, UNUSED struct mount *m, UNUSED uint32_t slot,
     UNUSED struct slice bytes)
{
	return NULL;
}

WRAP(void, mount__request_start, UNUSED struct mount_request *r)
{
	decide(RUNS_AGAIN);
}

WRAP(void, mount__reply_errno, UNUSED const struct mount_request *r, int errnum)
{
	decide(errnum);
}

/* Until the old session is closed, a change that has got EIO could still happen. */
WRAP(int, fs_recover, UNUSED struct fs *fs, UNUSED struct msg *m)
{
	CHECK_INT_EQ(fate, DROPPED);
	return 0;
}

WRAP(int, fs_getattr, UNUSED struct fs *fs, UNUSED fs_ino ino, UNUSED struct fs_attr *a)
{
	return 0;
}

WRAP(uint64_t, fs_session, UNUSED const struct fs *fs)
{
	return 1;
}

WRAP(void, mount__pages_doubt, UNUSED struct mount *m)
{
}

WRAP(void, mount__job_start, UNUSED struct mount_inval *pool, UNUSED struct mount_job *job,
     UNUSED void (*work)(struct mount_job *job))
{
}

WRAP(void, mount__job_leave, struct mount_job *job)
{
	mem_free(job);
}

static void setup(void)
{
	logger_set_level(LOG_ERROR_);
	mt.cfg = &cfg;
	mt.views = &views;
	awaited = true;
	CHECK_OK(handover_state_new(&mt.state, NULL));
	CHECK_OK(handover_state_lock(mt.state));
	CHECK_OK(handover_state_grow(mt.state));
}

static void teardown(void)
{
	handover_state_free(mt.state);
	mem_free(mt.slots.free);
	memset(&mt, 0, sizeof(mt));
}

/* Its body is zeros. */
static struct fuse_in_header *in_flight(uint32_t opcode)
{
	static uint64_t unique;
	struct fuse_in_header *in = mount__slot_request(&mt, 0);

	unique += 2;
	memset(in, 0, HANDOVER_REQUEST_BYTES);
	*in = (struct fuse_in_header){
		.len = HANDOVER_REQUEST_BYTES, .opcode = opcode, .unique = unique, .nodeid = 2};
	return in;
}

/* Returns the fate of the request. */
static int crash(void)
{
	fate = DROPPED;
	mt.slots.count = mt.slots.free_count = 0;
	mount__slots_adopt(&mt);
	mount__recover_survey(&mt);
	CHECK_OK(mount__recover(&mt));
	CHECK_INT_EQ(mount__slot_request(&mt, 0)->unique != 0, fate == RUNS_AGAIN);
	return fate;
}

static int expected_fate(uint32_t opcode)
{
	for (const uint32_t *h = harmless; *h; h++)
		if (*h == opcode)
			return RUNS_AGAIN;
	if (opcode == FUSE_RELEASE || opcode == FUSE_RELEASEDIR)
		return 0;
	if (opcode == FUSE_INTERRUPT)
		return DROPPED;
	return mount__route_lacks(opcode) ? RUNS_AGAIN : EIO; /* the run gives ENOSYS */
}

static void no_change_runs_again(void)
{
	for (uint32_t opcode = 1; opcode <= MOUNT_KINDS; opcode++) {
		in_flight(opcode);
		if (crash() != expected_fate(opcode))
			CHECK_FAIL("opcode %u: fate %d, not %d", opcode, fate, expected_fate(opcode));
	}
}

static void an_open_runs_again_unless_it_truncates(void)
{
	for (uint32_t flag = 1; flag != 0; flag <<= 1) {
		struct fuse_open_in *open = (void *)(in_flight(FUSE_OPEN) + 1);

		open->flags = flag;
		CHECK_INT_EQ(crash(), flag == O_TRUNC ? EIO : RUNS_AGAIN);
		in_flight(FUSE_OPEN);
		open->flags = flag | O_TRUNC;
		CHECK_INT_EQ(crash(), EIO);
	}
}

static void a_request_runs_again_only_once(void)
{
	for (const uint32_t *opcode = harmless; *opcode; opcode++) {
		in_flight(*opcode);
		CHECK_INT_EQ(crash(), RUNS_AGAIN);
		CHECK_INT_EQ(crash(), *opcode == FUSE_LOOKUP ? ENOMEM : EIO);
	}
}

static void a_close_that_has_taken_an_error_fails(void)
{
	struct mount_request r = {.mount = &mt, .buf.mem = in_flight(FUSE_FLUSH)};

	mount__request_never_again(&r);
	CHECK_INT_EQ(crash(), EIO);
}

static void a_request_longer_than_its_slot_fails(void)
{
	in_flight(FUSE_LOOKUP)->len++;
	CHECK_INT_EQ(crash(), ENOMEM);
}

static void a_change_in_a_transaction_is_stale(void)
{
	in_flight(FUSE_MKDIR)->nodeid = NODE_PRIVATE;
	CHECK_INT_EQ(crash(), ESTALE);
}

static void an_answered_request_is_dropped(void)
{
	awaited = false;
	for (uint32_t opcode = 1; opcode <= MOUNT_KINDS; opcode++) {
		in_flight(opcode);
		CHECK_INT_EQ(crash(), DROPPED);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, no_change_runs_again),
	CHECK_TEST_WITH(setup, teardown, an_open_runs_again_unless_it_truncates),
	CHECK_TEST_WITH(setup, teardown, a_request_runs_again_only_once),
	CHECK_TEST_WITH(setup, teardown, a_close_that_has_taken_an_error_fails),
	CHECK_TEST_WITH(setup, teardown, a_request_longer_than_its_slot_fails),
	CHECK_TEST_WITH(setup, teardown, a_change_in_a_transaction_is_stale),
	CHECK_TEST_WITH(setup, teardown, an_answered_request_is_dropped),
};
CHECK_MAIN(tests)
