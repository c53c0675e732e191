/* A whole directory in memory: names in order, each with its inode. */
#include <stdlib.h>

#include "fs/names/spread.h"
#include "fs/tree/tree_internal.h"
#include "fs/tree/tree_scope.h"

#define COOKIE_AFTER_DOTS 2u
#define READERS_MAX	  8u /* of inodes that lie in other groups than their names */
#define TOGETHER_MAX	  128u	/* such inodes in one request; fewer are read one by one */
#define WINDOW		  4096u /* entries in which a request looks for them */

char *tree__path(const char *dir, const char *name)
{
	return mem_must_printf("%s%s%s", dir, *dir ? "/" : "", name);
}

static bool add_name(struct buf *names, struct slice name)
{
	bool valid = name.len > 0 && name.len <= FS_NAME_MAX && !fs__name_is_dot(name);

	for (size_t i = 0; i < name.len && i < FS_NAME_MAX; i++) {
		bool allowed = name.p[i] != '/' && name.p[i] != 0;

		buf_add_u8(names, allowed ? name.p[i] : '?');
		valid = valid && allowed;
	}
	buf_add_u8(names, 0);
	return valid;
}

static bool add_child(void *ctx, const struct fs_dirent *d)
{
	struct tree_list *l = ctx;
	struct tree_child *c;

	if (l->count == l->cap) {
		size_t cap = l->cap + l->cap / 2 + 4;

		c = mem_try_realloc(l->children, cap * sizeof(*c));
		if (!c)
			return !tree__fail(l->crew, ERR_NOMEM, l->path);
		l->children = c;
		l->cap = cap;
	}
	c = &l->children[l->count++];
	*c = (struct tree_child){.ino = d->ino};
	++*l->held;
	/* The attributes lack the marks of the record, which has just become a hint. */
	if (d->attr)
		(void)fs__hint_inode(l->crew->fs, d->ino, &c->rec);
	if (!add_name(&l->names, d->name) && l->dir)
		c->flaw = FS_TREE_BAD_NAME;
	else if (!d->ino)
		c->flaw = FS_TREE_BAD_INODE;
	return true;
}

static int by_name(const void *a, const void *b)
{
	const struct tree_child *x = a, *y = b;
	int order = strcmp(x->name, y->name);

	return order ? order : (int)x->flaw - (int)y->flaw;
}

static void sort_children(struct tree_list *l)
{
	const char *name = (const char *)l->names.data;

	for (size_t i = 0; i < l->count; name += strlen(name) + 1)
		l->children[i++].name = name;
	if (l->count > 1)
		qsort(l->children, l->count, sizeof(*l->children), by_name);
	for (size_t i = 1; i < l->count; i++)
		if (strcmp(l->children[i - 1].name, l->children[i].name) == 0)
			l->children[i].flaw = FS_TREE_BAD_NAME;
}

/* Tells a failed request from a missing or invalid record, which leaves type 0. */
static int read_inode(struct tree_list *l, struct tree_child *c)
{
	struct fs *fs = l->crew->fs;
	struct fs_key k;
	struct fs_op op;
	int err;

	if (!l->crew->tolerant || !l->dir)
		return fs__inode_get(fs, c->ino, &c->rec);
	fs__op_begin(&op, fs);
	fs__key_inode(&k, c->ino);
	txn_get(&op.m, fs__key_slice(&k));
	err = fs__op_read(&op);
	if (!err && fs__op_value(&op, 0)->status != ERR_NOT_FOUND)
		err = fs__op_value(&op, 0)->status;
	if (!err && fs__inode_take(fs, c->ino, fs__op_value(&op, 0), &c->rec) != 0)
		c->rec.type = 0;
	fs__op_end(&op);
	return err;
}

static void read_inodes(void *arg)
{
	struct tree_list *l = arg;

	while (!l->crew->err && l->unknown < l->count) {
		struct tree_child *c = &l->children[l->unknown++];
		int err = c->rec.type || !c->ino ? 0 : read_inode(l, c);

		if (err) {
			char *path = tree__path(l->path, c->name);

			(void)tree__fail(l->crew, err, path);
			mem_free(path);
		}
	}
	l->jobs--;
}

