/* Paths for people: of a view's changes, and of its conflicts. The view has reached each inode by a
 * name, so its dentries say all. */
#include <stdlib.h>

#include "fs/rights/acl.h"
#include "fs/view/view_internal.h"

#define PATH_BYTES 4096u /* then "..." stands for the rest; a doomed view may even have a cycle */

enum role { KEPT, GAINED, LOST }; /* of a name, for its inode */

struct name {
	fs_ino ino;
	enum role role;
	const struct txn_entry *dentry;
};

static struct fs_dentry dentry_of(struct slice value) /* ino 0: none */
{
	struct fs_dentry d;

	return fs__dentry_decode(value, &d) == 0 ? d : (struct fs_dentry){0};
}

static int name_cmp(const void *a, const void *b)
{
	const struct name *x = a, *y = b;

	if (x->ino != y->ino)
		return x->ino < y->ino ? -1 : 1;
	if (x->role != y->role)
		return x->role < y->role ? -1 : 1;
	return x->dentry && y->dentry ? slice_cmp(x->dentry->key, y->dentry->key) : 0;
}

static void add_name(struct view_names *n, fs_ino ino, enum role role, const struct txn_entry *e)
{
	struct name name = {.ino = ino, .role = role, .dentry = e};

	if (ino)
		buf_add(&n->items, &name, sizeof(name));
}

static void add_names(struct fs_view *v, void *ctx, const struct txn_entry *e)
{
	fs_ino was, now;

	(void)v;
	if (view__parts(e->key).kind != FS_KIND_DENTRY)
		return;
	was = dentry_of(e->base).ino;
	now = dentry_of(e->value).ino;
	add_name(ctx, now, now == was ? KEPT : GAINED, e);
	add_name(ctx, now == was ? 0 : was, LOST, e);
}

int view__names_make(struct fs_view *v, struct view_names *n)
{
	*n = (struct view_names){.view = v};
	view__for_entries(v, n, add_names);
	if (!buf_ok(&n->items))
		return ERR_NOMEM;
	if (n->items.len > 0)
		qsort(n->items.data, n->items.len / sizeof(struct name), sizeof(struct name),
		      name_cmp);
	return 0;
}

/* The first name of @ino with @role or a later one; or NULL. */
static const struct name *name_from(const struct view_names *n, fs_ino ino, enum role role)
{
	const struct name *names = (const void *)n->items.data, probe = {.ino = ino, .role = role};
	size_t count = n->items.len / sizeof(*names), low = 0, high = count;

	while (low < high) {
		size_t mid = low + (high - low) / 2;

		if (name_cmp(&names[mid], &probe) < 0)
			low = mid + 1;
		else
			high = mid;
	}
	return low < count && names[low].ino == ino ? &names[low] : NULL;
}

static const struct txn_entry *dentry_as(const struct view_names *n, fs_ino ino, enum role role)
{
	const struct name *found = name_from(n, ino, role);

	return found && found->role == role ? found->dentry : NULL;
}

static void prepend(struct buf *path, struct slice name)
{
	size_t len = path->len, room = name.len + (len > 1);

	buf_add_zeros(path, room);
	if (!buf_ok(path))
		return;
	memmove(path->data + room, path->data, len);
	memset(path->data, '/', room);
	memcpy(path->data, name.p, name.len);
}

static struct slice name_in(struct slice key)
{
	return slice_of(key.p + FS_DENTRY_HEAD, key.len - FS_DENTRY_HEAD);
}

/* A hash stands for the name that the view has there. */
static struct slice dentry_key(const struct view_names *n, struct slice key)
{
	const struct txn_entry *e = txn_overlay_seek(n->view->overlay, key);

	return key.len == FS_DENTRY_HEAD && e && slice_has_prefix(e->key, key) ? e->key : key;
}

