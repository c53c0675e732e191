#include "admin/mirror/mirror_list.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/fiber_group.h"
#include "base/mem.h"
#include "base/u64.h"

#define LISTERS	     16u
#define HELD_BYTES   KV_FEW_CHANGES_BYTES /* a lister with so much waits for the queue */
#define QUEUE_PAGES  32u
#define QUEUE_BYTES  (3u << 19) /* and the rest of the last page */
#define PAGE_BYTES   (1u << 20)
#define SCOUT_EFFORT (15u << 17) /* below a node's limit, so that one request fetches the page */
#define RANGE_PAGES  8u		 /* of digests: a range with more is too wide */
#define READ_FACTOR  16u	 /* a comparison reads so many times the rate */
#define BURST_NS     (100 * NS_PER_MS) /* a rate makes up for so long a pause */

static_assert(2 * HELD_BYTES * LISTERS + QUEUE_BYTES + 2 * PAGE_BYTES <= MIRROR_LIST_BYTES_MAX,
	      "a cut wastes all pages that were read ahead");

struct lister { /* a fiber that lists at most one shard of the wanted state */
	struct mirror_list *list;
	struct kv_pager pager;
	struct mirror_page page; /* the queue has not taken it yet */
	bool has_page, has_ended;
	uint32_t width, digests;
};

struct queued { /* a page; if it is withheld, a fiber fetches its items */
	struct mirror_list *list;
	struct mirror_page page;
	struct kv_pager pager;
	uint64_t bytes;
};

struct mirror_list {
	struct mirror_pace *pace;
	struct mirror_state have, want;
	uint64_t salt;
	struct lister listers[LISTERS]; /* a ring, in the order of keys */
	uint32_t finished, started;
	struct buf unassigned; /* where the next lister begins */
	uint32_t width;	       /* of its range, in places */
	bool all_started;
	struct queued queue[QUEUE_PAGES]; /* a ring, in the order of keys */
	uint32_t taken, queued;
	uint64_t queued_bytes;
	struct buf unqueued;	 /* where the next page begins */
	struct mirror_page page; /* the reader's */
	struct fiber_group fibers;
	struct fiber_cond changed;
	int err;
	const char *failed_site;
};

int mirror_blame(struct msg *m, int err, const char *site)
{
	if (err == ERR_NOSPACE)
		return msg_set(m, err, "the %s is full: add space there; see `paxfs health`", site);
	if (err == ERR_CORRUPT)
		return msg_set(m, err, "the %s has damaged data: run `paxfs scrub` there", site);
	if (err == ERR_STALE)
		return msg_set(m, err, "the %s has lost a snapshot of the mirror", site);
	if (err == ERR_TIMEOUT || err == ERR_UNREACHABLE)
		return msg_set(m, err, "the %s does not answer: see `paxfs health` there", site);
	return err ? msg_set(m, err, "the %s: %s", site, err_text(err)) : 0;
}

uint32_t mirror_place(struct slice key)
{
	return (key.len > 0 ? key.p[0] * 256u : 0) + (key.len > 1 ? key.p[1] : 0u);
}

int mirror_pace_wait(struct mirror_pace *p, uint64_t bytes)
{
	uint64_t now = env_mono_ns(fiber_env());

	if (p->rate == 0 || bytes == 0)
		return 0;
	p->due_ns = u64_max(p->due_ns, now - u64_min(now, BURST_NS)) + bytes * NS_PER_S / p->rate;
	return p->due_ns > now ? fiber_sleep(p->due_ns - now) : 0;
}

/* The first error stops all listers. */
static int note(struct mirror_list *l, int err, const struct mirror_state *s)
{
	if (err && !l->err) {
		l->err = err;
		l->failed_site = s->site;
		fiber_cond_broadcast(&l->changed);
	}
	return l->err;
}

