/* Which transaction is a call's, and when it committed, is noted where requests leave (in the calling
 * fiber) and where the state machine answers them: so it is known of calls that never returned, too. */
#include "base/mem.h"
#include "kv/session.h"
#include "tests/sim/workloads/sim_fs_locks.h"
#include "tests/sim/workloads/sim_fsync.h"
#include "txn/machine/tsm_internal.h"
#include "txn/reply_codec.h"

struct request { /* that may be a call's change */
	struct request_id {
		uint64_t client, sequence;
	} id;
	struct fsim_call *call; /* NULL: it is a batch of this mount, up to this stamp */
	uint32_t mount;
	uint64_t stamp;
	uint64_t prepared_ns; /* when its last part got its locks */
	bool committed;
	UT_hash_handle hh;
};

static struct request *requests;

void __real_tsm_request_encode(const struct tsm_request *q, struct buf *out);
void __wrap_tsm_request_encode(const struct tsm_request *q, struct buf *out);
void __real_txn__reply(struct tsm *t, struct txn_id id, struct slice reply);
void __wrap_txn__reply(struct tsm *t, struct txn_id id, struct slice reply);

/* A call that finds its session closed opens the next one, in its own fiber. */
static bool is_session_record(struct slice key)
{
	struct buf prefix = BUF_INIT;
	bool yes;

	kv_meta_key(&prefix, KV_KEY_SESSION);
	yes = slice_has_prefix(key, buf_slice(&prefix));
	buf_release(&prefix);
	return yes;
}

static void note_request(uint64_t client, uint64_t sequence)
{
	struct fsim_worker *w = fsim__worker_here();
	const struct fsim_mount *m = fsim__batcher_here();
	struct request_id id = {.client = client, .sequence = sequence};
	struct request *r;

	HASH_FIND(hh, requests, &id, sizeof(id), r);
	if (r || !(m || (w && w->main)))
		return;
	r = mem_must_alloc(sizeof(*r));
	r->id = id;
	if (m) {
		r->mount = m->incarnation;
		r->stamp = m->batch_stamp;
	} else {
		r->call = w->call;
	}
	HASH_ADD(hh, requests, id, sizeof(r->id), r);
}

void __wrap_tsm_request_encode(const struct tsm_request *q, struct buf *out)
{
	if (!is_session_record(q->home))
		note_request(q->client, q->sequence);
	__real_tsm_request_encode(q, out);
}

SIM_WRAP(void, tsm_command_commit, (struct buf * out, const struct tsm_large *l, uint64_t stamp))
{
	struct fsim_worker *w = fsim__worker_here();

	if (w)
		w->call->in_pieces = true;
	note_request(l->client, l->sequence);
	__real_tsm_command_commit(out, l, stamp);
}

void sim_fs_on_recall(uint64_t client, uint64_t sequence)
{
	struct request_id key = {.client = client, .sequence = sequence};
	struct request *r;

	HASH_FIND(hh, requests, &key, sizeof(key), r);
	if (r && r->call)
		r->call->recalled = true;
}

void sim_fs_on_entry(const struct tsm *t)
{
	static uint64_t clocks[GROUPS_MAX]; /* of the foremost replica */

	for (const struct tx *tx = t->txs; tx; tx = tx->hh.next) {
		struct request_id key = {.client = tx->id.client, .sequence = tx->id.sequence};
		struct request *r;

		if (tx->waiting || tx->stamp <= clocks[t->cfg.group])
			continue;
		HASH_FIND(hh, requests, &key, sizeof(key), r);
		if (r)
			r->prepared_ns = sim_now();
	}
	if (t->last > clocks[t->cfg.group])
		clocks[t->cfg.group] = t->last;
}

/* A staged commit takes effect when all its parts hold their locks: nobody sees an old value later. */
static uint64_t effective_ns(struct tsm *t, struct txn_id id, const struct request *r)
{
	const struct coord *c = txn__coord_find(t, id);

	return c && c->stages && !(t->in_entry && c->role == ROLE_ANSWERED) ? r->prepared_ns : sim_now();
}

static void note_commit(struct request *r, uint64_t stamp, uint64_t at_ns)
{
	if (!r->call) {
		ysim_stored(r->mount, r->stamp);
		return;
	}
	if (r->committed && r->call->stamp != stamp)
		sim_violation("%s: has two stamps", fsim__text(r->call));
	if (!r->committed) {
		fsim__locks_committed(r->call, r->id.client, at_ns);
		r->call->commit_ns = sim_now();
	}
	r->call->commits += !r->committed;
	r->committed = true;
	r->call->stamp = stamp;
}

/* On every replica that executes it, and each time that it is asked for again. */
void __wrap_txn__reply(struct tsm *t, struct txn_id id, struct slice reply)
{
	struct request_id key = {.client = id.client, .sequence = id.sequence};
	struct request *r;
	struct reply_head h;
	struct slice items;

	HASH_FIND(hh, requests, &key, sizeof(key), r);
	if (r && txn__reply_decode_head(reply, &h, &items) == 0 && h.status == 0 && h.stamp)
		note_commit(r, h.stamp, effective_ns(t, id, r));
	__real_txn__reply(t, id, reply);
}

void __real_txn__client_close(struct tsm *t, struct client *c);
void __wrap_txn__client_close(struct tsm *t, struct client *c);

void __wrap_txn__client_close(struct tsm *t, struct client *c)
{
	fsim__locks_closed(c->id);
	__real_txn__client_close(t, c);
}
