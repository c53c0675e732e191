/* A holder has a hold on each of its items. Every long wait is for a lower rank.
 *
 *             no older one is in the way          earlier writes are applied
 *     QUEUED ----------------------------> DRAINING -------------------------> GRANTED
 */
#include "kv/replica/reservations.h"

#include <uthash.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"

constexpr uint64_t PARK_NS = 250 * NS_PER_MS;	/* a client suspects a node after 300 ms */
constexpr uint64_t RETURN_NS = 150 * NS_PER_MS; /* for an answered writer to come back */
constexpr uint64_t RANK_NS = 5 * NS_PER_S;	/* a writer keeps its rank after its last try */
constexpr uint64_t POLITE_NS = 500 * NS_PER_MS; /* passing a younger holder costs it a try */
constexpr uint32_t HOLDERS_MAX = 4096;
constexpr uint32_t TENANT_HOLDERS_MAX = 256;
constexpr uint32_t WRITERS_MAX = 1024;
constexpr uint32_t LISTED_MAX = 8; /* holds of a holder that nobody waits for */

struct item_key { /* zeros behind `len` */
	uint8_t len, bytes[KEY_NAME_HEAD];
};

struct parked_call {
	struct kv_caller caller;
	uint64_t due_ns; /* 0: there is none */
};

struct holder {
	uint64_t token, ticket, session;
	uint32_t pass, pid, count;
	uint64_t heard_ns;
	uint64_t awaited_ns; /* since when it has delayed others without a break; or 0 */
	uint64_t blocked_ns; /* when it last did */
	bool expired;	     /* it has no hold, and gets none */
	SLIST_HEAD(, hold) holds;
	LIST_ENTRY(holder) link;
};

struct item {
	struct item_key key;
	LIST_HEAD(, hold) holds; /* by ticket */
	UT_hash_handle hh;
};

struct hold {
	struct holder *holder;
	struct item *item;
	enum kv_reserve_mode mode;
	bool is_alone;
	struct ask *ask; /* NULL: it is granted */
	SLIST_ENTRY(hold) of_holder;
	LIST_ENTRY(hold) of_item;
};

struct ask {
	struct hold *hold;
	bool hurries, drains;
	uint64_t polite_ns; /* until then it waits for a younger holder; 0: it has met none */
	uint64_t slot;	  /* as of io.last_write, once it drains */
	uint64_t blocker; /* a session */
	struct parked_call call;
	TAILQ_ENTRY(ask) link;
};

struct writer { /* that has met a reservation */
	uint64_t session, age, rank;
	uint64_t since_ns, seen_ns;
	uint64_t present_ns; /* until then, younger holds of `key` wait for it */
	struct item_key key;
	uint64_t blocker; /* a session */
	struct parked_call call;
	TAILQ_ENTRY(writer) link;
};

struct reservations {
	struct reservations_io io;
	struct item *items;
	LIST_HEAD(, holder) holders;
	TAILQ_HEAD(, ask) asks;
	TAILQ_HEAD(, writer) writers; /* the least recently seen one first */
	uint32_t hold_count, holder_count, writer_count;
	uint64_t newest; /* of all tickets so far */
	uint64_t deadline_ns;
	uint32_t places[TXN_PLACES]; /* how many items each has */
};

/* ---- items ---- */

static struct item_key key_of(struct slice key, size_t len)
{
	struct item_key k = {.len = (uint8_t)len};

	CHECK(len <= key.len && len <= sizeof(k.bytes));
	memcpy(k.bytes, key.p, len);
	return k;
}

static struct item *item_find(const struct reservations *t, struct item_key key)
{
	struct item *it = NULL;

	HASH_FIND(hh, t->items, &key, sizeof(key), it);
	return it;
}

bool reservation_meets(struct slice key, enum kv_reserve_mode mode, const struct txn_mut *u)
{
	bool has_field = u->kind == TXN_ADD || u->kind == TXN_MAX || u->kind == TXN_SET ||
			 u->kind == TXN_TOUCH;
	uint32_t from = mode == KV_RESERVE_FILE ? FS_INODE_MTIME_AT : FS_INODE_PERM_VERSION_AT;
	uint32_t to = mode == KV_RESERVE_FILE ? FS_INODE_SIZE : FS_INODE_NAME_HASH_AT + 8;

	if (!slice_has_prefix(u->key, key))
		return false;
	return mode == KV_RESERVE_NAMES || !has_field ||
	       (u->field.offset < to && (uint32_t)u->field.offset + u->field.width > from);
}

