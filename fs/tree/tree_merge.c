/* Merges the walks of two trees, and judges whether two entries are equal. */
#include "base/bytes.h"
#include "base/siphash.h"
#include "base/u64.h"
#include "fs/tree/tree_merge_internal.h"

#define KEY_BYTES 16u

/* ---- paths ---- */

int tree__resolve(struct fs *fs, fs_ino top, const char *path, size_t len, struct fs_attr *out)
{
	struct fs_attr a = {.ino = top, .mode = S_IFDIR};
	int err = 0;

	for (size_t at = 0, n; !err && at < len; at += n + 1) {
		n = strcspn(path + at, "/");
		err = S_ISDIR(a.mode) ? fs_lookup(fs, a.ino, slice_of(path + at, n), &a) : ERR_NOT_DIR;
	}
	if (!err)
		*out = a;
	return err;
}

char *tree__shown(const char *top, const char *path)
{
	return *path ? tree__path(top, path) : mem_must_strdup(*top ? top : ".");
}

/* ---- one side ---- */

struct known { /* a walk gives the details of a file with its first name only */
	fs_ino ino;
	uint64_t digest;
	UT_hash_handle hh;
};

struct side {
	struct fs_tree_walk *walk;
	const struct tree_scope *scope;
	const uint8_t *key;
	const struct fs_tree_entry *e; /* NULL: the end */
	struct tree_state state;
	struct buf dirs; /* inode numbers, by depth */
	struct buf bytes;
	struct known *known;
};

static unsigned no_data(void *ctx, const struct fs_tree_entry *e)
{
	(void)ctx;
	(void)e;
	return FS_TREE_DETAILS | FS_TREE_BELOW;
}

static void add_sized(struct buf *b, struct slice s)
{
	buf_add_be64(b, s.len);
	buf_add_slice(b, s);
}

static uint64_t digest_details(struct side *s)
{
	const struct fs_tree_entry *e = s->e;

	buf_reset(&s->bytes);
	buf_add_be32(&s->bytes, e->attr.mode);
	buf_add_be32(&s->bytes, e->attr.uid);
	buf_add_be32(&s->bytes, e->attr.gid);
	buf_add_be64(&s->bytes, e->attr.rdev);
	add_sized(&s->bytes, e->target);
	for (uint32_t i = 0; i < e->xattr_count; i++) {
		add_sized(&s->bytes, e->xattrs[i].name);
		add_sized(&s->bytes, e->xattrs[i].value);
	}
	return siphash(s->key, s->bytes.data, s->bytes.len);
}

static uint64_t digest_of(struct side *s)
{
	const struct fs_attr *a = &s->e->attr;
	struct known *k;

	if (S_ISDIR(a->mode) || a->nlink < 2)
		return digest_details(s);
	HASH_FIND(hh, s->known, &a->ino, sizeof(a->ino), k);
	if (!k) {
		k = mem_must_alloc(sizeof(*k));
		k->ino = a->ino;
		k->digest = digest_details(s);
		HASH_ADD(hh, s->known, ino, sizeof(k->ino), k);
	}
	return k->digest;
}

static int advance(struct side *s, struct msg *m)
{
	const struct fs_attr *a;
	size_t above;
	int err;

	do {
		err = fs_tree_next(s->walk, &s->e, m);
	} while (!err && s->e && s->e->attr.mode == 0);
	if (err || !s->e)
		return err;
	a = &s->e->attr;
	above = s->e->depth * sizeof(fs_ino);
	s->state = (struct tree_state){.ino = a->ino,
				       .parent = above ? be64_get(s->dirs.data + above - 8) : 0,
				       .mode = a->mode,
				       .nlink = a->nlink,
				       .size = a->size,
				       .data_id = a->data_id,
				       .data_version = a->data_version,
				       .mtime_ns = a->mtime_ns,
				       .ctime_ns = a->ctime_ns,
				       .digest = digest_of(s)};
	buf_resize(&s->dirs, above);
	buf_add_be64(&s->dirs, a->ino);
	return buf_ok(&s->dirs) && buf_ok(&s->bytes) ? 0 : msg_set(m, ERR_NOMEM, "out of memory");
}

static int side_begin(struct side *s, struct fs *fs, fs_ino top, bool changing, struct msg *m)
{
	if (!top)
		return 0;
	s->walk = fs_tree_walk_new(fs, top, no_data, NULL);
	s->walk->crew.changing = changing;
	s->walk->crew.scope = s->scope;
	return advance(s, m);
}

static void side_release(struct side *s)
{
	struct known *k = s->known, *next;

	HASH_CLEAR(hh, s->known);
	for (; k; k = next) {
		next = k->hh.next;
		mem_free(k);
	}
	fs_tree_walk_free(s->walk);
	buf_release(&s->dirs);
	buf_release(&s->bytes);
}

/* ---- both ---- */

