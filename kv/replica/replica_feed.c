/* The feed of changes (docs/internals/watchers.md): a ring of recent hints, and the calls that wait
 * for more. Any member keeps the ring while somebody asks it. Only the leader answers polls.
 *
 * The ring has a hint for each inode and name that an entry in (floor, slot] has written. Slots are the
 * same on all members, so a cursor outlasts a failover. Notices exist only at the leader that got them.
 */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "base/volume_id.h"
#include "kv/feed_wire.h"
#include "kv/replica/replica_internal.h"

#define RING_BYTES (2u << 20)
#define LINGER_NS  (10 * NS_PER_S) /* the ring outlasts the last call by so much */
#define RECENT_NS  (2 * NS_PER_S)  /* a notice may concern a file that its subscriber has yet to find */

static_assert(RING_BYTES < REPLY_SIZE_MAX, "an answer holds the whole ring");

struct hint {
	TAILQ_ENTRY(hint) link;
	uint64_t slot, serial;
	uint64_t conn, at_ns; /* of a notice */
	enum kv_hint_kind kind;
	uint32_t len;
	uint8_t key[];
};

struct parked {
	TAILQ_ENTRY(parked) link;
	struct kv_caller caller;
	struct pool_call pooled;
	struct kv_feed_request q;
	uint64_t end_ns;
	uint64_t passed; /* kv_ring.passed when it came */
};

struct kv_ring {
	TAILQ_HEAD(hints, hint) hints;
	TAILQ_HEAD(, parked) calls; /* the oldest first, which ends first */
	struct call_pool pool;
	uint64_t floor, slot;
	uint64_t bytes, passed;	    /* of the hints: now, and ever */
	struct kv_feed_filter news; /* places of the hints since the last turn */
	bool is_due;
	uint64_t end_ns;
};

/* ---- the ring ---- */

static void drop(struct kv_ring *g, struct hint *h)
{
	CHECK(g->bytes >= sizeof(*h) + h->len);
	g->bytes -= sizeof(*h) + h->len;
	TAILQ_REMOVE(&g->hints, h, link);
	mem_free(h);
}

static void drop_oldest(struct kv_ring *g)
{
	struct hint *h = TAILQ_FIRST(&g->hints);

	if (h->kind == KV_HINT_WRITTEN)
		g->floor = u64_max(g->floor, h->slot);
	drop(g, h);
}

/* Nobody learns what the entries up to @slot have written. */
static void begin_at(struct kv_ring *g, uint64_t slot)
{
	while (!TAILQ_EMPTY(&g->hints))
		drop_oldest(g);
	g->floor = g->slot = slot;
	g->is_due = true;
}

static struct hint *add(struct kv_replica *r, enum kv_hint_kind kind, struct slice key)
{
	struct kv_ring *g = r->ring;
	struct hint *h = TAILQ_LAST(&g->hints, hints);

	if (h && kind == KV_HINT_WRITTEN && h->kind == kind && slice_eq(key, slice_of(h->key, h->len)))
		drop(g, h);
	while (g->bytes + sizeof(*h) + key.len > RING_BYTES)
		drop_oldest(g);
	h = mem_must_alloc(sizeof(*h) + key.len);
	*h = (struct hint){
		.slot = g->slot, .serial = ++r->hints, .kind = kind, .len = (uint32_t)key.len};
	memcpy(h->key, key.p, key.len);
	TAILQ_INSERT_TAIL(&g->hints, h, link);
	g->bytes += sizeof(*h) + key.len;
	g->passed += sizeof(*h) + key.len;
	kv_feed_filter_add(&g->news, key);
	g->is_due = true;
	return h;
}

/* An empty key says that the group has given up places. */
void kv__feed_done(struct kv_replica *r, const struct kv_job *job)
{
	struct kv_ring *g = r->ring;
	struct dec d;

	if (kv_job_shows_state(job) || job->fatal)
		begin_at(g, u64_max(r->scheduled, job->applied));
	if (job->kind != KV_JOB_ENTRY || job->entry->slot <= g->slot)
		return;
	if (!job->hints || job->entry->slot != g->slot + 1 || !buf_ok(&job->written)) {
		begin_at(g, job->entry->slot);
		return;
	}
	g->slot++;
	dec_init(&d, buf_slice(&job->written));
	while (dec_rest(&d).len > 0) {
		struct slice key = dec_bytes(&d, KEY_SIZE_MAX);

		CHECK(d.err == 0);
		if (key.len == 0)
			begin_at(g, g->slot);
		else
			(void)add(r, KV_HINT_WRITTEN, key);
	}
}

