/* Grants: the table of who may know which object, and the facts that holders are told. */
#include "kv/lease/lessor_internal.h"
#include "base/u64.h"

#define ROOM_SHARE 8u	 /* of the table, kept for grants that leave */
#define DROP_MAX   2048u /* grants at a time: the loop has heartbeats to send */
#define BORROWED_NS NS_PER_S /* so often, a table above its share makes room for the others */

static int grant_cmp(const struct grant *a, const struct grant *b)
{
	uint64_t x = a->object, y = b->object;

	if (x == y) {
		x = a->holder ? a->holder->id : 0;
		y = b->holder ? b->holder->id : 0;
	}
	return x < y ? -1 : x > y;
}

RB_GENERATE_INTERNAL(grant_tree, grant, node, grant_cmp, static __attribute__((unused)))

/* ---- the table ---- */

static uint64_t count(const struct kv_lessor *l)
{
	return l->held_count + l->leaving_count;
}

/* Each table leaves an eighth of its limit free, so busy tables end up with equal parts. */
uint64_t lessor__limit(const struct kv_lessor *l)
{
	const struct kv_grant_pool *p = l->cfg.pool;

	if (!p || l->cfg.grants_max == 0)
		return l->cfg.grants_max;
	CHECK(p->used >= count(l));
	return u64_max(l->cfg.grants_max, p->max - u64_min(p->max, p->used - count(l)));
}

struct grant *lessor__first(struct kv_lessor *l, uint64_t object)
{
	struct grant probe = {.object = object};
	struct grant *g = RB_NFIND(grant_tree, &l->grants, &probe);

	return g && g->object == object ? g : NULL;
}

struct grant *lessor__next(struct grant *g)
{
	struct grant *next = RB_NEXT(grant_tree, NULL, g);

	return next && next->object == g->object ? next : NULL;
}

struct grant *lessor__next_in(struct kv_lessor *l, uint16_t place, struct grant *g)
{
	struct grant probe = {.object = (uint64_t)place << LESSOR_PLACE_SHIFT};

	g = g ? RB_NEXT(grant_tree, NULL, g) : RB_NFIND(grant_tree, &l->grants, &probe);
	return g && g->object >> LESSOR_PLACE_SHIFT == place ? g : NULL;
}

static void enlist(struct kv_lessor *l, struct grant *g, bool leaving, uint64_t now_ns)
{
	struct grant_list *list = leaving ? &l->leaving : &l->held;

	g->leaving = leaving;
	g->since_ns = now_ns;
	TAILQ_INSERT_TAIL(list, g, link);
	++*(leaving ? &l->leaving_count : &l->held_count);
	if (l->cfg.pool)
		l->cfg.pool->used++;
}

static void delist(struct kv_lessor *l, struct grant *g)
{
	struct grant_list *list = g->leaving ? &l->leaving : &l->held;

	TAILQ_REMOVE(list, g, link);
	--*(g->leaving ? &l->leaving_count : &l->held_count);
	if (l->cfg.pool)
		l->cfg.pool->used--;
}

struct grant *lessor__hold(struct kv_lessor *l, struct holder *h, uint64_t object, uint64_t now_ns)
{
	struct grant probe = {.object = object, .holder = h};
	struct grant *g = RB_FIND(grant_tree, &l->grants, &probe);

	if (g) {
		delist(l, g);
	} else if (count(l) < lessor__limit(l)) {
		g = mem_must_dup(&probe, sizeof(probe));
		RB_INSERT(grant_tree, &l->grants, g);
		LIST_INSERT_HEAD(&h->grants, g, of_holder);
		l->cfg.totals->granted++;
	} else {
		l->cfg.totals->evictions++;
		return NULL;
	}
	enlist(l, g, false, now_ns);
	return g;
}

static void grant_free(struct kv_lessor *l, struct grant *g)
{
	LIST_REMOVE(g, of_holder);
	delist(l, g);
	RB_REMOVE(grant_tree, &l->grants, g);
	mem_free(g);
}

/* The grant stays in the table while the holder may have a lease from before this news. */
void lessor__take_back(struct kv_lessor *l, struct grant *g, uint64_t now_ns)
{
	struct kv_fact f = {.kind = KV_FACT_FORGET_OBJECT, .object = g->object};

	CHECK(!g->leaving);
	lessor__tell(l, g->holder, &f);
	g->recalled = g->holder->next;
	g->writer = false;
	delist(l, g);
	enlist(l, g, true, now_ns);
}

