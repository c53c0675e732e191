/* Holders: their news, the time of their leases, and the commands that wait for them. */
#include "kv/lease/lessor_internal.h"

#define NEWS_LONG     (512u * 1024u)   /* bytes that gather before they leave in any case */
#define RENEW_STEP_NS (20 * NS_PER_MS) /* a smaller gain is not worth a frame */

static_assert(KV_LEASE_MARGIN_NS + RENEW_STEP_NS < KV_LEASE_NS,
	      "a lease is renewed before it ends");

void lessor__arm(struct kv_lessor *l, uint64_t at_ns)
{
	if (at_ns < l->deadline_ns)
		l->deadline_ns = at_ns;
}

/* ---- news ---- */

static void make_due(struct kv_lessor *l, struct holder *h)
{
	if (!h->due)
		TAILQ_INSERT_TAIL(&l->due, h, due_link);
	h->due = true;
}

void lessor__tell(struct kv_lessor *l, struct holder *h, const struct kv_fact *f)
{
	kv_fact_encode(&h->facts, f);
	make_due(l, h);
}

/* News that cannot leave uses up its number all the same: the holder sees the gap. */
static void send_news(struct kv_lessor *l, struct holder *h)
{
	struct kv_news n = {.group = l->cfg.group,
			    .node = l->cfg.node,
			    .tenure = {l->cfg.ballot, h->id},
			    .number = h->next++,
			    .until_ns = h->their_until_ns,
			    .awaited = h->awaited,
			    .facts = buf_slice(&h->facts)};
	struct buf b = BUF_INIT;

	CHECK(h->due);
	kv_news_encode(&b, &n);
	if (!h->closed && buf_ok(&b) && buf_ok(&h->facts))
		l->cfg.io->send(l->cfg.ctx, h->conn, buf_slice(&b));
	buf_release(&b);
	buf_release(&h->facts);
	TAILQ_REMOVE(&l->due, h, due_link);
	h->due = h->awaited = false;
}

void lessor__send_if_long(struct kv_lessor *l, struct holder *h)
{
	if (h->facts.len >= NEWS_LONG)
		send_news(l, h);
}

void kv_lessor_flush(struct kv_lessor *l)
{
	while (!TAILQ_EMPTY(&l->due))
		send_news(l, TAILQ_FIRST(&l->due));
}

/* ---- commands that wait ---- */

/* Renewals do not prolong the wait: the holder gets them only behind the recall. */
void lessor__await(struct kv_lessor *l, struct holder *h, struct kv_lessor_write *w)
{
	struct recall *r = TAILQ_LAST(&h->recalls, recall_list);

	if (h->until_ns <= w->since_ns)
		return;
	if (!r || r->write != w) {
		r = mem_must_alloc(sizeof(*r));
		r->write = w;
		r->until_ns = h->until_ns;
		TAILQ_INSERT_TAIL(&h->recalls, r, link);
		w->waits++;
	}
	r->number = h->next;
	h->awaited = true;
	make_due(l, h);
	lessor__arm(l, r->until_ns);
}

static void recall_free(struct holder *h, struct recall *r)
{
	CHECK(r->write->waits > 0);
	r->write->waits--;
	TAILQ_REMOVE(&h->recalls, r, link);
	mem_free(r);
}

void lessor__await_no_more(struct kv_lessor *l, struct kv_lessor_write *w)
{
	struct recall *r, *next;
	struct holder *h;

	for (h = TAILQ_FIRST(&l->holders); h && w->waits > 0; h = TAILQ_NEXT(h, link))
		TAILQ_FOREACH_SAFE(r, &h->recalls, link, next)
		{
			if (r->write == w) {
				recall_free(h, r);
				break;
			}
		}
	CHECK(w->waits == 0);
}

static void count_wait(struct kv_lessor *l, uint64_t ns)
{
	unsigned i = 0;

	while (i < KV_WAIT_BUCKETS - 1 && ns >= NS_PER_US << i)
		i++;
	l->cfg.totals->waits[i]++;
	metric_observe(&l->cfg.totals->wait_times, ns);
}

/* A recall shortly before the end of a lease lapses without the holder's fault. */
static void count_lapse(struct kv_lessor_totals *t, const struct holder *h, const struct recall *r)
{
	if (r->number <= h->seen || h->closed || r->until_ns - r->write->since_ns < KV_LEASE_NS / 2)
		return;
	t->lapses++;
	t->lapsed_client = h->client;
	t->lapsed_ns = r->until_ns;
}

