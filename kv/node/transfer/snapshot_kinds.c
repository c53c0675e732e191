/* The two kinds of transfer that carry a whole state (README.md, "Kinds and stages"). */
#include "base/err.h"
#include "base/logger.h"
#include "kv/node/transfer/transfer_internal.h"

static int begin_install(struct snapshot_fetch *f)
{
	kv__transfer_push(f, KV_JOB_INSTALL_BEGIN);
	return 0;
}

static int replace_state(struct snapshot_fetch *f)
{
	if (!copy_may_drop(kv__copy(f->group))) /* it has learned that meanwhile */
		return ERR_CANCELED;
	kv__transfer_enter(f, TRANSFER_REPLACING);
	return kv__transfer_job(f, KV_JOB_INSTALL_FINISH);
}

/* ---- a snapshot for a learner, or for a member that lags ---- */

static int snapshot_fits(struct snapshot_fetch *f, const struct kv_snapshot_reply *offer)
{
	kv__space_offered(f->group, offer->bytes_total);
	if (!kv__space_fits(f->group, is_learner(f->group), true, offer->bytes_total))
		return ERR_NOSPACE;
	return 0;
}

static int snapshot_finish(struct snapshot_fetch *f)
{
	int err = kv__transfer_await_flush(f);

	if (!err)
		err = kv__transfer_note_slot(f);
	return err ? err : replace_state(f);
}

const struct transfer_kind kv__snapshot_kind = {
	.insistence = ASKS_ALWAYS,
	.begin = begin_install,
	.fits = snapshot_fits,
	.finish = snapshot_finish,
};

/* ---- a snapshot that replaces a damaged state ---- */

/* A repair asks again and again, and touches the engine only when it has a source. */
static int repair_fits(struct snapshot_fetch *f, const struct kv_snapshot_reply *offer)
{
	int err;

	kv__space_offered(f->group, offer->bytes_total);
	err = kv__repair_offered(f->group, offer->applied, offer->bytes_total);
	if (err)
		return err;
	log_info("group=%u: repairing this replica from node %u", f->group->id, f->from);
	return begin_install(f);
}

static int repair_finish(struct snapshot_fetch *f)
{
	struct node_group *group = f->group;
	struct paxos_status status;
	int err;

	/* The engine has checked the whole stream. */
	group->node->repair.copied_ns[group->id] = f->heard_ns;
	err = kv__transfer_await_flush(f);
	if (!err) /* entries may have been under way when the transfer began */
		err = kv_replica_may_repair(group->replica, f->applied);
	if (err)
		return err;
	kv_replica_status(group->replica, 0, &status);
	if (f->applied != status.applied) /* otherwise all of its log up to there is chosen */
		err = kv__transfer_note_slot(f);
	return err ? err : replace_state(f);
}

const struct transfer_kind kv__repair_kind = {
	.insistence = ASKS_ONCE,
	.fits = repair_fits,
	.finish = repair_finish,
};
