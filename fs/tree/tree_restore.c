/* Carries out the plan of a restore: deletes, copies, links, and then the times of directories. */
#include "fs/tree/tree_restore_internal.h"
#include "fs/volume.h"

#define COPIERS 8u /* each walk and maker may hold 32 MiB */

struct restore {
	const struct fs_tree_pair *pair;
	const struct fs_tree_restore *how;
	const char *top; /* its path in the new tree */
	fs_ino dir;	 /* has the top; 0: not yet */
	size_t made;	 /* the length of the path of the first parent that it has remade; or 0 */
	struct tree_plan plan;
	struct tree_crew crew;
	enum tree_action action; /* that the copiers carry out */
	size_t next;		 /* the steps before it have a copier */
	uint64_t done, total;
	uint64_t stripped;
};

struct place {
	fs_ino dir;
	struct slice name; /* empty: the root */
};

static size_t parent_len(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? (size_t)(slash - path) : 0;
}

static struct slice last_name(const char *path)
{
	return slice_str(parent_len(path) ? path + parent_len(path) + 1 : path);
}

static int inode_of(const struct restore *r, const char *path, size_t len, fs_ino *out)
{
	const char *name = (const char *)last_name(r->top).p;
	struct fs_attr a = {.ino = 0};
	int err = tree__resolve(r->pair->new, r->dir, name, strlen(name), &a);

	if (!err)
		err = tree__resolve(r->pair->new, a.ino, path, len, &a);
	*out = a.ino;
	return err;
}

static int place_of(const struct restore *r, const char *path, struct place *out)
{
	*out = (struct place){r->dir, last_name(*path ? path : r->top)};
	return *path ? inode_of(r, path, parent_len(path), &out->dir) : 0;
}

static void advance(struct restore *r, enum fs_tree_phase phase, uint64_t by)
{
	r->done += by;
	if (r->pair->progress)
		r->pair->progress(r->pair->ctx, phase, r->done, r->total);
}

/* A view answers from memory, and so notices no interrupt. */
static int note(struct restore *r, int err, const char *path)
{
	return tree__fail(&r->crew, !err && fiber_interrupted() ? ERR_INTERRUPTED : err, path);
}

/* ---- attributes ---- */

static int strip_xattrs(struct fs *fs, fs_ino ino)
{
	struct buf names = BUF_INIT;
	int err = fs_listxattr(fs, ino, &names);

	for (size_t at = 0; !err && at < names.len; at += strlen((char *)names.data + at) + 1)
		err = fs_removexattr(fs, ino, slice_str((char *)names.data + at));
	buf_release(&names);
	return err;
}

static unsigned details_only(void *ctx, const struct fs_tree_entry *e)
{
	(void)ctx;
	(void)e;
	return FS_TREE_DETAILS;
}

static int take_attributes(struct restore *r, struct fs_tree_entry e, fs_ino new)
{
	const struct fs_tree_pair *p = r->pair;
	struct buf kept = BUF_INIT;
	bool strips = false;
	int err = tree__judge_source(p->old, &e);

	if (!err)
		err = tree__must_strip(p->new, new, &e, &strips);
	if (strips)
		e = fs_tree_without_privileges(&e, &kept);
	r->stripped += strips;
	if (!err)
		err = strip_xattrs(p->new, new);
	if (!err)
		err = tree__set_attributes(p->new, new, &e.attr, e.xattrs, e.xattr_count, false);
	buf_release(&kept);
	return err;
}

static int adjust(struct restore *r, fs_ino old, fs_ino new)
{
	struct fs_tree_walk *w = fs_tree_walk_new(r->pair->old, old, details_only, NULL);
	const struct fs_tree_entry *e = NULL;
	int err = fs_tree_next(w, &e, NULL);

	if (!err)
		err = take_attributes(r, *e, new);
	fs_tree_walk_free(w);
	return err;
}

/* ---- the parents of the top ---- */

/* In place, a parent comes back as it was, but with no other entry. */
static int make_parent(struct restore *r, size_t len, struct slice name, struct fs_attr *a)
{
	const struct fs_tree_pair *p = r->pair;
	enum tree_dir kind = TREE_PLAIN;
	struct fs_attr old;
	struct kv_volume v;
	int err;

	if (r->how->to)
		return fs_mkdir(p->new, &r->how->cred, a->ino, name, 0777, a);
	r->made = r->made ? r->made : len;
	err = tree__resolve(p->old, p->root, p->path, len, &old);
	if (!err && fs_volume_get(p->old, &old, &v) == 0)
		kind = v.had_writer ? TREE_UNTRUSTED_VOLUME : TREE_VOLUME;
	if (!err)
		err = tree__mkdir(p->new, a->ino, name, kind, a);
	return err ? err : adjust(r, old.ino, a->ino);
}