static void end_recalls(struct kv_lessor *l, struct holder *h, uint64_t now_ns)
{
	struct recall *r, *next;

	TAILQ_FOREACH_SAFE(r, &h->recalls, link, next)
	{
		struct kv_lessor_write *w = r->write;

		if (r->number > h->seen && r->until_ns > now_ns) {
			lessor__arm(l, r->until_ns);
			return;
		}
		count_lapse(l->cfg.totals, h, r);
		recall_free(h, r);
		if (w->waits > 0)
			continue;
		count_wait(l, now_ns - w->since_ns);
		l->cfg.io->cleared(l->cfg.ctx, w);
	}
}

/* ---- holders ---- */

struct holder *lessor__holder(const struct kv_lessor *l, uint64_t conn)
{
	struct holder *h = NULL;

	HASH_FIND(hh, l->by_conn, &conn, sizeof(conn), h);
	return h;
}

bool kv_lessor_has_holders(const struct kv_lessor *l)
{
	return l->by_conn != NULL;
}

static struct holder *holder_new(struct kv_lessor *l)
{
	struct holder *h = mem_must_alloc(sizeof(*h));

	h->id = ++l->last_id;
	h->next = 1;
	TAILQ_INIT(&h->recalls);
	TAILQ_INSERT_TAIL(&l->holders, h, link);
	return h;
}

static void holder_free(struct kv_lessor *l, struct holder *h)
{
	CHECK(TAILQ_EMPTY(&h->recalls));
	if (h == l->unknown)
		l->unknown = NULL;
	if (h->due)
		TAILQ_REMOVE(&l->due, h, due_link);
	TAILQ_REMOVE(&l->holders, h, link);
	buf_release(&h->facts);
	mem_free(h);
}

static void holder_wind_up(struct kv_lessor *l, struct holder *h, uint64_t now_ns)
{
	if (lessor__drop_some(l, h))
		holder_free(l, h);
	else
		lessor__arm(l, now_ns + LESSOR_DROP_PAUSE_NS);
}

/* The client may not know that the connection is gone: its lease runs to its end. */
void kv_lessor_closed(struct kv_lessor *l, uint64_t conn)
{
	struct holder *h = lessor__holder(l, conn);

	if (!h)
		return;
	HASH_DEL(l->by_conn, h);
	h->closed = true;
	lessor__arm(l, h->until_ns);
}

bool lessor__is_tenure(const struct kv_lessor *l, const struct holder *h, const struct kv_leased *q)
{
	return q->tenure.ballot == l->cfg.ballot && q->tenure.holder == h->id && q->seen < h->next;
}

static void acknowledged(struct kv_lessor *l, struct holder *h, const struct kv_leased *q,
			 uint64_t now_ns)
{
	if (q->seen > h->seen)
		h->seen = q->seen;
	if (q->op == KV_LEASED_LEAVE) {
		h->seen = UINT64_MAX;
		h->until_ns = 0;
		kv_lessor_closed(l, h->conn);
	}
	end_recalls(l, h, now_ns);
}

void kv_lessor_heard(struct kv_lessor *l, uint64_t conn, const struct kv_leased *q, uint64_t now_ns)
{
	struct holder *h = lessor__holder(l, conn);

	if (h && lessor__is_tenure(l, h, q))
		acknowledged(l, h, q, now_ns);
	if (q->op == KV_LEASED_ACK || q->op == KV_LEASED_LEAVE || l->cfg.grants_max == 0)
		return;
	if (!h) {
		h = holder_new(l);
		h->conn = conn;
		HASH_ADD(hh, l->by_conn, conn, sizeof(h->conn), h);
	}
	h->client = q->client;
	if (q->sent_ns > h->their_sent_ns) {
		h->their_sent_ns = q->sent_ns;
		h->heard_ns = now_ns;
	}
}

/* Both count the same span: the leader from the arrival of a request, the holder from its sending.
 */
