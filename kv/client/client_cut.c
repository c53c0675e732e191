#include "kv/client/client_cut.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

/* Groups share the nodes' threads and disks, so other commands wait behind one piece of each group. The
 * groups divide these items by their shares. Only the items of one key exceed a piece. */
#define ROUND_ITEMS	1024u
#define PIECE_ITEMS_MIN 32u
#define PIECE_ITEMS_MAX 256u
#define BYTES_PER_ITEM	2048u
#define KEYS_PER_ITEM 4u     /* of a range: so many cost as much as one item */
#define STEPS_AT_ONCE 8192u /* of sorting and cutting */

struct cutter {
	struct kv_cut *cut;
	struct kv_client *c;
	const struct txn_large *l;
	uint32_t steps;
	uint64_t bytes;
	uint32_t items[GROUPS_MAX]; /* of a piece, by group */
	int err;
};

static void step(struct cutter *k)
{
	if (++k->steps % STEPS_AT_ONCE == 0 && !k->err)
		k->err = fiber_sleep(1);
}

static struct slice key_of(const struct txn_mini *m, uint32_t item)
{
	return item < m->cond_count ? m->conds[item].key : m->muts[item - m->cond_count].key;
}

/* ---- a stable merge sort that lets the loop run ---- */

static bool precedes(const struct cutter *k, uint32_t a, uint32_t b)
{
	return slice_cmp(key_of(k->l->m, a), key_of(k->l->m, b)) < 0;
}

/* Of [0, @half) and [@half, @n). Callers list many of their items in order. */
static void merge(struct cutter *k, uint32_t *items, uint32_t *spare, uint32_t half, uint32_t n)
{
	uint32_t a = 0, b = half;

	step(k);
	if (!precedes(k, items[half], items[half - 1]))
		return;
	memcpy(spare, items, half * sizeof(*items));
	for (uint32_t at = 0; a < half; at++) {
		items[at] = b < n && precedes(k, items[b], spare[a]) ? items[b++] : spare[a++];
		step(k);
	}
}

static void sort(struct cutter *k, uint32_t *items, uint32_t *spare, uint32_t n)
{
	if (n < 2 || k->err)
		return;
	sort(k, items, spare, n / 2);
	sort(k, items + n / 2, spare, n - n / 2);
	merge(k, items, spare, n / 2, n);
}

/* ---- cutting ---- */

struct run { /* the items of one key */
	struct kv_piece p;
	uint32_t group;
	bool hot;
};

static void run_add(struct cutter *k, struct run *r, uint32_t item)
{
	const struct txn_mini *m = k->l->m;
	struct slice key = key_of(m, item), to, value, end;

	if (item < m->cond_count) {
		const struct txn_cond *c = &m->conds[item];

		to = c->to;
		value = c->value;
		r->p.conds++;
		r->p.weight += c->kind == TXN_RANGE_SAME ? c->count / KEYS_PER_ITEM : 0;
	} else {
		to = m->muts[item - m->cond_count].to;
		value = m->muts[item - m->cond_count].value;
		r->p.muts++;
		r->hot |= item - m->cond_count >= k->l->hot;
	}
	r->p.weight++;
	r->p.bytes += (uint32_t)(key.len + to.len + value.len) + TXN_ITEM_BYTES;
	k->cut->next[r->p.last] = item;
	k->cut->next[item] = KV_CUT_NONE;
	r->p.last = item;
	if (r->p.conds > TXN_CONDS_MAX || r->p.muts > TXN_MUTS_MAX || r->p.bytes > WRITE_SIZE_MAX)
		k->err = ERR_LIMIT;
	else if (to.len)
		k->err = kv_layout_range_group(&k->c->layout, key, to, &r->group, &end);
	step(k);
}

static void piece_add(struct cutter *k, struct kv_queue *q, const struct run *r)
{
	struct kv_cut *cut = k->cut;

	if (cut->piece_count == cut->piece_cap) {
		size_t cap = 2 * (size_t)cut->piece_cap + 64;
		struct kv_piece *more = mem_try_realloc(cut->pieces, cap * sizeof(*more));

		if (!more) {
			k->err = ERR_NOMEM;
			return;
		}
		cut->pieces = more;
		cut->piece_cap = (uint32_t)cap;
	}
	if (q->first == KV_CUT_NONE)
		q->first = cut->piece_count;
	else
		/* NOLINTNEXTLINE(*NullDereference): the queue has a piece */
		cut->pieces[q->last].next = cut->piece_count;
	q->last = cut->piece_count++;
	cut->pieces[q->last] = r->p;
	cut->counts[r->group]++;
	k->bytes += TSM_PIECE_CHARGE;
}

