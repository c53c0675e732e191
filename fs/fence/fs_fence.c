/* The process may die after any store. So each step adds its new grants before it drops old ones.
 */
#include "fs/fence/fs_fence.h"

#include "base/u64.h"
#include "fs/lock/lock_internal.h"

static_assert(sizeof(struct fs_grant) == 64, "the stored format");

/* ---- the table ---- */

static struct fs_fence_list *bucket_of(struct fs_fence *x, fs_ino ino)
{
	return &x->buckets[ino % FS_FENCE_BUCKETS];
}

static void list_lost(struct fs_fence *x, struct fs_fence_entry *e)
{
	CHECK(e->grant->state == FS_GRANT_LOST);
	LIST_INSERT_HEAD(&x->lost, e, lost_link);
	x->losses++;
}

static void list_entry(struct fs_fence *x, struct fs_fence_entry *e)
{
	const struct fs_grant *g = e->grant;
	struct fs_fence_list *list = g->state == FS_GRANT_FREE ? &x->free : bucket_of(x, g->ino);

	LIST_INSERT_HEAD(list, e, link);
	if (g->state == FS_GRANT_LOST)
		list_lost(x, e);
}

/* The entry comes first in its bucket, so a walk that is under way does not meet it. */
static struct fs_fence_entry *put(struct fs_fence *x, const struct fs_grant *like, uint64_t start,
				  uint64_t end)
{
	struct fs_fence_entry *e;

	CHECK(start <= end);
	CHECK(like->state != FS_GRANT_FREE);
	if (LIST_EMPTY(&x->free))
		x->ops->grow(x);
	e = LIST_FIRST(&x->free);
	CHECK(e && e->grant->state == FS_GRANT_FREE);
	LIST_REMOVE(e, link);
	memcpy(e->grant, like, offsetof(struct fs_grant, state));
	e->grant->start = start;
	e->grant->end = end;
	e->grant->state = like->state;
	list_entry(x, e);
	return e;
}

static void drop(struct fs_fence *x, struct fs_fence_entry *e)
{
	CHECK(e->grant->state != FS_GRANT_FREE);
	if (e->grant->state == FS_GRANT_LOST) {
		LIST_REMOVE(e, lost_link);
		x->lifts++;
	}
	e->grant->state = FS_GRANT_FREE;
	LIST_REMOVE(e, link);
	list_entry(x, e);
}

void fs_fence_adopt(struct fs_fence *x, struct fs_grant *g)
{
	struct fs_fence_entry *e = mem_must_alloc(sizeof(*e));

	e->grant = g;
	list_entry(x, e);
}

static void free_list(struct fs_fence_list *list)
{
	struct fs_fence_entry *e, *next;

	LIST_FOREACH_SAFE(e, list, link, next)
		mem_free(e);
	LIST_INIT(list);
}

void fs_fence_release(struct fs_fence *x)
{
	for (uint32_t i = 0; i < FS_FENCE_BUCKETS; i++)
		free_list(&x->buckets[i]);
	free_list(&x->free);
	LIST_INIT(&x->lost);
}

/* ---- locking and unlocking ---- */

static bool ends_well_before(const struct fs_grant *a, const struct fs_grant *b)
{
	return a->end < b->start && b->start - a->end > 1;
}

static bool merges(const struct fs_grant *a, const struct fs_grant *b)
{
	return a->ino == b->ino && a->file == b->file && a->kind == b->kind &&
	       a->owner == b->owner && a->state == b->state && !ends_well_before(a, b) &&
	       !ends_well_before(b, a);
}

void fs_fence_add(struct fs_fence *x, const struct fs_grant *g)
{
	struct fs_fence_entry *added = put(x, g, g->start, g->end), *next;

	for (struct fs_fence_entry *e = LIST_NEXT(added, link); e; e = next) {
		next = LIST_NEXT(e, link);
		if (!merges(e->grant, g))
			continue;
		added->grant->start = u64_min(added->grant->start, e->grant->start);
		added->grant->end = u64_max(added->grant->end, e->grant->end);
		drop(x, e);
	}
}

static bool ask_table(struct fs *fs, fs_ino ino, struct fs_lock lock,
		      bool (*question)(const struct lock_table *t, const struct fs_lock *l))
{
	const struct lock_node *n = lock__node_find(fs, ino);

	lock.session = fs->locks->session;
	return n && question(&n->mine, &lock);
}

