/* The rights of a user, as Linux checks them, and the facts that a verdict rests on (fs/keys/README.md).
 * For an actor without a user, every check here returns 0 and asks the store nothing. */
#ifndef PAXFS_FS_RIGHTS_H
#define PAXFS_FS_RIGHTS_H

#include "fs/fs_internal.h"
#include "fs/rights/fs_caller.h"

enum fs_right { FS_MAY_SEARCH = 1, FS_MAY_WRITE = 2, FS_MAY_READ = 4 };

struct fs_actor { /* who makes one call by path */
	struct fs *fs;
	const struct fs_user *user; /* NULL: somebody with all rights */
	struct fs_caller *caller;   /* of a mount, instead of a user; or NULL */
	fs_ino top;
	struct fs_fact *facts; /* owned */
	uint32_t fact_count;
	bool outdated;	/* the last ERR_ACCESS only says that a fact has changed: begin again */
	bool committed; /* a transaction has found all facts true */
};
#define FS_TRUSTED(of) (&(struct fs_actor){.fs = (of), .top = FS_ROOT_INO})
#define FS_CALLER(of, c) (&(struct fs_actor){.fs = (of), .caller = (c), .top = FS_ROOT_INO})

/* ---- rights_facts.c ---- */

int fs__actor_begin(struct fs_actor *by); /* forgets all facts, and finds the top */
void fs__actor_end(struct fs_actor *by);
int fs__actor_outdated(struct fs_actor *by); /* marks it so, and returns ERR_ACCESS */
bool fs__actor_gave_up(const struct fs_actor *by);

int fs__rely_on_name(struct fs_actor *by, const struct fs_name *n);
/* The same for a name of which the caller knows only that it has led to @ino. */
int fs__rely_on_found(struct fs_actor *by, fs_ino dir, struct slice name, fs_ino ino);
int fs__rely_on_inode(struct fs_actor *by, fs_ino ino, const struct fs_inode *rec);
/* fs__op_exec, with all facts as further conditions. @by may be NULL. */
int fs__exec_by(struct fs_op *op, struct fs_actor *by);
int fs__facts_confirm(struct fs_actor *by); /* after a read or a refusal: do they still hold? */

/* ---- rights.c: all return 0, ERR_ACCESS or an error of the store ---- */

bool fs__in_group(const struct fs_user *u, uint32_t gid);
/* Judges the state @rec, and notes no fact. @want: enum fs_right. */
int fs__may_as_seen(struct fs_actor *by, fs_ino ino, const struct fs_inode *rec, unsigned want);
/* The same for an actor with a user, whose uid 0 has no privilege. */
int fs__may_by_mode(struct fs_actor *by, fs_ino ino, const struct fs_inode *rec, unsigned want);
int fs__may(struct fs_actor *by, fs_ino ino, unsigned want);
int fs__may_unname(struct fs_actor *by, const struct fs_name *n); /* also ERR_PERM: sticky */
int fs__may_exchange(struct fs_actor *by, const struct fs_name *a, const struct fs_name *b);
int fs__may_follow(struct fs_actor *by, fs_ino dir, struct slice name, fs_ino link); /* a last one */
int fs__may_overwrite(struct fs_actor *by, fs_ino dir, const struct fs_inode *file);

/* ---- rights_caller.c: errors as in fs_caller.h; 0 without a caller ---- */

/* Right after the lookup of @ino. @flags: FS_O_*. */
int fs__caller_may_open(struct fs *fs, struct fs_caller *c, fs_ino parent, fs_ino ino, unsigned flags);
/* @moves_away: to another directory. Unless @n is @fresh, it judges by hints, and refuses only with
 * ERR_CONDITION. */
int fs__caller_may_unname(struct fs_actor *by, const struct fs_name *n, bool moves_away, bool fresh);
/* May @w make this change to an inode with that owner and mode? @w may be NULL; for an ACL, @in is. */
bool fs__writer_may_set(const struct fs_writer *w, unsigned set, const struct fs_attr *in,
			uint32_t owner, uint32_t mode);
/* Judges the hint @rec likewise, and makes @op rely on it. Only a new look leads to ERR_PERM.
 * ERR_ABORTED: @rec was outdated, and is fresh now. */
int fs__if_writer_may_set(struct fs_op *op, const struct fs_writer *w, unsigned set,
			  const struct fs_attr *in, fs_ino ino, struct fs_inode *rec);
/* One condition: the file has the permissions of @rec. The caller must also hold FS_F_XATTRS. */
void fs__if_permissions(struct fs_op *op, fs_ino ino, const struct fs_inode *rec);

/* ---- calls of fs.h, for an actor ---- */

int fs__path_lookup(struct fs_actor *by, struct slice path, bool follows, struct fs_attr *a);
int fs__where(struct fs_actor *by, struct slice path, struct fs_where *out);
int fs__unlink(struct fs_actor *by, fs_ino parent, struct slice name);
int fs__exchange(struct fs_actor *by, const struct fs_walk *a, const struct fs_walk *b);

#endif
