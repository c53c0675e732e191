/* What a view's overlay fetches: from the live store, or at a pin. */
#include "base/bytes.h"
#include "fs/view/view_internal.h"
#include "kv/reserve.h"

int view__usable(struct fs_view *v)
{
	int err = 0;

	while (!err && v->diffs > 0)
		err = fs__wait(&v->diff_waiters);
	return err ? err : v->ended ? ERR_STALE : view__state(v);
}

bool view__is_contents(uint8_t kind)
{
	return kind == FS_KIND_BLOCK || kind == FS_KIND_STRIPES;
}

/* Meta's keys and locks are the view's own. An object that the view can reach has no G record. */
unsigned view__traits(void *ctx, struct slice key)
{
	struct fs_key_parts p = view__parts(key);
	bool private = p.place >= FS_PLACE_COUNT || p.kind == FS_KIND_LOCK ||
		       p.kind == FS_KIND_REAP || fs__view_is_fresh(ctx, p.number);

	return (private ? TXN_KEY_PRIVATE : 0) | (p.kind == FS_KIND_BLOCK ? TXN_KEY_BULK : 0);
}

static int read_live(struct fs_view *v, const struct txn_mini *m, struct txn_result *r)
{
	struct fs_op op;
	int err;

	fs__op_begin(&op, v->live);
	op.m = *m;
	op.m.direct = true;
	err = fs__op_read(&op);
	*r = op.r;
	return err;
}

/* A name has led to each inode that the view asks for. */
static int take_inode(struct fs_view *v, fs_ino ino, const struct txn_value *found)
{
	struct fs_inode rec;
	int err = found->status ? found->status : fs__inode_decode(found->value, &rec);

	if (err == ERR_NOT_FOUND || (!err && rec.nlink == 0))
		return view__doom(v, ERR_CONFLICT);
	if (!err && rec.data_id != ino)
		view__object(v, rec.data_id)->owner = ino;
	return err;
}

static void add_to_nlink(struct slice record, uint32_t more)
{
	uint8_t *nlink = (uint8_t *)(uintptr_t)record.p + FS_F_NLINK.offset;

	if (le32_get(nlink) != 0)
		le32_put(nlink, le32_get(nlink) + more);
}

/* What was fetched before belongs to the inode as the view has it, if that is still so now. */
static int compare_owner(struct fs_view *v, fs_ino ino, bool contents, const struct txn_value *found)
{
	struct txn_entry *e;
	struct fs_inode base, now;
	int err = found->status ? found->status : fs__inode_decode(found->value, &now);

	if (err)
		return err == ERR_NOT_FOUND ? view__doom(v, ERR_CONFLICT) : err;
	e = view__inode(v, ino);
	if (!e) /* the view has dropped it as its own, because a tenant has used a fresh number */
		return view__doom(v, ERR_CONFLICT);
	err = fs__inode_decode(e->base, &base);
	if (err)
		return err;
	if (now.perm_version != base.perm_version ||
	    (contents && now.data_version != base.data_version))
		return view__doom(v, ERR_CONFLICT);
	err = contents ? 0 : view__note_change(v, e, found);
	/* The view may see new subdirectories. */
	if (base.type == FS_T_DIR && now.nlink > base.nlink) {
		add_to_nlink(e->base, now.nlink - base.nlink);
		if (e->value.p != e->base.p)
			add_to_nlink(e->value, now.nlink - base.nlink);
	}
	return err;
}

/* Begins @op, which then has the record. */
static int read_inode(struct fs_view *v, fs_ino ino, struct fs_op *op)
{
	struct fs_key k;
	int err;

	fs__op_begin(op, v->live);
	fs__key_inode(&k, ino);
	txn_get(&op->m, fs__key_slice(&k));
	err = fs__op_read(op);
	return v->ended ? ERR_STALE : err;
}

static int check_owner(struct fs_view *v, fs_ino ino, bool contents)
{
	struct fs_op op;
	int err = read_inode(v, ino, &op);

	if (!err)
		err = compare_owner(v, ino, contents, fs__op_value(&op, 0));
	fs__op_end(&op);
	return err;
}

