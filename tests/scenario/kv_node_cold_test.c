/* Real nodes on a slow disk: cold reads overlap, hold up no write, and give no old value. */
#include <signal.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/fiber_group.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_fixture.h"
#include "tests/lib/slow_disk.h"

#define READERS 16u
#define FILES	(READERS + 2)

static struct kvf f;
static struct slow_disk *disk;
static struct fiber_group readers;
static uint32_t leader;
static int got[FILES]; /* the last byte of each file, or an error */

static struct slice key_of(unsigned file, uint8_t out[64])
{
	struct slice key = kvf_key(&f, 1, (char[]){(char)('z' - file), 0}, out);

	out[KEY_KIND_AT] = FS_KIND_BLOCK;
	return key;
}

static void put(unsigned file, char byte)
{
	uint8_t key[64], value[8192];

	memset(value, byte, sizeof(value));
	CHECK_OK(kvf_put(&f, key_of(file, key), slice_of(value, sizeof(value))));
}

/* One call, without a retry. */
static void get(void *arg)
{
	struct buf part = BUF_INIT, body = BUF_INIT, reply = BUF_INIT;
	struct txn_mini m;
	uint8_t key[64];
	int *result = arg;

	txn_mini_init(&m);
	txn_get(&m, key_of(result - got, key));
	kvf_part(&f, &m, &part);
	kv_group_request_encode(&body, 1, buf_slice(&part));
	*result = kvf_call(&f, leader, KV_READ, buf_slice(&body), 3 * KVF_DEADLINE_NS, &reply, NULL);
	if (*result == 0)
		*result = reply.data[reply.len - 1];
	txn_mini_release(&m);
	buf_release(&part);
	buf_release(&body);
	buf_release(&reply);
}

static void fill_story(struct kvf *k)
{
	CHECK_OK(kvf_init(k, 1, k->count));
	for (unsigned i = 0; i < FILES; i++)
		put(i, 'a');
	CHECK_TRUE(kvf_wait_equal(k, 1));
}

/* A sanitizer's finding shows in the exit status. */
static void stop_all(void)
{
	for (uint32_t id = 1; id <= f.count; id++)
		CHECK_INT_EQ(kvf_stop(&f, id), 0);
}

static void run_on(unsigned nodes, void (*story)(struct kvf *))
{
	setenv("TSAN_OPTIONS", "ignore_noninstrumented_modules=1 atexit_sleep_ms=0", 1); /* RocksDB */
	disk = slow_disk_open();
	kvf_open(&f, nodes, NULL);
	kvf_run(&f, fill_story);
	stop_all();
	kvf_start_all(&f);
	kvf_run(&f, story);
	disk->holds = false;
	stop_all();
	kvf_close(&f);
}

static bool all_are_held_or_ended(struct kvf *k, void *unused)
{
	(void)k;
	(void)unused;
	return disk->held == readers.count;
}

static bool leader_has_read(struct kvf *k, void *unused)
{
	(void)unused;
	leader = kvf_leader(k, 1);
	disk->blobs = true;
	get(&got[READERS]);
	return got[READERS] == 'a';
}

/* The first cold read shows the node that its disk is slow. An election can make that read fail. */
static void begin_cold_reads(void)
{
	CHECK_TRUE(kvf_wait(&f, leader_has_read, NULL));
	disk->in_line = 0;
	disk->holds = true;
	for (unsigned i = 0; i < READERS; i++)
		CHECK_OK(fiber_group_start(&readers, loop_fibers(f.loop), get, &got[i]));
	(void)kvf_wait(&f, all_are_held_or_ended, NULL);
}

static void overlap_story(struct kvf *k)
{
	unsigned before, reads = 0;

	(void)k;
	begin_cold_reads();
	CHECK_INT_EQ(disk->held, READERS);
	put(0, 'b');
	get(&got[READERS]);
	disk->holds = false;
	fiber_group_join(&readers);
	for (unsigned i = 0; i <= READERS; i++)
		CHECK_INT_EQ(got[i], i == 0 ? 'b' : 'a');
	CHECK_INT_EQ(disk->in_line, 0);
	disk->blobs = false;
	do {
		before = disk->probes;
		get(&got[1]);
	} while (disk->probes > before && ++reads < 30000);
	CHECK_INT_EQ(disk->probes, before);
}

static void cold_reads_overlap_and_warm_ones_end_the_probes(void)
{
	run_on(1, overlap_story);
}

static void depose_story(struct kvf *k)
{
	begin_cold_reads();
	kvf_signal(k, leader, SIGSTOP);
	k->leader[1] = leader % k->count + 1;
	put(0, 'b');
	disk->holds = false;
	kvf_signal(k, leader, SIGCONT);
	fiber_group_join(&readers);
	CHECK_TRUE(got[0] < 0 || got[0] == 'b');
	CHECK_TRUE(kvf_wait_equal(k, 1));
}

static void the_leader_changes_during_a_miss(void)
{
	run_on(3, depose_story);
}

static const struct check_test tests[] = {
	CHECK_TEST(cold_reads_overlap_and_warm_ones_end_the_probes),
	CHECK_TEST(the_leader_changes_during_a_miss),
};
CHECK_MAIN(tests)