bool reservations_in_place(const struct reservations *t, uint16_t place)
{
	return place < TXN_PLACES && t->places[place] > 0;
}

/* ---- callers that wait ---- */

static void answer(struct reservations *t, struct parked_call *call, int err)
{
	if (call->due_ns)
		t->io.answer(t->io.ctx, &call->caller, err);
	call->due_ns = 0;
}

static void park(struct reservations *t, struct parked_call *call, const struct kv_caller *c,
		 uint64_t now_ns)
{
	answer(t, call, ERR_WOULD_BLOCK); /* two callers would displace each other without a pause */
	*call = (struct parked_call){*c, now_ns + PARK_NS};
	t->deadline_ns = u64_min(t->deadline_ns, call->due_ns);
}

static bool is_due(struct reservations *t, uint64_t due_ns, uint64_t now_ns)
{
	if (due_ns > now_ns)
		t->deadline_ns = u64_min(t->deadline_ns, due_ns);
	return due_ns <= now_ns;
}

static bool is_active(const struct hold *h)
{
	return !h->ask || h->ask->drains;
}

static void note_awaited(const struct hold *h, uint64_t now_ns)
{
	if (h->ask)
		return;
	h->holder->blocked_ns = now_ns;
	if (!h->holder->awaited_ns)
		h->holder->awaited_ns = now_ns;
}

/* ---- holders ---- */

static void end_ask(struct reservations *t, struct ask *a, int err)
{
	answer(t, &a->call, err);
	a->hold->ask = NULL;
	TAILQ_REMOVE(&t->asks, a, link);
	mem_free(a);
}

static void drop_holds(struct reservations *t, struct holder *o, int err)
{
	struct hold *h;

	while ((h = SLIST_FIRST(&o->holds)) != NULL) {
		struct item *it = h->item;

		if (h->ask)
			end_ask(t, h->ask, err);
		SLIST_REMOVE_HEAD(&o->holds, of_holder);
		LIST_REMOVE(h, of_item);
		mem_free(h);
		if (!LIST_EMPTY(&it->holds))
			continue;
		t->places[be16_get(it->key.bytes)]--;
		HASH_DEL(t->items, it);
		mem_free(it);
	}
	CHECK(t->hold_count >= o->count);
	t->hold_count -= o->count;
	o->count = 0;
}

static void holder_free(struct reservations *t, struct holder *o, int err)
{
	drop_holds(t, o, err);
	LIST_REMOVE(o, link);
	t->holder_count--;
	mem_free(o);
}

static struct holder *holder_find(const struct reservations *t, uint32_t pass, uint64_t token)
{
	struct holder *o;

	LIST_FOREACH(o, &t->holders, link)
		if (o->token == token && o->pass == pass)
			break;
	return o;
}

static bool is_full(const struct reservations *t, const struct kv_caller *c, bool adds_holder)
{
	uint32_t holds = 0, holders = 0;

	for (const struct holder *o = LIST_FIRST(&t->holders); o && c->tenant;
	     o = LIST_NEXT(o, link)) {
		holds += o->pass == c->pass ? o->count : 0;
		holders += o->pass == c->pass;
	}
	return t->hold_count >= KV_RESERVATIONS_MAX || holds >= KV_TENANT_RESERVATIONS_MAX ||
	       (adds_holder && (t->holder_count >= HOLDERS_MAX || holders >= TENANT_HOLDERS_MAX));
}

static struct holder *holder_new(struct reservations *t, const struct kv_caller *c,
				 const struct kv_reserve_call *q)
{
	struct holder *o = mem_must_alloc(sizeof(*o));

	*o = (struct holder){.token = q->token,
			     .ticket = q->number,
			     .session = q->session,
			     .pass = c->pass,
			     .pid = q->pid};
	LIST_INSERT_HEAD(&t->holders, o, link);
	t->holder_count++;
	return o;
}