static bool is_unknown(const struct tree_child *c)
{
	return !c->rec.type && c->ino;
}

/* Reads the inode of child @first, and those of later ones in its group. */
static int read_together(struct tree_list *l, struct fs_op *op, size_t first)
{
	uint32_t group = fs__group_at(op->fs, fs__place(l->children[first].ino));
	struct tree_child *asked[TOGETHER_MAX];
	uint32_t count = 0;
	struct fs_key k;
	int err;

	fs__op_reset(op);
	for (size_t i = first; i < l->count && i < first + WINDOW && count < TOGETHER_MAX; i++) {
		struct tree_child *c = &l->children[i];

		if (!is_unknown(c) || fs__group_at(op->fs, fs__place(c->ino)) != group)
			continue;
		fs__key_inode(&k, c->ino);
		txn_get(&op->m, fs__key_slice(&k));
		asked[count++] = c;
	}
	err = fs__op_read(op);
	for (uint32_t i = 0; !err && i < count; i++)
		if (fs__inode_take(op->fs, asked[i]->ino, fs__op_value(op, i), &asked[i]->rec) != 0)
			asked[i]->rec.type = 0;
	return err;
}

/* For a directory of spread files. read_inodes tries the rest again, and reports any failure. */
static void read_by_groups(struct tree_list *l)
{
	size_t unknown = 0;
	struct fs_op op;
	int err = 0;

	for (size_t i = 0; i < l->count; i++)
		unknown += is_unknown(&l->children[i]);
	fs__op_begin(&op, l->crew->fs);
	for (size_t i = 0; unknown >= TOGETHER_MAX && !err && !l->crew->err && i < l->count; i++)
		if (is_unknown(&l->children[i]))
			err = read_together(l, &op, i);
	fs__op_end(&op);
}

static void read_names(void *arg)
{
	struct tree_list *l = arg;
	size_t unknown = 0;
	int err = l->crew->err;

	if (!err && l->dir && tree__scope_prunes(l->crew->scope, l->dir))
		err = tree__scope_list(l->crew->scope, l->crew->fs, l->dir, add_child, l);
	else if (!err && l->dir && l->crew->tolerant)
		err = fs__readdir_tolerant(l->crew->fs, l->dir, add_child, l);
	else if (!err && l->dir)
		err = fs_readdir(l->crew->fs, l->dir, COOKIE_AFTER_DOTS, true, add_child, l);
	if (!err && !buf_ok(&l->names))
		err = ERR_NOMEM;
	if (!tree__fail(l->crew, err, l->path))
		sort_children(l);
	read_by_groups(l);
	for (size_t i = 0; i < l->count && l->jobs < READERS_MAX; i++) {
		if (!l->children[i].rec.type && unknown++ > 0) {
			l->jobs++;
			tree__start(l->crew, read_inodes, l);
		}
	}
	read_inodes(l);
}

struct tree_list *tree__list_start(struct tree_crew *c, fs_ino dir, fs_ino only, char *path,
				   size_t *held)
{
	struct tree_list *l = mem_must_alloc(sizeof(*l));

	l->crew = c;
	l->dir = dir;
	l->path = path;
	l->held = held;
	l->jobs = 1;
	if (!dir)
		(void)add_child(l, &(struct fs_dirent){.ino = only});
	tree__start(c, read_names, l);
	return l;
}

static void free_alone(struct tree_list *l)
{
	*l->held -= l->count;
	buf_release(&l->names);
	mem_free(l->children);
	mem_free(l->path);
	mem_free(l);
}

/* Only lists on the walk's path have lists below them. */
void tree__list_free(struct tree_list *l)
{
	for (size_t i = l->next; i < l->listed; i++)
		if (l->children[i].below)
			free_alone(l->children[i].below);
	free_alone(l);
}
