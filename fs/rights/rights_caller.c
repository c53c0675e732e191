/* The checks that a kernel makes of the inode behind a name, made again (fs_caller.h). */
#include "fs/rights/rights.h"

/* With the pending changes, as the kernel has seen it. */
static int inode_shown(struct fs *fs, fs_ino ino, bool fresh, struct fs_inode *rec)
{
	int err = fresh ? fs__inode_get(fs, ino, rec) : fs__inode_known(fs, ino, rec);
	struct fs_attr a;

	if (err)
		return err;
	fs__attr(fs, ino, rec, &a);
	rec->perm = a.mode & ALLPERMS;
	rec->uid = a.uid;
	rec->gid = a.gid;
	return 0;
}

/* The rights that the caller has, whatever its further groups are. */
static unsigned sure_rights(const struct fs_caller *c, const struct fs_inode *rec)
{
	unsigned perm = rec->perm, group = (perm & S_IRWXG) / S_IXGRP;

	if (c->uid == rec->uid)
		return (perm & S_IRWXU) / S_IXUSR;
	if (rec->xattrs & FS_HAS_ACCESS_ACL)
		return 0;
	if (c->uid == FS_NO_ID)
		return perm / S_IXUSR & group & perm;
	return c->gid == rec->gid ? group : group & perm;
}

static int may_access(struct fs *fs, struct fs_caller *c, fs_ino ino, const struct fs_inode *rec,
		      unsigned want)
{
	struct fs_user user = {.cred = {.uid = c->uid, .gid = c->gid}};
	struct fs_actor by = {.fs = fs, .user = &user};
	const struct fs_powers *powers;
	int err;

	if ((sure_rights(c, rec) & want) == want)
		return 0;
	powers = c->powers(c);
	if (powers->overrides_modes)
		return 0;
	if (!powers->knows_groups)
		return ERR_CONFLICT;
	user.groups = powers->groups;
	user.group_count = powers->group_count;
	err = fs__may_by_mode(&by, ino, rec, want);
	return err == ERR_ACCESS && (by.outdated || !powers->unprivileged) ? ERR_CONFLICT : err;
}

/* The kernel applies protected_regular itself, but only after the truncation. */
static int may_truncate_in(struct fs *fs, struct fs_caller *c, fs_ino parent, uint32_t owner)
{
	struct fs_inode dir;
	unsigned level;
	int err = inode_shown(fs, parent, false, &dir);

	if (err || !(dir.perm & S_ISVTX) || dir.uid == owner)
		return err;
	level = c->powers(c)->protected_regular;
	return level > 0 && dir.perm & (level > 1 ? S_IWOTH | S_IWGRP : S_IWOTH) ? ERR_ACCESS : 0;
}

int fs__caller_may_open(struct fs *fs, struct fs_caller *c, fs_ino parent, fs_ino ino, unsigned flags)
{
	unsigned want = (flags & FS_O_READ ? FS_MAY_READ : 0u) |
			(flags & (FS_O_WRITE | FS_O_TRUNC) ? FS_MAY_WRITE : 0u);
	struct fs_inode rec;
	int err;

	if (!c)
		return 0;
	err = inode_shown(fs, ino, false, &rec);
	if (err)
		return err;
	if (rec.type != FS_T_FILE) /* the kernel opens pipes and devices itself */
		return rec.type == FS_T_DIR ? ERR_IS_DIR : ERR_CONFLICT;
	if (flags & FS_O_TRUNC && rec.uid != c->uid)
		err = may_truncate_in(fs, c, parent, rec.uid);
	return err ? err : may_access(fs, c, ino, &rec, want);
}

static bool kernel_has_checked(struct fs *fs, const struct fs_caller *c, const struct fs_name *n,
			       const struct fs_inode *rec)
{
	struct fs_attr a;

	fs__attr(fs, n->entry.ino, rec, &a);
	for (size_t i = 0; i < sizeof(c->checked) / sizeof(*c->checked); i++)
		if (c->checked[i].dir == n->dir && c->checked[i].tag &&
		    c->checked[i].tag == fs_caller_tag(&a))
			return true;
	return false;
}

/* The name may be younger than a chmod of its directory. In doubt, the kernel's check stands if
 * the directory is as its hint shows it. Renews @dir. */
static int recheck_dir(struct fs *fs, struct fs_caller *c, fs_ino ino, struct fs_inode *dir)
{
	const struct fs_inode seen = *dir;
	int err = inode_shown(fs, ino, true, dir);

	if (!err)
		err = may_access(fs, c, ino, dir, FS_MAY_WRITE | FS_MAY_SEARCH);
	return err == ERR_CONFLICT && dir->perm_version == seen.perm_version ? 0 : err;
}