static struct hold *hold_get(struct reservations *t, struct holder *o,
			     const struct kv_reserve_call *q)
{
	struct item_key key = key_of(q->key.prefix, q->key.prefix.len);
	struct item *it = item_find(t, key);
	struct hold *h, *before = NULL;

	if (!it) {
		it = mem_must_alloc(sizeof(*it));
		it->key = key;
		HASH_ADD(hh, t->items, key, sizeof(key), it);
		t->places[be16_get(key.bytes)]++;
	}
	LIST_FOREACH(h, &it->holds, of_item) {
		if (h->holder == o)
			return h;
		before = h->holder->ticket <= o->ticket ? h : before;
	}
	h = mem_must_alloc(sizeof(*h));
	*h = (struct hold){.holder = o,
			   .item = it,
			   .mode = q->key.mode,
			   .is_alone = q->key.is_alone,
			   .ask = mem_must_alloc(sizeof(*h->ask))};
	*h->ask = (struct ask){.hold = h, .hurries = q->key.hurries};
	TAILQ_INSERT_TAIL(&t->asks, h->ask, link);
	SLIST_INSERT_HEAD(&o->holds, h, of_holder);
	if (before)
		LIST_INSERT_AFTER(before, h, of_item);
	else
		LIST_INSERT_HEAD(&it->holds, h, of_item);
	o->count++;
	t->hold_count++;
	return h;
}

static void reserve(struct reservations *t, struct holder *o, const struct kv_caller *c,
		    const struct kv_reserve_call *q, uint64_t now_ns)
{
	struct hold *h;

	if (is_full(t, c, !o)) {
		t->io.answer(t->io.ctx, c, ERR_LIMIT);
		return;
	}
	o = o ? o : holder_new(t, c, q);
	o->heard_ns = now_ns;
	h = hold_get(t, o, q);
	if (h->ask)
		park(t, &h->ask->call, c, now_ns);
	else
		t->io.answer(t->io.ctx, c, 0);
}

/* The first hold of an item that is alone. All later ones wait for it, so only its ask looks further. */
static const struct hold *first_alone(const struct item *it)
{
	const struct hold *h = LIST_FIRST(&it->holds);

	while (!h->is_alone)
		h = LIST_NEXT(h, of_item);
	return h;
}

static const struct hold *holder_in_the_way(struct reservations *t, struct ask *a, uint64_t now_ns)
{
	const struct hold *h = a->hold->is_alone ? first_alone(a->hold->item) : NULL;

	if (h != a->hold)
		return h;
	do
		h = LIST_NEXT(h, of_item);
	while (h && !(h->is_alone && is_active(h)));
	if (h && !a->polite_ns)
		a->polite_ns = now_ns + POLITE_NS;
	return h && !is_due(t, a->polite_ns, now_ns) ? h : NULL;
}

static bool is_behind_others(struct reservations *t, struct ask *a, uint64_t now_ns)
{
	const struct hold *h = a->hold, *other = holder_in_the_way(t, a, now_ns);
	const struct writer *w;

	a->blocker = other ? other->holder->session : 0;
	if (other) {
		note_awaited(other, now_ns);
		return true;
	}
	TAILQ_FOREACH(w, &t->writers, link)
		if (w->rank < h->holder->ticket && w->present_ns > now_ns &&
		    memcmp(&w->key, &h->item->key, sizeof(w->key)) == 0)
			return true;
	return false;
}

static void examine_ask(struct reservations *t, struct ask *a, struct reservations_time now)
{
	const struct item_key *key = &a->hold->item->key;

	if (!a->drains && (a->hurries || !is_behind_others(t, a, now.mono_ns))) {
		a->slot = t->io.last_write(t->io.ctx, slice_of(key->bytes, key->len), a->hold->mode);
		a->drains = a->slot != UINT64_MAX;
	}
	if (a->drains && a->slot <= now.applied)
		end_ask(t, a, 0);
	else if (a->call.due_ns && is_due(t, a->call.due_ns, now.mono_ns))
		answer(t, &a->call, ERR_BUSY);
}

/* ---- writers ---- */

static struct writer *writer_find(const struct reservations *t, uint64_t session, uint64_t age)
{
	struct writer *w;

	TAILQ_FOREACH(w, &t->writers, link)
		if (w->session == session && w->age == age)
			break;
	return w;
}

static void writer_free(struct reservations *t, struct writer *w, int err)
{
	answer(t, &w->call, err);
	TAILQ_REMOVE(&t->writers, w, link);
	t->writer_count--;
	mem_free(w);
}

static void writer_seen(struct reservations *t, struct writer *w, uint64_t now_ns)
{
	w->seen_ns = now_ns;
	TAILQ_REMOVE(&t->writers, w, link);
	TAILQ_INSERT_TAIL(&t->writers, w, link);
}

static struct writer *writer_new(struct reservations *t, const struct tsm_writer *x, uint64_t rank,
				 uint64_t now_ns)
{
	struct writer *w = mem_must_alloc(sizeof(*w));

	if (t->writer_count == WRITERS_MAX)
		writer_free(t, TAILQ_FIRST(&t->writers), ERR_BUSY);
	*w = (struct writer){.session = x->client, .age = x->age, .rank = rank, .since_ns = now_ns};
	TAILQ_INSERT_TAIL(&t->writers, w, link);
	t->writer_count++;
	return w;
}