static void start_fiber(struct mirror_list *l, void (*fn)(void *arg), void *arg)
{
	(void)note(l, fiber_group_start(&l->fibers, fiber_sched_self(), fn, arg), &l->want);
}

static void set_key(struct buf *to, struct slice key)
{
	(void)buf_set(to, key);
	buf_must(to);
}

/* ---- pages ---- */

static void add_item(struct mirror_page *page, struct kv_page_item item)
{
	struct buf *out = &page->items;

	enc_bytes(out, item.key);
	enc_bool(out, item.exists);
	enc_u64(out, item.exists ? item.size : 0);
	enc_bytes(out, item.value);
	buf_must(out);
}

bool mirror_item_decode(struct dec *d, struct kv_page_item *out)
{
	if (dec_rest(d).len == 0)
		return false;
	out->key = dec_bytes(d, SIZE_MAX);
	out->exists = dec_bool(d);
	out->size = dec_u32(d);
	out->value = dec_bytes(d, SIZE_MAX);
	CHECK(!d->err);
	return true;
}

static void offer(struct lister *s, struct slice cursor)
{
	struct mirror_list *l = s->list;

	set_key(&s->page.cursor, cursor);
	s->has_page = true;
	fiber_cond_broadcast(&l->changed);
	while (!l->err && s->page.items.len >= HELD_BYTES)
		fiber_cond_wait_uninterruptible(&l->changed);
}

static void page_release(struct mirror_page *p)
{
	buf_release(&p->items);
	buf_release(&p->cursor);
	*p = (struct mirror_page){0};
}

static void open_pager(struct kv_pager *p, const struct mirror_state *s, struct slice from,
		       struct slice to)
{
	kv_pager_init(p, s->client, from, to);
	p->skipped_kinds = KV_KINDS_OF_SITE;
}

/* ---- one store ---- */

static void add_changes(struct mirror_page *page, const struct kv_pager *p)
{
	for (uint32_t i = 0; i < p->count; i++)
		add_item(page, p->items[i]);
}

/* A withheld page is joined with no other. */
static void list_changes(struct lister *s)
{
	struct mirror_list *l = s->list;

	s->pager.page_bytes = PAGE_BYTES;
	s->pager.effort = SCOUT_EFFORT;
	if (note(l, kv_changes_scout(&s->pager, l->have.id, l->want.id), &l->want) != 0)
		return;
	while (!l->err && s->has_page && (s->page.withheld || s->pager.digest.bytes))
		fiber_cond_wait_uninterruptible(&l->changed);
	s->page.withheld = u64_min(s->pager.digest.bytes, PAGE_BYTES);
	add_changes(&s->page, &s->pager);
}

static void fetch_main(void *arg)
{
	struct queued *q = arg;
	struct mirror_list *l = q->list;

	while (!l->err && !q->pager.done) {
		(void)note(l, kv_changes_next(&q->pager, l->have.id, l->want.id), &l->want);
		add_changes(&q->page, &q->pager);
	}
	kv_pager_release(&q->pager);
	q->page.withheld = 0;
	fiber_cond_broadcast(&l->changed);
}

/* ---- two stores ---- */

struct hashes {
	const struct mirror_state *state;
	struct kv_pager pager;
	uint32_t taken;
};

static uint64_t hash_bytes(const struct kv_pager *p)
{
	uint64_t bytes = 0;

	for (uint32_t i = 0; i < p->count; i++)
		bytes += p->items[i].key.len + p->items[i].value.len;
	return bytes;
}

/* NULL at the end, and after an error. */
static const struct kv_page_item *peek(struct mirror_list *l, struct hashes *h)
{
	while (!l->err && h->taken == h->pager.count && !h->pager.done) {
		h->taken = 0;
		(void)note(l, kv_hashes_next(&h->pager, h->state->id, l->salt), h->state);
		if (!l->err && h->state == &l->want)
			(void)note(l, mirror_pace_wait(l->pace, hash_bytes(&h->pager)), h->state);
	}
	return l->err || h->taken == h->pager.count ? NULL : &h->pager.items[h->taken];
}