void view__path_of_key(const struct view_names *n, struct slice key, struct buf *out)
{
	struct fs_key_parts p = view__parts(key);
	fs_ino ino = p.number;

	buf_reset(out);
	buf_add_u8(out, 0);
	if (p.kind == FS_KIND_DENTRY)
		key = dentry_key(n, key);
	if (p.kind == FS_KIND_DENTRY && key.len > FS_DENTRY_HEAD)
		prepend(out, name_in(key));
	while (ino != FS_ROOT_INO && ino != n->view->o.top && buf_ok(out)) {
		const struct name *found = out->len < PATH_BYTES ? name_from(n, ino, KEPT) : NULL;

		prepend(out, found ? name_in(found->dentry->key) : slice_str("..."));
		ino = found ? view__parts(found->dentry->key).number : FS_ROOT_INO;
	}
	if (out->len == 1)
		prepend(out, slice_str("."));
}

/* ---- the list of changes ---- */

struct change {
	char kind;
	bool dir;
	char *path, *from; /* owned */
};

struct diff {
	struct view_names names;
	struct buf changes, path;
	uint64_t bytes; /* of all paths */
};

static char *path_of(struct diff *d, const struct txn_entry *e)
{
	view__path_of_key(&d->names, e->key, &d->path);
	d->bytes += d->path.len;
	return mem_must_strdup(buf_ok(&d->path) ? (const char *)d->path.data : "?");
}

static void add_change(struct diff *d, char kind, uint16_t type, const struct txn_entry *e,
		       const struct txn_entry *from)
{
	struct change c = {.kind = kind, .dir = type == FS_T_DIR};

	if (buf_reserve(&d->changes, sizeof(c)) != 0) {
		d->changes.failed = true;
		return;
	}
	c.path = path_of(d, e);
	c.from = from ? path_of(d, from) : NULL;
	buf_add(&d->changes, &c, sizeof(c));
}

/* An inode's first lost name and its first new one are a rename. */
static void diff_dentry(struct diff *d, const struct txn_entry *e)
{
	struct fs_dentry was = dentry_of(e->base), now = dentry_of(e->value);
	const struct txn_entry *from = dentry_as(&d->names, now.ino, LOST);
	bool replaced = was.ino != 0 && (dentry_as(&d->names, was.ino, LOST) != e ||
					 !dentry_as(&d->names, was.ino, GAINED));

	if (was.ino == now.ino)
		return;
	if (from && dentry_as(&d->names, now.ino, GAINED) == e)
		add_change(d, 'R', now.type, e, from);
	else if (now.ino)
		add_change(d, replaced ? 'M' : 'A', now.type, e, NULL);
	else if (replaced)
		add_change(d, 'D', was.type, e, NULL);
}

/* Of an existing inode or one of its attributes. Changes of names show by themselves. */
static void diff_inode(struct diff *d, const struct txn_entry *e)
{
	struct fs_view *v = d->names.view;
	fs_ino ino = view__parts(e->key).number;
	const struct txn_entry *inode = view__inode(v, ino);
	const struct view_object *x = view__find(v, ino);
	struct fs_inode was, now;

	if (!inode || fs__inode_decode(inode->base, &was) != 0 ||
	    fs__inode_decode(inode->value, &now) != 0 || now.nlink == 0)
		return;
	if (e != inode || was.perm != now.perm || was.uid != now.uid || was.gid != now.gid ||
	    (was.type != FS_T_DIR && was.data_version != now.data_version) ||
	    (x && x->mtime_set && was.mtime_ns != now.mtime_ns))
		add_change(d, 'M', now.type, inode, NULL);
}

static int change_cmp(const void *a, const void *b)
{
	const struct change *x = a, *y = b;
	int order = strcmp(x->path, y->path);

	return order ? order : y->kind - x->kind;
}

