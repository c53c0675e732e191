/* The receiver's end of one transfer, of any kind (README.md, "Kinds and stages"). It calls for
 * chunk after chunk, while the apply thread stages the one before. */
#include "base/check.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/u64.h"
#include "kv/node/transfer/snapshot_cells.h"
#include "kv/node/transfer/transfer_internal.h"

#define CALL_NS	       (5 * NS_PER_S)
#define BACKOFF_NS_MIN (20 * NS_PER_MS)
#define BACKOFF_NS_MAX (500 * NS_PER_MS)
#define CALL_TRIES     8u
#define PACE_CREDIT_NS (50 * NS_PER_MS) /* of the rate, saved up while calls took their time */

static_assert(CALL_NS + BACKOFF_NS_MAX < KV_SNAPSHOT_IDLE_NS, "a lost call restarts no transfer");

/* ---- stages ---- */

#define BIT(n) (1u << (n))

static const struct {
	uint32_t next; /* the stages that may follow */
	uint32_t jobs; /* the kinds of jobs that may be scheduled */
} stages[TRANSFER_STAGES] = {
	[TRANSFER_IDLE] = {BIT(TRANSFER_ASKING), 0},
	[TRANSFER_ASKING] = {BIT(TRANSFER_STAGING) | BIT(TRANSFER_DROPPING),
			     BIT(KV_JOB_INSTALL_BEGIN) | BIT(KV_JOB_PATCH_BEGIN)},
	[TRANSFER_STAGING] = {BIT(TRANSFER_FLUSHING) | BIT(TRANSFER_DROPPING),
			      BIT(KV_JOB_INSTALL_CHUNK)},
	[TRANSFER_FLUSHING] = {BIT(TRANSFER_REPLACING) | BIT(TRANSFER_DECIDING) |
				       BIT(TRANSFER_DROPPING),
			       0},
	[TRANSFER_REPLACING] = {BIT(TRANSFER_INSTALLED) | BIT(TRANSFER_DROPPING),
				BIT(KV_JOB_INSTALL_FINISH)},
	[TRANSFER_DECIDING] = {BIT(TRANSFER_MOVING) | BIT(TRANSFER_DROPPING),
			       BIT(KV_JOB_PATCH_DECIDE)},
	[TRANSFER_MOVING] = {BIT(TRANSFER_INSTALLED) | BIT(TRANSFER_DROPPING),
			     BIT(KV_JOB_PATCH_MOVE) | BIT(KV_JOB_PATCH_LEAVE)},
	[TRANSFER_INSTALLED] = {BIT(TRANSFER_IDLE), 0},
	[TRANSFER_DROPPING] = {BIT(TRANSFER_IDLE), BIT(KV_JOB_INSTALL_BEGIN)},
};

void kv__transfer_enter(struct snapshot_fetch *f, enum transfer_stage stage)
{
	bool holds_jobs = stage == TRANSFER_DECIDING || stage == TRANSFER_MOVING;

	CHECK(stages[f->stage].next & BIT(stage));
	CHECK(holds_jobs == (f->group->transfer.held != NULL));
	CHECK(!f->job.pending || stage == TRANSFER_STAGING);
	f->stage = stage;
}

/* ---- jobs ---- */

static int await_job(struct snapshot_fetch *f)
{
	int err = kv__await(&f->job);

	f->staged = f->pushed;
	f->rejected |= err != 0;
	return err;
}

static struct kv_job *new_job(struct snapshot_fetch *f, enum kv_job_kind kind)
{
	CHECK(stages[f->stage].jobs & BIT(kind));
	f->pushed = f->bytes;
	return kv__await_job(&f->job, f->group, kind);
}

void kv__transfer_push(struct snapshot_fetch *f, enum kv_job_kind kind)
{
	struct kv_job *job = new_job(f, kind);

	job->install.slot = kind == KV_JOB_PATCH_BEGIN ? f->patch.base : f->applied;
	job->install.over_damage = kind == KV_JOB_PATCH_DECIDE ? f->stuck : f->goal == FETCH_REPAIR;
	kv__node_schedule(f->group->node, job);
}

int kv__transfer_job(struct snapshot_fetch *f, enum kv_job_kind kind)
{
	kv__transfer_push(f, kind);
	return await_job(f);
}

