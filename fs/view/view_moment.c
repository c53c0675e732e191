/* Keeps all that a view has fetched true at one moment (README.md, "One moment"). */
#include "base/bytes.h"
#include "base/cover.h"
#include "base/u64.h"
#include "fs/view/view_internal.h"
#include "kv/reserve.h"

#define INODES_AT_ONCE 256u /* of one read */

/* ---- fetches that need no proof ---- */

static bool is_old(const struct fs_view *v, struct slice key, uint64_t version)
{
	return v->moment.horizons && version <= v->moment.horizons[be16_get(key.p)];
}

/* Has this name of a busy directory been as it is since the horizon? */
static bool is_old_name(struct fs_view *v, const struct txn_read *read,
			const struct txn_read_result *r)
{
	uint64_t deleted;

	if (!v->moment.horizons || key_kind(read->key) != FS_KIND_DENTRY)
		return false;
	if (read->kind == TXN_GET && r->value.status == 0)
		return is_old(v, read->key, r->value.version);
	if (read->kind != TXN_GET && !view__is_one_hash(read->key, read->to))
		return false;
	for (uint32_t i = 0; i < r->item_count; i++)
		if (!is_old(v, read->key, r->items[i].version))
			return false;
	return kv_client_deleted(v->live->b.client, read->key, &deleted) == 0 &&
	       is_old(v, read->key, deleted);
}

bool view__fits_moment(struct fs_view *v, const struct txn_read *read,
		       const struct txn_read_result *r)
{
	struct fs_key_parts p = view__parts(read->key);
	const struct view_object *x = view__find(v, p.number);
	bool fits;

	if (v->moment.is_unchecked)
		return true;
	if (p.kind == FS_KIND_INODE) {
		v->moment.inodes++;
		fits = is_old(v, read->key, r->value.version);
	} else {
		fits = !x || !x->busy || is_old(v, read->key, x->version) || is_old_name(v, read, r);
	}
	if (!fits)
		v->moment.place = p.place;
	COVER_IF(view_fetch_below_horizon, fits && p.kind == FS_KIND_INODE);
	return fits;
}

bool view__has_changed(const struct txn_entry *e, struct slice now)
{
	if (now.len < FS_INODE_SIZE ||
	    !slice_eq(view__field(e->base, AFTER_ATIME), view__field(now, AFTER_ATIME)))
		return true;
	return !view__is_existing_dir(e) &&
	       !(slice_eq(view__field(e->base, AFTER_FLAGS), view__field(now, AFTER_FLAGS)) &&
		 slice_eq(view__field(e->base, FS_F_XATTRS), view__field(now, FS_F_XATTRS)));
}

int view__note_change(struct fs_view *v, const struct txn_entry *e, const struct txn_value *now)
{
	struct view_object *x;

	if (now->status == 0 && !view__has_changed(e, now->value))
		return 0;
	if (now->status != 0 && now->status != ERR_NOT_FOUND)
		return now->status;
	if (now->status != 0 || !view__is_existing_dir(e))
		return view__doom(v, ERR_CONFLICT);
	x = view__object(v, view__parts(e->key).number);
	v->moment.busy_count += !x->busy;
	x->busy = true;
	x->version = u64_max(x->version, now->version);
	return 0;
}

/* ---- the proof ---- */

/* Their names can return to an old state, so one transaction checks them all. */
static int check_busy(struct fs_view *v)
{
	struct fs_op op;
	int err;

	fs__op_begin(&op, v->live);
	view__add_conditions(v, &op, true);
	op.m.direct = true;
	op.m.large = op.m.cond_count > TXN_CONDS_MAX;
	err = fs__op_read(&op);
	if (err == ERR_TOO_BIG && !op.m.large) { /* too many groups */
		op.m.large = true;
		err = fs__op_read(&op);
	}
	fs__op_end(&op);
	if (v->ended && !v->moment.is_last)
		return ERR_STALE;
	return err == ERR_CONDITION ? view__doom(v, ERR_CONFLICT) : err;
}