static void merge_hashes(struct lister *s, struct slice from, struct slice to)
{
	struct mirror_list *l = s->list;
	struct hashes have = {.state = &l->have}, want = {.state = &l->want};

	open_pager(&have.pager, have.state, from, to);
	open_pager(&want.pager, want.state, from, to);
	for (;;) {
		const struct kv_page_item *old = peek(l, &have), *new = peek(l, &want);
		int order;

		if (l->err || (!old && !new))
			break;
		order = !old ? 1 : !new ? -1 : slice_cmp(old->key, new->key);
		if (s->page.items.len >= HELD_BYTES)
			offer(s, order < 0 ? old->key : new->key);
		if (order < 0)
			add_item(&s->page, (struct kv_page_item){.key = old->key});
		else if (order > 0 || !slice_eq(old->value, new->value))
			add_item(&s->page, (struct kv_page_item){new->key, true, new->size, {0}});
		have.taken += order <= 0;
		want.taken += order >= 0;
	}
	kv_pager_release(&have.pager);
	kv_pager_release(&want.pager);
}

static void compare_range(struct lister *s, struct slice from, struct slice to)
{
	const struct kv_digest *wanted = &s->pager.digest;
	struct mirror_list *l = s->list;
	struct kv_digest own = {0};
	struct kv_pager p;

	open_pager(&p, &l->have, from, to);
	if (note(l, kv_digest_rest(&p, l->have.id, l->salt, &own), &l->have) == 0 &&
	    (own.sum != wanted->sum || own.keys != wanted->keys))
		merge_hashes(s, from, to);
	kv_pager_release(&p);
	s->page.compared.keys += wanted->keys;
	s->page.compared.bytes += wanted->bytes;
}

static void list_differences(struct lister *s)
{
	struct mirror_list *l = s->list;
	struct buf from = BUF_INIT;

	s->digests++;
	set_key(&from, buf_slice(&s->pager.cursor));
	if (note(l, kv_digest_next(&s->pager, l->want.id, l->salt), &l->want) == 0 &&
	    note(l, mirror_pace_wait(l->pace, s->pager.digest.bytes / READ_FACTOR), &l->want) == 0)
		compare_range(s, buf_slice(&from), buf_slice(&s->pager.cursor));
	buf_release(&from);
}

/* ---- listers ---- */

/* Only the first lister's progress outlasts a cut, and listers of equal data never wait. So ranges
 * are narrow where they have much to compare. */
static void adapt_width(struct mirror_list *l, const struct lister *ended)
{
	if (ended->digests <= 1)
		l->width = (uint32_t)u64_min(2ull * l->width, TXN_PLACES);
	else if (ended->digests > RANGE_PAGES)
		l->width = (uint32_t)u64_max(u64_min(l->width, ended->width / 2), 1);
}

static void lister_main(void *arg)
{
	struct lister *s = arg;
	struct mirror_list *l = s->list;

	while (!l->err && !s->pager.done) {
		if (l->have.client == l->want.client)
			list_changes(s);
		else
			list_differences(s);
		if (!s->pager.done)
			offer(s, buf_slice(&s->pager.cursor));
	}
	set_key(&s->page.cursor, buf_slice(&s->pager.cursor));
	kv_pager_release(&s->pager);
	adapt_width(l, s);
	s->has_page = s->has_ended = true;
	fiber_cond_broadcast(&l->changed);
}