static void diff_entry(struct fs_view *v, void *ctx, const struct txn_entry *e)
{
	uint8_t kind = e->dirty ? view__parts(e->key).kind : 0;
	struct diff *d = ctx;

	if (d->bytes > v->o.bytes_max)
		return;
	if (kind == FS_KIND_DENTRY)
		diff_dentry(d, e);
	else if (kind == FS_KIND_INODE || kind == FS_KIND_XATTR)
		diff_inode(d, e);
}

int fs_view_diff(struct fs_view *v, fs_view_change_fn *fn, void *ctx)
{
	struct diff d = {.changes = BUF_INIT, .path = BUF_INIT};
	uint32_t calls = 0;
	struct change *c;
	size_t count;
	int err;

	v->diffs++;
	err = view__names_make(v, &d.names);
	if (!err)
		view__for_entries(v, &d, diff_entry);
	v->diffs--;
	fiber_cond_broadcast(&v->diff_waiters);
	if (!buf_ok(&d.changes))
		err = ERR_NOMEM;
	if (d.bytes > v->o.bytes_max)
		err = ERR_LIMIT;
	c = (void *)d.changes.data;
	count = d.changes.len / sizeof(*c);
	if (count > 0)
		qsort(c, count, sizeof(*c), change_cmp);
	for (size_t i = 0; i < count; i++) {
		if (!err && (i + 1 == count || change_cmp(&c[i], &c[i + 1]) != 0))
			fn(ctx,
			   &(struct fs_view_change){c[i].kind, c[i].dir, c[i].path, c[i].from});
		mem_free(c[i].path);
		mem_free(c[i].from);
		(void)view__pause(&calls);
	}
	buf_release(&d.changes);
	buf_release(&d.path);
	buf_release(&d.names.items);
	return err;
}

/* ---- files that lose their group or ACL ---- */

struct regrouped {
	struct {
		uint32_t gid;
		uint64_t count;
		struct fs_key name; /* of the first */
	} groups[FS_VIEW_GROUPS_MAX];
	uint32_t count;
	enum fs_view_loss loss;
	const struct fs_view_ids *ids;
};

/* False: the view has not used that ACL, or there is none. With @before, as the view has found it. */
static bool find_acl(struct fs_view *v, fs_ino ino, const char *name, bool before, struct fs_acl *acl)
{
	const struct txn_entry *e;
	struct fs_key k;

	fs__key_xattr(&k, ino, slice_str(name));
	e = txn_overlay_find(v->overlay, fs__key_slice(&k));
	return e && (before ? e->base_version : e->version) &&
	       fs__acl_decode(before ? e->base : e->value, acl) == 0;
}

static bool is_in_group_class(const struct fs_acl_entry *x)
{
	return x->tag & (FS_ACL_USER | FS_ACL_GROUP_OBJ | FS_ACL_GROUP);
}

static bool names_strangers(const struct fs_acl *acl, const struct fs_view_ids *ids)
{
	for (const struct fs_acl_entry *x = acl->e; x < acl->e + acl->count; x++) {
		bool known = x->tag == FS_ACL_USER ? x->id == ids->uid : x->tag != FS_ACL_GROUP;

		for (size_t i = 0; x->tag == FS_ACL_GROUP && i < ids->gid_count; i++)
			known |= x->id == ids->gids[i];
		if (!known)
			return true;
	}
	return false;
}

/* What a file with @acl and the mode @perm grants to the user or group of the entry @who. */
static unsigned rights_of(const struct fs_acl *acl, uint16_t perm, const struct fs_acl_entry *who)
{
	for (const struct fs_acl_entry *x = acl->e; perm & S_IRWXG && x < acl->e + acl->count; x++)
		if (x->tag == who->tag && x->id == who->id)
			return x->perm & perm >> 3;
	return (who->tag == FS_ACL_GROUP_OBJ ? perm >> 3 : perm) & 07;
}

