/* Whole trees: a walk that reads one, and a maker that builds one (README.md).
 *
 * Both keep many requests in flight, in fibers of their own. All calls block the calling fiber, and
 * return ERR_INTERRUPTED when it is interrupted. Messages name the path. No call follows a symlink or
 * checks permissions.
 */
#ifndef PAXFS_FS_TREE_FS_TREE_H
#define PAXFS_FS_TREE_FS_TREE_H

#include "fs/fs.h"

/* Bytes of a directory's path; a walk fails below one with more. Its memory grows with their square. */
#define FS_TREE_PATH_MAX 16384u
#define FS_TREE_XATTRS_MAX (16u * 1024u * 1024u) /* bytes of one inode, in a tolerant walk */

/* Why a tolerant walk omits something. Archives store these numbers. */
enum fs_tree_flaw {
	FS_TREE_SOUND,
	FS_TREE_TOO_DEEP,
	FS_TREE_BAD_NAME,  /* no call makes such a name; '?' stands for each '/' and NUL in it */
	FS_TREE_BAD_INODE, /* it is missing, invalid, or a directory inside itself */
	FS_TREE_XATTRS,	   /* the entry lacks only some extended attributes */
};

struct fs_tree_xattr { /* ACLs and capabilities too, in the form in which Linux passes them */
	struct slice name, value;
};

struct fs_tree_run { /* bytes that hold data; between runs are holes */
	uint64_t offset, len;
};

struct fs_tree_entry {
	const char *path;  /* below the top, as "a/b"; the top itself is "" */
	struct slice name; /* the last part of the path */
	uint32_t depth;	   /* of the top: 0 */
	struct fs_attr attr;
	/* If an earlier entry is the same inode: its path, and this one has no details and no data.
	 * Else NULL. */
	const char *link;
	/* FS_TREE_DETAILS */
	struct slice target;		    /* of a symlink */
	const struct fs_tree_xattr *xattrs; /* a volume's first, then in the order of names */
	uint32_t xattr_count;
	/* FS_TREE_DATA */
	const struct fs_tree_run *runs; /* ascending, not empty, within the size */
	uint32_t run_count;
	/* FS_TREE_SELECTED: all data of the file. `runs` has only the selected blocks then. */
	const struct fs_tree_run *all_runs;
	uint32_t all_run_count;
	/* With another flaw than FS_TREE_XATTRS, only path, name and depth are valid. */
	enum fs_tree_flaw flaw;
	/* A tenant can have written it (fs/rights/README.md, "Privileges"). A walk leaves this to
	 * its caller. It matters only if fs_tree_needs_trust says so. */
	bool untrusted;
};

bool fs_tree_has_privileges(const struct fs_tree_entry *e);
bool fs_tree_needs_trust(const struct fs_tree_entry *e); /* it has privileges, or is a volume */
/* @e without its privileges. The result borrows from @e and @xattrs, whose contents it replaces. */
struct fs_tree_entry fs_tree_without_privileges(const struct fs_tree_entry *e, struct buf *xattrs);

/* ---- reading ----
 *
 * The tree must not change meanwhile: a snapshot, or a view. A directory comes before its entries, and
 * those come in the order of their names' bytes, each with all that is below it. */

#define FS_TREE_DETAILS 1u
#define FS_TREE_DATA	2u
#define FS_TREE_BELOW	4u /* the entries of a directory */
#define FS_TREE_ALL	7u

#define FS_TREE_SELECTED 8u /* with FS_TREE_DATA: see fs_tree_walk_select */

/* Which parts of an entry are needed. Called once for each, in order, but well before fs_tree_next
 * returns it. @e has no details yet. Must not block. */
typedef unsigned fs_tree_wants_fn(void *ctx, const struct fs_tree_entry *e);

/* Is this block of @e needed? @version is that of its key. Must not block. */
typedef bool fs_tree_select_fn(void *ctx, const struct fs_tree_entry *e, struct fs_tree_run block,
			       uint64_t version);

struct fs_tree_walk;

/* @top may be of any type. @wants NULL: FS_TREE_ALL. Sends no request. @fs outlives the walk. */
struct fs_tree_walk *fs_tree_walk_new(struct fs *fs, fs_ino top, fs_tree_wants_fn *wants, void *ctx);
/* Call it at once. The walk then gives entries with a `flaw`, and goes on behind them. */
void fs_tree_walk_tolerate(struct fs_tree_walk *w);
/* Call it at once. @fn chooses the data of entries with FS_TREE_SELECTED, and gets the walk's ctx. */
void fs_tree_walk_select(struct fs_tree_walk *w, fs_tree_select_fn *fn);
/* *e is borrowed until the next call of this; NULL at the end. After an error the walk is over. */
int fs_tree_next(struct fs_tree_walk *w, const struct fs_tree_entry **e, struct msg *m);
/* The next piece of the present entry's runs, borrowed until the next call on @w; empty after the last
 * one. A piece lies within one run, and has at most WRITE_SIZE_MAX bytes. */
int fs_tree_read(struct fs_tree_walk *w, uint64_t *offset, struct slice *data, struct msg *m);
void fs_tree_walk_free(struct fs_tree_walk *w); /* at any point; takes NULL */

int fs_tree_path_cmp(const char *a, const char *b); /* the order of a walk, to merge two of them */

/* ---- making ---- */

/* The data of an entry, piece by piece, as fs_tree_read gives it. May block. */
typedef int fs_tree_read_fn(void *ctx, uint64_t *offset, struct slice *data, struct msg *m);

struct fs_tree_maker;

/* The top becomes @name in @dir, which must be free. With an empty name, @dir itself is the top, and
 * gets its attributes. Copies @name, and sends no request. @fs outlives the maker. */
struct fs_tree_maker *fs_tree_maker_new(struct fs *fs, fs_ino dir, struct slice name);
/* Call it at once; borrows @marker. A file of that name exists while the work is unfinished. If it
 * exists already, the maker completes the entries that it finds (README.md, "Resuming"). */
void fs_tree_maker_mark(struct fs_tree_maker *k, const char *marker);
/* Makes a new inode, or another name for one. Entries come in the order of a walk; those with `link`
 * name the earlier one by attr.ino. Takes all data from @pull before it returns, and keeps no pointer.
 * The work goes on in the background, so an error may be that of an earlier entry. It never replaces
 * anything: ERR_EXISTS. ERR_INVAL: a name such as "..", or a depth or a link that leads nowhere. */
int fs_tree_make(struct fs_tree_maker *k, const struct fs_tree_entry *e, fs_tree_read_fn *pull,
		 void *ctx, struct msg *m);
/* Waits for all work, and gives the last directories their attributes. */
int fs_tree_make_finish(struct fs_tree_maker *k, struct msg *m);
/* How many untrusted entries have lost their privileges, as their new place is trusted. */
uint64_t fs_tree_maker_stripped(const struct fs_tree_maker *k);
void fs_tree_maker_free(struct fs_tree_maker *k); /* at any point: what is made stays. Takes NULL */

#endif
