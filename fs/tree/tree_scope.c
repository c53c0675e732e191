/* From changed keys to names: compares the inodes, finds their names, and climbs to the top. */
#include "fs/tree/tree_scope.h"

#include <stdlib.h>

#include "base/u64.h"
#include "fs/tree/tree_internal.h"

#define KEYS_MAX   (1u << 20) /* each costs up to 500 bytes of memory */
#define JOBS	   16u
#define READS_MAX  128u		  /* names in one request */
#define INODES_MAX TXN_GROUPS_MAX /* in one request: each may lie in another group */

enum { OLD, NEW, SIDES };

struct name {
	struct name *next; /* in its directory */
	UT_hash_handle hh;
	uint8_t key[];
};

struct position { /* of a directory in one snapshot */
	struct dir *parent; /* NULL: it is the top or the root, or is absent */
	const struct name *name;
	enum { UNTRACED, TRACING, OUTSIDE, INSIDE } state; /* of the top */
	fs_ino twin;	   /* INSIDE: the directory at this path in the other snapshot, or 0 */
	struct dir *child; /* TRACING: the way back down */
};

struct dir {
	fs_ino ino;
	struct name *names;
	struct position at[SIDES];
	bool pruned;
	UT_hash_handle hh;
};

struct suspect { /* an inode with a changed key */
	fs_ino ino;
	uint32_t nlink; /* 0: its names need no search */
	uint32_t found;
	bool xattrs; /* an extended attribute has changed */
};

struct tree_scope {
	struct name *names;
	struct dir *dirs;

	/* while it is built */
	const struct fs_tree_pair *pair;
	struct fs *fs[SIDES];
	fs_ino top[SIDES];
	struct tree_crew crew;
	struct buf suspect_bytes;
	struct suspect *suspects; /* ascending */
	size_t suspect_count, taken;
	struct dir *located; /* the last one that a job has taken */
	uint64_t keys;
};

/* ---- the tables ---- */

static struct dir *find_dir(const struct tree_scope *s, fs_ino ino)
{
	struct dir *d;

	HASH_FIND(hh, s->dirs, &ino, sizeof(ino), d);
	return d;
}

static struct dir *add_dir(struct tree_scope *s, fs_ino ino)
{
	struct dir *d = find_dir(s, ino);

	if (!d) {
		d = mem_must_alloc(sizeof(*d));
		d->ino = ino;
		HASH_ADD(hh, s->dirs, ino, sizeof(d->ino), d);
	}
	return d;
}

/* NULL: @key is no valid dentry. */
static const struct name *add_name(struct tree_scope *s, struct slice key)
{
	struct fs_key_parts p;
	struct name *n;
	struct dir *d;

	if (key.len <= FS_DENTRY_HEAD || !fs__key_parse(key, &p) || p.place != fs__place(p.number))
		return NULL;
	HASH_FIND(hh, s->names, key.p, (unsigned)key.len, n);
	if (n)
		return n;
	d = add_dir(s, p.number);
	n = mem_must_alloc(sizeof(*n) + key.len);
	memcpy(n->key, key.p, key.len);
	n->next = d->names;
	d->names = n;
	HASH_ADD_KEYPTR(hh, s->names, n->key, (unsigned)key.len, n);
	return n;
}

static struct slice text_of(const struct name *n)
{
	return slice_of(n->key + FS_DENTRY_HEAD, n->hh.keylen - FS_DENTRY_HEAD);
}

static int run_jobs(struct tree_scope *s, fiber_fn *job)
{
	s->taken = 0;
	for (unsigned i = 0; i < JOBS && !s->crew.err; i++)
		tree__start(&s->crew, job, s);
	while (s->crew.jobs.count > 0 && !s->crew.err)
		(void)tree__wait(&s->crew, &s->crew.jobs.ended);
	return s->crew.err;
}

/* ---- changed keys ---- */