/* ---- answers ---- */

static bool is_lost(const struct kv_ring *g, const struct kv_feed_cursor *c)
{
	return c->ballot == 0 || c->slot < g->floor || c->slot > g->slot;
}

static bool is_unseen(const struct hint *h, const struct kv_feed_cursor *c, uint64_t ballot)
{
	if (h->kind == KV_HINT_WRITTEN)
		return h->slot > c->slot;
	return c->ballot != ballot || h->serial > c->serial;
}

/* Fills @out with the answer to a poll. False: the subscriber can do without it. */
static bool fill(struct kv_replica *r, const struct parked *p, uint64_t now_ns, struct buf *out)
{
	const struct kv_feed_cursor *c = &p->q.cursor;
	struct kv_ring *g = r->ring;
	bool matters = is_lost(g, c);
	struct hint *first = NULL, *h;
	struct paxos_status s;

	paxos_status(r->paxos, now_ns, &s);
	enc_bool(out, matters);
	kv_feed_cursor_encode(out, &(struct kv_feed_cursor){g->slot, s.ballot, r->hints});
	for (h = TAILQ_LAST(&g->hints, hints); !matters && h && h->slot >= c->slot;
	     h = TAILQ_PREV(h, hints, link))
		first = h;
	for (h = first; h; h = TAILQ_NEXT(h, link)) {
		struct slice key = slice_of(h->key, h->len);
		bool matches = kv_feed_filter_has(&p->q.filter, key);
		bool is_recent = h->kind > KV_HINT_OPEN && now_ns - h->at_ns < RECENT_NS;

		if (p->q.volume && volume_of_key(key) != p->q.volume)
			continue;
		/* The kernel has told the watchers of a mount about its own close. */
		if (!is_unseen(h, c, s.ballot) || !(matches || is_recent) ||
		    (h->kind == KV_HINT_CLOSED && h->conn == p->caller.conn))
			continue;
		kv_hint_encode(out, h->kind, key);
		matters |= matches;
	}
	return matters;
}

static void end(struct kv_ring *g, struct parked *p)
{
	call_pool_leave(&g->pool, &p->pooled);
	TAILQ_REMOVE(&g->calls, p, link);
	mem_free(p);
}

static void fail(struct kv_replica *r, struct parked *p, int err)
{
	kv__reply(r, &p->caller, err, (struct slice){0});
	end(r->ring, p);
}

/* Answers @p if it has news, or if it @must. Otherwise it waits, if it has a seat. */
static void examine(struct kv_replica *r, struct parked *p, bool must, const struct kv_time *t)
{
	struct buf body = BUF_INIT;

	if (p->q.op == KV_FEED_POLL) {
		must |= fill(r, p, t->mono_ns, &body);
	} else {
		uint32_t leader = kv_replica_leader(r, t->mono_ns);

		enc_u64(&body, leader ? leader : p->q.leader);
		must |= leader && leader != p->q.leader;
	}
	if (must) {
		kv__reply(r, &p->caller, buf_ok(&body) ? 0 : ERR_NOMEM, buf_slice(&body));
		end(r->ring, p);
		r->ring->end_ns = t->mono_ns + LINGER_NS;
	} else if (!p->pooled.is_seated) {
		fail(r, p, ERR_BUSY);
	}
	buf_release(&body);
}

/* ---- calls ---- */

static void park(struct kv_replica *r, const struct kv_caller *c, const struct kv_feed_request *q,
		 const struct kv_time *t)
{
	struct pool_call *loser;
	struct parked *p, *next;
	bool has_entered;

	if (!r->ring) {
		r->ring = mem_must_alloc(sizeof(*r->ring));
		TAILQ_INIT(&r->ring->hints);
		TAILQ_INIT(&r->ring->calls);
		begin_at(r->ring, r->scheduled);
	}
	TAILQ_FOREACH_SAFE(p, &r->ring->calls, link, next)
		if (p->caller.conn == c->conn && p->q.subscriber == q->subscriber && p->q.op == q->op)
			end(r->ring, p);
	loser = call_pool_loser(&r->ring->pool, c);
	if (loser)
		fail(r, container_of(loser, struct parked, pooled), ERR_BUSY);
	p = mem_must_alloc(sizeof(*p));
	*p = (struct parked){.caller = *c, .q = *q, .end_ns = t->mono_ns + KV_FEED_WAIT_NS};
	p->passed = r->ring->passed;
	TAILQ_INSERT_TAIL(&r->ring->calls, p, link);
	has_entered = call_pool_enter(&r->ring->pool, c, &p->pooled);
	CHECK(has_entered); /* each visit ends at once */
	r->ring->end_ns = t->mono_ns + LINGER_NS;
	examine(r, p, q->op == KV_FEED_POLL && !q->waits, t);
}

