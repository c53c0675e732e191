/* The maker: a job for each entry, and one more when a directory is complete. */
#include "base/u64.h"
#include "fs/rights/acl.h"
#include "fs/tree/tree_internal.h"

#define JOBS_MAX   64u
#define QUEUED_MAX (16u * 1024u * 1024u) /* bytes of data that wait for their writes */

struct chunk { /* one write */
	uint64_t offset;
	struct buf data;
	TAILQ_ENTRY(chunk) chain;
};

struct shared { /* an inode with several names */
	fs_ino was, ino; /* ino 0: it is not complete yet */
	uint32_t left;	 /* names that are still to come */
	UT_hash_handle hh;
};

enum origin {
	MADE, /* by this maker; an earlier one has made the others */
	UNFINISHED,
	FINISHED, /* perhaps without its extended attributes */
};

struct node {
	struct fs_tree_maker *k;
	struct node *up; /* NULL: it is the top */
	char *path;
	struct fs_attr attr;
	struct slice name, target;
	struct fs_tree_xattr *xattrs;
	uint32_t xattr_count;
	bool untrusted;
	struct buf bytes; /* what those point into */
	struct shared *shared;
	fs_ino link; /* it is only another name of this one */
	fs_ino ino;
	/* A directory: its own job, each entry that is not complete, and the maker while inside. */
	uint64_t holds;
	TAILQ_HEAD(chunks, chunk) chunks;
	bool fed; /* no more chunks will come */
	enum origin origin;
	uint64_t found_size;
	struct fiber_cond waiters;
};

struct fs_tree_maker {
	struct tree_crew crew;
	fs_ino parent;
	struct buf name;
	struct node *dir; /* the innermost one */
	uint32_t depth;	  /* of its entries */
	bool begun;
	const char *marker; /* or NULL */
	bool resumes;
	size_t queued;
	uint64_t stripped;
	struct shared *shared;
};

/* ---- resuming ---- */

static int put_marker(struct fs_tree_maker *k, fs_ino dir)
{
	int err = k->marker ? fs_mknod(k->crew.fs, &(struct fs_cred){0}, dir, slice_str(k->marker),
				       S_IFREG | 0600, 0, NULL)
			    : 0;

	k->resumes = err == ERR_EXISTS;
	return k->resumes ? 0 : err;
}

static int mark_top(struct node *n, fs_ino ino)
{
	int err = put_marker(n->k, ino);

	n->origin = n->k->resumes ? UNFINISHED : MADE;
	return err;
}

static int remove_marker(const struct node *top)
{
	const struct fs_tree_maker *k = top->k;
	bool is_dir = S_ISDIR(top->attr.mode);
	int err;

	if (!k->marker)
		return 0;
	err = fs_unlink(k->crew.fs, is_dir ? top->ino : k->parent, slice_str(k->marker));
	return err || !is_dir ? err
			      : fs_setattr(k->crew.fs, top->ino, FS_SET_MTIME, &top->attr, NULL);
}

static bool looks_finished(const struct node *n, const struct fs_attr *a)
{
	return a->mode == n->attr.mode && a->uid == n->attr.uid && a->gid == n->attr.gid &&
	       (S_ISDIR(a->mode) || (a->size == n->attr.size && a->mtime_ns == n->attr.mtime_ns));
}

/* The owner of a finished directory may have given this name to any inode of root. */
static bool looks_unfinished(const struct node *n, const struct fs_attr *a)
{
	return (!n->up || n->up->origin == UNFINISHED) && a->uid == 0 &&
	       (S_ISLNK(a->mode) || !(a->mode & 077)) &&
	       (S_ISDIR(a->mode) || (a->nlink == 1 && a->size <= n->attr.size));
}

static bool is_complete(const struct node *n)
{
	return n->origin == FINISHED && n->xattr_count == 0 && !S_ISDIR(n->attr.mode);
}

