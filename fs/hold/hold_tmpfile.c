/* Files that begin as orphans, and may get a name (README.md, "Temporary files"). */
#include "fs/hold/hold.h"
#include "fs/names/spread.h"
#include "fs/rights/acl.h"
#include "kv/layout.h"

static const uint8_t no = 0, yes = 1;

static bool may_have_happened(int err)
{
	return err && !fs__err_transient(err) && !fs__err_of_state(err) && err != ERR_SESSION &&
	       err != ERR_ACCESS && err != ERR_QUOTA && err != ERR_NOSPACE && err != ERR_LOCK_LOST;
}

/* ---- making one ---- */

static int try_make(struct fs_op *op, const struct fs_make *q, struct fs_parent *p,
		    struct fs_default *d, struct fs_inode *rec)
{
	struct fs_key g;
	int err = fs__default_known(op->fs, p, d);

	if (err)
		return err;
	fs__op_reset(op);
	fs__new_inode(q, &p->rec, q->ino, rec);
	rec->nlink = 0;
	rec->orphan = true;
	err = fs__default_add(op, q, d, q->ino, rec);
	if (err)
		return err;
	fs__if_parent(op, p);
	fs__put_inode(op, q->ino, rec, q->target);
	fs__put_reap(op, q->ino, FS_REAP_INODE);
	fs__key_reap(&g, q->ino, FS_REAP_INODE);
	txn_set(&op->m, fs__key_slice(&g), FS_F_LINKABLE, slice_of(&yes, 1)); /* last: see quota.c */
	err = fs__op_exec(op);
	if (!fs__failed_at(op, err, p->cond))
		return err;
	err = fs__parent_changed(op, p);
	return err ? err : ERR_ABORTED;
}

static int make(struct fs *fs, const struct fs_make *q, struct fs_parent *p, struct fs_inode *rec)
{
	struct fs_default d = {.value = BUF_INIT};
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	do
		err = try_make(&op, q, p, &d, rec);
	while (fs__op_again(&op, &err));
	rec->atime_ns = rec->mtime_ns = rec->ctime_ns = rec->btime_ns = (int64_t)op.r.stamp;
	fs__op_end(&op);
	fs__default_release(&d);
	if (may_have_happened(err))
		fs__orphan_unsure(fs, q->ino);
	return err;
}

int fs_tmpfile(struct fs *fs, const struct fs_cred *cred, fs_ino parent, uint32_t mode,
	       unsigned flags, struct fs_attr *a, struct fs_file **out)
{
	struct fs_make q = {.cred = cred, .parent = parent, .mode = S_IFREG | (mode & 07777)};
	struct fs_parent p = {.ino = parent, .strict = true};
	struct fs_inode rec = {0};
	int err = FS_READ_ONLY_CHECK(fs);

	if (!err)
		err = fs__parent_known(fs, &p);
	if (!err)
		err = fs__number_new(fs, &q);
	if (err)
		return err;
	err = make(fs, &q, &p, &rec);
	if (fs__number_again(fs, &q, &err))
		err = make(fs, &q, &p, &rec);
	if (err)
		return err;
	fs_pin(fs, q.ino);
	(void)fs__orphan_is_open(fs, q.ino);
	fs__hint_inode_set(fs, q.ino, &rec);
	err = fs_file_open(fs, q.ino, flags & ~FS_O_TRUNC, out);
	if (err)
		fs_unpin(fs, q.ino);
	else
		fs__attr(fs, q.ino, &rec, a);
	return err;
}

/* ---- its first name ---- */

int hold__naming_begin(struct fs *fs, fs_ino ino, struct fs_node **out)
{
	struct fs_node *n = fs__node_get(fs, ino);
	int err = n->pinned && n->orphan ? fs__node_lock(n) : ERR_NOT_FOUND;

	if (err) {
		fs__node_put(fs, n);
		return err;
	}
	n->opening++; /* the orphan must not reach the list meanwhile, even if its pin goes */
	*out = n;
	return 0;
}

void hold__naming_add(struct fs_op *op, fs_ino ino)
{
	struct fs_key g;

	fs__key_reap(&g, ino, FS_REAP_INODE);
	txn_if_field(&op->m, fs__key_slice(&g), FS_F_LINKABLE, slice_of(&yes, 1));
	txn_if_field(&op->m, fs__key_slice(&g), FS_F_ASKED, slice_of(&no, 1));
	txn_if_field_u64(&op->m, fs__key_slice(&g), FS_F_REAPER, op->fs->b.session);
	txn_delete(&op->m, fs__key_slice(&g));
	fs__set_inode(op, ino, FS_F_ORPHAN, 0);
}

void hold__naming_end(struct fs *fs, struct fs_node *n, int err)
{
	CHECK(n->opening > 0);
	if (!err || may_have_happened(err)) {
		fs->stats.orphans_held -= n->orphan;
		n->orphan = false;
	}
	if (may_have_happened(err))
		fs__orphan_unsure(fs, n->ino);
	fs__node_unlock(n);
	n->opening--;
	fs__hold_unused(fs, n);
	fs__node_put(fs, n);
}

/* ERR_CONDITION: the file has a name, or can get none. */
static int set_if_linkable(struct fs *fs, fs_ino ino, struct txn_field f, uint64_t value)
{
	struct fs_key g;
	struct fs_op op;
	uint8_t b[8];
	int err;

	le64_put(b, value);
	fs__key_reap(&g, ino, FS_REAP_INODE);
	fs__op_begin(&op, fs);
	do {
		fs__op_reset(&op);
		txn_if_field(&op.m, fs__key_slice(&g), FS_F_LINKABLE, slice_of(&yes, 1));
		txn_set(&op.m, fs__key_slice(&g), f, slice_of(b, f.width));
		err = fs__op_exec_for(&op, TXN_FOR_REAPING);
	} while (fs__op_again(&op, &err));
	fs__op_end(&op);
	return err;
}

int hold__forbid_naming(struct fs *fs, fs_ino ino)
{
	return set_if_linkable(fs, ino, FS_F_LINKABLE, 0);
}

/* ---- after a crash ---- */

static int read_key(struct fs_op *op, const struct fs_key *k)
{
	int err;

	fs__op_reset(op);
	txn_get(&op->m, fs__key_slice(k));
	err = fs__op_read(op);
	return err ? err : fs__op_value(op, 0)->status;
}

/* ERR_NOT_FOUND also if the record's session has expired: other mounts may have been asked. */
static int check_linkable(struct fs *fs, fs_ino ino)
{
	struct fs_reap g;
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	fs__key_reap(&k, ino, FS_REAP_INODE);
	err = read_key(&op, &k);
	if (!err)
		err = fs__reap_decode(fs__op_value(&op, 0)->value, &g);
	if (!err) {
		fs__meta_key(&k, KV_KEY_SESSION);
		fs__key_u64(&k, g.session);
		err = g.linkable && !g.asked ? read_key(&op, &k) : ERR_NOT_FOUND;
	}
	fs__op_end(&op);
	return err;
}

int hold__inherit_tmpfile(struct fs *fs, fs_ino ino)
{
	const struct fs_node *n = fs__node_find(fs, ino);
	int err = n && n->pinned && n->held ? check_linkable(fs, ino) : ERR_NOT_FOUND;

	if (!err)
		err = set_if_linkable(fs, ino, FS_F_REAPER, fs->b.session);
	if (!err)
		(void)fs__orphan_is_open(fs, ino);
	return err == ERR_NOT_FOUND || err == ERR_CONDITION ? 0 : err;
}
