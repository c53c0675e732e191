/* Pagers: each call asks the group that owns the cursor for one page of a query. */
#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/changes.h"
#include "kv/catalog/snap_internal.h"
#include "txn/machine/tsm_query.h"

static_assert(KV_STATE_EMPTY == TSM_STATE_EMPTY, "states travel as they are");
static_assert(KV_STATE_LIVE == TSM_STATE_LIVE, "states travel as they are");
static_assert(KV_CHANGE_VALUE_MAX == TSM_QUERY_VALUE_MAX, "the nodes leave values out");
static_assert(KV_FEW_CHANGES_BYTES == TSM_QUERY_FEW_BYTES, "the nodes withhold pages");
static_assert(KV_NAMES_INODES_MAX * 8 + 4096 <= COMMAND_SIZE_MAX, "a request holds all inodes");

/* An empty @end is no bound. */
static struct slice nearer_end(struct slice end, struct slice other)
{
	return end.len > 0 && slice_cmp(end, other) < 0 ? end : other;
}

static void move_cursor(struct kv_pager *p, struct slice key)
{
	(void)buf_set(&p->cursor, key);
	buf_must(&p->cursor);
	p->done = slice_cmp(key, buf_slice(&p->to)) >= 0;
}

void kv_pager_init(struct kv_pager *p, struct kv_client *c, struct slice from, struct slice to)
{
	uint8_t meta[2];

	be16_put(meta, TXN_PLACES);
	*p = (struct kv_pager){.client = c};
	buf_add_slice(&p->to, nearer_end(to, slice_of(meta, sizeof(meta))));
	buf_must(&p->to);
	move_cursor(p, from);
}

void kv_pager_release(struct kv_pager *p)
{
	mem_free(p->items);
	buf_release(&p->cursor);
	buf_release(&p->to);
	buf_release(&p->reply);
	*p = (struct kv_pager){.done = true};
}

/* A mirror writes these keys into another store, so none may lie outside the range. */
static int take_page(struct kv_pager *p, struct tsm_query_page *page)
{
	struct slice low = buf_slice(&p->cursor);

	if (slice_cmp(page->next, low) <= 0 || slice_cmp(page->next, buf_slice(&p->to)) > 0)
		return ERR_PROTO;
	mem_free(p->items);
	p->items = mem_try_alloc((page->count + 1) * sizeof(*p->items));
	if (!p->items)
		return ERR_NOMEM;
	for (uint32_t i = 0; i < page->count; i++) {
		struct tsm_query_item item = tsm_query_item_decode(&page->items);
		int order = slice_cmp(item.key, low);

		if (order < 0 || (order == 0 && i > 0) || slice_cmp(item.key, page->next) >= 0)
			return ERR_PROTO;
		p->items[i] = (struct kv_page_item){item.key, item.exists, item.size, item.value};
		low = item.key;
	}
	if (dec_end(&page->items) != 0)
		return ERR_PROTO;
	p->count = page->count;
	p->digest = (struct kv_digest){page->sum, page->keys, page->bytes};
	p->visited += page->visited;
	move_cursor(p, page->next);
	return 0;
}

static int ask_owner(struct kv_pager *p, struct tsm_query q, uint64_t deadline_ns,
		     struct slice *body)
{
	struct kv_call call = {.type = KV_READ, .reply_bytes = p->reply.len};
	struct buf request = BUF_INIT;
	bool unknown = false;
	int err = ERR_NOMEM;

	q.skipped_kinds = p->skipped_kinds;
	q.effort = (uint32_t)u64_min(p->effort ? p->effort : UINT32_MAX, TSM_QUERY_EFFORT_MAX);
	q.page_bytes = p->page_bytes;
	q.from = buf_slice(&p->cursor);
	kv_client_range(p->client, q.from, &q.to);
	q.to = nearer_end(q.to, buf_slice(&p->to));
	tsm_read_query(&request, &q);
	call.group = kv_layout_group_of(&p->client->layout, q.from);
	call.request = buf_slice(&request);
	p->client->stats.reads++;
	if (buf_ok(&request))
		err = kv__call(p->client, &call, deadline_ns, &unknown, &p->reply, body);
	buf_release(&request);
	return err;
}

