/* An object is an ordered tree of marks. A mark says what its key has, and whether the keys from
 * there to the next mark are absent (`closed`) or unknown. Keys before the first mark are unknown.
 */
#include "kv/client/known.h"

#include <bsd/sys/tree.h>
#include <uthash.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

#define CREDIT_MAX   65536u
#define CREDIT_A_HIT 2u	 /* so the batches of a walk grow, and others cost little */
#define NEEDLESS_MAX 16u /* names in a row whose inodes need no wish */
#define STEPS_MIN    4u	 /* else a lookup of a hot file would lease its hot neighbours again */

enum state { UNKNOWN, ABSENT, PRESENT };

struct mark {
	RB_ENTRY(mark) node;
	uint64_t version;
	uint16_t tail_len, value_len;
	uint8_t state;
	bool closed;
	bool wished; /* known_lacking_inodes has given this name */
	uint8_t bytes[]; /* the key's tail, which follows the object; then the value */
};

struct known_object {
	UT_hash_handle hh;
	TAILQ_ENTRY(known_object) link;
	RB_HEAD(mark_tree, mark) marks;
	uint64_t number;
	uint32_t group, mark_count;
	uint32_t walked;    /* names that known_note_walk has counted */
	uint32_t credit;    /* for known_lacking_inodes */
	uint32_t steps;	    /* as in struct known_gap */
	uint64_t last_hash; /* of the last name that was looked up */
};

static_assert(KV_LEASE_VALUE_MAX <= UINT16_MAX, "a mark counts its bytes in 16 bits");

static struct slice tail_of_key(struct slice key)
{
	CHECK(key.len > KV_OBJECT_SIZE);
	return slice_of(key.p + KV_OBJECT_SIZE, key.len - KV_OBJECT_SIZE);
}

static struct slice tail_of(const struct mark *m)
{
	return slice_of(m->bytes, m->tail_len);
}

/* Names nearly always differ in their hashes, and a listing spends much of its time here. */
static inline int tail_cmp(struct slice a, struct slice b)
{
	if (a.len < sizeof(uint64_t) || b.len < sizeof(uint64_t) || be64_get(a.p) == be64_get(b.p))
		return slice_cmp(a, b);
	return be64_get(a.p) < be64_get(b.p) ? -1 : 1;
}

static int mark_cmp(const struct mark *a, const struct mark *b)
{
	return tail_cmp(tail_of(a), tail_of(b));
}

RB_GENERATE_INTERNAL(mark_tree, mark, node, mark_cmp, static __attribute__((unused)))

/* ---- marks ---- */

static struct mark *at_or_before(const struct known_object *o, struct slice tail)
{
	struct mark *m = RB_ROOT(&o->marks), *found = NULL;

	while (m) {
		bool before = tail_cmp(tail_of(m), tail) <= 0;

		if (before)
			found = m;
		m = before ? RB_RIGHT(m, node) : RB_LEFT(m, node);
	}
	return found;
}

static bool is_at(const struct mark *m, struct slice tail)
{
	return m && slice_eq(tail_of(m), tail);
}

static enum state state_behind(const struct mark *m)
{
	return m && m->closed ? ABSENT : UNKNOWN;
}

static size_t mark_bytes(const struct mark *m)
{
	return sizeof(*m) + m->tail_len + m->value_len + MEM_OVERHEAD;
}

static void mark_free(struct known *k, struct known_object *o, struct mark *m)
{
	if (k->forgot && m->state == PRESENT && m->bytes[0] == FS_KIND_INODE)
		k->forgot(k->ctx, o->number);
	k->bytes -= mark_bytes(m);
	o->mark_count--;
	RB_REMOVE(mark_tree, &o->marks, m);
	mem_free(m);
}

/* Changes what is known of one key, and of no other. */
static struct mark *mark_set(struct known *k, struct known_object *o, struct slice tail,
			     enum state state, struct slice value)
{
	struct mark *old = at_or_before(o, tail);
	struct mark *m = mem_must_alloc(sizeof(*m) + tail.len + value.len);