static int step(struct side *old, struct side *new, tree_meet_fn *fn, void *ctx, struct msg *m)
{
	int order = !old->e ? 1 : !new->e ? -1 : fs_tree_path_cmp(old->e->path, new->e->path), err;
	const struct fs_tree_entry *e = order > 0 ? new->e : old->e;
	struct tree_meeting x = {.path = e->path, .depth = e->depth};

	if (order <= 0) {
		x.old = &old->state;
		x.old_link = old->e->link;
	}
	if (order >= 0) {
		x.new = &new->state;
		x.new_link = new->e->link;
	}
	err = fn(ctx, &x);
	if (err)
		return msg_set(m, err, "%.300s%s%s", e->path, *e->path ? ": " : "", err_text(err));
	if (order <= 0)
		err = advance(old, m);
	return err || order < 0 ? err : advance(new, m);
}

int tree__merge(const struct fs_tree_pair *p, struct tree_tops tops, tree_meet_fn *fn, void *ctx,
		struct msg *m)
{
	uint8_t key[KEY_BYTES]; /* random, so that nobody can hide a change behind an equal digest */
	struct side old = {.scope = tops.scope, .key = key}, new = old;
	int err;

	le64_put(key, env_random(p->old->b.env));
	le64_put(key + 8, env_random(p->old->b.env));
	err = side_begin(&old, p->old, tops.old, false, m);
	if (!err)
		err = side_begin(&new, p->new, tops.new, p->new_is_live, m);
	for (uint64_t done = 1; !err && (old.e || new.e); done++) {
		err = step(&old, &new, fn, ctx, m);
		if (p->progress)
			p->progress(p->ctx, FS_TREE_COMPARING, done, 0);
	}
	side_release(&old);
	side_release(&new);
	return err;
}

/* ---- contents ---- */

struct reader {
	struct fs *fs;
	struct fs_file *file;
	struct buf piece;
};

/* Lowers *@next to where the file has data from @at on. */
static int seek_data(const struct reader *r, uint64_t at, uint64_t *next)
{
	uint64_t found;
	int err = fs_seek(r->fs, fs_file_ino(r->file), at, false, &found);

	if (!err)
		*next = u64_min(*next, found);
	return err == ERR_NO_DATA ? 0 : err;
}

static int compare_bytes(struct reader r[2], uint64_t size, bool *same)
{
	int err = 0;

	*same = true;
	for (uint64_t at = 0; !err && *same && at < size; at += WRITE_SIZE_MAX) {
		uint64_t next = size - at <= WRITE_SIZE_MAX ? at : size;

		for (int i = 0; i < 2 && !err && next > at; i++)
			err = seek_data(&r[i], at, &next);
		at = next;
		for (int i = 0; i < 2 && !err; i++)
			err = fs_read_noatime(r[i].file, at, WRITE_SIZE_MAX, &r[i].piece);
		*same = slice_eq(buf_slice(&r[0].piece), buf_slice(&r[1].piece));
		if (!err && fiber_interrupted())
			err = ERR_INTERRUPTED;
	}
	return err;
}

static int same_bytes(const struct fs_tree_pair *p, const struct tree_state *old,
		      const struct tree_state *new, bool *same)
{
	struct reader r[2] = {{.fs = p->old}, {.fs = p->new}};
	int err = fs_file_open(p->old, old->ino, FS_O_READ, &r[0].file);

	if (!err)
		err = fs_file_open(p->new, new->ino, FS_O_READ, &r[1].file);
	if (!err)
		err = compare_bytes(r, old->size, same);
	for (int i = 0; i < 2; i++) {
		if (r[i].file)
			fs_file_close(r[i].file);
		buf_release(&r[i].piece);
	}
	if (err != ERR_STALE || !p->new_is_live)
		return err;
	*same = false;
	return fs_getattr(p->old, old->ino, &(struct fs_attr){.ino = 0}); /* unless that side is gone */
}

/* Equal times prove nothing. Different ones only spare the reading: the files differ anyway. */
int tree__judge(const struct fs_tree_pair *p, const struct tree_state *old,
		const struct tree_state *new, enum tree_verdict *out)
{
	bool same = FS_TYPE(old->mode) == FS_TYPE(new->mode);
	bool same_time = S_ISDIR(old->mode) || old->mtime_ns == new->mtime_ns;
	int err = 0;

	if (same && S_ISREG(old->mode)) {
		same = old->size == new->size;
		if (same && old->size > 0 &&
		    (old->data_id != new->data_id || old->data_version != new->data_version ||
		     (p->forked && old->ctime_ns != new->ctime_ns))) {
			same = false;
			err = same_time ? same_bytes(p, old, new, &same) : 0;
		}
	} else if (same && !S_ISDIR(old->mode)) {
		same = old->ino == new->ino || old->digest == new->digest;
	}
	if (!same)
		*out = TREE_OTHER_CONTENTS;
	else
		*out = same_time && old->digest == new->digest ? TREE_SAME : TREE_OTHER_ATTRIBUTES;
	return err;
}
