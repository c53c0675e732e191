#include "admin/mirror/mirror_copy.h"

#include "base/check.h"
#include "base/err.h"
#include "base/fiber_group.h"
#include "base/mem.h"
#include "base/u64.h"

#define BATCHES	     64u
#define BATCH_ITEMS  256u
#define BATCH_BYTES  (256u << 10) /* and the rest of the last item */
#define FLYING_BYTES (7u << 20)	  /* 560 Mbit/s at a round trip of 100 ms */
#define FLYING_MIN   (2ull * BATCH_BYTES)
#define SLOW_NS	     (2 * NS_PER_S) /* a batch that takes longer shrinks the window */
#define SAVE_BYTES   (2u << 20)
#define SAVE_NS	     NS_PER_S

static_assert(MIRROR_LIST_BYTES_MAX + FLYING_BYTES + 2 * BATCH_BYTES + SAVE_BYTES <= 15u << 20,
	      "a cut repeats at most 16 MiB, with the headers of packets");
static_assert(BATCH_ITEMS <= TXN_MUTS_MAX, "a batch is one request");

struct batch { /* neighbouring keys of one group of the standby; a fiber reads and writes them */
	struct copier *copier;
	struct txn_mini reads, writes;
	struct mirror_counts counts;
	struct buf cursor; /* once it and all earlier batches are stored */
	bool is_stored, was_slow;
};

struct copier {
	const struct mirror_copy *job;
	struct kv_pinned wanted;
	struct batch batches[BATCHES]; /* a ring, in the order of keys */
	uint32_t retired, started;
	uint64_t window_bytes, flying_bytes, unsaved_bytes;
	struct buf cursor; /* of the last retired batch; empty once it is saved */
	uint64_t save_ns;
	struct mirror_pace pace;
	struct fiber_group fibers;
	int err;
	struct msg why;
};

/* ERR_STALE promises that no write is in doubt, so any other error replaces it. */
static void fail(struct copier *c, int err, const struct msg *why)
{
	if (!err || (c->err && c->err != ERR_STALE))
		return;
	c->err = err;
	c->why = *why;
}

static void fail_at(struct copier *c, int err, const char *site)
{
	struct msg why;

	fail(c, mirror_blame(&why, err, site), &why);
}

/* ---- one batch ---- */

static int fetch(struct batch *b, struct txn_result *values)
{
	int err = b->reads.read_count ? txn_exec(&b->copier->wanted.executor, &b->reads, values)
				      : b->reads.err;

	for (uint32_t i = 0; !err && i < b->reads.read_count; i++) {
		err = values->reads[i].value.status;
		txn_put_ref(&b->writes, b->reads.reads[i].key, values->reads[i].value.value);
	}
	return err;
}

static int store(struct batch *b, struct txn_result *result)
{
	const struct mirror_copy *job = b->copier->job;
	int err = txn_exec(kv_client_executor(job->standby), &b->writes, result);

	if (err != ERR_PROTO || job->pass != MIRROR_REVERTS)
		return err;
	*job->lacks_reverts = true;
	return 0;
}

static void batch_main(void *arg)
{
	struct batch *b = arg;
	struct copier *c = b->copier;
	uint64_t begin_ns = env_mono_ns(fiber_env());
	struct txn_result values, result;

	txn_result_init(&values);
	txn_result_init(&result);
	if (!c->err)
		fail_at(c, fetch(b, &values), c->job->want.site);
	if (!c->err && b->counts.bytes > 0)
		fail_at(c, store(b, &result), "standby");
	b->is_stored = !c->err;
	b->was_slow = env_mono_ns(fiber_env()) - begin_ns > SLOW_NS;
	txn_result_release(&result);
	txn_result_release(&values);
}

static void batch_add(struct batch *b, const struct kv_page_item *item)
{
	if (!item->exists)
		txn_delete(&b->writes, item->key);
	else if (b->copier->job->pass == MIRROR_REVERTS)
		txn_revert(&b->writes, item->key);
	else if (item->value.len == item->size)
		txn_put(&b->writes, item->key, item->value);
	else
		txn_get(&b->reads, item->key);
	b->counts.puts += item->exists;
	b->counts.deletes += !item->exists;
	b->counts.bytes += item->key.len + item->size;
}

/* Takes items from @d, and returns the key at which the next batch begins. */
static struct slice batch_fill(struct batch *b, struct dec *d, struct slice page_end)
{
	const struct mirror_copy *job = b->copier->job;
	const struct kv_layout *layout = kv_client_layout(job->standby);
	struct kv_page_item item;
	uint32_t group = 0;

