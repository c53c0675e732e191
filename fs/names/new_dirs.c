#include "fs/names/new_dirs.h"

#include "fs/rights/rights.h"

int fs__walk_may(struct fs_walk *w, unsigned want)
{
	return w->planned ? fs__may_as_seen(w->by, w->dir, &w->planned->rec, want)
			  : fs__may(w->by, w->dir, want);
}

struct fs_new_dir *fs__new_dir_find(const struct fs_new_dirs *plan, const struct fs_name *n)
{
	struct fs_new_dir *d = plan->first;

	while (d && !(d->n.dir == n->dir && slice_eq(d->n.name, n->name)))
		d = d->next;
	return d;
}

uint8_t fs__new_dirs_tie_min(const struct fs_new_dirs *plan, const struct fs_name *n)
{
	uint8_t min = 0;

	for (const struct fs_new_dir *d = plan->first; d; d = d->next)
		if (d->n.dir == n->dir && d->n.hash == n->hash && d->n.tie >= min)
			min = (uint8_t)(d->n.tie + 1);
	return min;
}

/* Sets d->rec, and adds the lists that the directory inherits to @op. */
static int inherit(struct fs_op *op, const struct fs_cred *cred, struct fs_new_dir *d)
{
	struct fs_make q = {.cred = cred, .parent = d->n.dir, .mode = S_IFDIR | 0777};

	fs__new_inode(&q, &d->parent.rec, d->ino, &d->rec);
	d->rec.name_hash = d->n.hash;
	d->rec.nlink += d->subdirs;
	return fs__default_add(op, &q, &d->inherit, d->ino, &d->rec);
}

static int learn_parent(struct fs *fs, struct fs_new_dir *d)
{
	int err;

	d->parent.ino = d->n.dir;
	if (d->above) {
		d->parent.rec = d->above->rec;
		return buf_set(&d->inherit.value, buf_slice(&d->above->inherit.value));
	}
	err = fs__name_taken(fs, &d->n); /* also finds a free tie */
	if (!err)
		err = fs__parent_known(fs, &d->parent);
	if (!err)
		err = fs__default_known(fs, &d->parent, &d->inherit);
	return err == ERR_NOT_FOUND ? ERR_STALE : err;
}

static int describe(struct fs *fs, const struct fs_new_dirs *plan, struct fs_new_dir *d)
{
	struct fs_op unsent;
	uint64_t counter;
	int err;

	d->n.tie = d->n.tie_min = fs__new_dirs_tie_min(plan, &d->n);
	err = d->n.tie < FS_TIES_MAX ? learn_parent(fs, d) : ERR_NOSPACE;
	if (!err)
		err = fs__ino_beside(fs, d->n.dir, &counter);
	if (err)
		return err;
	d->ino = fs__new_number(fs, counter, d->n.dir, S_IFDIR);
	fs__op_begin(&unsent, fs);
	err = inherit(&unsent, plan->cred, d);
	fs__op_end(&unsent);
	return err;
}

static void new_dir_free(struct fs_new_dir *d)
{
	fs__default_release(&d->inherit);
	mem_free(d);
}

int fs__new_dir_plan(struct fs_walk *w, const struct fs_name *n, struct fs_new_dir **out)
{
	struct fs_new_dirs *plan = w->plan;
	struct fs_new_dir *d;
	int err = fs__walk_may(w, FS_MAY_WRITE | FS_MAY_SEARCH);

	CHECK(!n->present && n->dir == w->dir);
	if (err)
		return err;
	if (plan->count == (w->by->user ? FS_NEW_DIRS_USER_MAX : FS_NEW_DIRS_MAX))
		return ERR_TOO_BIG;
	d = mem_must_alloc(sizeof(*d) + n->name.len);
	d->above = w->planned;
	d->n = *n;
	d->n.name = slice_of(memcpy(d->name, n->name.p, n->name.len), n->name.len);
	err = describe(w->fs, plan, d);
	if (err) {
		new_dir_free(d);
		return err;
	}
	if (d->above)
		d->above->subdirs++;
	d->next = plan->first;
	plan->first = *out = d;
	plan->count++;
	return 0;
}

int fs__new_dirs_add(struct fs_op *op, struct fs_new_dirs *plan)
{
	for (struct fs_new_dir *d = plan->first; d; d = d->next) {
		int err = inherit(op, plan->cred, d);

		if (err)
			return err;
		fs__put_dentry(op, &d->n, d->ino, FS_T_DIR, d->n.tie);
		fs__put_inode(op, d->ino, &d->rec, (struct slice){0});
		if (d->above) /* nobody else knows that directory yet */
			continue;
		fs__if_parent(op, &d->parent);
		d->free_cond = fs__if_free(op, &d->n);
		fs__touch_dir(op, d->n.dir, 1);
	}
	return 0;
}

bool fs__new_dirs_outdated(struct fs_op *op, const struct fs_new_dirs *plan)
{
	for (const struct fs_new_dir *d = plan->first; d; d = d->next) {
		if (d->above || (op->r.failed != d->parent.cond && op->r.failed != d->free_cond))
			continue;
		fs__hint_inode_drop(op->fs, d->n.dir);
		return true;
	}
	return false;
}

void fs__new_dirs_clear(struct fs_new_dirs *plan)
{
	for (struct fs_new_dir *d; (d = plan->first) != NULL;) {
		plan->first = d->next;
		new_dir_free(d);
	}
	plan->count = 0;
}
