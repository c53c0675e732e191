/* What a user may do: path_resolution(7), acl(5), and proc(5) for the protections in sticky
 * directories. */
#include "fs/rights/rights.h"

#include "fs/rights/acl.h"

bool fs__in_group(const struct fs_user *u, uint32_t gid)
{
	for (uint32_t i = 0; i < u->group_count; i++)
		if (u->groups[i] == gid)
			return true;
	return u->cred.gid == gid;
}

static int covers(unsigned bits, unsigned want)
{
	return (bits & want) == want ? 0 : ERR_ACCESS;
}

/* Not for the owner. The group's digit of the mode is the list's mask. */
static int by_list(const struct fs_user *u, const struct fs_inode *rec, const struct fs_acl *acl,
		   unsigned want)
{
	unsigned mask = rec->perm >> 3 & 7u;
	bool member = false;

	for (uint32_t i = 0; i < acl->count; i++) {
		const struct fs_acl_entry *e = &acl->e[i];

		if (e->tag == FS_ACL_USER && e->id == u->cred.uid)
			return covers(e->perm & mask, want);
		if (e->tag != FS_ACL_GROUP_OBJ && e->tag != FS_ACL_GROUP)
			continue;
		if (!fs__in_group(u, e->tag == FS_ACL_GROUP ? e->id : rec->gid))
			continue;
		if (covers(e->perm & mask, want) == 0)
			return 0;
		member = true;
	}
	return member ? ERR_ACCESS : covers(rec->perm, want);
}

static int ask_list(struct fs_actor *by, fs_ino ino, const struct fs_inode *rec, unsigned want)
{
	struct buf value = BUF_INIT;
	struct fs_inode now;
	struct fs_acl acl;
	int err = fs__xattr_read(by->fs, ino, slice_str(FS_X_ACL_ACCESS), &now, &value);

	if (err == ERR_NOT_FOUND || (!err && now.perm_version != rec->perm_version))
		err = fs__actor_outdated(by);
	else if (!err && fs__acl_decode(buf_slice(&value), &acl) != 0)
		err = ERR_CORRUPT;
	else if (!err)
		err = by_list(by->user, rec, &acl, want);
	buf_release(&value);
	return err;
}

int fs__may_as_seen(struct fs_actor *by, fs_ino ino, const struct fs_inode *rec, unsigned want)
{
	return !by->user || by->user->cred.uid == 0 ? 0 : fs__may_by_mode(by, ino, rec, want);
}

int fs__may_by_mode(struct fs_actor *by, fs_ino ino, const struct fs_inode *rec, unsigned want)
{
	const struct fs_user *u = by->user;

	if (u->cred.uid == rec->uid)
		return covers(rec->perm >> 6, want);
	if (rec->xattrs & FS_HAS_ACCESS_ACL && rec->perm & S_IRWXG) /* Linux skips a list with mask 0 */
		return ask_list(by, ino, rec, want);
	return covers(fs__in_group(u, rec->gid) ? rec->perm >> 3 : rec->perm, want);
}

/* Reads an inode that a name has just led to, and relies on its permissions. */
static int consult(struct fs_actor *by, fs_ino ino, struct fs_inode *rec)
{
	int err = fs__actor_gave_up(by) ? ERR_INTERRUPTED : fs__inode_get(by->fs, ino, rec);

	if (err == ERR_STALE) {
		by->outdated = true;
		return ERR_ACCESS;
	}
	return err ? err : fs__rely_on_inode(by, ino, rec);
}

int fs__may(struct fs_actor *by, fs_ino ino, unsigned want)
{
	struct fs_inode rec;
	int err;

	if (!by->user)
		return 0;
	err = consult(by, ino, &rec);
	return err ? err : fs__may_as_seen(by, ino, &rec, want);
}

/* ---- names ---- */

int fs__may_unname(struct fs_actor *by, const struct fs_name *n)
{
	struct fs_inode dir, file;
	int err;

	if (!by->user || by->user->cred.uid == 0)
		return 0;
	err = consult(by, n->dir, &dir);
	if (!err)
		err = fs__may_as_seen(by, n->dir, &dir, FS_MAY_WRITE | FS_MAY_SEARCH);
	if (err || !(dir.perm & S_ISVTX) || dir.uid == by->user->cred.uid)
		return err;
	err = fs__rely_on_name(by, n);
	if (!err)
		err = consult(by, n->entry.ino, &file);
	if (err)
		return err;
	return file.uid == by->user->cred.uid ? 0 : ERR_PERM;
}

/* A directory that gets another parent has its ".." rewritten. */
static int may_leave_parent(struct fs_actor *by, const struct fs_name *n)
{
	return n->entry.type == FS_T_DIR ? fs__may(by, n->entry.ino, FS_MAY_WRITE) : 0;
}

int fs__may_exchange(struct fs_actor *by, const struct fs_name *a, const struct fs_name *b)
{
	int err = fs__may_unname(by, a);

	if (!err)
		err = fs__may_unname(by, b);
	if (err || a->dir == b->dir)
		return err;
	err = may_leave_parent(by, a);
	return err ? err : may_leave_parent(by, b);
}

/* ---- what a stranger may have planted in a shared directory ---- */

static int may_trust(struct fs_actor *by, fs_ino parent, uint32_t owner, unsigned shared_by)
{
	struct fs_inode dir;
	int err;

	if (owner == by->user->cred.uid)
		return 0;
	err = consult(by, parent, &dir);
	if (err)
		return err;
	return dir.perm & S_ISVTX && dir.perm & shared_by && dir.uid != owner ? ERR_ACCESS : 0;
}

int fs__may_follow(struct fs_actor *by, fs_ino dir, struct slice name, fs_ino link)
{
	struct fs_inode rec;
	int err = fs__rely_on_found(by, dir, name, link);

	if (err || !by->user || !by->user->protected_symlinks)
		return err;
	err = consult(by, link, &rec);
	return err ? err : may_trust(by, dir, rec.uid, S_IWOTH);
}

int fs__may_overwrite(struct fs_actor *by, fs_ino dir, const struct fs_inode *file)
{
	unsigned level = by->user ? by->user->protected_regular : 0;

	return level ? may_trust(by, dir, file->uid, level > 1 ? S_IWOTH | S_IWGRP : S_IWOTH) : 0;
}