	for (struct dec rest = *d; mirror_item_decode(&rest, &item); *d = rest) {
		uint32_t owner = kv_layout_group_of(layout, item.key);

		CHECK(owner != 0);
		if (job->pass == (item.exists ? MIRROR_DELETES : MIRROR_REVERTS))
			continue;
		if ((group && owner != group) || b->counts.bytes >= BATCH_BYTES ||
		    b->counts.puts + b->counts.deletes == BATCH_ITEMS)
			return item.key;
		group = owner;
		batch_add(b, &item);
	}
	return page_end;
}

static void batch_release(struct batch *b)
{
	txn_mini_release(&b->reads);
	txn_mini_release(&b->writes);
	buf_release(&b->cursor);
}

/* ---- the window ---- */

/* On a slow link, the last batches of a full window would time out while they wait for their turn. */
static void adapt_window(struct copier *c, const struct batch *b)
{
	if (b->was_slow)
		c->window_bytes = u64_max(c->window_bytes - b->counts.bytes / 2, FLYING_MIN);
	else
		c->window_bytes = u64_min(c->window_bytes + b->counts.bytes, FLYING_BYTES);
}

static void retire(struct copier *c)
{
	for (; c->retired != c->started; c->retired++) {
		struct batch *b = &c->batches[c->retired % BATCHES];

		if (!b->is_stored)
			return;
		c->job->stored->puts += b->counts.puts;
		c->job->stored->deletes += b->counts.deletes;
		c->job->stored->bytes += b->counts.bytes;
		c->flying_bytes -= b->counts.bytes;
		c->unsaved_bytes += b->counts.bytes;
		adapt_window(c, b);
		buf_move(&c->cursor, &b->cursor);
		batch_release(b);
	}
}

static bool must_save(const struct copier *c)
{
	return c->job->save && c->cursor.len > 0 &&
	       (c->unsaved_bytes >= SAVE_BYTES || env_mono_ns(fiber_env()) >= c->save_ns);
}

static void save(struct copier *c)
{
	struct msg why = {""};

	fail(c, c->job->save(c->job->ctx, buf_slice(&c->cursor), &why), &why);
	buf_reset(&c->cursor);
	c->unsaved_bytes = 0;
	c->save_ns = env_mono_ns(fiber_env()) + SAVE_NS;
}

/* Waits until at most @batches are under way, and the window has space. */
static int drain(struct copier *c, uint32_t batches)
{
	for (retire(c); !c->err; retire(c)) {
		if (must_save(c))
			save(c);
		else if (c->started - c->retired > batches || c->flying_bytes >= c->window_bytes)
			fail_at(c, fiber_cond_wait(&c->fibers.ended, FIBER_NO_DEADLINE), "mirror");
		else
			break;
	}
	return c->err;
}

/* A page without items also makes a batch, which carries its cursor. */
static void copy_page(struct copier *c, const struct mirror_page *page)
{
	struct dec d;

	dec_init(&d, buf_slice(&page->items));
	while (drain(c, BATCHES - 1) == 0) {
		struct batch *b = &c->batches[c->started++ % BATCHES];
		int err;

		*b = (struct batch){.copier = c};
		txn_mini_init(&b->reads);
		txn_mini_init(&b->writes);
		err = buf_set(&b->cursor, batch_fill(b, &d, buf_slice(&page->cursor)));
		c->flying_bytes += b->counts.bytes;
		if (!err)
			err = mirror_pace_wait(&c->pace, b->counts.bytes);
		if (!err)
			err = fiber_group_start(&c->fibers, fiber_sched_self(), batch_main, b);
		fail_at(c, err, "mirror");
		if (dec_rest(&d).len == 0)
			break;
	}
}

int mirror_copy(const struct mirror_copy *job, struct msg *m)
{
	struct copier *c = mem_must_alloc(sizeof(*c));
	struct mirror_list *list;
	const struct mirror_page *page = NULL;
	struct msg why = {""};
	int err;

	c->job = job;
	c->pace.rate = job->rate;
	list = mirror_list_new(job->have, job->want, job->from, &c->pace);
	c->window_bytes = FLYING_MIN;
	c->save_ns = env_mono_ns(fiber_env()) + SAVE_NS;
	kv_pinned_init(&c->wanted, job->want.client, job->want.id);
	while (!c->err && !(page && page->is_last)) {
		err = mirror_list_next(list, &page, &why);
		fail(c, err, &why);
		if (!err)
			copy_page(c, page);
	}
	mirror_list_free(list);
	if (drain(c, 0) != ERR_STALE)
		fiber_group_interrupt(&c->fibers);
	fiber_group_join_forwarding(&c->fibers);
	CHECK(c->err || c->flying_bytes == 0);
	for (; c->retired != c->started; c->retired++)
		batch_release(&c->batches[c->retired % BATCHES]);
	err = c->err ? msg_set(m, c->err, "%s", c->why.text) : 0;
	buf_release(&c->cursor);
	mem_free(c);
	return err;
}