	m->tail_len = (uint16_t)tail.len;
	m->value_len = (uint16_t)value.len;
	m->state = (uint8_t)state;
	m->closed = old && old->closed;
	memcpy(m->bytes, tail.p, tail.len);
	if (value.len)
		memcpy(m->bytes + tail.len, value.p, value.len);
	if (is_at(old, tail))
		mark_free(k, o, old);
	RB_INSERT(mark_tree, &o->marks, m);
	o->mark_count++;
	k->bytes += mark_bytes(m);
	return m;
}

/* Frees a mark that says the same as the one before it. */
static void mark_tidy(struct known *k, struct known_object *o, struct mark *m)
{
	if (m->state == state_behind(m) && m->state == state_behind(RB_PREV(mark_tree, NULL, m)))
		mark_free(k, o, m);
}

static void set_empty(struct known *k, struct known_object *o, struct slice from, struct slice to)
{
	struct mark *end = at_or_before(o, to), *first, *m;

	if (!is_at(end, to))
		end = mark_set(k, o, to, state_behind(end), (struct slice){0});
	first = mark_set(k, o, from, ABSENT, (struct slice){0});
	first->closed = true;
	while ((m = RB_NEXT(mark_tree, NULL, first)) != NULL && m != end)
		mark_free(k, o, m);
	mark_tidy(k, o, end);
	mark_tidy(k, o, first);
}

/* ---- objects ---- */

static struct known_object *object_find(struct known *k, uint64_t number)
{
	struct known_object *o = NULL;

	HASH_FIND(hh, k->objects, &number, sizeof(number), o);
	return o;
}

static struct known_object *object_use(struct known *k, uint32_t group, uint64_t number)
{
	struct known_object *o = object_find(k, number);

	if (!o || o->group != group)
		return NULL;
	TAILQ_REMOVE(&k->by_use, o, link);
	TAILQ_INSERT_TAIL(&k->by_use, o, link);
	return o;
}

static struct known_object *object_new(struct known *k, uint32_t group, uint64_t number)
{
	struct known_object *o = mem_must_alloc(sizeof(*o));

	o->number = number;
	o->group = group;
	HASH_ADD(hh, k->objects, number, sizeof(o->number), o);
	TAILQ_INSERT_TAIL(&k->by_use, o, link);
	k->bytes += sizeof(*o) + MEM_OVERHEAD;
	return o;
}

static void object_free(struct known *k, struct known_object *o)
{
	while (!RB_EMPTY(&o->marks))
		mark_free(k, o, RB_ROOT(&o->marks));
	k->bytes -= sizeof(*o) + MEM_OVERHEAD;
	TAILQ_REMOVE(&k->by_use, o, link);
	HASH_DEL(k->objects, o);
	mem_free(o);
}

void known_init(struct known *k)
{
	*k = (struct known){.objects = NULL};
	TAILQ_INIT(&k->by_use);
}

void known_trim(struct known *k, uint64_t bytes_max)
{
	struct known_object *o, *next;

	TAILQ_FOREACH_SAFE(o, &k->by_use, link, next)
	{
		if (k->bytes <= bytes_max)
			break;
		object_free(k, o);
	}
}

uint64_t known_count(const struct known *k)
{
	return HASH_COUNT(k->objects);
}

/* ---- learning ---- */

static void forget_group(struct known *k, uint32_t group)
{
	struct known_object *o, *next;

	TAILQ_FOREACH_SAFE(o, &k->by_use, link, next)
	if (o->group == group)
		object_free(k, o);
}

static void earn(struct known_object *o, uint32_t credit)
{
	if (o->credit < CREDIT_MAX)
		o->credit += credit;
}