static void prolong(struct kv_lessor *l, struct holder *h)
{
	uint64_t until = l->cfg.io->cover(l->cfg.ctx, h->heard_ns + KV_LEASE_NS), theirs;

	if (until <= h->heard_ns + KV_LEASE_MARGIN_NS)
		return;
	theirs = h->their_sent_ns + (until - h->heard_ns) - KV_LEASE_MARGIN_NS;
	if (theirs <= h->their_until_ns || theirs - h->their_until_ns < RENEW_STEP_NS)
		return;
	h->their_until_ns = theirs;
	if (until > h->until_ns)
		h->until_ns = until;
	make_due(l, h);
}

void kv_lessor_renew(struct kv_lessor *l, uint64_t conn)
{
	struct holder *h = lessor__holder(l, conn);

	if (h && !LIST_EMPTY(&h->grants))
		prolong(l, h);
	if (h && h->due)
		send_news(l, h);
}

/* ---- life and time ---- */

struct kv_lessor *kv_lessor_new(const struct kv_lessor_config *cfg)
{
	struct kv_lessor *l = mem_must_alloc(sizeof(*l));

	l->cfg = *cfg;
	l->deadline_ns = UINT64_MAX;
	TAILQ_INIT(&l->holders);
	TAILQ_INIT(&l->due);
	TAILQ_INIT(&l->held);
	TAILQ_INIT(&l->leaving);
	RB_INIT(&l->grants);
	if (cfg->quiet_until_ns) {
		l->unknown = holder_new(l);
		l->unknown->closed = true;
		l->unknown->until_ns = cfg->quiet_until_ns;
	}
	return l;
}

void kv_lessor_free(struct kv_lessor *l)
{
	struct holder *h, *next;

	if (!l)
		return;
	lessor__free_grants(l);
	HASH_CLEAR(hh, l->by_conn);
	TAILQ_FOREACH_SAFE(h, &l->holders, link, next)
	holder_free(l, h);
	mem_free(l);
}

uint64_t kv_lessor_deadline(const struct kv_lessor *l)
{
	return l->deadline_ns;
}

void kv_lessor_tick(struct kv_lessor *l, uint64_t now_ns)
{
	struct holder *h, *next;

	if (now_ns < l->deadline_ns)
		return;
	l->deadline_ns = UINT64_MAX;
	TAILQ_FOREACH_SAFE(h, &l->holders, link, next)
	{
		end_recalls(l, h, now_ns);
		if (h->closed && h->until_ns <= now_ns)
			holder_wind_up(l, h, now_ns);
		else if (h->closed)
			lessor__arm(l, h->until_ns);
	}
	lessor__make_room(l, now_ns);
	kv_lessor_flush(l);
}

/* ---- figures ---- */

void kv_lessor_count(const struct kv_lessor *l, uint64_t now_ns, struct kv_lease_status *sum)
{
	sum->holders += HASH_COUNT(l->by_conn);
	sum->grants += l->held_count;
	sum->bytes += sizeof(*l) + HASH_COUNT(l->by_conn) * sizeof(struct holder) +
		      (l->held_count + l->leaving_count) * (sizeof(struct grant) + MEM_OVERHEAD);
	for (unsigned i = 0; i < LESSOR_CONTESTS; i++)
		sum->contested += l->contests[i].until_ns > now_ns;
}

void kv_lessor_totals_add(struct kv_lessor_totals *sum, const struct kv_lessor_totals *t)
{
	sum->granted += t->granted;
	sum->recalls += t->recalls;
	sum->evictions += t->evictions;
	sum->lapses += t->lapses;
	if (t->lapsed_ns > sum->lapsed_ns) {
		sum->lapsed_ns = t->lapsed_ns;
		sum->lapsed_client = t->lapsed_client;
	}
	metric_merge(&sum->wait_times, &t->wait_times);
	for (unsigned i = 0; i < KV_WAIT_BUCKETS; i++)
		sum->waits[i] += t->waits[i];
}

void kv_lessor_totals_show(const struct kv_lessor_totals *t, struct kv_lease_status *out)
{
	uint64_t below = 0;

	out->granted = t->granted;
	out->recalls = t->recalls;
	out->waits = out->wait_ns_p99 = 0;
	for (unsigned i = 0; i < KV_WAIT_BUCKETS; i++)
		out->waits += t->waits[i];
	for (unsigned i = 0; i < KV_WAIT_BUCKETS && below * 100 < out->waits * 99; i++) {
		below += t->waits[i];
		out->wait_ns_p99 = NS_PER_US << i;
	}
}
