/* Cold reads of one replica on RocksDB: the probe, the reader, and the job's return. */
#include <rocksdb/c.h>

#include <pthread.h>
#include <sched.h>
#include <sys/prctl.h>

#include "base/err.h"
#include "base/metric.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "kv/lease_wire.h"
#include "kv/replica/apply_warm.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"
#include "tests/lib/kv_replica_fixture.h"
#include "tests/lib/slow_disk.h"
#include "txn/mini_codec.h"

#define DIRECTORY 5u
#define FIRST	  100u /* inode */
#define FILES	  300u

static struct krf f;
static struct krf_member *const member = &f.members[1];
static struct engine_fixture fx;
static struct slow_disk *disk;
static struct kv_job *job;
static uint64_t call;
static pthread_t reader;

static struct slice key_of(uint64_t number, uint8_t kind, unsigned rest)
{
	static uint8_t keys[8][15];
	static unsigned turn;
	uint8_t *key = keys[turn++ % 8];

	be64_put(key + 2, number);
	key[KEY_KIND_AT] = kind;
	be32_put(key + TXN_KEY_HEAD, rest);
	return slice_of(key, kind == FS_KIND_INODE ? TXN_KEY_HEAD : sizeof(keys[0]));
}

static struct slice name(unsigned i)
{
	return key_of(DIRECTORY, FS_KIND_DENTRY, i);
}

static struct slice block(unsigned i)
{
	return key_of(FIRST, FS_KIND_BLOCK, i);
}

static void store_files(struct engine_group *g)
{
	static uint8_t value[8192] = {[7] = 1};

	engine_begin(g);
	for (unsigned i = 0; i < FILES; i++) {
		le64_put(value + ENGINE_HEAD_SIZE, FIRST + i);
		engine_put(g, TABLE_DATA, name(i), slice_of(value, 100));
		engine_put(g, TABLE_DATA, key_of(FIRST + i, FS_KIND_INODE, 0), slice_of(value, 200));
		engine_put(g, TABLE_BLOCK, block(i), slice_of(value, sizeof(value)));
	}
	engine_commit(g, 0);
	engine_group_close(g);
}

static void setup(void)
{
	disk = slow_disk_open();
	ef_open_rocks(&fx);
	store_files(engine_group_open(fx.engine, KRF_GROUP));
	CHECK_OK(engine_flush(fx.engine));
	ef_reopen(&fx);
	krf_open(&f, 3);
	krf_stop(&f, 1);
	engine_close(member->engine);
	member->engine = fx.engine;
	krf_start(&f, 1);
	krf_elect(&f);
	krf_pass(&f, NS_PER_S);
	disk->blobs = disk->tables = true;
}

static void teardown(void)
{
	krf_close(&f);
	fx.engine = NULL;
	ef_close(&fx);
}

static void take_job(void)
{
	job = container_of(STAILQ_FIRST(&member->jobs), struct kv_job, work);
	STAILQ_REMOVE_HEAD(&member->jobs, link);
}

static void ask(const struct txn_read *reads, uint32_t count)
{
	call = krf_get_stale(&f, 1, "replaced", NS_PER_S);
	take_job();
	buf_reset(&job->bytes);
	txn__part_head(&job->bytes, 0, 0, count, 0);
	for (uint32_t i = 0; i < count; i++)
		txn__part_read(&job->bytes, &reads[i], i);
}

static void ask_for_block(unsigned i)
{
	ask(&(struct txn_read){.kind = TXN_GET, .key = block(i)}, 1);
}

static void *warm(void *unused)
{
	prctl(PR_SET_NAME, "reader");
	kv_apply_warm(job);
	return unused;
}

static void miss(void)
{
	kv_apply_probe(job);
	CHECK_TRUE(job->read.warmer.missed);
	CHECK_INT_EQ(pthread_create(&reader, NULL, warm, NULL), 0);
	while (disk->holds && disk->held == 0)
		sched_yield();
}

static int answer(void)
{
	disk->holds = false;
	pthread_join(reader, NULL);
	kv_replica_warmed(member->replica, job);
	krf_settle(&f);
	return krf_answer(&f, call, NULL);
}

/* Returns the bytes of the reply and the facts. */
static size_t run_without_the_disk(void)
{
	const struct kv_result *reply;
	size_t bytes;

	miss();
	pthread_join(reader, NULL);
	kv_apply_probe(job);
	CHECK_TRUE(job->read.warmer.missed == disk->lacks_nowait);
	kv_apply_run(job, f.now_ns);
	CHECK_INT_EQ(disk->in_line, 0);
	reply = STAILQ_FIRST(&job->results);
	bytes = reply ? reply->len + job->facts.len : 0;
	kv_job_free(job);
	return bytes;
}

static void a_small_file(void)
{
	ask_for_block(200);
	CHECK_TRUE(run_without_the_disk() > 8000);
	disk->lacks_nowait = true;
	ask_for_block(201);
	CHECK_TRUE(run_without_the_disk() > 8000);
}