static void list_inode(struct fs_view *v, void *list, const struct txn_entry *e)
{
	struct fs_key_parts p = view__parts(e->key);
	const struct view_object *x = view__find(v, p.number);

	if (p.kind == FS_KIND_INODE && e->base_version != 0 && !(x && (x->fresh || x->busy)))
		buf_add(list, &p.number, sizeof(p.number));
}

/* Reads as many of @count inodes as lie in one group; mostly from leases. */
static int check_run(struct fs_view *v, const fs_ino *inodes, size_t count, size_t *done)
{
	const struct fs_backend *b = &v->live->b;
	uint32_t group = 0;
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, v->live);
	for (size_t i = 0; i < count && i < INODES_AT_ONCE; i++) {
		fs__key_inode(&k, inodes[i]);
		if (i == 0)
			group = b->group_of(b->ctx, fs__key_slice(&k));
		if (b->group_of(b->ctx, fs__key_slice(&k)) != group)
			break;
		txn_get(&op.m, fs__key_slice(&k));
	}
	err = fs__op_read(&op);
	if (v->ended && !v->moment.is_last)
		err = ERR_STALE;
	for (uint32_t i = 0; !err && i < op.m.read_count; i++) {
		const struct txn_entry *e = view__inode(v, inodes[i]);

		err = e ? view__note_change(v, e, fs__op_value(&op, i)) : 0;
	}
	*done += op.m.read_count;
	fs__op_end(&op);
	return err;
}

/* An inode never returns to an old state. So one that is unchanged now has been so since its fetch. */
static int check_inodes(struct fs_view *v)
{
	struct buf list = BUF_INIT;
	size_t count, done = 0;
	int err;

	view__for_entries(v, &list, list_inode);
	count = list.len / sizeof(fs_ino);
	err = buf_ok(&list) ? 0 : ERR_NOMEM;
	while (!err && done < count)
		err = check_run(v, (const fs_ino *)(void *)list.data + done, count - done, &done);
	buf_release(&list);
	return err;
}

/* A small view has none. Without them, the proofs of a large one would take quadratic time. */
static int read_horizons(struct fs_view *v)
{
	struct kv_client *c = v->live->b.client;
	uint32_t place = v->moment.place;
	int err = c ? 0 : ERR_LEVEL;

	if (v->moment.inodes <= v->o.small_inodes || v->moment.is_last)
		return 0;
	if (!err && !v->moment.horizons) {
		v->moment.horizons = mem_must_alloc(TXN_PLACES * sizeof(*v->moment.horizons));
		err = kv_client_horizons(c, TXN_PLACES, v->moment.horizons);
		if (err || v->moment.horizons[place] > 0)
			return err;
	}
	if (!err)
		err = kv_client_horizons(c, place, v->moment.horizons);
	v->moment.is_unchecked |= err == ERR_LEVEL;
	return err == ERR_LEVEL ? 0 : err;
}

static int prove(struct fs_view *v)
{
	uint32_t busy_count;
	int err = read_horizons(v);

	if (err || (v->moment.is_unchecked && !v->moment.is_last))
		return err;
	err = view__settle_used(v);
	if (err)
		return err;
	do {
		busy_count = v->moment.busy_count;
		err = busy_count > 0 ? check_busy(v) : 0;
		if (!err)
			err = check_inodes(v);
	} while (!err && busy_count != v->moment.busy_count);
	return err;
}

int view__await_moment(struct fs_view *v)
{
	int err;

	if (v->moment.is_proving)
		return fs__wait(&v->moment.proven);
	v->moment.is_due = false;
	v->moment.is_proving = true;
	v->moment.changes++;
	err = prove(v);
	v->moment.changes++;
	v->moment.is_proving = false;
	v->moment.is_due |= err != 0;
	fiber_cond_broadcast(&v->moment.proven);
	return err;
}

int view__prove_last(struct fs_view *v)
{
	CHECK(v->ended);
	v->moment.is_last = true;
	return prove(v);
}