static int take_change(void *arg, struct slice key, struct slice value)
{
	struct tree_scope *s = arg;
	struct fs_key_parts p;

	(void)value;
	if (!fs__key_parse(key, &p) ||
	    (p.kind != FS_KIND_DENTRY && p.kind != FS_KIND_INODE && p.kind != FS_KIND_XATTR))
		return 0;
	if (++s->keys > KEYS_MAX)
		return ERR_LIMIT;
	if (p.kind == FS_KIND_DENTRY)
		return add_name(s, key) ? 0 : ERR_CORRUPT;
	if (s->suspect_count > 0 && p.number < s->suspects[s->suspect_count - 1].ino)
		return ERR_CORRUPT; /* a key lies outside its place */
	if (s->suspect_count == 0 || p.number != s->suspects[s->suspect_count - 1].ino) {
		buf_add(&s->suspect_bytes, &(struct suspect){.ino = p.number}, sizeof(struct suspect));
		if (!buf_ok(&s->suspect_bytes))
			return ERR_NOMEM;
		s->suspects = (void *)s->suspect_bytes.data;
		s->suspect_count++;
	}
	s->suspects[s->suspect_count - 1].xattrs |= p.kind == FS_KIND_XATTR;
	return 0;
}

/* Reading a file, or changing its names, alters only fields that a diff ignores. */
static bool differ(struct fs_inode rec[SIDES], bool forked)
{
	uint8_t bytes[SIDES][FS_INODE_SIZE];

	rec[OLD].atime_ns = rec[NEW].atime_ns;
	rec[OLD].atime_set = rec[NEW].atime_set;
	if (!forked)
		rec[OLD].ctime_ns = rec[NEW].ctime_ns;
	rec[OLD].nlink = rec[NEW].nlink;
	for (int side = 0; side < SIDES; side++)
		fs__inode_encode(bytes[side], &rec[side]);
	return memcmp(bytes[OLD], bytes[NEW], FS_INODE_SIZE) != 0;
}

/* If only one snapshot has the inode, all its names are changed keys. */
static int compare_one(struct tree_scope *s, struct suspect *x, struct fs_op op[SIDES], uint32_t i)
{
	struct fs_inode rec[SIDES];

	for (int side = 0; side < SIDES; side++) {
		int err = fs__inode_take(s->fs[side], x->ino, fs__op_value(&op[side], i), &rec[side]);

		if (err)
			return err == ERR_NOT_FOUND ? 0 : err;
	}
	if (!x->xattrs && !differ(rec, s->pair->forked))
		return 0;
	if (rec[NEW].type == FS_T_DIR)
		(void)add_dir(s, x->ino);
	else
		x->nlink = rec[OLD].nlink; /* its other names are changed keys */
	return 0;
}

static int compare_some(struct tree_scope *s, struct suspect *first, uint32_t count)
{
	struct fs_op op[SIDES];
	struct fs_key k;
	int err = 0;

	for (int side = 0; side < SIDES; side++) {
		fs__op_begin(&op[side], s->fs[side]);
		for (uint32_t i = 0; i < count; i++) {
			fs__key_inode(&k, first[i].ino);
			txn_get(&op[side].m, fs__key_slice(&k));
		}
		err = err ? err : fs__op_read(&op[side]);
	}
	for (uint32_t i = 0; i < count && !err; i++)
		err = compare_one(s, &first[i], op, i);
	for (int side = 0; side < SIDES; side++)
		fs__op_end(&op[side]);
	return err;
}

static void compare_inodes(void *arg)
{
	struct tree_scope *s = arg;

	while (!s->crew.err && s->taken < s->suspect_count) {
		uint32_t count = (uint32_t)u64_min(s->suspect_count - s->taken, INODES_MAX);

		s->taken += count;
		(void)tree__fail(&s->crew, compare_some(s, &s->suspects[s->taken - count], count), "");
	}
}

/* ---- the names of changed files ---- */

static int by_inode(const void *a, const void *b)
{
	fs_ino x = ((const struct suspect *)a)->ino, y = ((const struct suspect *)b)->ino;

	return x < y ? -1 : x > y;
}

static int take_name(void *arg, struct slice key, struct slice value)
{
	struct tree_scope *s = arg;
	struct fs_dentry entry;
	struct suspect *x;

	if (fs__dentry_decode(value, &entry) != 0 || !add_name(s, key))
		return ERR_CORRUPT;
	x = bsearch(&(struct suspect){.ino = entry.ino}, s->suspects, s->suspect_count, sizeof(*x),
		    by_inode);
	if (!x)
		return ERR_PROTO;
	x->found++;
	return ++s->keys > KEYS_MAX ? ERR_LIMIT : 0;
}