static void start_lister(struct mirror_list *l)
{
	struct lister *s = &l->listers[l->started++ % LISTERS];
	uint32_t first = mirror_place(buf_slice(&l->unassigned));
	uint8_t limit[2];
	struct slice end;

	be16_put(limit, (uint16_t)u64_min(first + l->width, TXN_PLACES));
	kv_client_range(l->want.client, buf_slice(&l->unassigned), &end);
	if (end.len == 0 || slice_cmp(end, slice_of(limit, sizeof(limit))) > 0)
		end = slice_of(limit, sizeof(limit));
	*s = (struct lister){.list = l, .width = mirror_place(end) - first};
	l->all_started = mirror_place(end) == TXN_PLACES;
	open_pager(&s->pager, &l->want, buf_slice(&l->unassigned), end);
	set_key(&l->unassigned, end);
	start_fiber(l, lister_main, s);
}

/* ---- the queue ---- */

static void enqueue(struct mirror_list *l, struct lister *s)
{
	struct queued *q = &l->queue[l->queued++ % QUEUE_PAGES];

	CHECK(slice_cmp(buf_slice(&l->unqueued), buf_slice(&s->page.cursor)) <= 0);
	*q = (struct queued){l, s->page, .bytes = s->page.items.len + s->page.withheld};
	s->page = (struct mirror_page){0};
	s->has_page = false;
	l->finished += s->has_ended;
	l->queued_bytes += q->bytes;
	q->page.is_last = l->all_started && l->finished == l->started;
	fiber_cond_broadcast(&l->changed);
	if (q->page.withheld) {
		open_pager(&q->pager, &l->want, buf_slice(&l->unqueued), buf_slice(&q->page.cursor));
		start_fiber(l, fetch_main, q);
	}
	set_key(&l->unqueued, buf_slice(&q->page.cursor));
}

static void queue_main(void *arg)
{
	struct mirror_list *l = arg;

	while (!l->err && (!l->all_started || l->finished != l->started)) {
		struct lister *s = &l->listers[l->finished % LISTERS];

		if (!l->all_started && l->started - l->finished < LISTERS)
			start_lister(l);
		else if (s->has_page && l->queued - l->taken < QUEUE_PAGES &&
			 l->queued_bytes < QUEUE_BYTES)
			enqueue(l, s);
		else
			fiber_cond_wait_uninterruptible(&l->changed);
	}
}

struct mirror_list *mirror_list_new(struct mirror_state have, struct mirror_state want,
				    struct slice from, struct mirror_pace *pace)
{
	struct mirror_list *l = mem_must_alloc(sizeof(*l));

	l->pace = pace;
	l->have = have;
	l->want = want;
	l->width = have.client == want.client ? TXN_PLACES : 1;
	l->salt = env_random(fiber_env());
	set_key(&l->unassigned, from);
	set_key(&l->unqueued, from);
	start_fiber(l, queue_main, l);
	return l;
}

int mirror_list_next(struct mirror_list *l, const struct mirror_page **out, struct msg *m)
{
	struct queued *q = &l->queue[l->taken % QUEUE_PAGES];

	CHECK(!l->page.is_last);
	while (!l->err && (l->taken == l->queued || q->page.withheld))
		(void)note(l, fiber_cond_wait(&l->changed, FIBER_NO_DEADLINE), &l->want);
	if (l->err)
		return mirror_blame(m, l->err, l->failed_site);
	page_release(&l->page);
	l->page = q->page;
	q->page = (struct mirror_page){0};
	l->taken++;
	l->queued_bytes -= q->bytes;
	fiber_cond_broadcast(&l->changed);
	*out = &l->page;
	return 0;
}

void mirror_list_free(struct mirror_list *l)
{
	(void)note(l, ERR_CANCELED, &l->want);
	fiber_group_interrupt(&l->fibers);
	fiber_group_join(&l->fibers);
	for (uint32_t i = 0; i < LISTERS; i++) {
		page_release(&l->listers[i].page);
		kv_pager_release(&l->listers[i].pager);
	}
	for (uint32_t i = 0; i < QUEUE_PAGES; i++) {
		page_release(&l->queue[i].page);
		kv_pager_release(&l->queue[i].pager);
	}
	page_release(&l->page);
	buf_release(&l->unqueued);
	buf_release(&l->unassigned);
	mem_free(l);
}