static void a_name_and_its_inode(void)
{
	ask((struct txn_read[]){{.kind = TXN_GET, .key = name(200)},
				{.kind = TXN_GET_REF, .ref_kind = FS_KIND_INODE}},
	    2);
	CHECK_TRUE(run_without_the_disk() > 250);
}

static void a_listing_with_inodes(void)
{
	ask(&(struct txn_read){TXN_SCAN_REF, name(0), name(FILES), .ref_kind = FS_KIND_INODE}, 1);
	CHECK_TRUE(run_without_the_disk() > FILES * 250);
}

static void a_survey(void)
{
	ask(&(struct txn_read){.kind = TXN_GET, .key = name(0)}, 1);
	kv_wish_encode(&job->wishes, &(struct kv_wish){name(0), name(FILES), .limit = 200});
	CHECK_TRUE(run_without_the_disk() > 200 * 250);
}

static void scans_read_only_the_blobs_that_their_job_reads(void)
{
	ask(&(struct txn_read){TXN_SCAN, block(290), block(FILES), .limit = TXN_SCAN_OUTLINES}, 1);
	disk->tables = false;
	kv_apply_probe(job);
	CHECK_FALSE(job->read.warmer.missed);
	kv_job_free(job);
	ask(&(struct txn_read){TXN_SCAN, block(10), block(FILES), .limit = 5}, 1);
	CHECK_TRUE(run_without_the_disk() > 5 * 8000);
	CHECK_INT_EQ(disk->by_readers, 6);
}

static void only_the_probe_misses(void)
{
	ask_for_block(200);
	kv_apply_probe(job);
	CHECK_TRUE(job->read.warmer.missed);
	kv_apply_run(job, f.now_ns);
	CHECK_TRUE(!job->fatal && disk->in_line > 0);
	kv_job_free(job);
}

static void the_error_of_a_reader_is_no_damage(void)
{
	uint64_t before = metric_damages(DAMAGE_ENGINE);

	ask_for_block(200);
	disk->fails = true;
	miss();
	pthread_join(reader, NULL);
	disk->fails = false;
	kv_replica_warmed(member->replica, job);
	krf_settle(&f);
	CHECK_OK(krf_answer(&f, call, NULL));
	CHECK_U64_EQ(metric_damages(DAMAGE_ENGINE), before);
}

static void a_delete_and_a_compaction_during_a_miss(void)
{
	struct engine_group *g = kv_apply_engine(member->apply);
	struct rocks *r = rocks_of(fx.engine);

	ask_for_block(200);
	disk->tables = false;
	disk->holds = true;
	miss();
	CHECK_U64_EQ(rocks__property(r, ROCKS_META, "rocksdb.num-snapshots"), 0);
	engine_begin(g);
	for (unsigned i = 0; i < FILES; i++)
		engine_del(g, TABLE_BLOCK, block(i));
	engine_commit(g, engine_applied(g));
	rocks__compact(r, ROCKS_TABLE(TABLE_BLOCK), slice_of("", 1), slice_str("z"));
	CHECK_U64_EQ(rocks__files(r, ROCKS_TABLE(TABLE_BLOCK)).blobs, 0);
	CHECK_ERR(answer(), ERR_NOT_FOUND);
}

/* The tombstone would answer that the block is absent. */
static void the_group_moves_away_during_a_miss(void)
{
	struct kv_job *retire = kv_job_new(KV_JOB_RETIRE, member->apply);

	ask_for_block(200);
	disk->holds = true;
	miss();
	kv_replica_retire(member->replica, &(struct kv_time){f.now_ns, f.now_ns});
	kv_apply_run(retire, f.now_ns);
	CHECK_OK(retire->err);
	kv_job_free(retire);
	CHECK_ERR(answer(), ERR_NOT_LEADER);
}

static void a_read_that_has_ended_does_not_run(void)
{
	ask_for_block(200);
	miss();
	pthread_join(reader, NULL);
	kv_replica_fail_calls(member->replica, ERR_AMNESIA);
	kv_replica_warmed(member->replica, job);
	CHECK_TRUE(STAILQ_EMPTY(&member->jobs));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, a_small_file),
	CHECK_TEST_WITH(setup, teardown, a_name_and_its_inode),
	CHECK_TEST_WITH(setup, teardown, a_listing_with_inodes),
	CHECK_TEST_WITH(setup, teardown, a_survey),
	CHECK_TEST_WITH(setup, teardown, scans_read_only_the_blobs_that_their_job_reads),
	CHECK_TEST_WITH(setup, teardown, only_the_probe_misses),
	CHECK_TEST_WITH(setup, teardown, the_error_of_a_reader_is_no_damage),
	CHECK_TEST_WITH(setup, teardown, a_delete_and_a_compaction_during_a_miss),
	CHECK_TEST_WITH(setup, teardown, the_group_moves_away_during_a_miss),
	CHECK_TEST_WITH(setup, teardown, a_read_that_has_ended_does_not_run),
};
CHECK_MAIN(tests)