/* Leaves *@out alone if the name is free. */
static int adopt(struct node *n, fs_ino dir, fs_ino *out)
{
	struct buf target = BUF_INIT;
	struct fs_attr a;
	int err = fs_lookup(n->k->crew.fs, dir, n->name, &a);

	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	*out = a.ino;
	if (n->link)
		return a.ino == n->link ? 0 : ERR_EXISTS;
	if ((a.mode ^ n->attr.mode) & S_IFMT || a.rdev != n->attr.rdev ||
	    !(looks_unfinished(n, &a) || looks_finished(n, &a)))
		return ERR_EXISTS;
	n->origin = looks_unfinished(n, &a) ? UNFINISHED : FINISHED;
	n->found_size = a.size;
	if (S_ISLNK(a.mode))
		err = fs_readlink(n->k->crew.fs, a.ino, &target);
	if (!err && !slice_eq(buf_slice(&target), n->target))
		err = ERR_EXISTS;
	buf_release(&target);
	return err;
}

/* The entry has a hole from @at to @end, so the file must have had only zeros there. */
static int check_hole(const struct node *n, struct fs_file *f, uint64_t at, uint64_t end)
{
	struct buf found = BUF_INIT;
	int err = 0;

	end = is_complete(n) ? 0 : u64_min(end, n->found_size);
	for (; !err && at < end; at += BLOCK_SIZE) {
		err = fs_seek(n->k->crew.fs, n->ino, at, false, &at);
		if (err || at >= end)
			break;
		err = fs_read_noatime(f, at, u64_min(end - at, BLOCK_SIZE), &found);
		for (size_t i = 0; !err && i < found.len; i++)
			err = found.data[i] ? ERR_EXISTS : 0;
	}
	buf_release(&found);
	return err == ERR_NO_DATA ? 0 : err;
}

/* Writes only behind the end that the file had. The bytes before it must be equal. */
static int write_chunk(const struct node *n, struct fs_file *f, const struct chunk *c,
		       uint64_t *end)
{
	size_t had =
		n->found_size > c->offset ? u64_min(n->found_size - c->offset, c->data.len) : 0;
	struct buf found = BUF_INIT;
	int err = 0;

	if (had > 0 && !is_complete(n)) {
		err = fs_read_noatime(f, c->offset, had, &found);
		if (!err && !slice_eq(buf_slice(&found), slice_of(c->data.data, had)))
			err = ERR_EXISTS;
		buf_release(&found);
	}
	if (err || had == c->data.len)
		return err;
	return fs_write(f, c->offset + had, slice_of(c->data.data + had, c->data.len - had), end);
}

/* ---- jobs ---- */

static enum tree_dir kind_of_dir(const struct node *n)
{
	if (!tree__find_volume(n->xattrs, n->xattr_count))
		return TREE_PLAIN;
	return n->untrusted ? TREE_UNTRUSTED_VOLUME : TREE_VOLUME;
}

static int strip_privileges(struct node *n, fs_ino dir)
{
	struct fs_tree_entry e = {.attr = n->attr,
				  .xattrs = n->xattrs,
				  .xattr_count = n->xattr_count,
				  .untrusted = n->untrusted && !n->link};
	struct buf kept = BUF_INIT;
	bool strips;
	int err = tree__must_strip(n->k->crew.fs, dir, &e, &strips);

	if (err || !strips)
		return err;
	e = fs_tree_without_privileges(&e, &kept);
	n->attr = e.attr;
	for (n->xattr_count = 0; n->xattr_count < e.xattr_count; n->xattr_count++)
		n->xattrs[n->xattr_count] = e.xattrs[n->xattr_count];
	n->k->stripped++;
	buf_release(&kept);
	return 0;
}

static int make_inode(const struct node *n, fs_ino dir, fs_ino *out)
{
	static const struct fs_cred root = {0};
	struct fs *fs = n->k->crew.fs;
	uint32_t type = n->attr.mode & S_IFMT;
	struct fs_make q = {.cred = &root,
			    .parent = dir,
			    .name = n->name,
			    .mode = type | 0600,
			    .rdev = n->attr.rdev,
			    .size = &n->attr.size};
	struct fs_attr a = {.ino = dir};
	struct fs_inode rec;
	int err = 0;

	if (n->link)
		return fs__link(fs, n->link, dir, n->name, &a);
	if (type == S_IFLNK)
		err = fs_symlink(fs, &root, dir, n->name, n->target, &a);
	else if (type != S_IFDIR)
		err = fs__make(fs, &q, &a.ino, &rec);
	else if (n->name.len > 0)
		err = tree__mkdir(fs, dir, n->name, kind_of_dir(n), &a);
	*out = a.ino;
	return err;
}

