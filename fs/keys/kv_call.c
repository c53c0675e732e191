/* Runs a struct fs_call; for a user again and again, until the facts behind its answer have held. */
#include "fs/keys/kv_items.h"

#define LIST_PAGE  700u /* entries of one answer: two scans of fs_readdir */
#define NO_VERSION UINT64_MAX

void fs_answer_release(struct fs_answer *a)
{
	buf_release(&a->data);
	*a = (struct fs_answer){.ino = 0};
}

/* ---- entries ---- */

static void add_entry(struct buf *out, const struct fs_entry *e)
{
	enc_bytes(out, e->bytes);
	enc_bool(out, e->known);
	enc_u64(out, e->type);
	enc_u64(out, e->ino);
	enc_u64(out, e->size);
	enc_i64(out, e->mtime_ns);
}

bool fs_entry_next(struct dec *entries, struct fs_entry *out)
{
	if (dec_rest(entries).len == 0)
		return false;
	out->bytes = dec_bytes(entries, KV_TOGETHER_MAX);
	out->known = dec_bool(entries);
	out->type = dec_u8(entries);
	out->ino = dec_u64(entries);
	out->size = dec_u64(entries);
	out->mtime_ns = dec_i64(entries);
	return entries->err == 0;
}

static int mget(struct fs_actor *by, const struct fs_call *q, struct fs_answer *a)
{
	struct fs_kv_item items[KV_ITEMS_MAX];
	struct buf store = BUF_INIT;
	int err;

	if (q->count > KV_ITEMS_MAX)
		return ERR_TOO_BIG;
	memcpy(items, q->items, q->count * sizeof(items[0]));
	err = fs__kv_mget(by, items, q->count, &store);
	for (uint32_t i = 0; !err && i < q->count; i++)
		add_entry(&a->data,
			  &(struct fs_entry){.bytes = items[i].value, .known = !items[i].absent});
	if (!err)
		a->version = items[0].version;
	buf_release(&store);
	return err;
}

/* ---- listing ---- */

struct page {
	struct fs *fs;
	struct fs_answer *a;
	bool with_attr;
	uint32_t count;
	uint64_t cookie; /* of its last entry */
};

static void add_dirent(struct buf *out, const struct fs_dirent *d, const struct fs_attr *attr)
{
	struct fs_entry e = {.bytes = d->name, .type = d->type, .ino = d->ino};

	if (attr && attr->nlink != 0) {
		e.known = true;
		e.size = attr->size;
		e.mtime_ns = attr->mtime_ns;
	}
	add_entry(out, &e);
}

static bool on_dirent(void *ctx, const struct fs_dirent *d)
{
	const struct fs_attr *attr = d->attr;
	struct page *p = ctx;
	struct fs_attr own;

	if (fs__name_is_dot(d->name))
		return true;
	if (p->count++ == LIST_PAGE) {
		p->a->cursor = p->cookie;
		return false;
	}
	/* a directory's inode mostly lies in another group than its name: ask there */
	if (!attr && p->with_attr && fs_getattr(p->fs, d->ino, &own) == 0)
		attr = &own;
	add_dirent(&p->a->data, d, attr);
	p->cookie = d->cookie;
	return !fiber_interrupted();
}

/* Names need the right to read; their attributes also the right to search. */
static int list_page(struct fs_actor *by, const struct fs_call *q, fs_ino dir, struct fs_answer *a)
{
	struct page p = {.fs = by->fs, .a = a};
	int err = fs__may(by, dir, FS_MAY_READ);

	if (!err && q->with_attr) {
		err = fs__may(by, dir, FS_MAY_SEARCH);
		p.with_attr = err == 0;
		if (err == ERR_ACCESS && !by->outdated)
			err = 0;
	}
	a->ino = dir;
	if (!err)
		err = fs_readdir(by->fs, dir, q->cursor, p.with_attr, on_dirent, &p);
	return !err && fiber_interrupted() ? ERR_INTERRUPTED : err;
}

static int list(struct fs_actor *by, const struct fs_call *q, struct fs_answer *a)
{
	struct fs_dirent itself = {.name = q->items[0].path};
	struct fs_attr attr;
	int err;

	if (q->ino && !by->user)
		return list_page(by, q, q->ino, a);
	err = fs__path_lookup(by, itself.name, true, &attr);
	if (err)
		return err;
	if (q->ino && q->ino != attr.ino)
		return ERR_STALE;
	if (S_ISDIR(attr.mode))
		return list_page(by, q, attr.ino, a);
	itself.ino = attr.ino;
	itself.type = (uint8_t)FS_TYPE(attr.mode);
	add_dirent(&a->data, &itself, &attr);
	return 0;
}

/* ---- one try ---- */

static int stat_path(struct fs_actor *by, const struct fs_call *q, struct fs_answer *a)
{
	struct fs_attr attr = {.ino = 0};
	int err = fs__path_lookup(by, q->items[0].path, q->follow, &attr);

	a->ino = attr.ino;
	a->mode = attr.mode;
	return err;
}

