/* Calls that take a name, for a caller whose rights a kernel has checked. That check was for the
 * inode of an earlier lookup, and another mount may have changed the name since. These calls judge
 * the inode that they act on (README.md, "Callers of a mount"). */
#ifndef PAXFS_FS_RIGHTS_FS_CALLER_H
#define PAXFS_FS_RIGHTS_FS_CALLER_H

#include <sys/stat.h>

#include "fs/fs.h"

#define FS_NO_ID UINT32_MAX /* an unknown uid or gid */

struct fs_powers { /* zeros: nothing is known */
	const uint32_t *groups;
	uint32_t group_count;
	bool knows_groups;
	bool overrides_modes, owns_all; /* it surely has CAP_DAC_OVERRIDE, CAP_FOWNER */
	bool unprivileged;		/* it surely has no capability */
	uint8_t protected_regular;	/* as in /proc/sys/fs */
};

struct fs_caller { /* the calls borrow it, and all that it points to */
	uint32_t uid, gid;
	const struct fs_writer *writer; /* of FS_O_TRUNC */
	/* It never blocks, and is asked only where uid and gid do not decide. */
	const struct fs_powers *(*powers)(struct fs_caller *c);
	struct { /* the inodes that the kernel lets this call take out of their directories */
		fs_ino dir;
		uint64_t tag; /* 0: none, or unknown */
	} checked[2];
};

/* The kernel gives inodes with equal tags the same verdict when they lose a name. */
static inline uint64_t fs_caller_tag(const struct fs_attr *a)
{
	return S_ISDIR(a->mode) ? a->ino : ~((uint64_t)a->uid * ((uint64_t)FS_NO_ID + 1) + a->gid);
}

/* As in fs.h, which is the same as a NULL @c. Further errors: ERR_ACCESS, ERR_PERM; and ERR_CONFLICT
 * if only the kernel can judge, by another lookup. */
int fs_create_for(struct fs *fs, struct fs_caller *c, const struct fs_cred *cred, fs_ino parent,
		  struct slice name, uint32_t mode, unsigned flags, struct fs_attr *a,
		  struct fs_file **out);
int fs_unlink_for(struct fs *fs, struct fs_caller *c, fs_ino parent, struct slice name);
int fs_rmdir_for(struct fs *fs, struct fs_caller *c, fs_ino parent, struct slice name);
/* @whiteout: as for fs_rename_whiteout, or NULL. */
int fs_rename_for(struct fs *fs, struct fs_caller *c, const struct fs_cred *whiteout, fs_ino parent,
		  struct slice name, fs_ino new_parent, struct slice new_name, unsigned flags);
/* ERR_PERM if @name is an ACL, and @w is not the owner and does not act as one. */
int fs_removexattr_by(struct fs *fs, fs_ino ino, struct slice name, const struct fs_writer *w);

#endif
