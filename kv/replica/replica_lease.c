/* Joins the replica to its lessor, which lives as long as one reign. */
#include "base/check.h"
#include "base/err.h"
#include "kv/replica/replica_internal.h"
#include "kv/wire.h"

static void send_news(void *ctx, uint64_t conn, struct slice news)
{
	struct kv_replica *r = ctx;

	r->io->send_news(r->io_ctx, conn, news);
}

static void cleared(void *ctx, struct kv_lessor_write *w)
{
	kv__exec_cleared(ctx, container_of(w, struct command, write));
}

static uint64_t cover(void *ctx, uint64_t until_ns)
{
	const struct kv_replica *r = ctx;

	return paxos_grant(r->paxos, until_ns);
}

void kv__lease_begin(struct kv_replica *r, paxos_ballot ballot)
{
	static const struct kv_lessor_io io = {
		.send = send_news, .cleared = cleared, .cover = cover};
	struct kv_lessor_config cfg = {.group = r->group,
				       .node = PAXOS_BALLOT_NODE(ballot),
				       .ballot = ballot,
				       .grants_max = r->grants_max,
				       .pool = r->grant_pool,
				       .quiet_until_ns = r->quiet_until_ns,
				       .io = &io,
				       .ctx = r,
				       .totals = &r->lease_totals};

	CHECK(r->leading && !r->lessor);
	r->lessor = kv_lessor_new(&cfg);
}

void kv__lease_end(struct kv_replica *r)
{
	CHECK(r->queue_count == 0);
	kv_lessor_free(r->lessor);
	r->lessor = NULL;
}

/* Jobs end in order, so one that ends while this replica serves has seen all earlier reigns'
 * entries. */
void kv__lease_surveyed(struct kv_replica *r, const struct kv_job *job, const struct kv_time *t)
{
	if (r->serving && job->kind == KV_JOB_ENTRY &&
	    !(buf_ok(&job->wishes) && buf_ok(&job->facts)))
		kv_lessor_written_unknown(r->lessor);
	if (!r->serving || job->facts.len == 0 || !buf_ok(&job->facts))
		return;
	if (job->surveys)
		kv_lessor_written(r->lessor, buf_slice(&job->facts), job->applied, t->mono_ns);
	else
		kv_lessor_grant(r->lessor, job->read.conn, buf_slice(&job->facts), job->applied,
				t->mono_ns);
}

/* The waivers leave before the request is proposed, and so ahead of its PREPAREs. Their session is the
 * request's, which the node has checked against the caller's key. */
static void pass_waivers_on(struct kv_replica *r, struct slice waivers, struct slice request)
{
	uint64_t client, sequence;
	struct kv_waiver w;
	bool adds_data;
	struct dec d;

	if (!r->serving || waivers.len == 0 ||
	    tsm_request_check(request, &client, &sequence, &adds_data) != 0)
		return;
	dec_init(&d, waivers);
	for (unsigned n = 1; n < TXN_GROUPS_MAX && kv_waiver_next(&d, &w); n++) {
		struct buf message = BUF_INIT;

		kv_waiver_message_encode(&message, client, sequence, &w);
		if (buf_ok(&message) && w.group != r->group)
			r->io->send_txn(r->io_ctx, r->group, w.group, buf_slice(&message));
		buf_release(&message);
	}
}

bool kv__lease_take_waiver(struct kv_replica *r, struct slice message)
{
	uint64_t client, sequence;
	struct kv_waiver w;

	if (!kv_waiver_message_decode(message, &client, &sequence, &w))
		return false;
	if (r->lessor)
		kv_lessor_waive(r->lessor, client, sequence, &w);
	return true;
}

void kv_replica_leased(struct kv_replica *r, const struct kv_caller *caller, struct slice body,
		       const struct kv_time *t)
{
	struct kv_caller c = *caller;
	struct kv_leased q;
	struct slice call;
	int err = kv_leased_decode(body, &q, &call);

	if (!err && !r->leading)
		err = r->refused ? ERR_AMNESIA : ERR_NOT_LEADER;
	if (err) {
		kv__reply(r, &c, err, (struct slice){0});
		return;
	}
	if (c.nameless)
		q.client = 0;
	kv_lessor_heard(r->lessor, c.conn, &q, t->mono_ns);
	c.leased = q.op != KV_LEASED_ACK;
	if (q.op == KV_LEASED_READ) {
		c.type = KV_READ;
		kv__read_call(r, &c, call, q.wishes, t);
	} else if (q.op == KV_LEASED_EXEC) {
		c.type = KV_EXEC;
		pass_waivers_on(r, q.wishes, call);
		kv__exec_call(r, &c, call, &q, t);
	} else {
		kv__reply(r, &c, 0, (struct slice){0});
	}
}

void kv_replica_lease_status(const struct kv_replica *r, uint64_t now_ns,
			     struct kv_lease_status *sum, struct kv_lessor_totals *totals)
{
	sum->grants_max += r->grants_max;
	if (r->lessor)
		kv_lessor_count(r->lessor, now_ns, sum);
	kv_lessor_totals_add(totals, &r->lease_totals);
}