static int locate(struct fs_actor *by, const struct fs_call *q, struct fs_answer *a)
{
	struct fs_where w = {.ino = 0};
	int err = fs__where(by, q->items[0].path, &w);

	a->ino = w.ino;
	a->inode_group = w.inode_group;
	a->dentry_group = w.dentry_group;
	a->data_group = w.data_group;
	buf_move(&a->data, &w.inode_key);
	return !err && q->verb == FS_WATCH ? fs__may(by, w.ino, FS_MAY_READ) : err;
}

static int mput(struct fs_actor *by, const struct fs_cred *cred, const struct fs_call *q,
		struct fs_answer *a)
{
	uint32_t failed = q->count;
	int err = fs__kv_mput(by, cred, q->items, q->count, true, &failed);

	a->failed = failed < q->count ? failed + 1 : 0;
	return err;
}

static int dispatch(struct fs_actor *by, const struct fs_cred *cred, const struct fs_call *q,
		    struct fs_answer *a)
{
	const struct fs_kv_item *it = q->items;

	switch (q->verb) {
	case FS_STAT:
		return stat_path(by, q, a);
	case FS_GET:
		return fs__kv_get(by, it->path, q->cursor, a);
	case FS_MGET:
		return mget(by, q, a);
	case FS_LIST:
		return list(by, q, a);
	case FS_WHERE:
	case FS_WATCH:
		return locate(by, q, a);
	case FS_PUT:
		return fs__kv_put(by, cred, it->path, it->value, true);
	case FS_DEL:
		return fs__kv_del(by, it->path);
	case FS_MPUT:
		return mput(by, cred, q, a);
	case FS_CAS:
		return fs__kv_cas(by, cred, q, &a->data);
	case FS_SWAP:
		return fs__kv_swap(by, it[0].path, it[1].path);
	}
	return ERR_UNSUPPORTED;
}

/* Does this result tell something about files, although no transaction has checked the facts? */
static bool is_unconfirmed(const struct fs_actor *by, int err)
{
	if (!err)
		return !by->committed;
	return fs__err_of_state(err) || err == ERR_ACCESS || err == ERR_PERM || err == ERR_LOOP ||
	       err == ERR_NAME_TOO_LONG || err == ERR_TOO_BIG;
}

static int try_call(struct fs_actor *by, const struct fs_cred *cred, const struct fs_call *q,
		    struct fs_answer *a)
{
	int doubt = 0, err = fs__actor_begin(by);

	fs_answer_release(a);
	if (!err)
		err = dispatch(by, cred, q, a);
	if (!err && !buf_ok(&a->data))
		err = ERR_NOMEM;
	if (!by->outdated && is_unconfirmed(by, err))
		doubt = fs__facts_confirm(by);
	if (doubt || (err && err != ERR_CONDITION)) {
		uint32_t failed = doubt ? 0 : a->failed;

		fs_answer_release(a);
		a->failed = failed;
	}
	return doubt ? doubt : err;
}

/* ---- whole calls ---- */

static int settle(struct fs_actor *by, const struct fs_cred *cred, const struct fs_call *q,
		  struct fs_answer *a)
{
	struct fs_op waits; /* never executed: counts and waits between tries */
	int err;

	fs__op_begin(&waits, by->fs);
	do {
		err = try_call(by, cred, q, a);
	} while (err == ERR_ACCESS && by->outdated && (err = fs__op_conflict(&waits)) == 0);
	fs__op_end(&waits);
	return err;
}

/* @a says where the file is. A user hears of a version only if he may still read the file after it. */
static int await_version(struct fs_actor *by, const struct fs_call *q, struct fs_answer *a)
{
	const struct fs_backend *b = &by->fs->b;
	uint64_t now = 0;
	fs_ino ino = a->ino;
	int err = b->watch(b->ctx, buf_slice(&a->data), ino == q->ino ? q->version : NO_VERSION,
			   q->wait_ns, &now);

	if (!err && by->user)
		err = settle(by, &by->user->cred, q, a);
	if (!err && a->ino == ino)
		a->version = now;
	return err == ERR_TIMEOUT ? 0 : err;
}

static int run(struct fs_actor *by, const struct fs_cred *cred, const struct fs_call *q,
	       struct fs_answer *a)
{
	int err;

	CHECK(q->count >= (q->verb == FS_SWAP ? 2u : 1u));
	err = settle(by, cred, q, a);
	if (!err && q->verb == FS_WATCH)
		err = await_version(by, q, a);
	fs__actor_end(by);
	return err;
}

int fs_call_run(struct fs *fs, const struct fs_cred *cred, const struct fs_call *q, struct fs_answer *a)
{
	return run(FS_TRUSTED(fs), cred, q, a);
}

int fs_call_run_as(struct fs *fs, const struct fs_user *user, const struct fs_call *q,
		   struct fs_answer *a)
{
	fs_answer_release(a);
	if (user->read_only && fs_call_changes(q))
		return ERR_READ_ONLY;
	return run(&(struct fs_actor){.fs = fs, .user = user}, &user->cred, q, a);
}
