/* The changes between two trees. An inode that has lost one name and got another was renamed. */
#include <stdlib.h>

#include "fs/tree/tree_merge_internal.h"
#include "fs/tree/tree_scope.h"

struct change {
	char kind; /* 'A', 'M' or 'D' */
	char *path;
	struct tree_state state;
	const struct change *partner; /* the other end of a rename */
};

struct diff {
	const struct fs_tree_pair *pair;
	struct buf changes;
	uint64_t met, met_max; /* entries */
};

static struct change *changes_of(const struct diff *d, size_t *count)
{
	*count = d->changes.len / sizeof(struct change);
	return (void *)d->changes.data;
}

static int note(struct diff *d, char kind, const char *path, const struct tree_state *state)
{
	struct change c = {.kind = kind, .state = *state};

	if (buf_reserve(&d->changes, sizeof(c)))
		return ERR_NOMEM;
	c.path = tree__shown(d->pair->path, path);
	buf_add(&d->changes, &c, sizeof(c));
	return 0;
}

static int meet(void *ctx, const struct tree_meeting *x)
{
	enum tree_verdict verdict;
	struct diff *d = ctx;
	int err = 0;

	if (++d->met > d->met_max)
		return ERR_LIMIT;
	if (x->old && x->new && S_ISDIR(x->old->mode) == S_ISDIR(x->new->mode)) {
		err = tree__judge(d->pair, x->old, x->new, &verdict);
		return err || verdict == TREE_SAME ? err : note(d, 'M', x->path, x->new);
	}
	if (x->old)
		err = note(d, 'D', x->path, x->old);
	return err || !x->new ? err : note(d, 'A', x->path, x->new);
}

/* ---- renames ---- */

struct end {
	struct change *change;
};

static const char *last_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

/* 0: both are the same dentry, which has moved with its directory. */
static int entry_cmp(const struct change *x, const struct change *y)
{
	if (x->state.ino != y->state.ino)
		return x->state.ino < y->state.ino ? -1 : 1;
	if (x->state.parent != y->state.parent)
		return x->state.parent < y->state.parent ? -1 : 1;
	return strcmp(last_name(x->path), last_name(y->path));
}

static int by_entry(const void *a, const void *b)
{
	return entry_cmp(((const struct end *)a)->change, ((const struct end *)b)->change);
}

/* Pairs the ends that are one dentry, so that a scope may leave them out. Returns how many remain. */
static size_t pair_moved(struct end *ends, size_t count)
{
	size_t left = 0;

	qsort(ends, count, sizeof(*ends), by_entry);
	for (size_t i = 0; i < count; i++) {
		struct change *c = ends[i].change, *next = i + 1 < count ? ends[i + 1].change : c;

		if (!c->partner && next->kind != c->kind && entry_cmp(c, next) == 0) {
			c->partner = next;
			next->partner = c;
		}
		if (!c->partner)
			ends[left++].change = c;
	}
	return left;
}

static int by_inode(const void *a, const void *b)
{
	const struct change *x = ((const struct end *)a)->change, *y = ((const struct end *)b)->change;

	if (x->state.ino != y->state.ino)
		return x->state.ino < y->state.ino ? -1 : 1;
	return x->kind != y->kind ? x->kind - y->kind : (x > y) - (x < y);
}

/* The new names of an inode come before its lost ones; the k-th belong together. */
static void pair_ends(struct end *ends, size_t count)
{
	for (size_t first = 0, lost; first < count; first = lost) {
		fs_ino ino = ends[first].change->state.ino;

		for (lost = first; lost < count; lost++)
			if (ends[lost].change->state.ino != ino || ends[lost].change->kind != 'A')
				break;
		for (; lost < count && ends[lost].change->state.ino == ino; lost++) {
			struct change *added = ends[first].change;

			if (added->kind != 'A')
				continue;
			added->partner = ends[lost].change;
			ends[lost].change->partner = added;
			first++;
		}
	}
}

