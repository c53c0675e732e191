/* A path of what is told of, for people: by the names that the scan found, looked up one by one. */
#include <stdio.h>

#include "fs/fsck/fsck.h"

#define DEPTH_MAX 64u

/* Puts "/name" before what is in @out. False: it does not fit. */
static bool put_before(char out[CK_PATH_MAX], struct slice name)
{
	size_t len = strlen(out);

	if (name.len + 1 + len >= CK_PATH_MAX)
		return false;
	memmove(out + name.len + 1, out, len + 1);
	out[0] = '/';
	memcpy(out + 1, name.p, name.len);
	return true;
}

static bool name_before(struct ck *c, fs_ino dir, uint64_t hash, fs_ino ino, char out[CK_PATH_MAX])
{
	struct slice name;
	struct fs_op op;
	bool found;

	fs__op_begin(&op, c->fs);
	found = fs__name_of(&op, dir, hash, ino, &name) == 0 && put_before(out, name);
	fs__op_end(&op);
	return found;
}

/* The tables may lack a directory, but its record points back at its name. */
static bool own_name_before(struct ck *c, fs_ino ino, fs_ino *dir, char out[CK_PATH_MAX])
{
	struct fs_inode rec;

	if (fs__inode_get(c->fs, ino, &rec) != 0 || rec.type != FS_T_DIR)
		return false;
	*dir = rec.parent;
	return name_before(c, rec.parent, rec.name_hash, ino, out);
}

void ck__path(struct ck *c, char out[CK_PATH_MAX])
{
	fs_ino ino = c->at.ino, dir = c->at.dir;
	uint64_t hash = c->at.hash;
	const struct ck_inode *e;

	out[0] = '\0';
	if (ino == FS_ROOT_INO && !dir)
		snprintf(out, CK_PATH_MAX, "/");
	for (unsigned i = 0; ino != FS_ROOT_INO && i < DEPTH_MAX; i++) {
		bool named = dir && name_before(c, dir, hash, ino, out);

		if (!named && (i == 0 || !own_name_before(c, ino, &dir, out)))
			break;
		ino = dir;
		e = ck__inode(c, ino);
		dir = e && e->names > 0 ? e->dir : 0;
		hash = e ? e->hash : 0;
	}
	if (out[0] && ino != FS_ROOT_INO) /* from somewhere on: of a part that hangs on nothing */
		memmove(out, out + 1, strlen(out));
}
