/* Joins the replica to its table of reservations, which exists only while it has an entry. */
#include "base/err.h"
#include "kv/replica/replica_internal.h"
#include "kv/replica/reservations.h"

static struct reservations_time time_of(struct kv_replica *r, const struct kv_time *t)
{
	return (struct reservations_time){t->mono_ns, KV_TICKET_MIN + kv__clock(r, t).entry_ns / 1000,
					  r->applied};
}

/* Releases @rest. */
static void reply_with(struct kv_replica *r, const struct kv_caller *c, struct buf *rest)
{
	struct buf body = BUF_INIT;

	enc_u64(&body, KV_RESERVE_TAG);
	buf_add_slice(&body, buf_slice(rest));
	kv__reply(r, c, buf_ok(&body) && buf_ok(rest) ? 0 : ERR_NOMEM, buf_slice(&body));
	buf_release(&body);
	buf_release(rest);
}

static void answer(void *replica, const struct kv_caller *c, int err)
{
	if (err == ERR_WOULD_BLOCK)
		kv__reply(replica, c, ERR_BUSY, (struct slice){0});
	else if (err)
		kv__reply(replica, c, err, slice_str(err == ERR_BUSY ? KV_RESERVED : ""));
	else
		reply_with(replica, c, &(struct buf){0});
}

/* ---- earlier writes ---- */

struct search {
	struct slice key;
	enum kv_reserve_mode mode;
	bool found;
};

static void search_mutations(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	struct search *s = ctx;

	(void)client;
	for (uint32_t i = 0; i < count; i++)
		s->found |= reservation_meets(s->key, s->mode, &muts[i]);
}

static void search_command(struct search *s, const struct command *c)
{
	struct slice command = slice_of(c->data, c->len);

	s->found |= tsm_claim_place(command) != 0;
	if (!s->found)
		tsm_command_mutations(command, search_mutations, s);
}

static uint64_t last_write(void *replica, struct slice key, enum kv_reserve_mode mode)
{
	const struct kv_replica *r = replica;
	struct search s = {.key = key, .mode = mode};
	const struct command *c;

	STAILQ_FOREACH(c, &r->queue, link)
		search_command(&s, c);
	TAILQ_FOREACH(c, &r->recalling, recalling)
		search_command(&s, c);
	return s.found ? UINT64_MAX : r->proposed;
}

/* ---- calls ---- */

void kv__reserve_examine(struct kv_replica *r, const struct kv_time *t)
{
	if (r->reservations && !reservations_examine(r->reservations, time_of(r, t)))
		kv__reserve_fail(r, ERR_BUSY);
}

void kv__reserve_fail(struct kv_replica *r, int err)
{
	reservations_free(r->reservations, err);
	r->reservations = NULL;
}

void kv_replica_reserve(struct kv_replica *r, const struct kv_caller *c,
			const struct kv_reserve_call *q, const struct kv_time *t)
{
	struct buf rest = BUF_INIT;

	if (!r->serving) {
		kv__reply(r, c, r->refused ? ERR_AMNESIA : ERR_NOT_LEADER, (struct slice){0});
		return;
	}
	if (q->op == KV_RESERVE_KEY && !r->reservations)
		r->reservations = reservations_new(&(struct reservations_io){answer, last_write, r});
	if (q->op == KV_RESERVE_TICKET)
		enc_u64(&rest, time_of(r, t).ticket);
	if (q->op == KV_RESERVE_LIST && r->reservations)
		reservations_list(r->reservations, &rest);
	if (!r->reservations || q->op == KV_RESERVE_TICKET || q->op == KV_RESERVE_LIST) {
		reply_with(r, c, &rest);
		return;
	}
	reservations_call(r->reservations, c, q, time_of(r, t));
	if (q->op != KV_RESERVE_RENEW)
		kv__reserve_examine(r, t);
}

/* ---- commands ---- */

struct trial {
	struct reservations *table;
	const struct kv_caller *caller; /* that may wait here; or NULL */
	struct reservations_time now;
	bool waits;
};

static void judge(void *ctx, const struct tsm_writer *w)
{
	struct trial *j = ctx;

	j->waits = reservations_delay(j->table, w, j->caller, j->now);
}

static bool must_wait(struct kv_replica *r, const struct kv_caller *c, struct slice command,
		      const struct kv_time *t)
{
	struct trial j = {r->reservations, c, time_of(r, t), false};

	tsm_command_writer(command, judge, &j);
	return j.waits;
}

static void refuse(struct kv_replica *r, const struct kv_caller *c, int status)
{
	struct buf reply = BUF_INIT;

	tsm_reply_encode_error(&reply, status);
	buf_must(&reply);
	kv__reply(r, c, 0, buf_slice(&reply));
	buf_release(&reply);
}

/* An earlier copy of a request may have been executed. So a request gets no result here, and its client
 * sends it again. The client of a piece cancels its commit, and that of a claim releases it. */
bool kv__reserve_delays(struct kv_replica *r, const struct kv_caller *c, struct slice command,
			const struct kv_time *t)
{
	uint16_t place = r->reservations ? tsm_claim_place(command) : 0;

	if (!r->reservations)
		return false;
	if (place && reservations_in_place(r->reservations, place)) {
		refuse(r, c, TSM_CLAIM_WATCHED);
		return true;
	}
	if (!tsm_command_is_large(command))
		return must_wait(r, c, command, t);
	if (!must_wait(r, NULL, command, t))
		return false;
	refuse(r, c, ERR_ABORTED);
	return true;
}

bool kv__reserve_refuses(struct kv_replica *r, struct slice command, const struct kv_time *t)
{
	struct buf vote = BUF_INIT;
	uint32_t to;

	if (!r->reservations || !tsm_prepare_sequence(command) || !must_wait(r, NULL, command, t))
		return false;
	if (tsm_prepare_refuse(command, r->group, ERR_ABORTED, &vote, &to))
		r->io->send_txn(r->io_ctx, r->group, to, buf_slice(&vote));
	buf_release(&vote);
	return true;
}
