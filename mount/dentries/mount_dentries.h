/* Keeps the kernel's tree of names right, as far as FUSE allows (README.md). All names are borrowed. */
#ifndef PAXFS_MOUNT_DENTRIES_MOUNT_DENTRIES_H
#define PAXFS_MOUNT_DENTRIES_MOUNT_DENTRIES_H

#include "mount/mount_internal.h"

/* Where the kernel has a directory of the live tree. */
struct mount_dentry {
	fs_ino ino;
	fs_ino parent;		     /* 0: unknown */
	char *key;		     /* owned: the parent's number, the name, NUL. NULL: unknown */
	char *former;		     /* owned: the key before a move that may have failed; or NULL */
	struct mount_follow *follow; /* or NULL */
	uint64_t retry_ns;	     /* no GETATTR starts a follow before it */
	uint64_t named;		     /* mount_dentries.namings when it got its key */
	UT_hash_handle hh, by_name;
};

#define MOUNT_MOVERS 64u

struct mount_dentries {
	struct mount *mount;
	struct mount_dentry *table, *names;
	LIST_HEAD(, mount_follow) follows;
	struct fiber_group followers;
	struct fiber_cond progress; /* of any follow */
	struct mount_job *search;   /* mount_in_use.c: the last one, or NULL */
	uint64_t searches, namings;
	struct mount_mover { /* mount_evict.c: a thread whose lookup is to move a directory */
		uint32_t thread;
		fs_ino ino; /* 0: none */
		uint64_t retry_ns; /* when the kernel last had to repeat the thread's walk */
	} movers[MOUNT_MOVERS];
	struct { /* mount_dir_locks.c */
		struct env_timer timer;
		struct fiber_group reader;
		uint64_t pause_ns, read_ns;
		struct buf reported; /* st_ino of each directory that was locked at the last look */
	} locks;
};

/* ---- mount_dentries.c: none of these waits, except the first two ---- */

void mount__dentries_stop(struct mount *mt); /* from the drainer, after the last request */
/* After a commit: would FUSE_EXPIRE_ONLY make this kernel drop a directory that still has the name? */
bool mount__dentry_needs_sparing(struct mount *mt, struct mount_name at);
void mount__dentries_new(struct mount *mt);
void mount__dentries_free(struct mount *mt);
/* Right before LOOKUP or MKDIR answers with @err, or with @a. */
void mount__dentry_answer(struct mount *mt, struct mount_name at, int err, const struct fs_attr *a);
/* Right before the answer to a successful RENAME; or to RMDIR, with a zeroed @to. */
void mount__dentry_moved(struct mount *mt, struct mount_name from, struct mount_name to, bool exchange);
void mount__dentry_forget(struct mount *mt, fs_ino ino);
struct mount_dentry *mount__dentry_find(const struct mount *mt, fs_ino ino); /* or NULL */
struct mount_dentry *mount__dentry_named(const struct mount *mt, struct mount_name at);
struct mount_name mount__dentry_name(const char *key); /* borrows from @key */
struct mount_dentry *mount__dentry_get(struct mount *mt, fs_ino ino); /* lasts until the next wait */
void mount__dentry_unname(struct mount *mt, struct mount_dentry *d);  /* takes NULL */
void mount__dentry_has_moved(struct mount_dentry *d); /* it needs its former name no more */
bool mount__dentry_is_right(struct mount *mt, const struct mount_dentry *d, const struct fs_attr *a);

/* ---- mount_follow.c ---- */

/* Before GETATTR answers with @a. True: it has waited, so @a is old. */
bool mount__follow_move(fuse_req_t req, const struct fs_attr *a);
void mount__follow_before_lookup(fuse_req_t req);		   /* may wait */
void mount__follow_drop(struct mount *mt, struct mount_dentry *d); /* this LOOKUP's answer drops it */
void mount__follow_cancel(struct mount_follow *f);		   /* takes NULL */

/* ---- mount_evict.c ---- */

void mount__evict_note(struct mount *mt, const struct mount_dentry *d); /* this answer is to move @d */
/* The kernel may not have moved the directory. Its attributes then get no timeout, so that a success
 * shows in the next request. */
bool mount__may_be_unmoved(const struct mount *mt, const struct fs_attr *a);
void mount__evict_before_request(const struct mount_request *r); /* may wait */
/* Before LOOKUP answers with @a for @parent. True: it has waited, so @a is old. */
bool mount__evict_before_answer(struct mount *mt, fs_ino parent, const struct fs_attr *a);

/* ---- mount_walk.c ---- */

struct mount_walk { /* the job's rules say when it is freed */
	struct mount_job job;
	_Atomic pid_t walker; /* its thread during a lookup, else 0 */
	int errnum;
	char path[];
};
/* Has a thread look up each name of @path, which starts at the mount's root. */
struct mount_walk *mount__walk_start(struct mount *mt, struct slice path);
int mount__open_root(const struct mount *mt, bool *is_clone); /* on such a thread; or -1 */
bool mount__walk_is_blocked(const struct mount_walk *w); /* by a lock of the kernel */

/* ---- mount_in_use.c: all wait ---- */

/* Does a mount or a process use a path with this entry? True in doubt. The answer comes from a search
 * whose number is above @after: see mount_dentries.searches. */
bool mount__entry_in_use(struct mount *mt, struct mount_name at, uint64_t after);
/* Would a mount or a process suffer if the kernel dropped a dentry of this name? True in doubt. */
bool mount__name_in_use(const struct mount_request *r, const char *name);
/* Returns @errnum; or another errno, if @errnum would drop a name that is in use and not stale. */
int mount__errno_sparing(const struct mount_request *r, int errnum);

/* ---- mount_dir_locks.c ---- */

void mount__dir_locks_watch(struct mount *mt); /* a directory may be open now */

#endif