static void learn_keys(struct known *k, struct known_object *o, const struct kv_fact *f)
{
	struct slice tail = tail_of_key(f->key);
	enum state without_value = f->kind == KV_FACT_ABSENT ? ABSENT : UNKNOWN;

	if (f->kind == KV_FACT_RANGE)
		set_empty(k, o, tail, tail_of_key(f->to));
	else if (f->kind == KV_FACT_VALUE)
		mark_set(k, o, tail, PRESENT, f->value)->version = f->version;
	else
		mark_tidy(k, o, mark_set(k, o, tail, without_value, (struct slice){0}));
	earn(o, f->kind == KV_FACT_VALUE);
	if (o->mark_count == 0)
		object_free(k, o);
}

void known_learn(struct known *k, uint32_t group, const struct kv_fact *f)
{
	struct known_object *o;

	if (f->kind == KV_FACT_FORGET_ALL)
		forget_group(k, group);
	if (f->kind == KV_FACT_FORGET_ALL || f->kind == KV_FACT_NONE)
		return;
	o = object_find(k, f->object);
	if (o && (f->kind == KV_FACT_FORGET_OBJECT || o->group != group)) {
		object_free(k, o);
		o = NULL;
	}
	if (o)
		learn_keys(k, o, f);
	else if (f->kind != KV_FACT_FORGET_OBJECT && f->kind != KV_FACT_FORGET)
		learn_keys(k, object_new(k, group, f->object), f);
}

/* ---- asking ---- */

static struct txn_value value_of(const struct mark *m)
{
	return (struct txn_value){.version = m->version,
				  .value = slice_of(m->bytes + m->tail_len, m->value_len)};
}

/* A name's key begins with its hash. One call may look a name up several times. */
static void note_lookup(struct known_object *o, struct slice tail)
{
	uint64_t hash;

	if (tail.p[0] != FS_KIND_DENTRY || tail.len <= sizeof(hash))
		return;
	hash = be64_get(tail.p + 1);
	if (hash == o->last_hash)
		return;
	o->steps = hash > o->last_hash ? o->steps + 1 : 0;
	o->last_hash = hash;
	earn(o, CREDIT_A_HIT);
}

bool known_get(struct known *k, uint32_t group, struct slice key, struct txn_value *out)
{
	struct known_object *o;
	const struct mark *m;
	enum state state;
	uint64_t number;

	if (!kv_lease_key(key, &number) || (o = object_use(k, group, number)) == NULL)
		return false;
	note_lookup(o, tail_of_key(key));
	m = at_or_before(o, tail_of_key(key));
	if (!m)
		return false;
	state = is_at(m, tail_of_key(key)) ? (enum state)m->state : state_behind(m);
	if (state != UNKNOWN)
		*out = state == PRESENT ? value_of(m) : (struct txn_value){.status = ERR_NOT_FOUND};
	return state != UNKNOWN;
}

bool known_scan(struct known *k, uint32_t group, struct slice from, struct slice to,
		txn_view_fn *fn, void *ctx)
{
	const struct known_object *o;
	uint8_t key[KEY_SIZE_MAX];
	struct mark *m;
	uint64_t number;

	if (!kv_lease_range(from, to, &number) || (o = object_use(k, group, number)) == NULL)
		return false;
	m = at_or_before(o, tail_of_key(from));
	if (!is_at(m, tail_of_key(from))) {
		if (state_behind(m) == UNKNOWN)
			return false;
		m = RB_NEXT(mark_tree, NULL, m);
	}
	memcpy(key, from.p, KV_OBJECT_SIZE);
	for (; m && tail_cmp(tail_of(m), tail_of_key(to)) < 0; m = RB_NEXT(mark_tree, NULL, m)) {
		struct txn_value v = value_of(m);

		memcpy(key + KV_OBJECT_SIZE, m->bytes, m->tail_len);
		if (m->state == PRESENT &&
		    !fn(ctx, slice_of(key, KV_OBJECT_SIZE + m->tail_len), &v))
			return true;
		if (m->state == UNKNOWN || !m->closed)
			return false;
	}
	return true;
}

