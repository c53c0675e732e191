/* Changes of open files that wait in the mount (README.md, "Pending changes"). Without
 * fs_options.cache_close there are none, and none of these calls waits. */
#ifndef PAXFS_FS_PENDING_H
#define PAXFS_FS_PENDING_H

#include "fs/fs_internal.h"

#define FS_BATCH_EXTENTS 128u
#define FS_BATCH_STRIPES 8u

struct fs_batch_extent {
	uint64_t offset;  /* in the file */
	uint32_t at, len; /* in the batch's data */
};

struct fs_batch { /* what one transaction will carry */
	struct fs_node *node;
	uint64_t number; /* rises through the mount */
	uint64_t epoch;	 /* of its first change */
	struct fs_author author;
	bool due, flying;
	struct env_timer timer;
	TAILQ_ENTRY(fs_batch) link;

	struct buf data;
	struct fs_batch_extent extents[FS_BATCH_EXTENTS]; /* a later one covers earlier ones */
	uint32_t extent_count;
	uint64_t stripes[FS_BATCH_STRIPES];
	uint32_t stripe_count;
	uint64_t end;	   /* of the furthest extent */
	bool unprivileged; /* the data is by this writer, who may not keep set-id bits: */
	uint32_t writer_uid, writer_gid;

	unsigned set;	     /* FS_SET_MODE, _UID, _GID, _ATIME, _MTIME */
	struct fs_attr attr; /* their values, and ctime */
	uint32_t owner;	     /* before the first change of permissions */
	bool needs_owner;    /* somebody but root made such a change */

	struct kv_ahead *ahead; /* owned; it borrows `data`. May be NULL */
};

struct fs_pending { /* of an inode; keeps its node open */
	struct fs *fs;
	struct fs_batch *first, *second; /* owned; only the first one flies; second: may be NULL */
	bool flushing;			 /* the fiber exists ... */
	struct fiber *flusher;		 /* ... and has begun */
};

struct fs_loss {    /* that no fs__sync has reported; shells ignore the result of close */
	fs_ino ino; /* 0: a free place */
	int failure;
	bool permissions; /* a change of mode or owners is among it */
};

/* ---- pending.c ---- */

/* Both either keep the change and set *@pending, or return when the caller may send it itself. */
int fs__pending_write(struct fs_file *f, uint64_t epoch, uint64_t offset, struct slice data,
		      const struct fs_write_how *how, bool *pending);
int fs__pending_setattr(struct fs *fs, fs_ino ino, unsigned set, const struct fs_attr *in,
			const struct fs_writer *w, struct fs_attr *out, bool *pending);

void fs__pending_show(const struct fs *fs, struct fs_attr *a); /* lays the changes over @a */
uint64_t fs__pending_blocks(struct fs *fs, fs_ino ino); /* of 512 bytes; some may be stored, too */
/* @a is from a read that began when stats.flushes was @flushes. Replaces it if it may miss one. */
int fs__pending_recheck(struct fs *fs, uint64_t flushes, struct fs_attr *a);

/* ---- pending_flush.c ---- */

/* The inode's next batch; it must have less than two. */
struct fs_batch *fs__batch_new(struct fs *fs, struct fs_node *n, uint64_t epoch);
void fs__batch_due(struct fs_batch *b);
void fs__pending_hurry(struct fs *fs); /* all are due */

/* These wait until the present batches have landed or are dropped: the first one of an inode, or
 * all of an inode. ERR_INTERRUPTED, ERR_TIMEOUT. */
int fs__settle_first(struct fs *fs, struct fs_node *n);
int fs__settle(struct fs *fs, fs_ino ino);
int fs__settle_within(struct fs *fs, fs_ino ino, uint64_t ns);
int fs__settle_writer(struct fs_file *f);	    /* and the failure, if @f has failed */
int fs__settle_to_empty(struct fs *fs, fs_ino ino); /* and reports a loss of permissions */
/* The same, but a dropped batch is an error. For one inode, so is a failed writer that is still
 * open, and a loss that is not reported yet. */
int fs__sync(struct fs *fs, fs_ino ino);
int fs__sync_all(struct fs *fs);

void fs__note_loss(struct fs *fs, struct fs_loss loss);
void fs__pending_emptied(struct fs *fs, fs_ino ino); /* forgets a loss of contents */
void fs__pending_close(struct fs_file *f); /* it counts as closed already */
void fs__pending_doom(struct fs *fs);	   /* no batch of an earlier epoch may be sent any more */

static inline size_t fs__landing_of(fs_ino ino)
{
	return ino % FS_LANDINGS;
}

static inline int fs__file_failure(const struct fs_file *f)
{
	return f->failed ? f->node->failure : 0;
}

#endif