/* The existing inode that read @i belongs to, unless the read before it has the same; else 0. */
static fs_ino owner_at(const struct fs_view *v, const struct txn_mini *m, uint32_t i,
		       bool *contents)
{
	struct fs_key_parts p = view__parts(m->reads[i].key);
	struct fs_key_parts before = view__parts(m->reads[i > 0 ? i - 1 : 0].key);

	*contents = view__is_contents(p.kind);
	if (p.kind == FS_KIND_INODE || fs__view_is_fresh(v, p.number) ||
	    (i > 0 && before.number == p.number && before.kind == p.kind))
		return 0;
	return *contents ? view__owner(v, p.number) : p.number;
}

static int fetch_live(struct fs_view *v, const struct txn_mini *m, struct txn_result *r)
{
	bool contents, fits = true, only_contents = true;
	uint64_t changes;
	int err;

	for (uint32_t i = 0; i < m->read_count; i++) {
		view__reserve(v, &m->reads[i]);
		if (key_kind(m->reads[i].key) == FS_KIND_INODE)
			view__settle_file(v, view__parts(m->reads[i].key).number);
	}
	changes = v->moment.changes;
	err = read_live(v, m, r);
	for (uint32_t i = 0; !err && i < m->read_count; i++) {
		struct fs_key_parts p = view__parts(m->reads[i].key);
		fs_ino ino = owner_at(v, m, i, &contents);

		if (v->ended)
			err = ERR_STALE;
		else if (ino)
			err = check_owner(v, ino, contents);
		else if (p.kind == FS_KIND_INODE)
			err = take_inode(v, p.number, &r->reads[i].value);
		only_contents &= contents;
		if (!err && !contents)
			fits &= view__fits_moment(v, &m->reads[i], &r->reads[i]);
	}
	if (!err)
		err = view__usable(v);
	/* A proof moves the moment, and knows nothing of a fetch that it has overlapped. */
	if (!err && !only_contents && !v->moment.is_unchecked)
		v->moment.is_due |= !fits || v->moment.is_proving || changes != v->moment.changes;
	return err;
}

/* The holder of a claim may have had changes in memory at the cut. A live read waits for them. */
static int check_claimed(struct fs_view *v, fs_ino ino, const struct txn_value *pinned)
{
	const uint16_t place = fs__place(ino);
	const struct txn_value *now;
	struct fs_op op;
	int err;

	if (!(v->pin->claimed[place / 8] >> place % 8 & 1))
		return 0;
	err = read_inode(v, ino, &op);
	now = err ? NULL : fs__op_value(&op, 0);
	if (now && (now->status != 0 || pinned->status != 0 || now->value.len < FS_INODE_SIZE ||
		    pinned->value.len < FS_INODE_SIZE ||
		    !slice_eq(view__field(now->value, AFTER_ATIME),
			      view__field(pinned->value, AFTER_ATIME)))) {
		v->met_claim = true;
		err = view__doom(v, ERR_CONFLICT);
	}
	fs__op_end(&op);
	return err;
}

static int fetch_pinned(struct fs_view *v, const struct txn_mini *m, struct txn_result *r)
{
	int err = txn_exec(&v->pin->pinned.executor, m, r);

	if (err == ERR_STALE)
		return view__doom(v, kv_unnamed_why_gone(v->pin));
	for (uint32_t i = 0; !err && i < m->read_count; i++) {
		struct fs_key_parts p = view__parts(m->reads[i].key);

		if (p.kind == FS_KIND_INODE)
			err = check_claimed(v, p.number, &r->reads[i].value);
		if (!err && p.kind == FS_KIND_INODE)
			err = v->ended ? ERR_STALE : take_inode(v, p.number, &r->reads[i].value);
	}
	return err ? err : view__usable(v);
}

int view__fetch(void *view, const struct txn_mini *m, struct txn_result *r)
{
	struct fs_view *v = view;
	struct fs_inode rec;
	bool contents;
	int err = 0;

	for (uint32_t i = 0; !err && i < m->read_count; i++) {
		fs_ino ino = owner_at(v, m, i, &contents);

		if (ino && !view__inode(v, ino))
			err = fs__inode_get(v->fs, ino, &rec);
	}
	return err ? err : v->pin ? fetch_pinned(v, m, r) : fetch_live(v, m, r);
}