static int push_chunk(struct snapshot_fetch *f, struct slice chunk)
{
	struct buf bytes = BUF_INIT;
	struct kv_job *job;
	int err = await_job(f);

	if (!err)
		err = buf_set(&bytes, chunk);
	if (err)
		return err;
	job = new_job(f, KV_JOB_INSTALL_CHUNK);
	buf_move(&job->bytes, &bytes);
	kv__cells_stage(f->group->node, job);
	return 0;
}

/* It waits only for the flush to begin: the next job or file write queues behind it. */
int kv__transfer_await_flush(const struct snapshot_fetch *f)
{
	const struct kv_node *node = f->group->node;
	uint64_t until = env_mono_ns(node->env) + CALL_NS;
	int err = 0;

	CHECK(f->stage == TRANSFER_FLUSHING);
	while (!err && node->flush.begun < f->flush_ticket && env_mono_ns(node->env) < until)
		err = fiber_sleep(BACKOFF_NS_MIN);
	return err;
}

int kv__transfer_note_slot(struct snapshot_fetch *f)
{
	CHECK(f->stage == TRANSFER_FLUSHING);
	f->job.pending = true;
	kv__installed_write(f->group, f->applied, kv__await_done, &f->job);
	return kv__await(&f->job);
}

/* ---- calls ---- */

static int call_source(const struct snapshot_fetch *f, struct peer_call *call, uint64_t transfer,
		       uint64_t chunk)
{
	struct kv_snapshot_request request = {
		.group = f->group->id, .transfer = transfer, .chunk = chunk};

	if (transfer == 0)
		request.patch = f->patch;
	buf_reset(&call->request);
	kv_snapshot_request_encode(&call->request, &request);
	return kv__peer_call(kv__peer(f->group->node, f->from), call);
}

static int ask_once(struct snapshot_fetch *f, struct peer_call *call, struct kv_snapshot_reply *out)
{
	int err = call_source(f, call, f->transfer, f->chunk);

	if (!err)
		err = kv_snapshot_reply_decode(call->answer.body, out);
	if (!err && (out->chunk != f->chunk || (f->transfer && out->transfer != f->transfer)))
		err = ERR_PROTO;
	f->unanswered = err == ERR_TIMEOUT || err == ERR_UNREACHABLE;
	if (f->stage == TRANSFER_ASKING)
		f->verdict = kv_source_verdict_decode(err);
	if (f->verdict != KV_SOURCE_ASK_LEADER)
		return err;
	f->from = call->answer.leader;
	return ERR_BUSY;
}

static bool is_worth_asking_again(const struct snapshot_fetch *f, int err)
{
	enum transfer_insistence insistence =
		f->stage == TRANSFER_ASKING ? f->kind->insistence : ASKS_ALWAYS;

	if (f->unanswered)
		return insistence == ASKS_ALWAYS;
	return insistence != ASKS_ONCE && (err == ERR_CLOSED || err == ERR_BUSY);
}

static int ask(struct snapshot_fetch *f, struct peer_call *call, struct kv_snapshot_reply *out)
{
	uint64_t backoff = BACKOFF_NS_MIN;
	int err = 0;

	for (unsigned i = 0; i < CALL_TRIES && !f->canceled; i++) {
		err = ask_once(f, call, out);
		if (!is_worth_asking_again(f, err))
			return err;
		(void)fiber_sleep(backoff);
		backoff = u64_min(2 * backoff, BACKOFF_NS_MAX);
	}
	return f->canceled ? ERR_CANCELED : err;
}

/* ---- the loop ---- */

/* A learner leaves space and bandwidth to the groups that serve. A lagging member is needed at
 * once. A patch stands for log entries, which have no rate either. */
static int pace(struct snapshot_fetch *f, size_t bytes)
{
	struct kv_node *n = f->group->node;
	uint64_t now = env_mono_ns(n->env), rate;

	if (!kv__space_fits(f->group, is_learner(f->group), false, 0))
		return ERR_NOSPACE;
	f->group->membership.no_room = false;
	rate = is_learner(f->group) && !f->patch.least ? kv__move_rate(f->group, f->bytes_total)
						       : 0;
	if (rate == 0)
		return 0;
	if (n->transfer.move_ns + PACE_CREDIT_NS < now)
		n->transfer.move_ns = now - PACE_CREDIT_NS;
	n->transfer.move_ns += bytes * NS_PER_S / rate;
	if (n->transfer.move_ns <= now)
		return 0;
	f->heard_ns = n->transfer.move_ns;
	return fiber_sleep(n->transfer.move_ns - now);
}