static int make_name(struct node *n)
{
	struct tree_crew *c = &n->k->crew;
	bool is_dir = S_ISDIR(n->attr.mode);
	fs_ino dir, ino = 0;
	int err;

	while (n->up && !n->up->ino && !c->err)
		(void)tree__wait(c, &n->up->waiters);
	dir = n->up ? n->up->ino : n->k->parent;
	err = c->err ? c->err : strip_privileges(n, dir);
	if (!err && !n->up && !is_dir)
		err = put_marker(n->k, dir);
	if (!err && n->k->resumes && (!n->up || n->up->origin != MADE))
		err = adopt(n, dir, &ino);
	if (!err && !ino)
		err = make_inode(n, dir, &ino);
	if (!err && !n->up && is_dir)
		err = mark_top(n, ino);
	if (!err && is_dir && (!n->up || n->origin != MADE))
		err = fs_removexattr(c->fs, ino, slice_str(FS_X_ACL_DEFAULT));
	if (!err)
		n->ino = ino;
	return err;
}

int tree__set_attributes(struct fs *fs, fs_ino ino, const struct fs_attr *attr,
			 const struct fs_tree_xattr *xattrs, uint32_t count, bool adopted)
{
	const struct fs_tree_xattr *volume =
		S_ISDIR(attr->mode) ? tree__find_volume(xattrs, count) : NULL;
	unsigned set = FS_SET_UID | FS_SET_GID | FS_SET_ATIME | FS_SET_MTIME;
	int err = fs_setattr(fs, ino, S_ISLNK(attr->mode) ? set : set | FS_SET_MODE, attr, NULL);

	for (uint32_t i = 0; i < count && !err; i++)
		if (&xattrs[i] != volume)
			err = fs_setxattr(fs, ino, xattrs[i].name, xattrs[i].value, 0);
	return err || !volume ? err : tree__set_volume(fs, ino, volume, adopted);
}

static int set_attributes(const struct node *n)
{
	struct fs *fs = n->k->crew.fs;
	int err = 0;

	if (!n->up && !S_ISLNK(n->attr.mode))
		err = fs_removexattr(fs, n->ino, slice_str(FS_X_ACL_ACCESS));
	if (!err && !is_complete(n))
		err = tree__set_attributes(fs, n->ino, &n->attr, n->xattrs, n->xattr_count,
					   n->origin != MADE);
	return err || n->up ? err : remove_marker(n);
}

static void free_chunk(struct fs_tree_maker *k, struct chunk *c)
{
	k->queued -= c->data.len;
	buf_release(&c->data);
	mem_free(c);
	fiber_cond_broadcast(&k->crew.jobs.ended);
}

/* One write at a time: a write beyond the end would mark the file as one with holes. */
static int write_data(struct node *n)
{
	struct tree_crew *crew = &n->k->crew;
	struct fs_file *f;
	uint64_t end = n->found_size, hole = 0;
	int err = fs_file_open(crew->fs, n->ino, FS_O_READ | FS_O_WRITE, &f);

	if (err)
		return err;
	while (!err && !(n->fed && TAILQ_EMPTY(&n->chunks))) {
		struct chunk *c = TAILQ_FIRST(&n->chunks);

		if (!c || (!n->fed && !TAILQ_NEXT(c, chain))) { /* the last one may grow */
			err = tree__wait(crew, &n->waiters);
			continue;
		}
		TAILQ_REMOVE(&n->chunks, c, chain);
		err = crew->err ? crew->err : check_hole(n, f, hole, c->offset);
		if (!err)
			err = write_chunk(n, f, c, &end);
		hole = c->offset + c->data.len;
		free_chunk(n->k, c);
	}
	if (!err)
		err = check_hole(n, f, hole, n->attr.size);
	fs_file_close(f);
	if (!err && end < n->attr.size)
		err = fs_setattr(crew->fs, n->ino, FS_SET_SIZE, &n->attr, NULL);
	return err;
}

static void finish_dir(void *arg);

static void let_go(struct node *dir)
{
	if (dir && --dir->holds == 0)
		tree__start(&dir->k->crew, finish_dir, dir);
}

static void free_node(struct node *n)
{
	struct chunk *c, *next;

	TAILQ_FOREACH_SAFE(c, &n->chunks, chain, next)
		free_chunk(n->k, c);
	let_go(n->up);
	buf_release(&n->bytes);
	mem_free(n->xattrs);
	mem_free(n->path);
	mem_free(n);
}

