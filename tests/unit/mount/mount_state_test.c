/* The memory that a mount's servers share: its lock, its tables and its version. */
#include <linux/fuse.h>
#include <unistd.h>

#include "base/err.h"
#include "mount/handover/mount_takeover.h"
#include "tests/lib/check.h"

static struct mount first, second;
static struct msg m;

static void setup(void)
{
	memset(&first, 0, sizeof(first));
	memset(&second, 0, sizeof(second));
	CHECK_OK(handover_state_new(&first.state, &m));
	CHECK_OK(handover_state_open(dup(first.state->fd), &second.state, &m));
	first.state->head->phase = HANDOVER_SERVING;
}

static void teardown(void)
{
	mount__handles_release(&first);
	mount__handles_release(&second);
	handover_state_free(first.state);
	handover_state_free(second.state);
}

static uint64_t open_node(struct mount *mt, uint64_t node)
{
	struct fuse_in_header in = {.unique = 2 * node};
	struct mount_request r = {.mount = mt, .buf.mem = &in};

	return mount__handle_new(&r, HANDOVER_FILE, node, 0, mt);
}

static void *lock_and_die(void *err)
{
	*(int *)err = handover_state_lock(first.state);
	first.state->locked = false;
	return NULL;
}

static void the_lock_admits_one_server(void)
{
	CHECK_OK(handover_state_lock(first.state));
	CHECK_ERR(handover_state_lock(second.state), ERR_BUSY);
}

/* The kernel may hold the other threads of a killed server until its successor answers. */
static void the_lock_ends_with_its_thread(void)
{
	pthread_t loop;
	int err;

	CHECK_INT_EQ(pthread_create(&loop, NULL, lock_and_die, &err), 0);
	pthread_join(loop, NULL);
	CHECK_OK(err);
	CHECK_OK(handover_state_lock(second.state));
	handover_state_unlock(second.state);
	CHECK_OK(handover_state_lock(second.state));
}

static void a_successor_finds_handles_and_marks(void)
{
	const uint64_t count = 2 * HANDOVER_CHUNK_HANDLES;

	CHECK_OK(handover_state_lock(first.state));
	for (uint64_t fh = 1; fh <= count; fh++)
		CHECK_U64_EQ(open_node(&first, 100 + fh / 2), fh);
	mount__handle_mark(&first, 2);
	mount__handle_mark(&first, 3);
	mount__handle_mark(&first, 4);
	mount__handles_unmark(&first, 102);
	mount__handle_free(&first, 2);
	handover_state_unlock(first.state);
	CHECK_OK(handover_state_lock(second.state));
	mount__handles_adopt(&second);
	CHECK_U64_EQ(mount__handle(&second, count)->shared->node, 100 + count / 2);
	CHECK_TRUE(mount__handles_marked(&second, 101) && !mount__handles_marked(&second, 102));
	CHECK_U64_EQ(open_node(&second, 7), 2);
	CHECK_U64_EQ(open_node(&second, 7), count + 1);
	mount__handle_free(&second, 3);
	CHECK_TRUE(!mount__handles_marked(&second, 101) && !mount__handles_marked(&second, 7));
}

static void saved_bytes_never_become_a_table(void)
{
	struct slice bytes = slice_str("more bytes than the first handle has");
	struct buf loaded = BUF_INIT;

	CHECK_OK(handover_state_lock(first.state));
	CHECK_OK(handover_state_save(first.state, bytes));
	CHECK_OK(handover_state_load(second.state, &loaded));
	CHECK_SLICE_EQ(buf_slice(&loaded), bytes);
	buf_release(&loaded);
	first.state->head->phase = HANDOVER_SERVING; /* as after a crash during the save */
	CHECK_U64_EQ(open_node(&first, 7), 1);
}

static void a_later_or_short_state_is_refused(void)
{
	struct handover_state *s;

	first.state->head->version++;
	CHECK_ERR(handover_state_open(dup(first.state->fd), &s, &m), ERR_UNSUPPORTED);
	CHECK_INT_EQ(ftruncate(first.state->fd, 8), 0);
	CHECK_ERR(handover_state_open(dup(first.state->fd), &s, &m), ERR_CORRUPT);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, the_lock_admits_one_server),
	CHECK_TEST_WITH(setup, teardown, the_lock_ends_with_its_thread),
	CHECK_TEST_WITH(setup, teardown, a_successor_finds_handles_and_marks),
	CHECK_TEST_WITH(setup, teardown, saved_bytes_never_become_a_table),
	CHECK_TEST_WITH(setup, teardown, a_later_or_short_state_is_refused),
};
CHECK_MAIN(tests)
