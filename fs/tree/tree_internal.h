/* What the files of fs/tree/ share. */
#ifndef PAXFS_FS_TREE_TREE_INTERNAL_H
#define PAXFS_FS_TREE_TREE_INTERNAL_H

#include "fs/fs_internal.h"
#include "fs/tree/fs_tree.h"

/* ---- tree_crew.c: fibers that work for one caller ---- */

struct tree_crew {
	struct fs *fs;
	struct fiber_group jobs;
	bool changing; /* the tree is live: an inode that has gone is no failure, and has mode 0 */
	bool tolerant;
	const struct tree_scope *scope; /* or NULL */
	size_t xattr_bytes; /* that the items of a walk hold */
	int err; /* the first one; jobs do no more work then */
	struct msg m;
};

void tree__crew_init(struct tree_crew *c, struct fs *fs);
/* Runs @fn exactly once: in a new fiber, or after a failure of the crew in the caller's. */
void tree__start(struct tree_crew *c, fiber_fn *fn, void *arg);
int tree__fail(struct tree_crew *c, int err, const char *path); /* 0 is no failure. Returns c->err */
int tree__wait(struct tree_crew *c, struct fiber_cond *q); /* once; returns c->err */
int tree__result(const struct tree_crew *c, struct msg *m);
void tree__crew_stop(struct tree_crew *c); /* interrupts the jobs, and waits for them */

/* ---- tree_list.c: a directory ---- */

struct tree_child {
	fs_ino ino;
	const char *name;
	struct tree_list *below;
	struct fs_inode rec; /* type 0: not read yet */
	enum fs_tree_flaw flaw;
};

struct tree_list {
	struct tree_crew *crew;
	fs_ino dir;
	char *path;
	struct buf names;
	struct tree_child *children; /* sorted */
	size_t count, cap;
	size_t *held;	/* the walk's count of names in memory */
	size_t unknown; /* the children before it have their inodes, or a job reads them */
	uint32_t jobs;	/* 0: it is complete, or the crew has failed */

	/* of the walk */
	struct tree_list *up;
	struct tree_name *entered; /* in a volume: the subdirectories so far */
	size_t next, listed; /* children before them are given out; are listed ahead, or never */
	uint32_t depth, ahead;
};

/* Takes @path. With @dir 0, the list has one child without a name: @only. */
struct tree_list *tree__list_start(struct tree_crew *c, fs_ino dir, fs_ino only, char *path,
				   size_t *held);
void tree__list_free(struct tree_list *l); /* with `below` of its children; without jobs */
char *tree__path(const char *dir, const char *name);

/* ---- tree_make.c ---- */

bool tree__is_type(uint32_t mode); /* that the maker can make */
/* Owner, mode and times, and then the extended attributes. @adopted: see tree__set_volume. */
int tree__set_attributes(struct fs *fs, fs_ino ino, const struct fs_attr *attr,
			 const struct fs_tree_xattr *xattrs, uint32_t count, bool adopted);

/* ---- the walk ---- */

struct tree_item {
	struct fs_tree_entry e;
	struct tree_crew *crew;
	uint64_t number; /* in the walk */
	struct fs_inode rec;
	unsigned wanted;
	bool busy; /* a job reads details or runs */
	char *path, *link;
	struct buf target, xattr_bytes, xattrs, runs, all_runs;
	struct fs_tree_run whole;
	TAILQ_ENTRY(tree_item) chain;
};

struct fs_tree_walk {
	struct tree_crew crew;
	fs_tree_wants_fn *wants;
	fs_tree_select_fn *selects;
	void *ctx;
	struct tree_list *list; /* the innermost one */
	size_t held;
	struct tree_name *names; /* of files with several */
	TAILQ_HEAD(, tree_item) items;
	uint32_t item_count;
	uint64_t numbers;
	struct tree_item *present; /* the first item, once it is given out */

	/* tree_data.c */
	TAILQ_HEAD(, tree_fetch) fetches;
	uint32_t fetch_count;
	struct tree_item *due; /* the first item with data that no fetch asks for; NULL: none */
	uint32_t due_run;
	uint64_t due_done; /* bytes of that run */
};

void tree__data_ask(struct fs_tree_walk *w);
void tree__data_leave(struct fs_tree_walk *w); /* the present item goes */
void tree__data_free(struct fs_tree_walk *w);  /* without jobs */

/* ---- tree_privileges.c ---- */

int tree__judge_source(struct fs *fs, struct fs_tree_entry *e); /* sets e->untrusted */
/* Must @e lose its privileges in the volume of @ino? */
int tree__must_strip(struct fs *fs, fs_ino ino, const struct fs_tree_entry *e, bool *strips);

/* ---- tree_volume.c ---- */

#define TREE_X_VOLUME "trusted.paxfs.volume"

int tree__read_volume(struct tree_item *it); /* appends its attribute, if it is a volume's root */
const struct fs_tree_xattr *tree__find_volume(const struct fs_tree_xattr *xattrs, uint32_t count);
enum tree_dir { TREE_PLAIN, TREE_VOLUME, TREE_UNTRUSTED_VOLUME };
/* Of root, with mode 0700. A plain directory stands in for a volume that cannot be made. */
int tree__mkdir(struct fs *fs, fs_ino dir, struct slice name, enum tree_dir kind,
		struct fs_attr *a);
/* Gives a volume that this session has made or @adopted the quotas of @x. Reports any other
 * directory without quotas to fs_options.volume_lost. */
int tree__set_volume(struct fs *fs, fs_ino dir, const struct fs_tree_xattr *x, bool adopted);

#endif
