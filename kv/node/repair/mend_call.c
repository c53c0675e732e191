/* KV_MEND, both ends: group | table | key | slot -> epoch | from | to | value. A key that is absent
 * has an empty value, which fits no cell or blob. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/node/node_await.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_mend.h"

#define CALL_NS (2 * NS_PER_S)

/* ---- asking ---- */

static int decode_value(struct slice body, struct engine_value *v)
{
	struct slice bytes;
	struct dec d;

	dec_init(&d, body);
	v->epoch = dec_u64(&d);
	v->from = dec_u64(&d);
	v->to = dec_u64(&d);
	bytes = dec_bytes(&d, FRAME_SIZE_MAX);
	return dec_end(&d) != 0 ? ERR_PROTO : buf_set(&v->bytes, bytes);
}

int kv__mend_ask(struct node_group *g, uint32_t from, struct apply_mend *m)
{
	struct peer_call call = {.type = KV_MEND, .quiet_ns = CALL_NS};
	int err;

	if (kv_members_have(&g->fork.rivals, from))
		return ERR_AMNESIA;
	enc_u64(&call.request, g->id);
	enc_u64(&call.request, m->key.table);
	enc_bytes(&call.request, buf_slice(&m->key.bytes));
	enc_u64(&call.request, m->slot);
	err = kv__peer_call(kv__peer(g->node, from), &call);
	if (!err)
		err = decode_value(call.answer.body, &m->value);
	kv__peer_call_release(&call);
	return err;
}

/* ---- answering ---- */

struct mend_request {
	struct node_group *group;
	struct kv_caller caller;
	struct apply_mend mend;
};

/* A lost replica may have diverged before, and a state from before a rescue may be salvaged. Only a
 * cell's checksum can then vouch for a value. */
static bool vouches_for_slots(const struct node_group *g, uint64_t epoch)
{
	return kv_replica_damage(g->replica, NULL) != KV_LOST &&
	       (epoch >= g->node->roster.rescue.epoch || g->node->rescue.released_whole);
}

static void request_free(struct mend_request *q)
{
	apply_mend_release(&q->mend);
	mem_free(q);
}

/* An entry before the job may have brought a scrub's verdict, so the check comes last. */
static void value_read(struct kv_job *job)
{
	struct mend_request *q = job->ctx;
	struct node_group *g = q->group;
	const struct engine_value *v = &q->mend.value;
	enum kv_damage damage = kv_replica_damage(g->replica, NULL);
	struct kv_time t = kv__now(g->node);
	struct buf b = BUF_INIT;
	int err = job->err == ERR_NOT_FOUND ? 0 : job->err;

	if (err == ERR_CORRUPT && !damage && !g->node->closed && g->node->groups[g->id])
		kv_replica_damaged(g->replica, "found by the repair of another copy", &t);
	if (copy_may_give(kv__copy(g), COPY_FOR_MEND, 0) != 0)
		err = ERR_AMNESIA;
	if (!err) {
		enc_u64(&b, vouches_for_slots(g, v->epoch) ? v->epoch : 0);
		enc_u64(&b, v->from);
		enc_u64(&b, v->to);
		enc_bytes(&b, buf_slice(&v->bytes));
	}
	kv__answer(g->node, &q->caller, buf_ok(&b) ? err : ERR_NOMEM, 0, buf_slice(&b));
	g->node->job_calls--;
	buf_release(&b);
	request_free(q);
}

static int take_request(struct kv_node *n, struct slice body, struct mend_request *q)
{
	const struct node_conn *conn = kv__conn_of(n, &q->caller);
	struct slice key;
	uint32_t group;
	struct dec d;

	dec_init(&d, body);
	group = dec_u32(&d);
	q->mend.key.table = (enum engine_table)dec_u64_max(&d, TABLE_COUNT - 1);
	key = dec_bytes(&d, UINT16_MAX);
	q->mend.slot = dec_u64(&d);
	if (dec_end(&d) != 0)
		return ERR_PROTO;
	if (!conn || conn->peer == 0)
		return ERR_ACCESS;
	if (group >= n->group_count)
		return ERR_NO_GROUP;
	q->group = n->list[group];
	return n->job_calls < KV_JOB_CALLS_MAX ? buf_set(&q->mend.key.bytes, key) : ERR_BUSY;
}

void kv__mend_request(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct mend_request *q = mem_must_alloc(sizeof(*q));
	struct kv_job *job;
	int err;

	*q = (struct mend_request){.caller = *c, .mend.step = APPLY_MEND_GIVE};
	err = take_request(n, body, q);
	if (err) {
		kv__answer(n, c, err, 0, (struct slice){0});
		request_free(q);
		return;
	}
	n->job_calls++;
	job = kv_job_new(KV_JOB_MEND, q->group->apply);
	job->owner = q->group->replica;
	job->mend = &q->mend;
	job->done = value_read;
	job->ctx = q;
	kv__node_schedule(n, job);
}