/* overlayfs has its caller's ids, but its mounter's capabilities. It needs them for whiteouts, and
 * in its work directory, which has mode 000. */
static int may_unname(struct fs *fs, struct fs_caller *c, const struct fs_name *n, bool reparents,
		      bool fresh)
{
	struct fs_inode dir, rec;
	bool sticky;
	int err = inode_shown(fs, n->dir, false, &dir);

	if (err || (dir.perm & ACCESSPERMS) == 0)
		return err;
	if (fresh)
		err = recheck_dir(fs, c, n->dir, &dir);
	if (err)
		return err;
	sticky = dir.perm & S_ISVTX && dir.uid != c->uid;
	if (!sticky && !reparents)
		return 0;
	err = inode_shown(fs, n->entry.ino, fresh, &rec);
	if (err || kernel_has_checked(fs, c, n, &rec) || (rec.type == FS_TYPE(S_IFCHR) && rec.rdev == 0))
		return err;
	if (sticky && rec.uid != c->uid && !c->powers(c)->owns_all)
		err = c->powers(c)->unprivileged ? ERR_PERM : ERR_CONFLICT;
	if (!err && reparents)
		err = may_access(fs, c, n->entry.ino, &rec, FS_MAY_WRITE);
	return err;
}

int fs__caller_may_unname(struct fs_actor *by, const struct fs_name *n, bool moves_away, bool fresh)
{
	int err;

	if (!by->caller || !n->present)
		return 0;
	err = may_unname(by->fs, by->caller, n, moves_away && n->entry.type == FS_T_DIR, fresh);
	if (err == ERR_STALE) /* the name has gone with its inode, so the transaction will fail */
		return 0;
	if (!fresh && (err == ERR_ACCESS || err == ERR_PERM || err == ERR_CONFLICT))
		return ERR_CONDITION;
	return err;
}

/* ---- chmod, chown, utimes: the kernel goes by the last owner that it saw, however long ago ---- */

#define OWNERS_OR_TIMES (FS_SET_OWNERS | FS_SET_ATIME | FS_SET_MTIME)

static bool needs_owner(const struct fs_writer *w, unsigned set)
{
	return w && w->acts_as_owner && set & (FS_SET_MODE | OWNERS_OR_TIMES);
}

/* The kernel removes set-id bits in the name of any writer. */
static bool only_drops_setid(unsigned set, const struct fs_attr *in, uint32_t mode)
{
	return in && !(set & OWNERS_OR_TIMES) && (in->mode & ALLPERMS & ~mode) == 0 &&
	       (mode & (S_ISVTX | ACCESSPERMS) & ~in->mode) == 0;
}

bool fs__writer_may_set(const struct fs_writer *w, unsigned set, const struct fs_attr *in,
			uint32_t owner, uint32_t mode)
{
	return !needs_owner(w, set) || w->uid == owner || only_drops_setid(set, in, mode) ||
	       w->acts_as_owner(w->ctx, owner);
}

int fs__if_writer_may_set(struct fs_op *op, const struct fs_writer *w, unsigned set,
			  const struct fs_attr *in, fs_ino ino, struct fs_inode *rec)
{
	if (!needs_owner(w, set))
		return 0;
	if (!fs__writer_may_set(w, set, in, rec->uid, rec->perm)) {
		int err = fs__inode_get(op->fs, ino, rec);

		if (err)
			return err;
		return fs__writer_may_set(w, set, in, rec->uid, rec->perm) ? ERR_ABORTED : ERR_PERM;
	}
	fs__if_inode_u64(op, ino, FS_F_UID, rec->uid);
	if (w->uid != rec->uid || set & FS_SET_OWNERS)
		fs__if_inode_u64(op, ino, FS_F_PERM, rec->perm);
	return 0;
}

/* A mode can change and come back, so a retry compares the values. Only the
 * version covers an ACL. */
void fs__if_permissions(struct fs_op *op, fs_ino ino, const struct fs_inode *rec)
{
	struct txn_field values = FS_F_PERM;
	uint8_t bytes[FS_INODE_SIZE];
	struct fs_key k;

	if (op->conflicts == 0 || rec->xattrs & FS_HAS_ACCESS_ACL) {
		fs__if_inode_u64(op, ino, FS_F_PERM_VERSION, rec->perm_version);
		return;
	}
	values.width = (uint16_t)(FS_F_GID.offset + FS_F_GID.width - values.offset);
	fs__inode_encode(bytes, rec);
	fs__key_inode(&k, ino);
	txn_if_field(&op->m, fs__key_slice(&k), values, slice_of(bytes + values.offset, values.width));
}