/* For the suspects [first, end) that lack names, in the places [from, to). */
static int search(struct tree_scope *s, size_t first, size_t end, uint32_t from, uint32_t to)
{
	struct fs_tree_search q = {.from = from, .to = to};
	struct buf inodes = BUF_INIT;
	int err;

	for (size_t i = first; i < end; i++)
		if (s->suspects[i].found < s->suspects[i].nlink)
			buf_add(&inodes, &s->suspects[i].ino, sizeof(fs_ino));
	q.inodes = (void *)inodes.data;
	q.count = (uint32_t)(inodes.len / sizeof(fs_ino));
	err = buf_ok(&inodes) ? 0 : ERR_NOMEM;
	if (!err && q.count > 0)
		err = s->pair->index->names(s->pair->ctx, &q, take_name, s);
	buf_release(&inodes);
	return err;
}

static void search_own_places(void *arg)
{
	struct tree_scope *s = arg;

	while (!s->crew.err && s->taken < s->suspect_count) {
		size_t first = s->taken;
		uint32_t place = fs__place(s->suspects[first].ino);

		while (s->taken < s->suspect_count && fs__place(s->suspects[s->taken].ino) == place)
			s->taken++;
		(void)tree__fail(&s->crew, search(s, first, s->taken, place, place + 1), "");
	}
}

/* ---- directories ---- */

/* Unlike fs__inode_get, tells an absent inode (ERR_NOT_FOUND) from a dropped snapshot. */
static int read_inode(struct fs_op *op, fs_ino ino, struct fs_inode *rec)
{
	struct fs_key k;
	int err;

	if (fs__hint_inode(op->fs, ino, rec))
		return 0;
	fs__key_inode(&k, ino);
	txn_get(&op->m, fs__key_slice(&k));
	err = fs__op_read(op);
	return err ? err : fs__inode_take(op->fs, ino, fs__op_value(op, 0), rec);
}

/* Adds the directory's own name, and so its parent. */
static int locate(struct tree_scope *s, struct fs_op *op, fs_ino dir, struct position *at)
{
	struct fs_inode rec;
	struct slice name;
	struct fs_key k;
	int err = read_inode(op, dir, &rec);

	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	err = fs__name_of(op, rec.parent, rec.name_hash, dir, &name);
	if (err)
		return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
	fs__key_dentry(&k, rec.parent, rec.name_hash, name);
	at->name = add_name(s, fs__key_slice(&k));
	at->parent = find_dir(s, rec.parent);
	return at->name ? 0 : ERR_CORRUPT;
}

/* The table keeps the order of insertion, so it serves as the queue. */
static void locate_dirs(void *arg)
{
	struct tree_scope *s = arg;
	struct dir *d;

	while (!s->crew.err && (d = s->located ? s->located->hh.next : s->dirs) != NULL) {
		s->located = d;
		for (int side = 0; side < SIDES && !s->crew.err; side++) {
			struct fs_op op;

			if (d->ino == FS_ROOT_INO || d->ino == s->top[side])
				continue;
			fs__op_begin(&op, s->fs[side]);
			(void)tree__fail(&s->crew, locate(s, &op, d->ino, &d->at[side]), "");
			fs__op_end(&op);
		}
	}
}

static int find_twin(const struct tree_scope *s, struct dir *d, int side)
{
	struct position *at = &d->at[side];
	fs_ino above = at->parent->at[side].twin;
	struct fs_attr a;
	int err;

	if (!above)
		return 0;
	if (above == at->parent->ino && at->name == d->at[!side].name) {
		at->twin = d->ino;
		return 0;
	}
	err = fs_lookup(s->fs[!side], above, text_of(at->name), &a);
	if (!err && S_ISDIR(a.mode))
		at->twin = a.ino;
	return err == ERR_NOT_FOUND ? 0 : err;
}

/* Climbs to the first directory whose state is known, and settles the others on the way back. */
static int trace(const struct tree_scope *s, struct dir *d, int side)
{
	struct dir *child = NULL;
	int err = 0;

	for (; d && d->at[side].state == UNTRACED; child = d, d = d->at[side].parent) {
		d->at[side].state = TRACING;
		d->at[side].child = child;
	}
	if (d && d->at[side].state == TRACING)
		return ERR_CORRUPT; /* it lies inside itself */
	for (d = child; d && !err; d = d->at[side].child) {
		struct position *at = &d->at[side];

		at->state = at->parent ? at->parent->at[side].state : OUTSIDE;
		if (at->parent && at->state == INSIDE)
			err = find_twin(s, d, side);
	}
	return err;
}

