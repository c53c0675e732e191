/* Which tree a request is for, and the node ids of views. */
#include <errno.h>

#include "mount/handover/handover_state.h"
#include "mount/views/mount_views.h"
#include "tests/lib/check.h"

static const struct mount_options options;
static const struct mount_config cfg = {.options = &options};
static struct mount_views views = {.name = ".paxfs"};
static struct handover_head head;
static struct handover_state state = {.head = &head};
static struct mount mt = {.cfg = &cfg, .state = &state, .views = &views, .top = FS_ROOT_INO};
static struct mount_view a = {.mount = &mt}, b = {.mount = &mt};
static struct mount_request request;
static struct {
	struct fuse_in_header head;
	struct fuse_rename_in in;
	char names[32];
} sent;

static void setup(void)
{
	mt.inodes = mount__inodes_new();
	a.state = VIEW_OPEN;
}

static void drop(struct mount_view *v)
{
	struct buf ids = BUF_INIT;

	mount__nodes_drop(v, &ids);
	buf_release(&ids);
	buf_release(&v->seen);
}

static void teardown(void)
{
	drop(&a);
	drop(&b);
	CHECK_U64_EQ(mount__inodes_count(mt.inodes), 0);
	mount__inodes_free(mt.inodes);
}

static uint64_t give(struct mount_view *v, fs_ino ino)
{
	return mount__node_given(v, &(struct fs_attr){.ino = ino});
}

/* The errno with which a rename of "x" is refused; 0: it reaches the operations. */
static int route(uint64_t from, uint64_t to, const char *name)
{
	int errnum = 0;

	sent.head = (struct fuse_in_header){.opcode = FUSE_RENAME, .nodeid = from};
	sent.in.newdir = to;
	memcpy(sent.names, "x", 2);
	memcpy(sent.names + 2, name, strlen(name) + 1);
	request = (struct mount_request){.mount = &mt, .buf = {.mem = &sent, .size = sizeof(sent)}};
	return mount__route(&request, &errnum) == ROUTE_OPS ? 0 : errnum ? errnum : -1;
}

static void operations_get_inode_numbers(void)
{
	CHECK_INT_EQ(route(give(&a, 7), give(&a, 8), "y"), 0);
	CHECK_TRUE(request.view == &a && sent.head.nodeid == 7 && sent.in.newdir == 8);
	CHECK_INT_EQ(route(7, 8, "y"), 0);
	CHECK_TRUE(!request.view && sent.head.nodeid == 7 && sent.in.newdir == 8);
}

static void no_request_spans_two_trees(void)
{
	CHECK_INT_EQ(route(give(&a, 7), give(&b, 7), "y"), EXDEV);
	CHECK_INT_EQ(route(give(&a, 7), 7, "y"), EXDEV);
	CHECK_INT_EQ(route(7, give(&a, 7), "y"), EXDEV);
	CHECK_INT_EQ(route(7, NODE_VIEWS, "y"), EXDEV);
}

static void only_roots_reserve_the_name(void)
{
	CHECK_INT_EQ(route(7, FS_ROOT_INO, ".paxfs"), EPERM);
	CHECK_INT_EQ(route(give(&a, 7), give(&a, FS_ROOT_INO), ".paxfs"), EPERM);
	CHECK_INT_EQ(route(FS_ROOT_INO, 7, ".paxfs"), 0);
}

static void a_counted_id_is_never_reused(void)
{
	uint64_t id = give(&a, 7);

	CHECK_U64_EQ(give(&a, 7), id);
	mount__node_back(&mt, id, 1);
	CHECK_INT_EQ(route(id, id, "y"), 0);
	mount__node_back(&mt, id, 1);
	CHECK_U64_EQ(mount__inodes_count(mt.inodes), 0);
	CHECK_TRUE(give(&a, 7) != id);
	CHECK_INT_EQ(route(id, id, "y"), ESTALE);
}

static void a_forgotten_id_finds_its_inode(void)
{
	const fs_ino inos[] = {7, INT64_MAX};

	mount__slot_take(&a);
	for (unsigned i = 0; i < 2; i++) {
		uint64_t id = give(&a, inos[i]);
		fs_ino ino;

		mount__node_back(&mt, id, 1);
		CHECK_TRUE(mount__node_recall(&mt, id, &ino) == &a && ino == inos[i]);
		CHECK_TRUE(!mount__node_recall(&mt, id - 1, &ino));
	}
	CHECK_TRUE(give(&a, 7 + (1ull << VOLUME_SHIFT)) > NODE_COUNTED);
}

static void equal_counters_of_two_volumes_get_two_ids(void)
{
	const fs_ino forged = (fs_ino)VOLUME_FIRST << VOLUME_SHIFT | 7;
	uint64_t id, other;
	fs_ino ino;

	mount__slot_take(&a);
	id = give(&a, 7);
	other = give(&a, forged);
	CHECK_INT_EQ(route(id, other, "y"), 0);
	CHECK_TRUE(sent.head.nodeid == 7 && sent.in.newdir == forged);
	mount__node_back(&mt, id, 1);
	CHECK_TRUE(mount__node_recall(&mt, id, &ino) == &a && ino == 7);
}