bool known_gap(struct known *k, uint32_t group, struct slice key, struct known_gap *out)
{
	struct slice tail = tail_of_key(key);
	const struct known_object *o;
	const struct mark *m;
	uint64_t number = 0;
	bool in_gap;

	CHECK(kv_lease_key(key, &number));
	o = object_use(k, group, number);
	m = o ? at_or_before(o, tail) : NULL;
	in_gap = state_behind(m) == UNKNOWN;
	if (in_gap)
		tail = m && m->bytes[0] == tail.p[0] ? tail_of(m) : slice_of(tail.p, 1);
	out->keys = o ? o->mark_count : 0;
	out->steps = o ? o->steps : 0;
	out->len = KV_OBJECT_SIZE + tail.len;
	memcpy(out->from, key.p, KV_OBJECT_SIZE);
	memcpy(out->from + KV_OBJECT_SIZE, tail.p, tail.len);
	return in_gap;
}

/* ---- large directories ---- */

/* The mark of the kind behind names only ends their range. */
static bool is_of_names(const struct mark *m)
{
	return m && m->bytes[0] <= FS_KIND_DENTRY + 1;
}

/* Does the name of @m lack its inode? Then @inode gets that key. */
static bool lacks_inode(struct known *k, const struct mark *m, uint8_t inode[KV_OBJECT_SIZE + 1])
{
	const struct known_object *o;
	const struct mark *record;
	uint64_t number;

	if (m->state != PRESENT || m->value_len < sizeof(number))
		return false;
	number = le64_get(value_of(m).value.p);
	be16_put(inode, (uint16_t)(number >> 48));
	be64_put(inode + 2, number);
	inode[KV_OBJECT_SIZE] = FS_KIND_INODE;
	o = object_find(k, number);
	record = o ? at_or_before(o, slice_of(inode + KV_OBJECT_SIZE, 1)) : NULL;
	return !is_at(record, slice_of(inode + KV_OBJECT_SIZE, 1));
}

void known_lacking_inodes(struct known *k, uint32_t group, struct slice name,
			  bool (*fn)(void *ctx, struct slice inode), void *ctx)
{
	uint8_t inode[KV_OBJECT_SIZE + 1];
	struct known_object *o;
	struct mark *first;
	uint64_t number = 0;

	CHECK(kv_lease_key(name, &number));
	o = object_use(k, group, number);
	first = o ? at_or_before(o, tail_of_key(name)) : NULL;
	if (!is_at(first, tail_of_key(name)) || !lacks_inode(k, first, inode))
		return;
	for (int backwards = 0; backwards <= 1; backwards++) {
		struct mark *m = first;

		for (uint32_t needless = 0; needless < NEEDLESS_MAX && o->credit > 0; needless++) {
			m = backwards ? RB_PREV(mark_tree, NULL, m) : RB_NEXT(mark_tree, NULL, m);
			if (!is_of_names(m))
				break;
			if ((m->wished && o->steps < STEPS_MIN) || !lacks_inode(k, m, inode))
				continue;
			if (!fn(ctx, slice_of(inode, sizeof(inode))))
				return;
			m->wished = true;
			o->credit--;
			needless = 0;
		}
	}
}

bool known_note_walk(struct known *k, uint32_t group, struct slice name, uint32_t names, uint32_t step)
{
	struct known_object *o;
	uint64_t number = 0;

	CHECK(kv_lease_key(name, &number));
	o = object_use(k, group, number);
	if (!o || (o->walked += names) < step)
		return false;
	o->walked = 0;
	return true;
}

/* Keys before the first mark are unknown, so freeing the first mark only forgets. */
void known_slide(struct known *k, uint32_t group, struct slice name, uint32_t keys)
{
	struct known_object *o;
	uint64_t number = 0;
	struct mark *m;

	CHECK(kv_lease_key(name, &number));
	o = object_use(k, group, number);
	while (o && o->mark_count > keys && is_of_names(m = RB_MIN(mark_tree, &o->marks))) {
		if (slice_cmp(tail_of(m), tail_of_key(name)) >= 0)
			keys = 0;
		mark_free(k, o, m);
	}
	if (o && o->mark_count == 0)
		object_free(k, o);
}
