/* The changes between two trees. An inode that has lost one name and got another was renamed. */
#include <stdlib.h>

#include "fs/tree/tree_merge_internal.h"

struct change {
	char kind; /* 'A', 'M' or 'D' */
	char *path;
	struct tree_state state;
	const struct change *partner; /* the other end of a rename */
};

struct diff {
	const struct fs_tree_pair *pair;
	struct buf changes;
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
	qsort(ends, n, sizeof(*ends), by_inode);
	pair_ends(ends, n);
	mem_free(ends);
	return 0;
}

static const char *last_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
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
	/* Otherwise it has only moved with its directory. */
	if (from->state.parent != c->state.parent ||
	    strcmp(last_name(from->path), last_name(c->path)) != 0)
		p->change(p->ctx, &(struct fs_view_change){'R', out.dir, c->path, from->path});
	err = tree__judge(p, &from->state, &c->state, &verdict);
	out.kind = 'M';
	if (!err && verdict != TREE_SAME)
		p->change(p->ctx, &out);
	return err;
}

static int find_top(const struct fs_tree_pair *p, struct fs *fs, fs_ino *out)
{
	struct fs_attr a = {.ino = 0};
	int err = tree__resolve(fs, p->root, p->path, strlen(p->path), &a);

	*out = a.ino;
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

int fs_tree_diff(const struct fs_tree_pair *p, struct msg *m)
{
	struct diff d = {.pair = p};
	fs_ino old, new = 0;
	struct change *all;
	size_t count;
	int err = find_top(p, p->old, &old);

	if (!err)
		err = find_top(p, p->new, &new);
	if (!err && !old && !new)
		err = ERR_NOT_FOUND;
	if (err)
		return msg_set(m, err, "%s", err_text(err));
	err = tree__merge(p, old, new, meet, &d, m);
	if (!err)
		err = report_all(&d, m);
	all = changes_of(&d, &count);
	for (size_t i = 0; i < count; i++)
		mem_free(all[i].path);
	buf_release(&d.changes);
	return err;
}
