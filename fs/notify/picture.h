/* The trees as a tracker's events have told them (README.md, "The picture"). Only records change its
 * names. Nothing here blocks, and no pointer into a picture outlasts a wait. */
#ifndef PAXFS_FS_NOTIFY_PICTURE_H
#define PAXFS_FS_NOTIFY_PICTURE_H

#include <bsd/sys/tree.h>

#include "fs/fs_internal.h"

#define PICTURE_WHOLE	0u	   /* as a step: all entries count */
#define PICTURE_OUTSIDE UINT16_MAX /* the name does not count */

struct picture_name {
	RB_ENTRY(picture_name) node; /* among its directory's */
	LIST_ENTRY(picture_name) link; /* among its inode's */
	struct picture_inode *dir, *inode;
	bool is_listed; /* by the listing under way */
	uint8_t len;
	char text[];
};
RB_HEAD(picture_names, picture_name);

struct picture_facts {
	int64_t ctime_ns;
	uint32_t data_version; /* by picture_version_of */
	uint32_t mtime;	       /* a hash; 0: unknown */
	uint32_t rights; /* a hash of mode, owners and ACL */
	uint32_t nlink;	 /* 0: only the ctime is known */
};

/* Rises by one with each change, also with FS_FOLLOWER_STEP. */
static inline uint32_t picture_version_of(uint64_t data_version)
{
	return (uint32_t)(data_version + data_version / FS_FOLLOWER_STEP);
}

struct picture_inode {
	RB_ENTRY(picture_inode) node;
	fs_ino ino;
	struct picture_facts facts;
	struct picture_names entries;
	LIST_HEAD(, picture_name) names;
	uint16_t step; /* of a directory: PICTURE_WHOLE, or an index into the steps */
	uint8_t type;
	bool is_unclosed : 1;
	/* These are not saved: */
	bool is_unlisted : 1; /* it is in `unlisted` */
	bool has_moved_in : 1; /* until the end of the round */
	bool is_doubted : 1;  /* tracker.c: it is to be read */
	bool names_read : 1;  /* tracker.c: since the last change of its ctime */
};

struct picture_step { /* a name on the way to a tree, in the directory that has the step `parent` */
	uint16_t parent;
	bool is_top;
	char *name;
};

struct picture {
	RB_HEAD(picture_inodes, picture_inode) inodes;
	struct picture_inode *root;
	struct picture_step *steps; /* from 1 on; the root has the first, unless it is whole */
	uint16_t step_count;
	uint64_t entries, entries_max;
	struct buf nameless, unlisted; /* numbers of inodes */
};

int picture_init(struct picture *p, fs_ino root, const char *const *paths, uint32_t count);
void picture_release(struct picture *p);

struct picture_inode *picture_inode(const struct picture *p, fs_ino ino); /* or NULL */
/* The same, or a new one without a name, which lasts until picture_collect. */
struct picture_inode *picture_get(struct picture *p, fs_ino ino);
/* The inode after @n, or the first one if @n is NULL. */
struct picture_inode *picture_next_inode(const struct picture *p, struct picture_inode *n);
struct picture_name *picture_name(const struct picture *p, fs_ino dir, struct slice name); /* or NULL */
struct picture_name *picture_next_name(struct picture_inode *dir, struct picture_name *n);

static inline struct slice picture_text(const struct picture_name *n)
{
	return slice_of(n->text, n->len);
}

/* Is @n the directory @top, or does its first name lie below that? */
bool picture_is_below(const struct picture_inode *n, const struct picture_inode *top);
/* The step that a directory of this name would have. */
uint16_t picture_step_of(const struct picture *p, const struct picture_inode *dir, struct slice name);
void picture_relist(struct picture *p, struct picture_inode *dir);
void picture_collect(struct picture *p); /* frees what has no name, with all below it */

/* Records: a name leads to @ino, or with 0 to nothing; an inode has these facts. */
void picture_put_name(struct buf *out, fs_ino dir, struct slice name, fs_ino ino, uint8_t type);
void picture_put_facts(struct buf *out, fs_ino ino, const struct picture_facts *f, bool is_unclosed);
void picture_apply(struct picture *p, struct slice records);
void picture_save(const struct picture *p, struct buf *out); /* the records that rebuild it */

struct picture_facts picture_facts_of(const struct fs_inode *rec);

#endif