/* The first chunk is the source's offer. */
static int accept_chunk(struct snapshot_fetch *f, const struct kv_snapshot_reply *reply)
{
	struct kv_node *node = f->group->node;

	f->group->space.lacks_slot = f->goal == FETCH_REPAIR ? 0 : reply->applied;
	if (f->stage == TRANSFER_ASKING) {
		int err = f->kind->fits(f, reply);

		if (err)
			return err;
		kv__transfer_enter(f, TRANSFER_STAGING);
	}
	f->heard_ns = env_mono_ns(node->env);
	f->transfer = reply->transfer;
	f->applied = reply->applied;
	f->bytes_total = reply->bytes_total;
	f->bytes += reply->data.len;
	f->chunk++;
	node->counts.snapshot_bytes_in += reply->data.len;
	node->transfer.patch_bytes_in += f->patch.least ? reply->data.len : 0;
	return 0;
}

/* The last job flushes, and holds up all groups meanwhile. An earlier flush leaves it little. */
static int finish(struct snapshot_fetch *f)
{
	int err = await_job(f);

	if (!err)
		err = kv__fork_check_source(f->group, f->from);
	kv__transfer_enter(f, TRANSFER_FLUSHING);
	f->flush_ticket = kv__flush_soon(f->group->node);
	f->bytes_total = f->bytes;
	return err ? err : f->kind->finish(f);
}

static int move_chunks(struct snapshot_fetch *f, struct peer_call *call)
{
	struct kv_snapshot_reply reply = {0};
	int err = f->kind->begin ? f->kind->begin(f) : 0;

	while (!err) {
		err = ask(f, call, &reply);
		if (!err)
			err = accept_chunk(f, &reply);
		if (err)
			break;
		if (reply.data.len == 0)
			return finish(f);
		FAILPOINT_IF(f->chunk > 1 && is_learner(f->group), learner_chunk);
		kv__flush_note_entry(f->group->node);
		err = pace(f, reply.data.len);
		if (!err)
			err = push_chunk(f, reply.data);
	}
	f->rejected |= f->job.err != 0;
	/* The source's reader keeps deleted data on its disk. */
	if ((err == ERR_NOSPACE || (f->patch.least && f->rejected)) && reply.transfer)
		(void)call_source(f, call, reply.transfer, KV_SNAPSHOT_NO_MORE);
	if (err == ERR_STALE && kv_replica_has_bad_cell(f->group->replica))
		(void)call_source(f, call, KV_SNAPSHOT_ADVANCE, KV_SNAPSHOT_NO_MORE);
	return err;
}

/* There may be no next transfer, and a new beginning removes what is staged. */
static void drop(struct snapshot_fetch *f)
{
	bool has_staged = f->stage != TRANSFER_ASKING;

	(void)await_job(f);
	kv__transfer_enter(f, TRANSFER_DROPPING);
	if (has_staged && f->canceled != FETCH_UNWANTED)
		(void)kv__transfer_job(f, KV_JOB_INSTALL_BEGIN);
}

int kv__transfer_run(struct snapshot_fetch *f, const struct transfer_kind *kind)
{
	struct peer_call call = {.type = KV_SNAPSHOT, .quiet_ns = CALL_NS};
	int err;

	kv__transfer_enter(f, TRANSFER_ASKING);
	f->kind = kind;
	f->verdict = KV_SOURCE_FAILED;
	f->rejected = false;
	f->transfer = f->chunk = f->bytes = f->pushed = f->staged = 0;
	f->began_ns = env_mono_ns(f->group->node->env);
	err = move_chunks(f, &call);
	if (err)
		drop(f);
	kv__transfer_enter(f, err ? TRANSFER_IDLE : TRANSFER_INSTALLED);
	kv__peer_call_release(&call);
	return err;
}
