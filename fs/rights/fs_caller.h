/* Calls that take a name, for a caller whose rights a kernel has checked. That check was for the
 * inode of an earlier lookup, and another mount may have changed the name since. These calls judge
 * the inode that they act on (README.md, "Callers of a mount"). */
#ifndef PAXFS_FS_RIGHTS_FS_CALLER_H
#define PAXFS_FS_RIGHTS_FS_CALLER_H

#include "fs/fs.h"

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
	/* Neither blocks. The first is asked only where uid and gid do not decide. */
	const struct fs_powers *(*powers)(struct fs_caller *c);
	bool (*kernel_knows)(struct fs_caller *c, fs_ino ino);
};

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

#endif
