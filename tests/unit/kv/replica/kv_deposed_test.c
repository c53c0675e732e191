/* A leader that froze learns of its successor and of that one's entries in a single step. */
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"

static struct krf f;
static uint32_t frozen;
static struct buf first_accept; /* with entries, to the frozen member */

static bool overhear(struct krf_packet *p)
{
	struct paxos_message m;

	CHECK_OK(paxos_message_decode(buf_slice(&p->bytes), &m));
	if (p->to == frozen && m.type == PAXOS_ACCEPT && m.count > 0 && first_accept.len == 0)
		buf_add_slice(&first_accept, buf_slice(&p->bytes));
	paxos_message_release(&m);
	return false;
}

/* As a repetition after its entries were chosen. */
static void deliver_first_accept(struct krf_member *to)
{
	struct paxos_message m;

	CHECK_OK(paxos_message_decode(buf_slice(&first_accept), &m));
	m.commit = m.synced = m.first + m.count - 1;
	kv_replica_message(to->replica, &m, &(struct kv_time){f.now_ns, f.now_ns});
	paxos_message_release(&m);
}

/* Otherwise it would take itself for the origin of a commit that its successor has staged. */
static void its_machine_stops_leading_before_it_executes_them(void)
{
	const struct work_item *w;
	struct krf_member *old;
	bool is_leading = true;
	unsigned entries = 0;

	krf_open(&f, 3);
	frozen = krf_elect(&f);
	krf_pass(&f, NS_PER_S);
	old = &f.members[frozen];
	old->running = false;
	f.divert = overhear;
	CHECK_TRUE(krf_elect(&f) != frozen);

	old->running = old->hold_jobs = true;
	deliver_first_accept(old);
	STAILQ_FOREACH(w, &old->jobs, link) {
		const struct kv_job *job = container_of(w, struct kv_job, work);

		if (job->kind == KV_JOB_LEADING)
			is_leading = job->leading;
		entries += job->kind == KV_JOB_ENTRY;
		CHECK_TRUE(job->kind != KV_JOB_ENTRY || !is_leading);
	}
	CHECK_TRUE(entries > 0);
	old->hold_jobs = false;
	krf_settle(&f);
	krf_close(&f);
	buf_release(&first_accept);
}

static const struct check_test tests[] = {
	CHECK_TEST(its_machine_stops_leading_before_it_executes_them),
};

CHECK_MAIN(tests)
