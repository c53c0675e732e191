/* Range locks: an interval tree (Cormen et al., "Introduction to Algorithms", 14.3) on an AVL tree.
 * Equal ranges share a node. No recursion is deeper than the tree is high. */
#include "txn/machine/tsm_internal.h"

static int height(const struct lock_range *r)
{
	return r ? r->height : 0;
}

static int order(struct slice key, struct slice to, const struct lock_range *r)
{
	int c = slice_cmp(key, r->key);

	return c ? c : slice_cmp(to, r->to);
}

static void update(struct lock_range *r)
{
	r->height = 1;
	r->reach = r->to;
	for (int side = 0; side < 2; side++) {
		const struct lock_range *c = r->child[side];

		if (c && c->height >= r->height)
			r->height = c->height + 1;
		if (c && slice_cmp(c->reach, r->reach) > 0)
			r->reach = c->reach;
	}
}

/* The child on @side takes its parent's place. */
static void rotate(struct lock_range **at, bool side)
{
	struct lock_range *down = *at, *up = down->child[side];

	CHECK(up != NULL);
	down->child[side] = up->child[!side];
	up->child[!side] = down;
	update(down);
	update(up);
	*at = up;
}

static void balance(struct lock_range **at)
{
	struct lock_range *r = *at;
	bool side = height(r->child[1]) > height(r->child[0]);
	const struct lock_range *high = r->child[side];

	if (!high || high->height - height(r->child[!side]) < 2) {
		update(r);
		return;
	}
	if (height(high->child[!side]) > height(high->child[side]))
		rotate(&r->child[side], !side);
	rotate(at, side);
}

static struct lock_range *range_new(struct slice key, struct slice to)
{
	struct lock_range *r = mem_must_alloc(sizeof(*r) + key.len + to.len);

	CHECK(key.len > 0 && to.len > 0);
	memcpy(r->bytes, key.p, key.len);
	memcpy(r->bytes + key.len, to.p, to.len);
	r->key = slice_of(r->bytes, key.len);
	r->to = slice_of(r->bytes + key.len, to.len);
	TAILQ_INIT(&r->locks);
	return r;
}

struct lock_range *txn__range_get(struct lock_range **root, struct slice key, struct slice to)
{
	struct lock_range *r;
	int c;

	if (!*root)
		*root = range_new(key, to);
	c = order(key, to, *root);
	r = c ? txn__range_get(&(*root)->child[c > 0], key, to) : *root;
	balance(root);
	return r;
}

static struct lock_range *take_first(struct lock_range **at)
{
	struct lock_range *r = *at;

	if (!r->child[0]) {
		*at = r->child[1];
		return r;
	}
	r = take_first(&r->child[0]);
	balance(at);
	return r;
}

void txn__range_free(struct lock_range **root, struct lock_range *r)
{
	CHECK(*root && TAILQ_EMPTY(&r->locks));
	if (*root != r) {
		txn__range_free(&(*root)->child[order(r->key, r->to, *root) > 0], r);
	} else if (!r->child[1]) {
		*root = r->child[0];
		mem_free(r);
	} else {
		*root = take_first(&r->child[1]);
		memcpy((*root)->child, r->child, sizeof(r->child));
		mem_free(r);
	}
	if (*root)
		balance(root);
}

bool txn__ranges_meet(const struct lock_range *root, struct slice key, struct slice to,
		      txn_range_fn *fn, void *ctx)
{
	for (const struct lock_range *r = root; r && slice_cmp(key, r->reach) < 0; r = r->child[1]) {
		if (txn__ranges_meet(r->child[0], key, to, fn, ctx))
			return true;
		if (to.len ? slice_cmp(r->key, to) >= 0 : slice_cmp(r->key, key) > 0)
			break;
		if (slice_cmp(key, r->to) < 0 && fn(ctx, r))
			return true;
	}
	return false;
}
