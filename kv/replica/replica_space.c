/* What commands and entries need of the members' disks (kv/space/README.md). */
#include "base/err.h"
#include "kv/replica/replica_internal.h"
#include "kv/roster/roster.h"
#include "txn/machine/tsm_usage.h"

#define ENTRY_OVERHEAD 128u /* bytes of a record around an entry's data, at most */
#define RANGE_BYTES    (8ull * VALUE_SIZE_MAX) /* a guess: a file's attributes, or its hidden blocks */
#define NEARLY_FULL_BYTES (32ull * COMMAND_SIZE_MAX) /* a leader's part may be one command */
#define STAND_BACK_NS  (2 * NS_PER_S) /* a replica that refuses entries could not lead */

static void count_deletes(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	uint64_t *bytes = ctx;

	(void)client;
	for (uint32_t i = 0; i < count; i++) {
		if (muts[i].kind == TXN_DELETE_RANGE)
			*bytes += RANGE_BYTES;
		else if ((muts[i].kind == TXN_DELETE || muts[i].kind == TXN_REVERT) &&
			 !key_kind_is_bookkeeping(key_kind(muts[i].key)))
			*bytes += VALUE_SIZE_MAX;
	}
}

/* A delete copies the values that a snapshot holds; blocks it only hides. A revert may copy one back. */
static int admit_delete(struct kv_replica *r, struct slice command)
{
	uint64_t bytes = 0;

	if (r->pinned && !tsm_command_is_move(command))
		tsm_command_mutations(command, count_deletes, &bytes);
	return bytes ? r->io->admit(r->io_ctx, r->group, KV_NEED_AGAIN, bytes) : 0;
}

/* A participant cannot tell a small write from the bookkeeping of a delete, so the coordinator asks for
 * it. Pieces and PREPAREs are stored twice. A coordinator stores the whole request too, and must leave
 * space for its participants on the same disks: else each try would fail, and make new garbage. */
static int admit_data(struct kv_replica *r, struct slice command, enum kv_need need, bool repeats)
{
	uint32_t others[TXN_GROUPS_MAX], count = 0;
	uint64_t bytes;
	bool several;
	int err = 0;

	several = tsm_request_several(command);
	if (several)
		count = tsm_request_fills(command, others);
	for (uint32_t i = 0; i < count && !err; i++)
		err = r->io->admit(r->io_ctx, others[i], need, 0);
	bytes = (several ? 3 : tsm_command_is_large(command) ? 2 : 1) * command.len;
	return err ? err
		   : r->io->admit(r->io_ctx, r->group, need,
				  repeats ? command.len : bytes + tsm_command_rewrites(command));
}

int kv__space_for_call(struct kv_replica *r, struct slice command, bool adds_data, bool repeats,
		       uint32_t *verdict)
{
	int err = tsm_command_verdict(command) ? ERR_PROTO : 0;

	if (!err && r->io->judge_quota)
		err = r->io->judge_quota(r->io_ctx, command, verdict);
	if (err || !adds_data)
		return err ? err : admit_delete(r, command);
	err = admit_data(r, command, KV_NEED_NEW, repeats);
	if (!err || !kv_has(r->state_epoch.level, KV_FEATURE_SPACE_VERDICTS))
		return err;
	if (tsm_command_intends(command, INTENT_OVERWRITES))
		*verdict |= TSM_NO_SPACE;
	else if (!tsm_command_intends(command, INTENT_GRACE))
		return err;
	return admit_data(r, command, KV_NEED_OVERWRITE, repeats);
}

/* The members have space for @bytes, but little more. Then a PREPARE waits until it is sent again: its
 * coordinator may have spent this leader's part of their accounts, and would at each new try. */
static bool is_last_part(struct kv_replica *r, uint64_t bytes)
{
	return r->io->admit(r->io_ctx, r->group, KV_NEED_HISTORY, bytes) == 0 &&
	       r->io->admit(r->io_ctx, r->group, KV_NEED_HISTORY, NEARLY_FULL_BYTES) != 0;
}

bool kv__space_for_own(struct kv_replica *r, struct slice command, uint64_t bytes)
{
	struct buf vote = BUF_INIT;
	uint32_t coordinator;
	int err;

	if (!r->serving || (bytes == 0 && !r->pinned))
		return true;
	if (bytes == 0)
		err = admit_delete(r, command);
	else if (tsm_command_verdict(command) & TSM_NO_SPACE)
		err = r->io->admit(r->io_ctx, r->group, KV_NEED_OVERWRITE, bytes);
	else
		err = r->io->admit(r->io_ctx, r->group,
				   tsm_prepare_sequence(command) ? KV_NEED_NEW : KV_NEED_AGAIN, bytes);
	if (err == ERR_BUSY && (bytes == 0 || is_last_part(r, bytes)))
		return false;
	if (err && tsm_prepare_refuse(command, r->group, err, &vote, &coordinator))
		r->io->send_txn(r->io_ctx, r->group, coordinator, buf_slice(&vote));
	buf_release(&vote);
	return !err;
}

static bool adds_data(const struct paxos_entry *e)
{
	struct dec d;

	dec_init(&d, slice_of(e->data, e->len));
	while (e->kind == PAXOS_COMMANDS && !d.err && dec_rest(&d).len > 0)
		if (tsm_command_adds_data(dec_bytes(&d, COMMAND_SIZE_MAX)))
			return true;
	return false;
}

bool kv__space_for_message(struct kv_replica *r, const struct paxos_message *m,
			   const struct kv_time *t)
{
	uint64_t bytes = 0;

	if (m->count == 0 || (m->type != PAXOS_ACCEPT && m->type != PAXOS_LEARN))
		return true;
	for (uint32_t i = 0; i < m->count; i++)
		bytes += m->entries[i]->len + ENTRY_OVERHEAD;
	if (r->io->admit(r->io_ctx, r->group, KV_NEED_SENT, bytes) != 0) {
		for (uint32_t i = 0; i < m->count; i++) {
			if (m->entries[i]->slot > r->scheduled && adds_data(m->entries[i])) {
				r->starved_ns = t->mono_ns;
				paxos_stand_back(r->paxos, t->mono_ns + STAND_BACK_NS);
				return false;
			}
		}
	}
	return r->io->log_can_take(r->io_ctx, bytes);
}