static void finish_dir(void *arg)
{
	struct node *n = arg;

	if (!n->k->crew.err)
		(void)tree__fail(&n->k->crew, set_attributes(n), n->path);
	free_node(n);
}

static void make_dir(void *arg)
{
	struct node *n = arg;

	(void)tree__fail(&n->k->crew, make_name(n), n->path);
	fiber_cond_broadcast(&n->waiters);
	let_go(n);
}

static void make_other(void *arg)
{
	struct node *n = arg;
	int err = make_name(n);

	if (!err && !n->link && S_ISREG(n->attr.mode) && n->attr.size > 0)
		err = write_data(n);
	if (!err && !n->link)
		err = set_attributes(n);
	if (!err && n->shared)
		n->shared->ino = n->ino;
	(void)tree__fail(&n->k->crew, err, n->path);
	if (--n->holds == 0)
		free_node(n);
}

/* ---- the caller's side ---- */

static struct slice keep(struct buf *b, struct slice s)
{
	buf_add_slice(b, s);
	return slice_of(b->data + b->len - s.len, s.len);
}

static int copy_details(struct node *n, const struct fs_tree_entry *e)
{
	struct slice name = n->up ? e->name : buf_slice(&n->k->name);
	size_t len = 1 + name.len + e->target.len;

	for (uint32_t i = 0; i < e->xattr_count; i++)
		len += e->xattrs[i].name.len + e->xattrs[i].value.len;
	n->xattrs = mem_try_alloc((e->xattr_count + 1ull) * sizeof(*n->xattrs));
	if (!n->xattrs || buf_reserve(&n->bytes, len))
		return ERR_NOMEM;
	n->name = keep(&n->bytes, name);
	n->target = keep(&n->bytes, e->target);
	for (uint32_t i = 0; i < e->xattr_count; i++) {
		n->xattrs[i].name = keep(&n->bytes, e->xattrs[i].name);
		n->xattrs[i].value = keep(&n->bytes, e->xattrs[i].value);
	}
	n->xattr_count = e->xattr_count;
	return 0;
}

static int join_names(struct fs_tree_maker *k, struct node *n, const struct fs_tree_entry *e)
{
	struct shared *s;

	if (S_ISDIR(e->attr.mode) || (!e->link && e->attr.nlink < 2))
		return e->link ? ERR_INVAL : 0;
	HASH_FIND(hh, k->shared, &e->attr.ino, sizeof(e->attr.ino), s);
	if (!s != !e->link)
		return ERR_INVAL;
	if (!s) {
		n->shared = s = mem_must_alloc(sizeof(*s));
		s->was = e->attr.ino;
		s->left = e->attr.nlink - 1;
		HASH_ADD(hh, k->shared, was, sizeof(s->was), s);
		return 0;
	}
	while (!s->ino)
		if (tree__wait(&k->crew, &k->crew.jobs.ended))
			return k->crew.err;
	n->link = s->ino;
	if (--s->left == 0) {
		HASH_DEL(k->shared, s);
		mem_free(s);
	}
	return 0;
}

static int queue_piece(struct node *n, uint64_t offset, struct slice data)
{
	struct chunk *c = TAILQ_LAST(&n->chunks, chunks);

	if (offset > n->attr.size || data.len > n->attr.size - offset || !S_ISREG(n->attr.mode))
		return ERR_INVAL;
	if (!c || c->offset + c->data.len != offset || c->data.len + data.len > WRITE_SIZE_MAX) {
		c = mem_must_alloc(sizeof(*c));
		c->offset = offset;
		TAILQ_INSERT_TAIL(&n->chunks, c, chain);
		fiber_cond_broadcast(&n->waiters);
	}
	buf_add_slice(&c->data, data);
	if (!buf_ok(&c->data))
		return ERR_NOMEM;
	n->k->queued += data.len;
	return 0;
}

static void feed(struct node *n, fs_tree_read_fn *pull, void *ctx)
{
	struct tree_crew *c = &n->k->crew;
	struct slice data;
	uint64_t offset;
	struct msg m;

	while (!c->err) {
		int err = pull(ctx, &offset, &data, &m);

		if (err && !c->err)
			c->err = msg_set(&c->m, err, "%s", m.text);
		if (err || data.len == 0)
			return;
		(void)tree__fail(c, queue_piece(n, offset, data), n->path);
		while (n->k->queued > QUEUED_MAX && !c->err)
			(void)tree__wait(c, &c->jobs.ended);
	}
}