void lessor__make_room(struct kv_lessor *l, uint64_t now_ns)
{
	uint64_t held_max = lessor__limit(l) - lessor__limit(l) / ROOM_SHARE;
	struct grant *g, *next;

	if (l->held_count > held_max + DROP_MAX) { /* the other tables have grown */
		held_max = l->held_count - DROP_MAX;
		lessor__arm(l, now_ns + LESSOR_DROP_PAUSE_NS);
	}
	if (l->held_count > l->cfg.grants_max)
		lessor__arm(l, now_ns + BORROWED_NS);
	if (l->held_count > held_max)
		l->cfg.totals->evictions += l->held_count - held_max;
	while (l->held_count > held_max)
		lessor__take_back(l, TAILQ_FIRST(&l->held), now_ns);
	TAILQ_FOREACH_SAFE(g, &l->leaving, link, next)
	{
		if (g->since_ns + KV_LEASE_NS > now_ns) {
			lessor__arm(l, now_ns + KV_LEASE_NS);
			break;
		}
		grant_free(l, g);
	}
}

bool lessor__drop_some(struct kv_lessor *l, struct holder *h)
{
	struct grant *g = LIST_FIRST(&h->grants), *next;

	for (unsigned n = 0; g && n < DROP_MAX; n++, g = next) {
		next = LIST_NEXT(g, of_holder);
		grant_free(l, g);
	}
	return g == NULL;
}

/* To keep the tree balanced meanwhile would take several times as long. */
void lessor__free_grants(struct kv_lessor *l)
{
	struct grant *next;

	if (l->cfg.pool)
		l->cfg.pool->used -= count(l);
	TAILQ_CONCAT(&l->held, &l->leaving, link);
	for (struct grant *g = TAILQ_FIRST(&l->held); g; g = next) {
		next = TAILQ_NEXT(g, link);
		mem_free(g);
	}
}

/* ---- facts ---- */

static bool may_grant(const struct kv_lessor *l, uint64_t object, uint64_t slot, uint64_t now_ns)
{
	return !lessor__barred(l, object, slot) && !lessor__contested(l, object, now_ns);
}

uint32_t kv_lessor_sift(struct kv_lessor *l, uint64_t conn, struct slice wishes, uint64_t now_ns,
			struct buf *out)
{
	uint32_t keys = 0;
	struct kv_wish w;
	struct dec d;

	if (!lessor__holder(l, conn) || count(l) >= lessor__limit(l))
		return 0;
	dec_init(&d, wishes);
	while (kv_wish_next(&d, &w)) {
		if (!may_grant(l, w.object, UINT64_MAX, now_ns))
			continue;
		kv_wish_encode(out, &w);
		keys += w.to.len ? w.limit : 1;
	}
	return keys;
}

static void give(struct kv_lessor *l, struct holder *h, const struct kv_fact *f, uint64_t now_ns)
{
	struct grant *g = lessor__hold(l, h, f->object, now_ns);

	if (!g)
		return;
	lessor__tell(l, h, f);
	g->told = h->next;
}

/* A RANGE is true only with its keys: all facts of one object get the same verdict, and one frame.
 */
void kv_lessor_grant(struct kv_lessor *l, uint64_t conn, struct slice facts, uint64_t slot,
		     uint64_t now_ns)
{
	struct holder *h = lessor__holder(l, conn);
	struct kv_fact f;
	struct dec d;

	dec_init(&d, facts);
	while (h && kv_fact_next(&d, &f))
		if (may_grant(l, f.object, slot, now_ns))
			give(l, h, &f, now_ns);
	CHECK(!d.err);
	lessor__make_room(l, now_ns);
}

/* Holders have forgotten the key already, unless the write only told of a read. */
static void written(struct kv_lessor *l, struct grant *g, const struct kv_fact *f, uint64_t slot,
		    uint64_t now_ns)
{
	struct kv_fact forget = {.kind = KV_FACT_FORGET, .key = f->key};

	if (f->kind == KV_FACT_ABSENT && f->key.p[KV_OBJECT_SIZE] == FS_KIND_INODE)
		lessor__take_back(l, g, now_ns);
	else if (g->writer && may_grant(l, f->object, slot, now_ns))
		give(l, g->holder, f, now_ns);
	else
		lessor__tell(l, g->holder, &forget);
	lessor__send_if_long(l, g->holder);
}

void kv_lessor_written(struct kv_lessor *l, struct slice facts, uint64_t slot, uint64_t now_ns)
{
	struct kv_fact f;
	struct dec d;

	dec_init(&d, facts);
	while (kv_fact_next(&d, &f))
		for (struct grant *g = lessor__first(l, f.object); g; g = lessor__next(g))
			if (!g->leaving)
				written(l, g, &f, slot, now_ns);
	CHECK(!d.err);
	lessor__make_room(l, now_ns);
}

void kv_lessor_written_unknown(struct kv_lessor *l)
{
	for (struct holder *h = TAILQ_FIRST(&l->holders); h; h = TAILQ_NEXT(h, link))
		lessor__tell(l, h, &(struct kv_fact){.kind = KV_FACT_FORGET_ALL});
}
