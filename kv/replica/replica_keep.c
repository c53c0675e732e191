/* Keepers: connections whose watch of a key also keeps back the replies to writes of it. They have
 * copies of what the key stands for that nobody asks them about (a mount: pages and sizes in its
 * kernel), and a write shall not be over before those are refreshed.
 *
 *     written --> its watch is answered --> it refreshes, asks again with that version --> the reply
 *
 * Writes of a key are counted; of each keeper it is known how many it has heard of. A reply leaves when
 * all keepers have heard of the write. Who has not within KV_KEEP_NS is a keeper no more, whether it is
 * frozen or the look at the key waits for a lock: it delays others once. Nor is who stays away so
 * long. */
#include "base/check.h"
#include "base/mem.h"
#include "kv/replica/replica_internal.h"

struct keeper {
	TAILQ_ENTRY(keeper) link;
	TAILQ_ENTRY(keeper) by_time; /* while it is awaited */
	struct kv_keep *keep;
	uint64_t conn;
	uint64_t knows;		     /* so many writes */
	uint64_t told, told_version; /* what it will know when it comes back with that version */
	uint64_t deadline_ns;	     /* 0: it has a watch here, and knows all writes */
};

struct kept { /* the replies of one job */
	unsigned refs; /* keys that it waits for; and 1 while results of the job are taken */
	bool several;
	uint64_t conn; /* of the only keeper, unless there are several */
	STAILQ_HEAD(, kept_reply) replies;
};

struct kept_reply {
	STAILQ_ENTRY(kept_reply) link;
	struct wait_key key;
	size_t len;
	uint8_t data[];
};

struct kept_link { /* of a key to what waits for it, in order */
	STAILQ_ENTRY(kept_link) link;
	struct kept *kept;
	uint64_t writes;
};

void kv__keep_init(struct kv_keep *k)
{
	*k = (struct kv_keep){.writes = 0};
	TAILQ_INIT(&k->keepers);
	STAILQ_INIT(&k->replies);
}

bool kv__keep_idle(const struct kv_keep *k)
{
	return TAILQ_EMPTY(&k->keepers) && STAILQ_EMPTY(&k->replies);
}

bool kv__keep_has_other(const struct kv_keep *k, uint64_t conn)
{
	const struct keeper *first = TAILQ_FIRST(&k->keepers);

	return first && (first->conn != conn || TAILQ_NEXT(first, link));
}

/* ---- replies ---- */

static struct kept *kept_new(uint64_t conn)
{
	struct kept *h = mem_must_alloc(sizeof(*h));

	STAILQ_INIT(&h->replies);
	h->refs = 1;
	h->conn = conn;
	return h;
}

static void kept_link(struct kept *h, struct kv_keep *k)
{
	struct kept_link *l = mem_must_alloc(sizeof(*l));

	*l = (struct kept_link){.kept = h, .writes = k->writes};
	h->refs++;
	STAILQ_INSERT_TAIL(&k->replies, l, link);
}

static void kept_unref(struct kv_replica *r, struct kept *h, bool answer)
{
	struct kept_reply *p;

	if (--h->refs > 0)
		return;
	while ((p = STAILQ_FIRST(&h->replies)) != NULL) {
		STAILQ_REMOVE_HEAD(&h->replies, link);
		if (answer)
			kv__exec_reply(r, &p->key, slice_of(p->data, p->len));
		mem_free(p);
	}
	mem_free(h);
}

/* Lets go what all keepers have heard of. */
static void let_go(struct kv_replica *r, struct kv_keep *k, bool answer)
{
	uint64_t all_know = UINT64_MAX;
	const struct keeper *p;
	struct kept_link *l;

	TAILQ_FOREACH(p, &k->keepers, link)
		all_know = p->knows < all_know ? p->knows : all_know;
	while ((l = STAILQ_FIRST(&k->replies)) != NULL && l->writes <= all_know) {
		struct kept *h = l->kept;

		STAILQ_REMOVE_HEAD(&k->replies, link);
		mem_free(l);
		kept_unref(r, h, answer);
	}
}

bool kv__keep_waits(const struct kept *h, uint64_t conn)
{
	return h && (h->several || h->conn != conn);
}

void kv__keep_reply(struct kept *h, const struct wait_key *key, struct slice body)
{
	struct kept_reply *p = mem_must_alloc(sizeof(*p) + body.len);

	p->key = *key;
	p->len = body.len;
	if (body.len)
		memcpy(p->data, body.p, body.len);
	STAILQ_INSERT_TAIL(&h->replies, p, link);
}

void kv__keep_reply_last(struct kv_replica *r, uint64_t conn, const struct wait_key *key,
			 struct slice body)
{
	struct kept *h = kept_new(conn);
	const struct keeper *p;