/* Each has got an entry since it was made. */
static int stamp_parents(const struct restore *r)
{
	int err = 0;

	for (size_t len = r->made; !err && len > 0 && r->top[len];
	     len += 1 + strcspn(r->top + len + 1, "/")) {
		struct fs_attr old, new;

		err = tree__resolve(r->pair->old, r->pair->root, r->top, len, &old);
		if (!err)
			err = tree__resolve(r->pair->new, r->pair->root, r->top, len, &new);
		if (!err)
			err = fs_setattr(r->pair->new, new.ino, FS_SET_MTIME, &old, NULL);
	}
	return err;
}

/* A symlink is not followed: whoever has planted it would choose where the files go. */
static int find_dir(struct restore *r, bool make, struct msg *m)
{
	struct fs_attr a = {.ino = r->pair->root};

	for (size_t at = 0, len; at < parent_len(r->top); at = len + 1) {
		struct slice name = slice_of(r->top + at, strcspn(r->top + at, "/"));
		struct fs_attr dir = a;
		int err = fs_lookup(r->pair->new, dir.ino, name, &a);

		len = at + name.len;
		if (err == ERR_NOT_FOUND && !make)
			return 0;
		if (err == ERR_NOT_FOUND) {
			a = dir;
			err = make_parent(r, len, name, &a);
		}
		if (!err && !S_ISDIR(a.mode))
			return msg_set(m, ERR_NOT_DIR, "%.*s is %s", (int)len, r->top,
				       S_ISLNK(a.mode) ? "a symbolic link" : "not a directory");
		if (err)
			return msg_set(m, err, "%.*s: %s", (int)len, r->top, err_text(err));
	}
	r->dir = a.ino;
	return 0;
}

/* ---- the phases ---- */

static void delete_all(struct restore *r)
{
	struct fs *fs = r->pair->new;

	r->done = r->total = 0;
	for (size_t i = 0; i < r->plan.step_count; i++)
		r->total += tree__step_deletes(&r->plan.steps[i]);
	for (size_t i = r->plan.step_count; i-- > 0 && !r->crew.err;) {
		const struct tree_step *s = &r->plan.steps[i];
		struct place at;
		int err;

		if (!tree__step_deletes(s))
			continue;
		err = place_of(r, s->path, &at);
		if (!err)
			err = (S_ISDIR(s->new_mode) ? fs_rmdir : fs_unlink)(fs, at.dir, at.name);
		(void)note(r, err, s->path);
		advance(r, FS_TREE_DELETING, 1);
	}
}

struct copy {
	struct restore *r;
	const struct tree_step *top;
	struct fs_tree_walk *walk;
	uint64_t left; /* of the present entry's cost */
};

static int read_piece(void *ctx, uint64_t *offset, struct slice *data, struct msg *m)
{
	struct copy *c = ctx;
	int err = fs_tree_read(c->walk, offset, data, m);

	if (!err) {
		c->left -= data->len;
		advance(c->r, FS_TREE_COPYING, data->len);
	}
	return err;
}

static int copy_entry(struct copy *c, struct fs_tree_maker *k, struct fs_tree_entry e,
		      struct msg *m)
{
	int err = tree__judge_source(c->r->pair->old, &e);

	return err ? msg_set(m, err, "%s", err_text(err)) : fs_tree_make(k, &e, read_piece, c, m);
}

/* A first name may lie outside this copy, so the plan makes all links. The steps of a copy follow each
 * other as the entries of its walk do. */
static int copy_entries(struct copy *c, struct fs_tree_maker *k, struct msg *m)
{
	for (const struct tree_step *s = c->top;; s++) {
		const struct fs_tree_entry *e;
		int err = fs_tree_next(c->walk, &e, m);

		if (err || !e)
			return err ? err : fs_tree_make_finish(k, m);
		CHECK(s < c->r->plan.steps + c->r->plan.step_count && s->old == e->attr.ino);
		c->left = s->cost;
		if (s->action != TREE_LINK)
			err = copy_entry(c, k, *e, m);
		if (err)
			return err;
		advance(c->r, FS_TREE_COPYING, c->left);
	}
}

static void copy_step(struct restore *r, const struct tree_step *s)
{
	struct copy c = {.r = r, .top = s};
	struct fs_tree_maker *k;
	struct place at;
	struct msg m;
	int err;

	if (note(r, place_of(r, s->path, &at), s->path))
		return;
	c.walk = fs_tree_walk_new(r->pair->old, s->old, NULL, NULL);
	k = fs_tree_maker_new(r->pair->new, at.dir, at.name);
	err = copy_entries(&c, k, &m);
	if (err && !r->crew.err)
		r->crew.err = msg_set(&r->crew.m, err, "%s%s%s", s->path, *s->path ? ": " : "", m.text);
	r->stripped += fs_tree_maker_stripped(k);
	fs_tree_walk_free(c.walk);
	fs_tree_maker_free(k);
}

