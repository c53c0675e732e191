/* Finds out what the calls of a leader wait for at this moment. Changes nothing. */
#include "kv/replica/replica_internal.h"
#include "kv/replica/reservations.h"

#define SILENT_NS (300 * NS_PER_MS) /* several heartbeats */

struct search {
	struct kv_replica *replica;
	struct paxos_status status;
	kv_waiter_fn *fn;
	void *ctx;
};

static bool is_heard(const struct paxos_member_status *m)
{
	return m->silent_ns < SILENT_NS;
}

bool kv_status_has_majority(const struct paxos_status *s, uint64_t silent_ns)
{
	uint32_t heard = 0;

	for (uint32_t i = 0; i < s->member_count; i++)
		heard += s->members[i].silent_ns < silent_ns;
	return 2 * heard > s->member_count;
}

static struct kv_waiter here(const struct search *x, enum trace_where where)
{
	return (struct kv_waiter){.place = {where, x->status.leader, TRACE_GROUP(x->replica->group)}};
}

static struct kv_waiter for_followers(const struct search *x)
{
	return here(x, kv_status_has_majority(&x->status, SILENT_NS) ? TRACE_FOLLOWERS
								     : TRACE_NO_MAJORITY);
}

/* A member that has received an entry, and has not accepted it, is writing it to its disk. */
static struct kv_waiter for_slot(const struct search *x, uint64_t slot)
{
	const struct paxos_status *s = &x->status;
	struct kv_waiter w = for_followers(x);
	uint32_t reached = 0, writer = 0;

	if (w.place.where == TRACE_NO_MAJORITY)
		return w;
	w.slot = slot;
	for (const struct paxos_member_status *m = s->members; m < s->members + s->member_count; m++) {
		bool writes = m->accepted < slot && m->received >= slot && is_heard(m);

		reached += writes || m->accepted >= slot;
		if (writes && m->node != s->leader)
			w.writers[w.writer_count++] = m->node;
		if (writes && writer != s->leader)
			writer = m->node;
		if (m->received < slot && is_heard(m))
			w.unreached = m->node;
	}
	if (writer == s->leader || (writer && 2 * reached > s->member_count)) {
		w.place.where = TRACE_DISK;
		w.place.node = writer;
		w.unreached = 0;
	}
	return w;
}

/* Of a command or read that has to let earlier entries go first. */
static struct kv_waiter in_line(const struct search *x)
{
	if (x->status.last > x->status.commit)
		return for_slot(x, x->status.commit + 1);
	return here(x, TRACE_QUEUE);
}

static void tell_command(const struct search *x, struct slice command, struct kv_waiter w)
{
	if (tsm_command_id(command, &w.client, &w.sequence))
		x->fn(x->ctx, &w);
}

static void search_entry(const struct search *x, uint64_t slot)
{
	struct kv_waiter w = for_slot(x, slot);
	struct paxos_entry *e;
	struct dec d;

	if (paxos_read_entry(x->replica->paxos, slot, &e) != 0)
		return;
	dec_init(&d, slice_of(e->data, e->len));
	while (e->kind == PAXOS_COMMANDS && !d.err && dec_rest(&d).len > 0)
		tell_command(x, dec_bytes(&d, COMMAND_SIZE_MAX), w);
	paxos_entry_unref(e);
}

static void search_commands(const struct search *x)
{
	struct kv_replica *r = x->replica;
	struct kv_waiter w = in_line(x);
	const struct admin_wait *a;
	const struct command *c;

	STAILQ_FOREACH(c, &r->queue, link)
		tell_command(x, slice_of(c->data, c->len), w);
	STAILQ_FOREACH(a, &r->admins, link) {
		w.caller = &a->caller;
		x->fn(x->ctx, &w);
	}
	w = here(x, TRACE_LEASE);
	if (!TAILQ_EMPTY(&r->recalling))
		kv_lessor_name_awaited(r->lessor);
	TAILQ_FOREACH(c, &r->recalling, recalling) {
		w.place.holder = c->write.awaited;
		tell_command(x, slice_of(c->data, c->len), w);
	}
	for (uint64_t slot = x->status.last; slot > x->status.commit; slot--)
		search_entry(x, slot);
}

static void search_reads(const struct search *x)
{
	for (const struct read *q = x->replica->reads; q; q = q->hh.next) {
		struct kv_waiter w = !q->ready && x->status.serving ? for_followers(x) : in_line(x);

		w.caller = &q->caller;
		if (!q->scheduled)
			x->fn(x->ctx, &w);
	}
}

static void tell_machine_wait(const struct search *x, const struct tsm_wait *t)
{
	struct kv_waiter w = here(x, t->for_claim ? TRACE_CLAIM : TRACE_TRANSACTION_LOCK);
	const struct read *q = NULL;

	HASH_FIND(hh, x->replica->reads, &t->token, sizeof(t->token), q);
	w.caller = q ? &q->caller : NULL;
	w.client = t->client;
	w.sequence = t->sequence;
	w.place.holder = t->holder;
	if (t->for_vote)
		w.place = (struct trace_place){TRACE_OTHER_GROUP, .group = TRACE_GROUP(t->group)};
	x->fn(x->ctx, &w);
}

static void tell_reservation(void *search, const struct kv_caller *c, uint64_t holder)
{
	const struct search *x = search;
	struct kv_waiter w = here(x, TRACE_RESERVATION);

	w.caller = c;
	w.place.holder = holder;
	x->fn(x->ctx, &w);
}

void kv_replica_waiters(struct kv_replica *r, struct slice waits, uint64_t now_ns, kv_waiter_fn *fn,
			void *ctx)
{
	struct search x = {.replica = r, .fn = fn, .ctx = ctx};
	struct tsm_wait t;

	if (!r->leading)
		return;
	paxos_status(r->paxos, now_ns, &x.status);
	search_commands(&x);
	search_reads(&x);
	if (r->reservations)
		reservations_waiters(r->reservations, tell_reservation, &x);
	for (size_t at = 0; at + sizeof(t) <= waits.len; at += sizeof(t)) {
		memcpy(&t, waits.p + at, sizeof(t));
		tell_machine_wait(&x, &t);
	}
}