static int find_renames(struct diff *d)
{
	size_t count, n = 0;
	struct change *all = changes_of(d, &count);
	struct end *ends = mem_try_alloc((count + 1) * sizeof(*ends));

	if (!ends)
		return ERR_NOMEM;
	for (size_t i = 0; i < count; i++)
		if (all[i].kind != 'M')
			ends[n++].change = &all[i];
	n = pair_moved(ends, n);
	qsort(ends, n, sizeof(*ends), by_inode);
	pair_ends(ends, n);
	mem_free(ends);
	return 0;
}

static int report(const struct fs_tree_pair *p, const struct change *c)
{
	struct fs_view_change out = {c->kind, S_ISDIR(c->state.mode), c->path, NULL};
	const struct change *from = c->partner;
	enum tree_verdict verdict;
	int err;

	if (!from)
		p->change(p->ctx, &out);
	if (!from || c->kind == 'D')
		return 0;
	if (entry_cmp(from, c) != 0)
		p->change(p->ctx, &(struct fs_view_change){'R', out.dir, c->path, from->path});
	err = tree__judge(p, &from->state, &c->state, &verdict);
	out.kind = 'M';
	if (!err && verdict != TREE_SAME)
		p->change(p->ctx, &out);
	return err;
}

/* Leaves @out alone if the tree lacks the path. */
static int find_top(const struct fs_tree_pair *p, struct fs *fs, struct fs_attr *out)
{
	int err = tree__resolve(fs, p->root, p->path, strlen(p->path), out);

	return err == ERR_NOT_FOUND || err == ERR_NOT_DIR ? 0 : err;
}

static int report_all(struct diff *d, struct msg *m)
{
	size_t count;
	const struct change *all = changes_of(d, &count);
	int err = find_renames(d);

	for (size_t i = 0; i < count && !err && d->pair->change; i++)
		err = report(d->pair, &all[i]);
	return err ? msg_set(m, err, "%s", err_text(err)) : 0;
}

/* ERR_LIMIT, before any report: the trees have more than @entries_max entries. */
static int compare(const struct fs_tree_pair *p, struct tree_tops tops, uint64_t entries_max,
		   struct msg *m)
{
	struct diff d = {.pair = p, .met_max = entries_max};
	int err = tree__merge(p, tops, meet, &d, m);
	struct change *all;
	size_t count;

	if (!err)
		err = report_all(&d, m);
	all = changes_of(&d, &count);
	for (size_t i = 0; i < count; i++)
		mem_free(all[i].path);
	buf_release(&d.changes);
	return err;
}

/* The index covers the whole store, whose changes may far outnumber the names of a subtree. */
static int compare_with_index(const struct fs_tree_pair *p, struct tree_tops tops, struct msg *m)
{
	int err = tops.new == FS_ROOT_INO ? ERR_LIMIT : compare(p, tops, p->index->walk_max, m);
	struct tree_scope *scope;

	if (err != ERR_LIMIT)
		return err;
	err = tree__scope_new(p, tops.old, tops.new, &scope);
	if (err)
		return msg_set(m, err, "%s", err_text(err));
	tops.scope = scope;
	err = compare(p, tops, UINT64_MAX, m);
	tree__scope_free(scope);
	return err;
}

int fs_tree_diff(const struct fs_tree_pair *p, struct msg *m)
{
	struct fs_attr old = {.ino = 0}, new = {.ino = 0};
	int err = find_top(p, p->old, &old);
	struct tree_tops tops;

	if (!err)
		err = find_top(p, p->new, &new);
	if (!err && !old.ino && !new.ino)
		err = ERR_NOT_FOUND;
	if (err)
		return msg_set(m, err, "%s", err_text(err));
	tops = (struct tree_tops){old.ino, new.ino, NULL};
	if (p->index && S_ISDIR(old.mode) && S_ISDIR(new.mode))
		return compare_with_index(p, tops, m);
	return compare(p, tops, UINT64_MAX, m);
}