/* Else a program would write into the tenant's file through the handle of its own. */
static void a_forgotten_id_goes_to_no_other_inode(void)
{
	const fs_ino volume = (fs_ino)VOLUME_FIRST << VOLUME_SHIFT;
	uint64_t ids[300];
	fs_ino ino;

	mount__slot_take(&a);
	for (unsigned i = 0; i < 300; i++) {
		ids[i] = give(&a, 7 + i);
		mount__node_back(&mt, ids[i], 1);
	}
	for (unsigned i = 0; i < 300; i++)
		CHECK_TRUE(give(&a, volume | (7 + i)) > NODE_COUNTED);
	for (unsigned i = 0; i < 300; i++) {
		CHECK_TRUE(mount__node_recall(&mt, ids[i], &ino) == &a && ino == 7 + i);
		CHECK_U64_EQ(give(&a, 7 + i), ids[i]);
	}
}

static void equal_counters_in_a_snapshot_get_two_ids(void)
{
	struct mount_snapshot snapshot = {0};

	a.snapshot = &snapshot;
	mount__slot_take(&a);
	CHECK_TRUE(give(&a, 7) < NODE_COUNTED);
	CHECK_TRUE(give(&a, (fs_ino)VOLUME_FIRST << VOLUME_SHIFT | 7) > NODE_COUNTED);
	a.snapshot = NULL;
}

/* Else the RELEASE of a file of the ended view would reach the next view. */
static void a_slot_waits_for_the_last_forget(void)
{
	uint32_t generation;
	uint64_t id;

	mount__slot_take(&a);
	id = give(&a, 7);
	generation = mount__generation(&mt, id);
	drop(&a);
	b.id = a.id + NODE_SLOTS - SNAPSHOT_SLOTS;
	mount__slot_take(&b);
	CHECK_TRUE(give(&b, 7) != id);
	drop(&b);
	mount__node_back(&mt, id, 1);
	mount__slot_take(&b);
	CHECK_U64_EQ(give(&b, 7), id);
	CHECK_TRUE(mount__generation(&mt, id) != generation);
}

static void an_ended_view_is_stale(void)
{
	uint64_t id = give(&a, 7);

	a.state = VIEW_ENDED;
	CHECK_INT_EQ(route(id, id, "y"), ESTALE);
	drop(&a);
	CHECK_INT_EQ(route(id, id, "y"), ESTALE);
	mount__node_back(&mt, id, 1); /* the kernel's FORGET comes later */
}

/* libfuse 3.18 hands COPY_FILE_RANGE_64 to the operations, with a second node id inside. */
static void an_unknown_opcode_gets_enosys(void)
{
	const uint32_t opcodes[] = {FUSE_IOCTL, 53, 54, 4095};
	const uint64_t nodes[] = {7, give(&a, 7), NODE_VIEWS, NODE_SNAPSHOTS};

	request = (struct mount_request){.mount = &mt, .buf = {.mem = &sent, .size = sizeof(sent)}};
	for (unsigned i = 0; i < 16; i++) {
		int errnum = 0;

		sent.head = (struct fuse_in_header){.opcode = opcodes[i / 4], .nodeid = nodes[i % 4]};
		CHECK_INT_EQ(mount__route(&request, &errnum), ROUTE_REFUSED);
		CHECK_INT_EQ(errnum, ENOSYS);
	}
}

static void syncfs_reports_dropped_changes(void)
{
	int errnum = -1;

	CHECK_OK(loop_new(&mt.loop, NULL));
	request = (struct mount_request){.mount = &mt, .buf = {.mem = &sent, .size = sizeof(sent)}};
	sent.head = (struct fuse_in_header){.opcode = FUSE_SYNCFS, .nodeid = FUSE_ROOT_ID};
	CHECK_INT_EQ(mount__route(&request, &errnum), ROUTE_REFUSED);
	CHECK_INT_EQ(errnum, 0);
	mt.dropped = true;
	CHECK_INT_EQ(mount__route(&request, &errnum), ROUTE_REFUSED);
	CHECK_INT_EQ(errnum, EIO);
	loop_free(mt.loop);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, operations_get_inode_numbers),
	CHECK_TEST_WITH(setup, teardown, no_request_spans_two_trees),
	CHECK_TEST_WITH(setup, teardown, only_roots_reserve_the_name),
	CHECK_TEST_WITH(setup, teardown, a_counted_id_is_never_reused),
	CHECK_TEST_WITH(setup, teardown, a_forgotten_id_finds_its_inode),
	CHECK_TEST_WITH(setup, teardown, equal_counters_of_two_volumes_get_two_ids),
	CHECK_TEST_WITH(setup, teardown, a_forgotten_id_goes_to_no_other_inode),
	CHECK_TEST_WITH(setup, teardown, equal_counters_in_a_snapshot_get_two_ids),
	CHECK_TEST_WITH(setup, teardown, a_slot_waits_for_the_last_forget),
	CHECK_TEST_WITH(setup, teardown, an_ended_view_is_stale),
	CHECK_TEST_WITH(setup, teardown, an_unknown_opcode_gets_enosys),
	CHECK_TEST_WITH(setup, teardown, syncfs_reports_dropped_changes),
};
CHECK_MAIN(tests)
