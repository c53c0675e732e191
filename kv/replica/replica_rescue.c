/* A replica's part in a rescue (docs/internals/rescue-protocol.md). */
#include "base/err.h"
#include "kv/replica/replica_internal.h"
#include "kv/roster/rescue_wire.h"

#define RECORDS_SIZE_MAX 256u /* bytes around an entry in the log, with the promise before it */

void kv_replica_halt(struct kv_replica *r, uint64_t below, const struct kv_time *t)
{
	struct paxos_update up;

	r->halted_below = below;
	(void)kv__step(r, &(struct paxos_event){.kind = PAXOS_EV_HALT, .below = below}, t, &up);
}

void kv_replica_tail(struct kv_replica *r, struct paxos_tail *out)
{
	paxos_tail(r->paxos, out);
}

int kv_replica_relics(struct kv_replica *r, uint64_t slot, struct buf *out)
{
	struct paxos_entry *e;
	int err = 0;

	while (out->len < PAXOS_PAGE_BYTES && (err = paxos_read_entry(r->paxos, slot++, &e)) == 0) {
		buf_reset(&r->scratch);
		paxos_entry_encode(e, &r->scratch);
		buf_must(&r->scratch);
		kv_relic_encode(out, &(struct kv_relic){e->ballot, e->kind == PAXOS_STOP,
							buf_slice(&r->scratch)});
		paxos_entry_unref(e);
	}
	return err == ERR_NOMEM || !buf_ok(out) ? ERR_NOMEM : 0;
}

/* Even a full log takes the entries that it has already. */
static bool has_room(struct kv_replica *r, const struct paxos_entry *e)
{
	struct paxos_entry *own = NULL;
	bool has_it = paxos_read_entry(r->paxos, e->slot, &own) == 0 && own->ballot >= e->ballot;

	paxos_entry_unref(own);
	return has_it || r->io->log_can_take(r->io_ctx, e->len + RECORDS_SIZE_MAX);
}

int kv_replica_dictate(struct kv_replica *r, uint64_t slot, struct slice page, const struct kv_time *t)
{
	struct paxos_status s;
	struct kv_relic relic;
	struct dec d;
	int err = 0;

	if (r->refused)
		return r->refused;
	paxos_status(r->paxos, t->mono_ns, &s);
	dec_init(&d, page);
	for (; !err && kv_relic_next(&d, &relic); slot++) {
		struct paxos_event ev = {.kind = PAXOS_EV_DICTATE, .entry = NULL};
		struct paxos_update up;

		if (slot <= s.commit)
			continue;
		err = paxos_entry_decode(relic.ballot, slot, relic.stored, &ev.entry);
		if (!err)
			err = has_room(r, ev.entry) ? kv__step(r, &ev, t, &up) : ERR_BUSY;
		paxos_entry_unref(ev.entry);
	}
	if (err || d.err)
		return err ? err : d.err;
	return r->scheduled + 1 < slot ? ERR_BUSY : 0; /* replacements wait for the disk */
}
