/* Deleting orphans that nobody holds: small ones many in one transaction, the others one by one. */
#include <stdlib.h>

#include "fs/claim/claim.h"
#include "fs/hold/hold.h"

#define MANY	   64u   /* of a group, in a transaction */
#define BLOCKS_MAX 1024u /* of them together */

struct doomed {
	fs_ino ino;
	uint32_t group; /* a claimed place counts as a group of its own */
};

static int by_group(const void *a, const void *b)
{
	const struct doomed *x = a, *y = b;

	if (x->group != y->group)
		return x->group < y->group ? -1 : 1;
	return x->ino < y->ino ? -1 : x->ino > y->ino;
}

/* What one transaction can delete of them; the others are marked with 0. */
struct many {
	const struct doomed *v;
	uint32_t count;
	bool alone[MANY]; /* not in the transaction */
	uint64_t blocks;
	uint64_t *batch; /* of the claims' queue: the last one that may hold a deletion */
};

static void add_keys(struct fs_op *op, fs_ino ino)
{
	struct fs_key k;

	fs__key_inode(&k, ino);
	txn_get(&op->m, fs__key_slice(&k));
	fs__key_reap(&k, ino, FS_REAP_INODE);
	txn_get(&op->m, fs__key_slice(&k));
}

static bool is_small(const struct fs_inode *rec)
{
	return rec->nlink == 0 && !rec->xattrs &&
	       (rec->type != FS_T_FILE || rec->size <= FS_DELETE_NOW_MAX);
}

static void add_deletion(struct fs_op *op, struct many *s, uint32_t i, const struct txn_value *inode,
			 const struct txn_value *reap)
{
	struct fs_inode rec;
	struct fs_reap g;
	static const uint8_t none[4];
	struct fs_key k;

	s->alone[i] = true;
	if (inode->status || reap->status || fs__inode_decode(inode->value, &rec) ||
	    fs__reap_decode(reap->value, &g) || g.renewals > 0 || !is_small(&rec))
		return;
	s->blocks += rec.type == FS_T_FILE ? fs__blocks_end(rec.size) / BLOCK_SIZE : 0;
	if (s->blocks > BLOCKS_MAX)
		return;
	s->alone[i] = false;
	fs__key_inode(&k, s->v[i].ino);
	txn_if_version(&op->m, fs__key_slice(&k), inode->version);
	fs__key_reap(&k, s->v[i].ino, FS_REAP_INODE);
	txn_if_field(&op->m, fs__key_slice(&k), FS_F_RENEWALS,
		     slice_of(none, sizeof(none)));
	fs__delete_inode(op, s->v[i].ino, &rec);
	txn_delete(&op->m, fs__key_slice(&k));
}

/* The versions match in the store only if the unlinks are durable, and no other step relies on this
 * one. So it need not wait for the queue of the claims. */
static int exec_deletions(struct fs_op *op, const struct many *s)
{
	const struct fs_claims *c = op->fs->claims;
	int err = c && c->failed ? ERR_READ_ONLY : fs__op_exec_for(op, TXN_FOR_UNORDERED);

	for (uint32_t i = 0; c && !err && i < s->count; i++)
		if (fs_is_claimed(op->fs, s->v[i].ino))
			*s->batch = c->queue.last;
	return err;
}

/* What two reads say of them, in one transaction. Nothing of both is there: nothing to do. */
static int delete_small(struct fs *fs, struct many *s)
{
	struct fs_op reads, op;
	int err;

	fs__op_begin(&reads, fs);
	fs__op_begin(&op, fs);
	for (uint32_t i = 0; i < s->count; i++)
		add_keys(&reads, s->v[i].ino);
	err = fs__op_read(&reads);
	for (uint32_t i = 0; !err && i < s->count; i++)
		add_deletion(&op, s, i, fs__op_value(&reads, 2 * i),
			     fs__op_value(&reads, 2 * i + 1));
	if (!err && op.m.mut_count > 0)
		err = exec_deletions(&op, s);
	if (err == ERR_CONDITION || err == ERR_ELSEWHERE || err == ERR_TOO_BIG ||
	    fs__err_transient(err)) {
		memset(s->alone, true, sizeof(s->alone));
		err = 0;
	}
	fs__op_end(&op);
	fs__op_end(&reads);
	return err;
}

static int reap_run(struct fs *fs, const struct doomed *v, uint32_t count, uint64_t *batch)
{
	struct many s = {.v = v, .count = count, .batch = batch};
	int err = delete_small(fs, &s), one;

	for (uint32_t i = 0; i < count; i++) {
		fs__hint_inode_drop(fs, v[i].ino);
		if (err || !s.alone[i])
			continue;
		one = fs__reap_now(fs, v[i].ino, FS_REAP_INODE);
		if (one != ERR_CORRUPT)
			err = one;
	}
	return err;
}

int hold__reap(struct fs *fs, const struct hold_list *inos)
{
	struct doomed *v = mem_must_alloc(sizeof(*v) * (inos->count + 1));
	uint64_t batch = 0, drops = fs->claims ? fs->claims->queue.drops : 0;
	uint32_t n;
	struct fs_key k;
	int err = 0;

	for (uint32_t i = 0; i < inos->count; i++) {
		fs__key_inode(&k, inos->v[i]);
		v[i] = (struct doomed){inos->v[i],
				       fs->b.group_of(fs->b.ctx, fs__key_slice(&k))};
		if (fs_is_claimed(fs, inos->v[i]))
			v[i].group = GROUPS_MAX + fs__place(inos->v[i]);
	}
	qsort(v, inos->count, sizeof(*v), by_group);
	for (uint32_t i = 0; !err && i < inos->count; i += n) {
		for (n = 1; n < MANY && i + n < inos->count; n++)
			if (v[i + n].group != v[i].group)
				break;
		err = reap_run(fs, v + i, n, &batch);
	}
	mem_free(v);
	return err ? err : claim__await_kept(fs, batch, drops);
}

/* If a batch with a program's change is dropped, the other mounts search for this one's G records. */
bool hold__reap_claimed(struct fs *fs, fs_ino ino)
{
	const struct claim_queue *q = &fs->claims->queue;
	uint64_t batch = 0, drops = q->drops;
	struct many s = {.v = &(struct doomed){.ino = ino}, .count = 1, .batch = &batch};

	if (delete_small(fs, &s) != 0 || s.alone[0])
		return false;
	return (q->open && q->open->changes > 0) || claim__await_kept(fs, batch, drops) == 0;
}