static bool grants_more(const struct fs_acl *now, const struct fs_acl *was, uint16_t perm)
{
	for (uint32_t i = 0; i < now->count + was->count; i++) {
		const struct fs_acl_entry *x = i < now->count ? &now->e[i] : &was->e[i - now->count];

		if (is_in_group_class(x) && rights_of(now, perm, x) & ~rights_of(was, perm, x))
			return true;
	}
	return false;
}

static bool differ_only_in_mode(const struct fs_acl *a, const struct fs_acl *b)
{
	bool same = a->count == b->count;

	for (uint32_t i = 0; same && i < a->count; i++)
		same = a->e[i].tag == b->e[i].tag && a->e[i].id == b->e[i].id &&
		       (!is_in_group_class(&a->e[i]) || a->e[i].perm == b->e[i].perm);
	return same;
}

/* A program that fails to copy an ACL sets only the mode. Its new file then has no ACL, or the default
 * ACL of its directory. */
static bool lost_acl(struct fs_view *v, const struct fs_view_ids *ids, const struct txn_entry *name,
		     uint16_t perm)
{
	struct fs_acl was, now;

	if (!find_acl(v, dentry_of(name->value).ino, FS_X_ACL_ACCESS, false, &now))
		now.count = 0;
	else if (!find_acl(v, view__parts(name->key).number, FS_X_ACL_DEFAULT, false, &was) ||
		 !differ_only_in_mode(&now, &was))
		return false;
	return find_acl(v, dentry_of(name->base).ino, FS_X_ACL_ACCESS, true, &was) &&
	       names_strangers(&was, ids) && grants_more(&now, &was, perm);
}

static bool has_loss(struct fs_view *v, const struct regrouped *r, const struct txn_entry *name,
		     const struct fs_inode *was, const struct fs_inode *now)
{
	if (r->loss == FS_VIEW_LOST_ACL)
		return was->perm == now->perm && lost_acl(v, r->ids, name, now->perm);
	return was->gid != now->gid &&
	       (r->loss == FS_VIEW_LOST_GROUP ||
		(now->type != FS_T_SYMLINK && now->perm >> 3 & ~was->perm & 07));
}

static void note_regrouped(struct fs_view *v, void *ctx, const struct txn_entry *e)
{
	const struct txn_entry *old, *made;
	struct regrouped *r = ctx;
	struct fs_inode was, now;
	uint32_t i = 0;

	if (!e->dirty || !e->base_version || !e->version ||
	    view__parts(e->key).kind != FS_KIND_DENTRY)
		return;
	old = view__inode(v, dentry_of(e->base).ino);
	made = view__inode(v, dentry_of(e->value).ino);
	if (!old || !made || made->base_version || fs__inode_decode(old->base, &was) != 0 ||
	    fs__inode_decode(made->value, &now) != 0 || !has_loss(v, r, e, &was, &now))
		return;
	while (i < r->count && r->groups[i].gid != was.gid)
		i++;
	if (i == FS_VIEW_GROUPS_MAX || r->groups[i].count++ > 0)
		return;
	r->groups[r->count++].gid = was.gid;
	fs__key_bytes(&r->groups[i].name, e->key);
}

int fs_view_regrouped(struct fs_view *v, enum fs_view_loss loss, const struct fs_view_ids *ids,
		      fs_view_group_fn *fn, void *ctx)
{
	struct regrouped r = {.loss = loss, .ids = ids};
	struct view_names names = {0};
	struct buf path = BUF_INIT;
	int err;

	v->diffs++;
	view__for_entries(v, &r, note_regrouped);
	err = r.count > 0 ? view__names_make(v, &names) : 0;
	for (uint32_t i = 0; !err && i < r.count; i++) {
		view__path_of_key(&names, fs__key_slice(&r.groups[i].name), &path);
		fn(ctx, r.groups[i].gid, r.groups[i].count,
		   buf_ok(&path) ? (const char *)path.data : "?");
	}
	v->diffs--;
	fiber_cond_broadcast(&v->diff_waiters);
	buf_release(&path);
	buf_release(&names.items);
	return err;
}