/* The oldest hold of @key with a ticket below @rank, that @u meets. */
static const struct hold *older_hold(const struct reservations *t, struct item_key key, uint64_t rank,
				     const struct txn_mut *u)
{
	const struct item *it = item_find(t, key);

	for (const struct hold *h = it ? LIST_FIRST(&it->holds) : NULL; h && h->holder->ticket < rank;
	     h = LIST_NEXT(h, of_item))
		if ((is_active(h) || !h->ask->polite_ns) &&
		    (!u || reservation_meets(slice_of(key.bytes, key.len), h->mode, u)))
			return h;
	return NULL;
}

static const struct hold *hold_in_the_way(const struct reservations *t, const struct tsm_writer *x,
					  uint64_t rank)
{
	const struct hold *h = NULL;

	for (const struct txn_mut *u = x->muts; !h && u < x->muts + x->mut_count; u++) {
		if (u->key.len >= TXN_KEY_HEAD)
			h = older_hold(t, key_of(u->key, TXN_KEY_HEAD), rank, u);
		if (!h && u->key.len >= KEY_NAME_HEAD)
			h = older_hold(t, key_of(u->key, KEY_NAME_HEAD), rank, u);
	}
	return h;
}

static void wait_for(struct writer *w, const struct hold *h, uint64_t now_ns)
{
	w->key = h->item->key;
	w->blocker = h->holder->session;
	note_awaited(h, now_ns);
}

/* A plain write ranks behind all tickets that the table has seen, whatever the clocks say. */
bool reservations_delay(struct reservations *t, const struct tsm_writer *x, const struct kv_caller *c,
			struct reservations_time now)
{
	struct writer *w = writer_find(t, x->client, x->age);
	uint64_t rank = w		       ? w->rank
			: kv_is_ticket(x->age) ? x->age
					       : u64_max(now.ticket, t->newest + 1);
	bool has_waited_enough = w && now.mono_ns >= w->since_ns + KV_RESERVE_WAIT_NS;
	const struct hold *h = has_waited_enough ? NULL : hold_in_the_way(t, x, rank);

	if (!h) {
		if (w) {
			w->present_ns = 0;
			w->seen_ns = now.mono_ns;
		}
		return false;
	}
	w = w ? w : writer_new(t, x, rank, now.mono_ns);
	writer_seen(t, w, now.mono_ns);
	wait_for(w, h, now.mono_ns);
	w->present_ns = now.mono_ns + PARK_NS + RETURN_NS;
	if (c)
		park(t, &w->call, c, now.mono_ns);
	return true;
}

static void await(struct reservations *t, const struct kv_caller *c, const struct kv_reserve_call *q,
		  uint64_t now_ns)
{
	struct writer *w = writer_find(t, q->session, q->number);

	if (!w || !w->present_ns || !older_hold(t, w->key, w->rank, NULL) ||
	    now_ns >= w->since_ns + KV_RESERVE_WAIT_NS) {
		t->io.answer(t->io.ctx, c, 0);
		return;
	}
	writer_seen(t, w, now_ns);
	w->present_ns = now_ns + PARK_NS + RETURN_NS;
	park(t, &w->call, c, now_ns);
}

static void examine_writer(struct reservations *t, struct writer *w, uint64_t now_ns)
{
	const struct hold *h = w->call.due_ns ? older_hold(t, w->key, w->rank, NULL) : NULL;

	if (h)
		wait_for(w, h, now_ns);
	if (w->call.due_ns && (!h || is_due(t, w->call.due_ns, now_ns))) {
		answer(t, &w->call, ERR_BUSY);
		w->present_ns = now_ns + RETURN_NS;
	}
	(void)is_due(t, w->present_ns, now_ns);
	if (is_due(t, w->seen_ns + RANK_NS, now_ns))
		writer_free(t, w, ERR_BUSY);
}

/* ---- the table ---- */

struct reservations *reservations_new(const struct reservations_io *io)
{
	struct reservations *t = mem_must_alloc(sizeof(*t));

	t->io = *io;
	TAILQ_INIT(&t->asks);
	TAILQ_INIT(&t->writers);
	return t;
}

