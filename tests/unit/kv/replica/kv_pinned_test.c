/* Space that snapshots and log entries pin, in a group of one. */
#include "kv/replica/replica_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"

static struct krf f;
static uint32_t id;

static void setup(void)
{
	krf_open(&f, 1);
	id = krf_elect(&f);
}

static void teardown(void)
{
	krf_close(&f);
}

static void a_delete_under_a_snapshot_pays_for_its_copy(void)
{
	f.members[id].replica->pinned = true;
	(void)krf_del(&f, id, "a");
	krf_settle(&f);
	CHECK_U64_EQ(f.members[id].admitted, VALUE_SIZE_MAX);
}

/* An entry pins its cells until it is freed, and a group of one has no heartbeats. */
static void an_idle_group_frees_the_entries_that_it_cuts(void)
{
	struct krf_member *m = &f.members[1];
	struct paxos_entry *e;

	kv_replica_set_shares(m->replica, &(struct kv_replica_shares){.retain_bytes = 1});
	m->hold_jobs = true;
	(void)krf_put(&f, id, "a", "1");
	krf_settle(&f);
	e = paxos_entry_ref(container_of(STAILQ_FIRST(&m->jobs), struct kv_job, work)->entry);
	m->replica->has_offered = true;
	m->hold_jobs = false;
	(void)krf_put(&f, id, "b", "1");
	krf_settle(&f);
	CHECK_TRUE(e->refs > 1);
	kv_replica_durable(m->replica, e->slot + 1, &(struct kv_time){f.now_ns, f.now_ns});
	CHECK_U64_EQ(e->refs, 1);
	paxos_entry_unref(e);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, a_delete_under_a_snapshot_pays_for_its_copy),
	CHECK_TEST_WITH(setup, teardown, an_idle_group_frees_the_entries_that_it_cuts),
};

CHECK_MAIN(tests)