static void run_place(struct cutter *k, const struct run *r)
{
	struct kv_queue *q = &k->cut->queues[r->hot][r->group];
	struct kv_piece *p = q->first == KV_CUT_NONE ? NULL : &k->cut->pieces[q->last];
	uint32_t items = k->items[r->group];

	if (p && p->weight + r->p.weight <= items &&
	    p->bytes + r->p.bytes <= u64_max(items, PIECE_ITEMS_MIN) * BYTES_PER_ITEM) {
		k->cut->next[p->last] = r->p.first;
		p->last = r->p.last;
		p->conds += r->p.conds;
		p->muts += r->p.muts;
		p->weight += r->p.weight;
		p->bytes += r->p.bytes;
	} else {
		piece_add(k, q, r);
	}
	k->bytes += r->p.bytes;
	if (k->bytes > TXN_LARGE_BYTES_MAX)
		k->err = ERR_LIMIT;
}

static void size_pieces(struct cutter *k, uint32_t n)
{
	uint32_t most = k->c->cfg.piece_items ? k->c->cfg.piece_items : PIECE_ITEMS_MAX;

	for (uint32_t i = 0; i < n; i++) {
		k->items[kv_layout_group_of(&k->c->layout, key_of(k->l->m, i))]++;
		step(k);
	}
	for (uint32_t group = 0; group < GROUPS_MAX && n > 0; group++) {
		uint64_t share = u64_max((uint64_t)k->items[group] * ROUND_ITEMS / n, PIECE_ITEMS_MIN);

		k->items[group] = (uint32_t)u64_min(share, u64_min(most, PIECE_ITEMS_MAX));
	}
}

static void cut_sorted(struct cutter *k, const uint32_t *items, uint32_t n)
{
	for (uint32_t i = 0; i < n && !k->err;) {
		struct slice key = key_of(k->l->m, items[i]);
		struct run r = {.p = {.first = items[i], .last = items[i], .next = KV_CUT_NONE},
				.group = kv_layout_group_of(&k->c->layout, key)};

		do
			run_add(k, &r, items[i++]);
		while (i < n && !k->err && slice_eq(key, key_of(k->l->m, items[i])));
		if (!k->err)
			run_place(k, &r);
	}
}

int kv__cut(struct kv_cut *cut, struct kv_client *c, const struct txn_large *l)
{
	struct cutter k = {.cut = cut, .c = c, .l = l};
	uint64_t n = (uint64_t)l->m->cond_count + l->m->mut_count;
	uint32_t *items;

	if (n * TXN_ITEM_BYTES > TXN_LARGE_BYTES_MAX)
		return ERR_LIMIT;
	cut->m = l->m;
	for (uint32_t group = 0; group < GROUPS_MAX; group++)
		cut->queues[0][group].first = cut->queues[1][group].first = KV_CUT_NONE;
	cut->next = mem_try_alloc(n * sizeof(*cut->next));
	items = cut->next ? mem_try_alloc(n * sizeof(*items)) : NULL;
	if (!items)
		return ERR_NOMEM;
	for (uint32_t i = 0; i < n; i++)
		items[i] = i;
	sort(&k, items, cut->next, (uint32_t)n);
	size_pieces(&k, (uint32_t)n);
	cut_sorted(&k, items, (uint32_t)n);
	mem_free(items);
	return k.err;
}

void kv__cut_release(struct kv_cut *cut)
{
	mem_free(cut->next);
	mem_free(cut->pieces);
}

/* ---- pieces ---- */

int kv__piece_items(const struct kv_cut *cut, const struct kv_piece *p, struct txn_mini *out)
{
	const struct txn_mini *m = cut->m;

	out->conds = mem_try_alloc((p->conds + 1) * sizeof(*out->conds));
	out->muts = mem_try_alloc((p->muts + 1) * sizeof(*out->muts));
	if (!out->conds || !out->muts)
		return ERR_NOMEM;
	for (uint32_t item = p->first; item != KV_CUT_NONE; item = cut->next[item]) {
		if (item < m->cond_count)
			out->conds[out->cond_count++] = m->conds[item];
		else
			out->muts[out->mut_count++] = m->muts[item - m->cond_count];
	}
	return 0;
}

uint32_t kv__piece_index(const struct kv_cut *cut, const struct kv_piece *p, bool cond,
			 uint32_t index)
{
	for (uint32_t item = p->first; item != KV_CUT_NONE; item = cut->next[item])
		if ((item < cut->m->cond_count) == cond && index-- == 0)
			return cond ? item : item - cut->m->cond_count;
	return UINT32_MAX;
}
