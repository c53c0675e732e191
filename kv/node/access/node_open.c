/* KV_OPEN: the meta group issues client ids, by one anonymous ADD. An id whose answer is lost is never
 * used by anybody. */
#include "base/bytes.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "kv/node/node_internal.h"
#include "kv/replica/meta_request.h"
#include "txn/machine/tsm.h"

#define FIRST_LOOK_NS (500 * NS_PER_MS) /* at the new record: its patience may be the shortest */

static const struct txn_field counter = {.width = 8};

static int encode_add(struct slice key, uint64_t sequence, uint64_t age, struct buf *out)
{
	struct txn_mini m;
	int err;

	txn_mini_init(&m);
	(void)txn_add(&m, key, counter, 1, true);
	err = kv_meta_request(&m, key, sequence, age, out);
	txn_mini_release(&m);
	return err;
}

void kv__open_client(struct kv_node *n, const struct kv_caller *c)
{
	const struct node_conn *conn = kv__vetted_conn(n, c);
	struct node_group *meta = n->groups[0];
	struct kv_time t = kv__now(n);
	struct buf key = BUF_INIT, request = BUF_INIT;
	int err;

	if (!n->has_layout || !meta) {
		kv__answer(n, c, n->has_layout ? ERR_NO_GROUP : ERR_NOT_READY, n->hint[0],
			   (struct slice){0});
		return;
	}
	if (conn && !kv__vet_pace(n, conn->identity)) {
		kv__answer(n, c, ERR_BUSY, 0, (struct slice){0});
		return;
	}
	FAILPOINT(session_open);
	kv_replica_slow(meta->replica, 0);
	kv_meta_key(&key, KV_KEY_CLIENTS);
	err = buf_ok(&key) ? encode_add(buf_slice(&key), ++n->anonymous, t.wall_ns, &request)
			   : ERR_NOMEM;
	if (err)
		kv__answer(n, c, err, 0, (struct slice){0});
	else
		kv_replica_exec(meta->replica, c, buf_slice(&request), &t);
	buf_release(&key);
	buf_release(&request);
	kv__touch(meta);
}

static int decode_count(struct slice reply, uint64_t *count)
{
	struct txn_mini m;
	struct txn_result r;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	(void)txn_add(&m, slice_str("counter"), counter, 1, true); /* the shape of the result */
	txn_result_prepare(&r, &m);
	err = m.err ? m.err : txn_result_merge(&r, reply);
	if (!err)
		err = r.status;
	if (!err)
		*count = r.numbers[0];
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static void note_count(struct kv_node *n, uint64_t count)
{
	if (count > n->sessions.issued)
		n->sessions.issued = count;
}

int kv__opened_id(struct kv_node *n, const struct kv_caller *c, struct slice reply, uint64_t *id)
{
	const struct node_conn *conn = kv__vetted_conn(n, c);
	int err = decode_count(reply, id);

	if (err)
		return err;
	note_count(n, *id);
	kv__bury_look_within(n, FIRST_LOOK_NS);
	if (conn || n->roster.access.door == KV_DOOR_CLOSED)
		*id = kv_id_make(*id, conn ? conn->identity.pass : 0);
	return *id ? 0 : ERR_NOSPACE;
}

int kv__ask_meta(struct kv_node *n, struct kv_client *c, uint64_t id, bool *alive)
{
	struct buf count = BUF_INIT, record = BUF_INIT;
	struct txn_mini m;
	struct txn_result r;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_meta_key(&count, KV_KEY_CLIENTS);
	kv_session_key(&record, id);
	txn_get(&m, buf_slice(&count));
	txn_get(&m, buf_slice(&record));
	err = buf_ok(&count) ? txn_exec(kv_client_executor(c), &m, &r) : ERR_NOMEM;
	if (!err && r.reads[0].value.value.len != counter.width)
		err = ERR_CORRUPT;
	if (!err)
		note_count(n, le64_get(r.reads[0].value.value.p));
	if (!err && alive)
		*alive = r.reads[1].value.status == 0;
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&record);
	buf_release(&count);
	return err;
}