	TAILQ_FOREACH(p, &r->keepers_awaited, by_time)
		if (p->conn != conn && p->knows < p->keep->writes)
			kept_link(h, p->keep);
	kv__keep_reply(h, key, body);
	kept_unref(r, h, true);
}

void kv__keep_taken(struct kv_replica *r, struct kept *h)
{
	if (h)
		kept_unref(r, h, true);
}

/* ---- keepers ---- */

static struct keeper *keeper_find(struct kv_keep *k, uint64_t conn)
{
	struct keeper *p;

	TAILQ_FOREACH(p, &k->keepers, link)
		if (p->conn == conn)
			return p;
	return NULL;
}

static void await(struct kv_replica *r, struct keeper *p, const struct kv_time *t)
{
	if (p->deadline_ns)
		return;
	p->deadline_ns = t->mono_ns + KV_KEEP_NS;
	TAILQ_INSERT_TAIL(&r->keepers_awaited, p, by_time);
}

static void await_no_more(struct kv_replica *r, struct keeper *p)
{
	if (p->deadline_ns)
		TAILQ_REMOVE(&r->keepers_awaited, p, by_time);
	p->deadline_ns = 0;
}

static void keeper_free(struct kv_replica *r, struct keeper *p)
{
	await_no_more(r, p);
	TAILQ_REMOVE(&p->keep->keepers, p, link);
	mem_free(p);
}

/* It has a watch here, and has heard of @writes. For later ones it gets its time anew. */
static void hears(struct kv_replica *r, struct keeper *p, uint64_t writes, const struct kv_time *t)
{
	if (writes > p->knows || p->knows == p->keep->writes)
		await_no_more(r, p);
	if (writes > p->knows)
		p->knows = writes;
	if (p->knows < p->keep->writes)
		await(r, p, t);
}

void kv__keep_written(struct kv_replica *r, struct kv_keep *k, struct kept **h, const struct kv_time *t)
{
	struct keeper *first = TAILQ_FIRST(&k->keepers), *p;

	k->writes++;
	if (!first)
		return;
	if (!*h)
		*h = kept_new(first->conn);
	(*h)->several |= TAILQ_NEXT(first, link) != NULL || first->conn != (*h)->conn;
	kept_link(*h, k);
	TAILQ_FOREACH(p, &k->keepers, link)
		await(r, p, t);
}

void kv__keep_comes(struct kv_replica *r, struct kv_keep *k, uint64_t conn, uint64_t version,
		    const struct kv_time *t)
{
	struct keeper *p = keeper_find(k, conn);

	if (!p) {
		p = mem_must_alloc(sizeof(*p));
		*p = (struct keeper){.keep = k, .conn = conn, .knows = k->writes};
		TAILQ_INSERT_TAIL(&k->keepers, p, link);
	}
	hears(r, p, version == p->told_version ? p->told : 0, t);
	let_go(r, k, true);
}

void kv__keep_is_current(struct kv_replica *r, struct kv_keep *k, uint64_t conn, const struct kv_time *t)
{
	struct keeper *p = keeper_find(k, conn);

	if (p)
		hears(r, p, k->looked, t);
	let_go(r, k, true);
}

void kv__keep_told(struct kv_keep *k, uint64_t conn, uint64_t version)
{
	struct keeper *p = keeper_find(k, conn);

	if (!p)
		return;
	p->told = k->looked;
	p->told_version = version;
}

void kv__keep_leaves(struct kv_replica *r, struct kv_keep *k, uint64_t conn, const struct kv_time *t)
{
	struct keeper *p = keeper_find(k, conn);

	if (p)
		await(r, p, t);
}

void kv__keep_ends(struct kv_replica *r, struct kv_keep *k, uint64_t conn)
{
	struct keeper *p = keeper_find(k, conn);

	if (p)
		keeper_free(r, p);
	let_go(r, k, true);
}

void kv__keep_drop(struct kv_replica *r, struct kv_keep *k)
{
	struct keeper *p;

	while ((p = TAILQ_FIRST(&k->keepers)) != NULL)
		keeper_free(r, p);
	let_go(r, k, false);
	CHECK(kv__keep_idle(k));
}

struct kv_keep *kv__keep_tick(struct kv_replica *r, const struct kv_time *t)
{
	struct keeper *p = TAILQ_FIRST(&r->keepers_awaited);
	struct kv_keep *k;

	if (!p || p->deadline_ns > t->mono_ns)
		return NULL;
	k = p->keep;
	keeper_free(r, p);
	let_go(r, k, true);
	return k;
}

uint64_t kv__keep_deadline(const struct kv_replica *r)
{
	const struct keeper *p = TAILQ_FIRST(&r->keepers_awaited);

	return p ? p->deadline_ns : UINT64_MAX;
}