void reservations_free(struct reservations *t, int err)
{
	if (!t)
		return;
	while (!LIST_EMPTY(&t->holders))
		holder_free(t, LIST_FIRST(&t->holders), err);
	while (!TAILQ_EMPTY(&t->writers))
		writer_free(t, TAILQ_FIRST(&t->writers), err);
	CHECK(!t->items && t->hold_count == 0);
	mem_free(t);
}

void reservations_call(struct reservations *t, const struct kv_caller *c,
		       const struct kv_reserve_call *q, struct reservations_time now)
{
	struct holder *o = holder_find(t, c->pass, q->token);

	if (o)
		o->heard_ns = now.mono_ns;
	if (q->op == KV_RESERVE_AWAIT) {
		await(t, c, q, now.mono_ns);
	} else if (q->op == KV_RESERVE_RELEASE) {
		if (o)
			holder_free(t, o, ERR_CANCELED);
		t->io.answer(t->io.ctx, c, 0);
	} else if (q->op == KV_RESERVE_RENEW || (o && o->expired)) {
		t->io.answer(t->io.ctx, c, o && o->expired ? ERR_CANCELED : 0);
	} else {
		/* A forged ticket must not put all later writers behind all later holders. */
		t->newest = u64_max(t->newest,
				    u64_min(q->number, now.ticket + KV_RESERVE_WAIT_NS / 1000));
		reserve(t, o, c, q, now.mono_ns);
	}
}

bool reservations_examine(struct reservations *t, struct reservations_time now)
{
	struct holder *o, *next_holder;
	struct writer *w, *next_writer;
	struct ask *a, *next_ask;

	t->deadline_ns = UINT64_MAX;
	LIST_FOREACH_SAFE(o, &t->holders, link, next_holder) {
		if (now.mono_ns >= o->blocked_ns + RANK_NS)
			o->awaited_ns = 0;
		if (is_due(t, o->heard_ns + KV_RESERVE_SILENCE_NS, now.mono_ns)) {
			holder_free(t, o, ERR_BUSY);
		} else if (o->awaited_ns &&
			   is_due(t, o->awaited_ns + KV_RESERVE_WAIT_NS, now.mono_ns)) {
			drop_holds(t, o, ERR_CANCELED);
			o->expired = true;
		}
	}
	TAILQ_FOREACH_SAFE(w, &t->writers, link, next_writer)
		examine_writer(t, w, now.mono_ns);
	TAILQ_FOREACH_SAFE(a, &t->asks, link, next_ask)
		examine_ask(t, a, now);
	return t->holder_count + t->writer_count > 0;
}

uint64_t reservations_deadline(const struct reservations *t)
{
	return t->deadline_ns;
}

/* ---- for people ---- */

static bool is_awaited(const struct reservations *t, const struct hold *h)
{
	const struct writer *w;

	TAILQ_FOREACH(w, &t->writers, link)
		if (w->call.due_ns && memcmp(&w->key, &h->item->key, sizeof(w->key)) == 0)
			return true;
	return h->is_alone && LIST_NEXT(LIST_FIRST(&h->item->holds), of_item);
}

void reservations_list(const struct reservations *t, struct buf *out)
{
	const struct holder *o;
	const struct writer *w;
	const struct hold *h;

	LIST_FOREACH(o, &t->holders, link) {
		uint32_t listed = 0;

		SLIST_FOREACH(h, &o->holds, of_holder) {
			struct kv_reservation r = {be64_get(h->item->key.bytes + 2), o->session,
						   o->pid, h->ask != NULL, false};

			if (out->len < REPLY_SIZE_MAX / 2 &&
			    (is_awaited(t, h) ||
			     (h->mode == KV_RESERVE_FILE && listed++ < LISTED_MAX)))
				kv_reservation_encode(out, &r);
		}
	}
	TAILQ_FOREACH(w, &t->writers, link)
		if (w->call.due_ns)
			kv_reservation_encode(out,
					      &(struct kv_reservation){be64_get(w->key.bytes + 2),
								       w->session, 0, true, true});
}

void reservations_waiters(const struct reservations *t,
			  void (*fn)(void *ctx, const struct kv_caller *c, uint64_t holder),
			  void *ctx)
{
	const struct writer *w;
	const struct ask *a;

	TAILQ_FOREACH(w, &t->writers, link)
		if (w->call.due_ns)
			fn(ctx, &w->call.caller, w->blocker);
	TAILQ_FOREACH(a, &t->asks, link)
		if (a->call.due_ns && a->blocker)
			fn(ctx, &a->call.caller, a->blocker);
}
