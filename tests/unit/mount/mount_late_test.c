/* Barriers against a model of the kernel's queue of background requests. */
#include "mount/cache/mount_late.h"

#include <linux/fuse.h>
#include <unistd.h>

#include "base/mem.h"
#include "tests/lib/check.h"
#include "tests/lib/wrap.h"

#define PLACES 4u /* max_background */
#define COPIES 100u

static struct mount mt;
static int unread[2]; /* a pipe: the kernel has a request that the mount has not read */
static struct mount_barrier all;

WRAP(int, fuse_session_fd, UNUSED struct fuse_session *se)
{
	return unread[0];
}

WRAP(uint64_t, mount_copied_pages_max, void)
{
	return COPIES;
}

static void setup(void)
{
	mt = (struct mount){.features = {.writes_late = true, .background = PLACES},
			    .late.mappers = 1};
	all = (struct mount_barrier){0};
	TAILQ_INIT(&mt.requests);
	TAILQ_INIT(&mt.pause.parked);
	CHECK_INT_EQ(pipe(unread), 0);
}

static void answer(struct mount_request *r)
{
	mount__late_end(r);
	TAILQ_REMOVE(&mt.requests, r, link);
	mem_free(r->buf.mem);
	mem_free(r);
}

static void teardown(void)
{
	while (!TAILQ_EMPTY(&mt.requests))
		answer(TAILQ_FIRST(&mt.requests));
	close(unread[0]);
	close(unread[1]);
}

/* A WRITE writes a page back, and a READ fills one. */
static struct mount_request *arrive(uint32_t opcode)
{
	struct {
		struct fuse_in_header head;
		struct fuse_write_in in;
	} bytes = {{.opcode = opcode, .nodeid = 7},
		   {.size = 1, .write_flags = opcode == FUSE_WRITE ? FUSE_WRITE_CACHE : 0}};
	struct mount_request *r = mem_must_alloc(sizeof(*r));

	r->mount = &mt;
	r->buf.mem = mem_must_dup(&bytes, sizeof(bytes));
	TAILQ_INSERT_TAIL(&mt.requests, r, link);
	mount__late_begin(r);
	return r;
}

static void fill_places(uint32_t opcode)
{
	for (unsigned i = 0; i < PLACES; i++)
		(void)arrive(opcode);
}

static void replace_oldest(uint32_t opcode)
{
	answer(TAILQ_FIRST(&mt.requests));
	(void)arrive(opcode);
}

/* Keeps the queue full with such requests. Returns how many come before the barrier passes. */
static unsigned requests_until_passed(uint32_t opcode, unsigned max)
{
	unsigned count = 0;

	for (; count < max && !mount__late_passed(&mt, &all); count++)
		replace_oldest(opcode);
	return count;
}

static void it_waits_only_for_earlier_write_backs(void)
{
	struct mount_request *earlier = arrive(FUSE_WRITE);

	(void)arrive(FUSE_READ);
	CHECK_FALSE(mount__late_passed(&mt, &all));
	(void)arrive(FUSE_WRITE);
	answer(earlier);
	CHECK_TRUE(mount__late_passed(&mt, &all));
	CHECK_FALSE(mount__late_passed(&mt, &all)); /* it has begun anew */
}

static void an_unread_request_may_be_a_write_back(void)
{
	CHECK_FALSE(mount__late_pending(&mt));
	CHECK_INT_EQ(write(unread[1], "x", 1), 1);
	CHECK_TRUE(mount__late_pending(&mt));
	CHECK_FALSE(mount__late_passed(&mt, &all));
}

static void nothing_waits_without_a_mapper_or_on_a_new_kernel(void)
{
	fill_places(FUSE_READ);
	mt.late.mappers = 0;
	CHECK_TRUE(mount__late_passed(&mt, &all));
	mt.late.mappers = 1;
	mt.features.writes_late = false;
	CHECK_TRUE(mount__late_passed(&mt, &all));
}

static void endless_write_backs_end_the_wait_after_all_copies(void)
{
	unsigned count;

	fill_places(FUSE_WRITE);
	count = requests_until_passed(FUSE_WRITE, 2 * COPIES);
	CHECK_TRUE(count >= COPIES + PLACES && count < 2 * COPIES);
}

static void endless_reads_end_the_wait_too(void)
{
	fill_places(FUSE_READ);
	CHECK_TRUE(requests_until_passed(FUSE_READ, 5000) < 5000);
}

/* Write-backs may wait behind reads that an outage holds up, while other requests pass them. */
static void a_queue_that_stands_still_proves_nothing(void)
{
	fill_places(FUSE_READ);
	for (unsigned i = 0; i < 5000; i++) {
		answer(arrive(FUSE_GETATTR));
		CHECK_FALSE(mount__late_passed(&mt, &all));
	}
	CHECK_INT_EQ(write(unread[1], "x", 1), 1);
	while (!TAILQ_EMPTY(&mt.requests))
		answer(TAILQ_FIRST(&mt.requests));
	CHECK_FALSE(mount__late_passed(&mt, &all));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, it_waits_only_for_earlier_write_backs),
	CHECK_TEST_WITH(setup, teardown, an_unread_request_may_be_a_write_back),
	CHECK_TEST_WITH(setup, teardown, nothing_waits_without_a_mapper_or_on_a_new_kernel),
	CHECK_TEST_WITH(setup, teardown, endless_write_backs_end_the_wait_after_all_copies),
	CHECK_TEST_WITH(setup, teardown, endless_reads_end_the_wait_too),
	CHECK_TEST_WITH(setup, teardown, a_queue_that_stands_still_proves_nothing),
};
CHECK_MAIN(tests)