static void take_notices(struct kv_replica *r, uint64_t conn, struct slice notices, uint64_t now_ns)
{
	enum kv_hint_kind kind;
	struct slice key;
	struct dec d;

	dec_init(&d, notices);
	while (r->ring && kv_hint_next(&d, &kind, &key)) {
		struct hint *h = add(r, kind, key);

		h->conn = conn;
		h->at_ns = now_ns;
	}
}

static int refusal(const struct kv_replica *r, const struct kv_feed_request *q)
{
	if (r->refused)
		return ERR_AMNESIA;
	if (q->op == KV_FEED_FOLLOW ? r->dormant : !r->leading)
		return ERR_NOT_LEADER;
	if (q->op == KV_FEED_POLL && !r->serving) /* it may lack entries that the subscriber knows */
		return ERR_BUSY;
	return 0;
}

void kv__feed_call(struct kv_replica *r, const struct kv_caller *c, struct slice body,
		   const struct kv_time *t)
{
	struct kv_feed_request q;
	int err = kv_feed_request_decode(body, &q);

	if (!err)
		err = refusal(r, &q);
	if (!err && q.op != KV_FEED_NOTICES) {
		park(r, c, &q, t);
		return;
	}
	if (!err)
		take_notices(r, c->conn, q.notices, t->mono_ns);
	kv__reply(r, c, err, (struct slice){0});
}

/* ---- what happens ---- */

bool kv_replica_is_subscribed(const struct kv_replica *r)
{
	return r->ring != NULL;
}

bool kv__feed_is_due(const struct kv_replica *r)
{
	return r->ring && r->ring->is_due;
}

/* A poll also gets its answer long before the ring has overrun its cursor. */
void kv__feed_turn(struct kv_replica *r, const struct kv_time *t)
{
	struct kv_ring *g = r->ring;
	struct parked *p, *next;

	TAILQ_FOREACH_SAFE(p, &g->calls, link, next) {
		bool is_old = g->passed - p->passed > RING_BYTES / 4;

		if (p->q.op == KV_FEED_POLL && (is_old || is_lost(g, &p->q.cursor) ||
						kv_feed_filters_meet(&g->news, &p->q.filter)))
			examine(r, p, is_old, t);
	}
	g->news = (struct kv_feed_filter){{0}};
	g->is_due = false;
}

void kv__feed_role(struct kv_replica *r, const struct kv_time *t)
{
	struct parked *p, *next;

	TAILQ_FOREACH_SAFE(p, &r->ring->calls, link, next)
		if (p->q.op == KV_FEED_FOLLOW)
			examine(r, p, false, t);
}

static void ring_free(struct kv_replica *r)
{
	CHECK(!r->ring->pool.shares);
	begin_at(r->ring, 0);
	mem_free(r->ring);
	r->ring = NULL;
}

uint64_t kv__feed_deadline(const struct kv_replica *r)
{
	const struct parked *p = TAILQ_FIRST(&r->ring->calls);

	return p ? p->end_ns : r->ring->end_ns;
}

void kv__feed_tick(struct kv_replica *r, const struct kv_time *t)
{
	while (r->ring && kv__feed_deadline(r) <= t->mono_ns) {
		if (!TAILQ_EMPTY(&r->ring->calls))
			examine(r, TAILQ_FIRST(&r->ring->calls), true, t);
		else
			ring_free(r);
	}
}

void kv__feed_forget(struct kv_replica *r, uint64_t conn)
{
	struct parked *p, *next;

	TAILQ_FOREACH_SAFE(p, &r->ring->calls, link, next)
		if (p->caller.conn == conn)
			end(r->ring, p);
}

/* The end of a reign leaves the ring, and those who only follow the member. */
void kv__feed_fail(struct kv_replica *r, int err)
{
	struct parked *p, *next;

	TAILQ_FOREACH_SAFE(p, &r->ring->calls, link, next)
		if (err != ERR_NOT_LEADER || p->q.op != KV_FEED_FOLLOW)
			fail(r, p, err);
	if (err != ERR_NOT_LEADER)
		ring_free(r);
}
