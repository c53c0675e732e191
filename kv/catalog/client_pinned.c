/* Reads at a pin. Nothing there changes, so one round over the groups is enough. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

struct pinned_read {
	const struct kv_pinned *p;
	uint64_t deadline_ns;
	struct txn_mini m; /* a shallow copy; it owns its reads once there are `resumed` ones */
	struct buf *resumed; /* by read: where it goes on */
	struct txn_part parts[TXN_GROUPS_MAX];
	struct buf replies[TXN_GROUPS_MAX];
	struct slice bodies[TXN_GROUPS_MAX];
};

static int read_part(void *ctx, uint32_t i)
{
	struct pinned_read *q = ctx;
	struct slice part = buf_slice(&q->parts[i].body);
	struct buf request = BUF_INIT;
	struct kv_call call = {.group = q->parts[i].group, .type = KV_READ};
	bool unknown = false;
	int err = ERR_NOMEM;

	if (q->parts[i].group == 0)
		buf_add_slice(&request, part);
	else
		tsm_read_at(&request, q->p->id, part);
	call.request = buf_slice(&request);
	call.reply_bytes = kv__reply_bytes(q->p->client, &q->m, call.group);
	if (buf_ok(&request))
		err = kv__call(q->p->client, &call, q->deadline_ns, &unknown, &q->replies[i],
			       &q->bodies[i]);
	buf_release(&request);
	return err;
}

static int read_once(struct pinned_read *q, const struct txn_mini *m, struct txn_result *r)
{
	uint32_t n;
	int err = kv__split(q->p->client, m, (struct slice){0}, q->parts, &n);

	if (err)
		return err;
	q->p->client->stats.reads++;
	err = kv_fan_out(n, read_part, q);
	txn_result_prepare(r, m);
	for (uint32_t i = 0; i < n; i++) {
		if (!err)
			err = txn_result_merge(r, q->bodies[i]);
		buf_release(&q->replies[i]);
	}
	txn_parts_release(q->parts, n);
	return err;
}

/* A scan that meets many newer keys pauses, with an item of version 0 (txn/txn.h). Takes these out.
 * True: a scan has no other item yet, and @q->m now asks for the rest. */
static bool resume_scans(struct pinned_read *q, struct txn_result *r)
{
	bool again = false;

	for (uint32_t i = 0; i < r->read_count; i++) {
		struct txn_read_result *scan = &r->reads[i];
		struct buf *from;

		if (scan->item_count == 0 || scan->items[scan->item_count - 1].version != 0)
			continue;
		if (--scan->item_count > 0)
			continue;
		if (!q->resumed) {
			q->resumed = mem_must_alloc(r->read_count * sizeof(*q->resumed));
			q->m.reads = mem_must_dup(q->m.reads, r->read_count * sizeof(*q->m.reads));
		}
		from = &q->resumed[i];
		(void)buf_set(from, scan->items[0].key);
		buf_add_u8(from, 0);
		buf_must(from);
		q->m.reads[i].key = buf_slice(from);
		again = true;
	}
	return again;
}

static int pinned_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	struct kv_pinned *p = container_of(x, struct kv_pinned, executor);
	struct kv_client *c = p->client;
	uint64_t backoff = BACKOFF_NS_MIN;
	struct pinned_read *q;
	int err = m->mut_count ? ERR_READ_ONLY : m->err;

	if (err)
		return err;
	q = mem_must_alloc(sizeof(*q));
	q->p = p;
	q->m = *m;
	q->deadline_ns = kv__deadline(c);
	while (!err) {
		uint64_t version = c->layout.version;

		err = read_once(q, &q->m, r);
		if (!err && r->status == ERR_WRONG_SHARD)
			err = kv__map_was_stale(c, version, &backoff, q->deadline_ns);
		else if (!err && (kv__worth_another_try(r->status) || r->status == ERR_NOT_LEADER))
			err = kv__pause(c, &backoff, q->deadline_ns);
		else if (err || r->status || !resume_scans(q, r))
			break;
	}
	for (uint32_t i = 0; q->resumed && i < m->read_count; i++)
		buf_release(&q->resumed[i]);
	mem_free(q->resumed ? q->m.reads : NULL);
	mem_free(q->resumed);
	mem_free(q);
	return err ? err : r->status;
}

void kv_pinned_init(struct kv_pinned *p, struct kv_client *c, uint64_t id)
{
	*p = (struct kv_pinned){.executor.exec = pinned_exec, .client = c, .id = id};
}