/* The lock may have gone already: with the session, or by another thread of its owner. */
void fs_fence_locked(struct fs *fs, uint64_t session, const struct fs_lock *lock,
		     const struct fs_grant *who)
{
	struct fs_grant g = *who;

	CHECK(lock->mode != FS_LOCK_NONE);
	if (session != fs->b.session && !ask_table(fs, g.ino, *lock, lock_table_covers))
		g.state = FS_GRANT_LOST;
	else if (ask_table(fs, g.ino, *lock, lock_table_holds))
		g.state = FS_GRANT_HELD;
	else
		return;
	g.kind = lock->kind;
	g.owner = lock->owner;
	g.start = lock->start;
	g.end = lock->end;
	fs_fence_add(fs->o.fence, &g);
}

void fs_fence_unlocked(struct fs *fs, fs_ino ino, const struct fs_lock *range)
{
	struct fs_fence *x = fs->o.fence;
	struct fs_fence_entry *e, *next;

	if (!x)
		return;
	LIST_FOREACH_SAFE(e, bucket_of(x, ino), link, next) {
		const struct fs_grant *g = e->grant;
		struct fs_lock part = *range;

		part.start = u64_max(range->start, g->start);
		part.end = u64_min(range->end, g->end);
		if (g->ino != ino || g->kind != range->kind || g->owner != range->owner ||
		    part.start > part.end)
			continue;
		if (g->state == FS_GRANT_HELD && ask_table(fs, ino, part, lock_table_holds))
			continue; /* the unlock has failed, or another thread has locked again */
		if (g->start < part.start)
			(void)put(x, g, g->start, part.start - 1);
		if (g->end > part.end)
			(void)put(x, g, part.end + 1, g->end);
		drop(x, e);
	}
}

void fs_fence_closed(struct fs_fence *x, fs_ino ino, uint64_t file, enum fs_grant_state state)
{
	struct fs_fence_entry *e, *next;

	LIST_FOREACH_SAFE(e, bucket_of(x, ino), link, next)
		if (e->grant->file == file && e->grant->state == state)
			drop(x, e);
}

/* ---- the fence ---- */

void fs_fence_raise(struct fs_fence *x)
{
	struct fs_fence_entry *e;

	if (x->ops->raising)
		x->ops->raising(x);
	for (uint32_t i = 0; i < FS_FENCE_BUCKETS; i++) {
		LIST_FOREACH(e, &x->buckets[i], link) {
			if (e->grant->state == FS_GRANT_LOST)
				continue;
			e->grant->state = FS_GRANT_LOST;
			list_lost(x, e);
		}
	}
}

bool fs_fence_has_lost(struct fs_fence *x, fs_ino ino)
{
	const struct fs_fence_entry *e;

	if (!fs_fence_stands(x))
		return false;
	LIST_FOREACH(e, bucket_of(x, ino), link)
		if (e->grant->ino == ino && e->grant->state == FS_GRANT_LOST)
			return true;
	return false;
}

bool fs_fence_still_lost(struct fs_fence *x, const struct fs_grant *was)
{
	const struct fs_fence_entry *e;

	LIST_FOREACH(e, bucket_of(x, was->ino), link)
		if (merges(e->grant, was))
			return true;
	return false;
}

int fs_fence_check(struct fs_fence *x, uint32_t thread)
{
	while (fs_fence_stands(x)) {
		uint64_t losses = x->losses;
		int err = x->ops->judge(x, thread);

		if (err || losses == x->losses)
			return err;
	}
	return 0;
}

int fs__fence_check(struct fs *fs, const struct fs_author *a)
{
	struct fs_fence *x = fs->live ? fs->live->o.fence : fs->o.fence;
	int err;

	if (!x || (a && !a->suspect))
		return 0;
	if (!a)
		return fs_fence_check(x, 0);
	err = a->thread ? fs_fence_check(x, a->thread) : ERR_LOCK_LOST;
	return a->lifts == x->lifts ? err
				    : ERR_LOCK_LOST; /* a lifted grant may have been its own */
}

void fs__author_note(struct fs *fs, struct fs_author *a)
{
	uint32_t thread = fs->o.fence ? fs->o.fence->ops->caller(fs->o.fence) : 0;

	a->thread = !a->noted || a->thread == thread ? thread : 0;
	a->noted = true;
}

bool fs__author_suspect(struct fs *fs, struct fs_author *a)
{
	if (!a->thread || fs->rescues != fs->rescues_checked)
		return false;
	if (!a->suspect)
		a->lifts = fs->o.fence->lifts;
	a->suspect = true;
	return true;
}