static void leave_dirs(struct fs_tree_maker *k, uint32_t depth)
{
	for (; k->depth > depth; k->depth--) {
		struct node *dir = k->dir;

		k->dir = dir->up;
		let_go(dir);
	}
}

bool tree__is_type(uint32_t mode)
{
	return S_ISDIR(mode) || S_ISREG(mode) || S_ISLNK(mode) || S_ISFIFO(mode) ||
	       S_ISSOCK(mode) || S_ISCHR(mode) || S_ISBLK(mode);
}

static int check_entry(const struct fs_tree_maker *k, const struct fs_tree_entry *e)
{
	uint32_t mode = e->attr.mode;

	if (!tree__is_type(mode))
		return ERR_INVAL;
	if (e->depth > k->depth || k->begun != (e->depth > 0))
		return ERR_INVAL;
	if (e->depth == 0)
		return k->name.len > 0 || S_ISDIR(mode) ? 0 : ERR_EXISTS;
	return e->name.len == 0 || fs__name_is_dot(e->name) ? ERR_INVAL : 0;
}

static void begin_node(struct node *n, const struct fs_tree_entry *e, fs_tree_read_fn *pull, void *ctx)
{
	struct fs_tree_maker *k = n->k;

	n->holds = 2; /* its job, and the caller */
	if (S_ISDIR(e->attr.mode)) {
		k->dir = n;
		k->depth++;
		tree__start(&k->crew, make_dir, n);
		return;
	}
	tree__start(&k->crew, make_other, n);
	if (e->run_count > 0 && !e->link)
		feed(n, pull, ctx);
	n->fed = true;
	fiber_cond_broadcast(&n->waiters);
	if (--n->holds == 0)
		free_node(n);
}

int fs_tree_make(struct fs_tree_maker *k, const struct fs_tree_entry *e, fs_tree_read_fn *pull,
		 void *ctx, struct msg *m)
{
	struct node *n;
	int err;

	while (k->crew.jobs.count >= JOBS_MAX && !k->crew.err)
		(void)tree__wait(&k->crew, &k->crew.jobs.ended);
	if (tree__fail(&k->crew, check_entry(k, e), e->path))
		return tree__result(&k->crew, m);
	k->begun = true;
	leave_dirs(k, e->depth);
	n = mem_must_alloc(sizeof(*n));
	*n = (struct node){.k = k, .up = k->dir, .path = mem_must_strdup(e->path), .attr = e->attr};
	n->untrusted = e->untrusted;
	TAILQ_INIT(&n->chunks);
	if (n->up)
		n->up->holds++;
	err = copy_details(n, e);
	if (!err)
		err = join_names(k, n, e);
	if (tree__fail(&k->crew, err, e->path))
		free_node(n);
	else
		begin_node(n, e, pull, ctx);
	return tree__result(&k->crew, m);
}

struct fs_tree_maker *fs_tree_maker_new(struct fs *fs, fs_ino dir, struct slice name)
{
	struct fs_tree_maker *k = mem_must_alloc(sizeof(*k));

	tree__crew_init(&k->crew, fs);
	k->parent = dir;
	(void)tree__fail(&k->crew, buf_set(&k->name, name), "");
	return k;
}

void fs_tree_maker_mark(struct fs_tree_maker *k, const char *marker)
{
	k->marker = marker;
}

int fs_tree_make_finish(struct fs_tree_maker *k, struct msg *m)
{
	leave_dirs(k, 0);
	while (k->crew.jobs.count > 0 && !k->crew.err)
		(void)tree__wait(&k->crew, &k->crew.jobs.ended);
	return tree__result(&k->crew, m);
}

uint64_t fs_tree_maker_stripped(const struct fs_tree_maker *k)
{
	return k->stripped;
}

void fs_tree_maker_free(struct fs_tree_maker *k)
{
	struct shared *s, *next;

	if (!k)
		return;
	(void)tree__fail(&k->crew, ERR_CANCELED, "");
	leave_dirs(k, 0);
	tree__crew_stop(&k->crew);
	HASH_ITER(hh, k->shared, s, next) {
		HASH_DEL(k->shared, s);
		mem_free(s);
	}
	buf_release(&k->name);
	mem_free(k);
}
