/* Directories that a change by path lacks. The walk only plans them, and the change makes them in
 * its own transaction (fs/keys/README.md, "Missing directories"). Fiber code. */
#ifndef PAXFS_FS_NEW_DIRS_H
#define PAXFS_FS_NEW_DIRS_H

#include "fs/rights/acl.h"

constexpr uint32_t FS_NEW_DIRS_MAX = FS_PATH_MAX; /* of one call: twice the deepest path */
constexpr uint32_t FS_NEW_DIRS_USER_MAX = 256;	  /* a node holds them in the memory of one seat */

struct fs_new_dir {
	struct fs_new_dir *next;  /* in the plan */
	struct fs_new_dir *above; /* NULL: its parent exists */
	fs_ino ino;
	struct fs_inode rec;
	struct fs_name n;
	struct fs_parent parent;
	struct fs_default inherit; /* the parent's default list, and so its own */
	uint32_t subdirs;
	uint32_t free_cond;
	uint8_t name[];
};

struct fs_new_dirs { /* zero-initialise, and set `cred` */
	const struct fs_cred *cred;
	struct fs_new_dir *first; /* owned, with all behind it */
	uint32_t count;
};

/* The planned directory with the name @n, or NULL. It lives until the plan is cleared. */
struct fs_new_dir *fs__new_dir_find(const struct fs_new_dirs *plan, const struct fs_name *n);
/* Plans the absent name @n in the directory of @w. ERR_EXISTS: the name has appeared meanwhile.
 * ERR_TOO_BIG; ERR_STALE: the parent is gone. */
int fs__new_dir_plan(struct fs_walk *w, const struct fs_name *n, struct fs_new_dir **out);
/* The lowest tie for @n that no planned directory takes. */
uint8_t fs__new_dirs_tie_min(const struct fs_new_dirs *plan, const struct fs_name *n);
int fs__new_dirs_add(struct fs_op *op, struct fs_new_dirs *plan);
/* Is the failed condition of @op one of the plan? Then the caller must plan anew. */
bool fs__new_dirs_outdated(struct fs_op *op, const struct fs_new_dirs *plan);
void fs__new_dirs_clear(struct fs_new_dirs *plan);

/* fs__may for the directory of @w, which may be a planned one. */
int fs__walk_may(struct fs_walk *w, unsigned want);

#endif
