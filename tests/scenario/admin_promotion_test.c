/* A standby is promoted whose step has version 2 of the file system, but a counter of version 3. */
#include "admin/mirror/mirror_switch.h"
#include "fs/fs_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

static struct kvf sites[2];
static uint64_t inode_counter;
static uint32_t version;
static struct msg why;

static void init_site(struct kvf *f)
{
	const uint8_t cluster[KV_CLUSTER_ID_SIZE] = {'a' + (f - sites)};
	struct kv_layout_node node = {.id = 1};
	struct buf body = BUF_INIT;

	memcpy(node.address, f->nodes[1].address, sizeof(f->nodes[1].address));
	CHECK_OK(kv_layout_make(&f->layout, cluster, &node, 1, 1, 1, &why));
	f->has_layout = true;
	kv_layout_encode(&body, &f->layout);
	CHECK_OK(kvf_call(f, 1, KV_INIT, buf_slice(&body), KVF_DEADLINE_NS, NULL, NULL));
	CHECK_OK(kvf_steer(f, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	buf_release(&body);
}

static void fill(struct kv_client *source)
{
	struct fs_key counter, inode;
	struct fs_backend b;
	struct txn_result r;
	struct txn_mini m;

	fs_backend_kv(&b, source, fiber_env(), fiber_sched_self());
	CHECK_OK(fs_format(&b, &(struct fs_cred){0}));
	fs__meta_key(&counter, KV_KEY_INODES);
	fs__key_inode(&inode, fs__number(7, inode_counter));
	txn_mini_init(&m);
	txn_result_init(&r);
	txn_max(&m, fs__key_slice(&counter), FS_F_COUNTER, FS_COUNTER_STEP + 5000);
	txn_put(&m, fs__key_slice(&inode), slice_str("x"));
	CHECK_OK(txn_exec(kv_client_executor(source), &m, &r));
	txn_result_release(&r);
	txn_mini_release(&m);
}

static void story(struct kvf *f)
{
	struct mirror mi = {.config = {.endpoints = sites[0].nodes[1].address,
				       .env = fiber_env(),
				       .fibers = fiber_sched_self(),
				       .timeout_ns = KVF_DEADLINE_NS}};
	struct kv_client *standby;
	struct fs_backend b;

	CHECK_OK(kv_transport_net_new(f->loop, &mi.config.transport));
	CHECK_OK(kv_client_open(&mi.config, &mi.source, &why));
	mi.config.endpoints = sites[1].nodes[1].address;
	CHECK_OK(kv_client_open(&mi.config, &standby, &why));
	CHECK_OK(kv_site_make_standby(standby, &why));
	fill(mi.source);
	CHECK_OK(mirror_step(&mi, &why));
	CHECK_OK(mirror_promote(&mi, &(struct mirror_promotion){.force = true}, &why));
	mirror_close(&mi);
	fs_backend_kv(&b, standby, fiber_env(), fiber_sched_self());
	CHECK_OK(fs_read_version(&b, &version, &why));
	kv_client_close(mi.source);
	kv_client_close(standby);
	kv_transport_net_free(mi.config.transport);
}

static uint32_t version_with_inode(uint64_t counter)
{
	inode_counter = counter;
	for (struct kvf *f = sites; f < sites + 2; f++) {
		kvf_open(f, 1, NULL);
		kvf_run(f, init_site);
	}
	kvf_run(&sites[0], story);
	kvf_close(&sites[0]);
	kvf_close(&sites[1]);
	return version;
}

static void a_raised_counter_gives_version_3(void)
{
	CHECK_U64_EQ(version_with_inode(4000), 3);
}

static void a_counter_that_rose_by_use_keeps_version_2(void)
{
	CHECK_U64_EQ(version_with_inode(FS_COUNTER_STEP + 4000), 2);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_raised_counter_gives_version_3),
	CHECK_TEST(a_counter_that_rose_by_use_keeps_version_2),
};
CHECK_MAIN(tests)