static void copier(void *arg)
{
	struct restore *r = arg;

	while (!r->crew.err && r->next < r->plan.step_count) {
		const struct tree_step *s = &r->plan.steps[r->next++];

		if (s->action != r->action)
			continue;
		if (s->action == TREE_COPY)
			copy_step(r, s);
		else
			(void)note(r, adjust(r, s->old, s->new), s->path);
	}
}

static void run_all(struct restore *r, enum tree_action action)
{
	r->action = action;
	r->next = 0;
	r->done = r->total = 0;
	for (size_t i = 0; i < r->plan.step_count; i++)
		r->total += r->plan.steps[i].cost;
	for (unsigned i = 0; i < COPIERS; i++)
		tree__start(&r->crew, copier, r);
	while (r->crew.jobs.count > 0 && !r->crew.err)
		(void)tree__wait(&r->crew, &r->crew.jobs.ended);
}

static int make_link(const struct restore *r, const struct tree_step *s)
{
	struct place at;
	fs_ino ino;
	int err = inode_of(r, s->link, strlen(s->link), &ino);

	if (!err)
		err = place_of(r, s->path, &at);
	return err ? err
		   : fs__link(r->pair->new, ino, at.dir, at.name, &(struct fs_attr){.ino = 0});
}

static int set_mtime(const struct restore *r, const struct tree_stamp *s)
{
	struct fs_attr a = {.mtime_ns = s->mtime_ns};
	fs_ino ino;
	int err = inode_of(r, s->path, strlen(s->path), &ino);

	return err ? err : fs_setattr(r->pair->new, ino, FS_SET_MTIME, &a, NULL);
}

static int carry_out(struct restore *r, struct msg *m)
{
	const struct tree_plan *plan = &r->plan;
	int err = r->dir ? 0 : find_dir(r, true, m);

	if (err)
		return err;
	tree__crew_init(&r->crew, r->pair->new);
	delete_all(r);
	/* Making a name fails if the permissions of its directory change meanwhile. */
	run_all(r, TREE_ADJUST);
	run_all(r, TREE_COPY);
	for (size_t i = 0; i < plan->step_count && !r->crew.err; i++)
		if (plan->steps[i].action == TREE_LINK)
			(void)note(r, make_link(r, &plan->steps[i]), plan->steps[i].path);
	for (size_t i = 0; i < plan->stamp_count && !r->crew.err; i++)
		(void)note(r, set_mtime(r, &plan->stamps[i]), plan->stamps[i].path);
	if (!r->crew.err)
		(void)note(r, stamp_parents(r), "");
	err = tree__result(&r->crew, m);
	tree__crew_stop(&r->crew);
	return err;
}

/* ---- the whole ---- */

static void report(const struct restore *r, const struct tree_step *s)
{
	const struct fs_tree_pair *p = r->pair;
	char *path = tree__shown(r->top, s->path);
	bool was_dir = S_ISDIR(s->new_mode), is_dir = S_ISDIR(s->old_mode);
	bool modified = s->old && s->new && was_dir == is_dir;

	if (s->new && !modified)
		p->change(p->ctx, &(struct fs_view_change){'D', was_dir, path, NULL});
	if (s->old)
		p->change(p->ctx, &(struct fs_view_change){modified ? 'M' : 'A', is_dir, path, NULL});
	mem_free(path);
}

int fs_tree_old_attr(const struct fs_tree_pair *p, struct fs_attr *a)
{
	return tree__resolve(p->old, p->root, p->path, strlen(p->path), a);
}

static int find_tops(struct restore *r, fs_ino *old, fs_ino *new, struct msg *m)
{
	const struct fs_tree_pair *p = r->pair;
	struct fs_attr a = {.ino = 0};
	int err = fs_tree_old_attr(p, &a);

	if (err)
		return msg_set(m, err == ERR_NOT_DIR ? ERR_NOT_FOUND : err, "%s", err_text(err));
	*old = a.ino;
	err = find_dir(r, false, m);
	if (err || !r->dir)
		return err;
	err = inode_of(r, "", 0, new);
	if (err == ERR_NOT_FOUND)
		*new = 0;
	else if (err || r->how->to)
		return msg_set(m, err ? err : ERR_EXISTS, "%s", err_text(err ? err : ERR_EXISTS));
	return 0;
}

int fs_tree_restore(const struct fs_tree_pair *p, const struct fs_tree_restore *how, struct msg *m)
{
	struct restore r = {.pair = p, .how = how, .top = how->to ? how->to : p->path};
	fs_ino old = 0, new = 0;
	int err = find_tops(&r, &old, &new, m);

	CHECK(how->dry_run || !p->new_is_live);
	if (!err)
		err = tree__plan(&r.plan, p, old, new, m);
	for (size_t i = 0; !err && p->change && i < r.plan.step_count; i++)
		report(&r, &r.plan.steps[i]);
	if (!err && !how->dry_run)
		err = carry_out(&r, m);
	if (how->stripped)
		*how->stripped = r.stripped;
	tree__plan_release(&r.plan);
	return err;
}