static int decide(const struct tree_scope *s, struct dir *d)
{
	const struct position *old = &d->at[OLD], *new = &d->at[NEW];
	int err = trace(s, d, OLD);

	if (!err)
		err = trace(s, d, NEW);
	d->pruned = old->state == INSIDE && new->state == INSIDE && old->twin == new->twin &&
		    (old->twin == d->ino || old->twin == 0);
	return err;
}

/* ---- the scope ---- */

static int build(struct tree_scope *s)
{
	int err = s->pair->index->changes(s->pair->ctx, take_change, s);

	for (int side = 0; side < SIDES; side++)
		add_dir(s, s->top[side])->at[side] =
			(struct position){.state = INSIDE, .twin = s->top[!side]};
	if (!err)
		err = run_jobs(s, compare_inodes);
	if (!err)
		err = run_jobs(s, search_own_places);
	if (!err)
		err = search(s, 0, s->suspect_count, 0, FS_PLACE_COUNT);
	if (!err)
		err = run_jobs(s, locate_dirs);
	for (struct dir *d = s->dirs; d && !err; d = d->hh.next)
		err = decide(s, d);
	return err;
}

int tree__scope_new(const struct fs_tree_pair *p, fs_ino old_top, fs_ino new_top,
		    struct tree_scope **out)
{
	struct tree_scope *s = mem_must_alloc(sizeof(*s));
	int err;

	CHECK(p->index);
	*s = (struct tree_scope){.pair = p, .fs = {p->old, p->new}, .top = {old_top, new_top}};
	tree__crew_init(&s->crew, p->new);
	err = build(s);
	tree__crew_stop(&s->crew);
	buf_release(&s->suspect_bytes);
	*out = err ? NULL : s;
	if (err)
		tree__scope_free(s);
	if (err == ERR_STALE && p->new_is_live) /* a directory has vanished meanwhile */
		return 0;
	/* Damage may lie outside the tree. Otherwise the walk names its path. */
	return err == ERR_UNSUPPORTED || err == ERR_LIMIT || err == ERR_CORRUPT ? 0 : err;
}

void tree__scope_free(struct tree_scope *s)
{
	struct dir *d, *after;

	if (!s)
		return;
	d = s->dirs;
	HASH_CLEAR(hh, s->names);
	HASH_CLEAR(hh, s->dirs);
	for (; d; d = after) {
		for (struct name *n = d->names, *next; n; n = next) {
			next = n->next;
			mem_free(n);
		}
		after = d->hh.next;
		mem_free(d);
	}
	mem_free(s);
}

bool tree__scope_prunes(const struct tree_scope *s, fs_ino dir)
{
	const struct dir *d = s ? find_dir(s, dir) : NULL;

	return d && d->pruned;
}

/* The reference brings the inode along, unless it lies in another group. */
static int give_entry(struct fs_op *op, uint32_t i, const struct name *n, fs_readdir_fn *fn,
		      void *ctx)
{
	const struct txn_value *v = fs__op_value(op, i), *inode = fs__op_value(op, i + 1);
	struct fs_dirent e = {.name = text_of(n)};
	struct fs_dentry entry;
	struct fs_inode rec;
	struct fs_attr a;

	if (v->status)
		return v->status == ERR_NOT_FOUND ? 0 : v->status;
	if (fs__dentry_decode(v->value, &entry) != 0)
		return ERR_CORRUPT;
	e.ino = entry.ino;
	if (!inode->status && fs__inode_take(op->fs, e.ino, inode, &rec) == 0) {
		fs__attr(op->fs, e.ino, &rec, &a);
		e.attr = &a;
	}
	return fn(ctx, &e) ? 0 : ERR_CANCELED;
}

int tree__scope_list(const struct tree_scope *s, struct fs *fs, fs_ino dir, fs_readdir_fn *fn,
		     void *ctx)
{
	const struct dir *d = find_dir(s, dir);
	struct fs_op op;
	int err = 0;

	CHECK(d && d->pruned);
	fs__op_begin(&op, fs);
	for (const struct name *n = d->names, *end = n; n && !err;) {
		fs__op_reset(&op);
		for (uint32_t i = 0; end && i < READS_MAX; end = end->next, i++)
			txn_get_ref(&op.m, txn_get(&op.m, slice_of(end->key, end->hh.keylen)), 0,
				    FS_KIND_INODE, (struct slice){0});
		err = fs__op_read(&op);
		for (uint32_t i = 0; n && n != end && !err; n = n->next, i += 2)
			err = give_entry(&op, i, n, fn, ctx);
	}
	fs__op_end(&op);
	return err;
}