static int next_page(struct kv_pager *p, struct tsm_query q)
{
	struct kv_client *c = p->client;
	uint64_t backoff_ns = BACKOFF_NS_MIN, deadline_ns = kv__deadline(c);
	int err = u64_max(p->cursor.len, p->to.len) > TSM_QUERY_BOUND_MAX ? ERR_INVAL : 0;

	p->count = 0;
	p->digest = (struct kv_digest){0};
	while (!err && !p->done) {
		uint64_t version = c->layout.version;
		struct tsm_query_page page;
		struct slice body;

		err = ask_owner(p, q, deadline_ns, &body);
		if (err)
			return err;
		err = tsm_query_decode(body, &page);
		if (!err)
			return take_page(p, &page);
		if (err == ERR_WRONG_SHARD)
			err = kv__map_was_stale(c, version, &backoff_ns, deadline_ns);
		else if (kv__worth_another_try(err) || err == ERR_NOT_LEADER)
			err = kv__pause(c, &backoff_ns, deadline_ns);
	}
	return err;
}

int kv_changes_next(struct kv_pager *p, uint64_t have, uint64_t want)
{
	enum tsm_query_op op = p->keys_only ? TSM_QUERY_CHANGED_KEYS : TSM_QUERY_CHANGES;

	return next_page(p, (struct tsm_query){.op = op, .have = have, .want = want});
}

/* The condition meets all locks and claims of its range. Its verdict does not matter. */
static int settle_shard(struct kv_pager *p)
{
	struct snap_request q;
	struct slice end;
	int err;

	kv_client_range(p->client, buf_slice(&p->cursor), &end);
	end = nearer_end(end, buf_slice(&p->to));
	kv__snap_request_init(&q);
	txn_if_range_empty(&q.m, buf_slice(&p->cursor), end);
	move_cursor(p, end);
	err = kv__snap_request_end(&q, txn_exec(kv_client_executor(p->client), &q.m, &q.r));
	return err == ERR_CONDITION || err == ERR_TOO_BIG ? 0 : err;
}

static void note_claimed(void *ctx, const struct txn_claim *k, bool wanted)
{
	(void)k;
	(void)wanted;
	*(bool *)ctx = true;
}

int kv_changes_settle(struct kv_client *c, bool spares_claims)
{
	bool claimed = false;
	struct kv_pager p;
	int err = 0;

	for (uint32_t i = 1; spares_claims && !err && i < c->layout.group_count; i++)
		err = kv_client_claims(c, c->layout.groups[i].id, note_claimed, &claimed);
	if (err || claimed)
		return err ? err : ERR_WOULD_BLOCK;
	kv_pager_init(&p, c, slice_of("\0\0", 2), (struct slice){0});
	while (!err && !p.done)
		err = settle_shard(&p);
	kv_pager_release(&p);
	return err;
}

int kv_changes_scout(struct kv_pager *p, uint64_t have, uint64_t want)
{
	return next_page(p, (struct tsm_query){TSM_QUERY_FEW_CHANGES, .have = have, .want = want});
}

int kv_names_next(struct kv_pager *p, uint64_t snapshot, const uint64_t *inodes, uint32_t count)
{
	struct tsm_query q = {.op = TSM_QUERY_NAMES, .want = snapshot};
	struct buf list = BUF_INIT;
	int err;

	CHECK(count <= KV_NAMES_INODES_MAX);
	for (uint32_t i = 0; i < count; i++) {
		CHECK(i == 0 || inodes[i - 1] < inodes[i]);
		buf_add_be64(&list, inodes[i]);
	}
	buf_must(&list);
	q.inodes = buf_slice(&list);
	err = next_page(p, q);
	buf_release(&list);
	return err;
}

int kv_digest_next(struct kv_pager *p, uint64_t snapshot, uint64_t salt)
{
	return next_page(p, (struct tsm_query){TSM_QUERY_DIGEST, .want = snapshot, .salt = salt});
}

int kv_hashes_next(struct kv_pager *p, uint64_t snapshot, uint64_t salt)
{
	return next_page(p, (struct tsm_query){TSM_QUERY_HASHES, .want = snapshot, .salt = salt});
}

int kv_digest_rest(struct kv_pager *p, uint64_t snapshot, uint64_t salt, struct kv_digest *sum)
{
	int err = 0;

	while (!err && !p->done) {
		err = kv_digest_next(p, snapshot, salt);
		sum->sum += p->digest.sum;
		sum->keys += p->digest.keys;
		sum->bytes += p->digest.bytes;
	}
	return err;
}
