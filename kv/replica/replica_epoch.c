/* What the node asks of a replica while members change. */
#include "base/err.h"
#include "kv/replica/replica_internal.h"

#define STOP_SIZE_MAX 256u /* bytes, with its record */

void kv_replica_set_boot(struct kv_replica *r, uint64_t boot)
{
	paxos_set_boot(r->paxos, boot);
}

void kv_replica_set_shares(struct kv_replica *r, const struct kv_replica_shares *s)
{
	paxos_set_retention(r->paxos, s->retain_bytes, s->for_learners);
	r->grants_max = s->grants_max;
	r->grant_pool = s->grant_pool;
}

void kv_replica_slow(struct kv_replica *r, size_t bytes)
{
	r->slowed_bytes = bytes;
}

void kv_replica_hand_to(struct kv_replica *r, uint32_t node, const struct kv_time *t)
{
	struct paxos_update up;

	(void)kv__step(r, &(struct paxos_event){.kind = PAXOS_EV_HAND_OVER, .node = node}, t, &up);
}

void kv_replica_change(struct kv_replica *r, const struct paxos_epoch *next, const struct kv_time *t)
{
	struct paxos_update up;

	if (r->io->log_can_take(r->io_ctx, STOP_SIZE_MAX))
		(void)kv__step(r, &(struct paxos_event){.kind = PAXOS_EV_CHANGE, .epoch = next}, t, &up);
}

int kv_replica_propose_roster(struct kv_replica *r, struct slice roster, const struct kv_time *t)
{
	struct paxos_event ev = {.kind = PAXOS_EV_PROPOSE, .propose = {PAXOS_ROSTER, roster, NULL}};
	struct paxos_update up;

	if (!r->serving)
		return ERR_NOT_LEADER;
	kv__history_before_entry(r, t);
	if (!r->io->log_can_take(r->io_ctx, roster.len))
		return ERR_NOSPACE;
	return kv__step(r, &ev, t, &up);
}

void kv_replica_propose(struct kv_replica *r, struct slice command, const struct kv_time *t)
{
	kv__enqueue_own(r, command, false, t);
}

void kv_replica_retire(struct kv_replica *r, const struct kv_time *t)
{
	struct paxos_update up;

	r->dormant = true;
	(void)kv__step(r, &(struct paxos_event){.kind = PAXOS_EV_RETIRE}, t, &up);
}
