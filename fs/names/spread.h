/* Chooses the places of new regular files (SPREAD.md). Fiber code. */
#ifndef PAXFS_FS_SPREAD_H
#define PAXFS_FS_SPREAD_H

#include "fs/fs_internal.h"

#define SPREAD_PRICE	   (256ull << 10) /* bytes of credit; a file earns only behind so many */
#define SPREAD_CREDIT_MAX  (16 * SPREAD_PRICE)
#define SPREAD_LARGE_BYTES (2 * SPREAD_PRICE) /* a file of this size pays for itself */
#define SPREAD_RUN_BYTES   (4ull << 20)
#define SPREAD_HEAVY_BYTES (1ull << 30)	 /* of a place whose new files all spread */
#define SPREAD_HEAVY_MIN   (16ull << 20) /* the same in a tight store, at least */
#define SPREAD_TIGHT_SHARE 64u		 /* so many heavy places fit on the fullest disk */
#define SPREAD_WEIGH_BYTES (64ull << 20) /* a mount adds so many between two weighings */
#define SPREAD_HEAVY_NS	   (60 * NS_PER_S) /* then a heavy place is weighed again */
#define SPREAD_VERSION_MIN 257u		   /* of a directory that others may have filled */
#define SPREAD_ANSWER_NS   (200 * NS_PER_MS)
#define SPREAD_CANDIDATES  3u

/* The place for a regular file in @parent. @size is NULL unless the caller knows it. Blocks for at
 * most (SPREAD_CANDIDATES + 1) * SPREAD_ANSWER_NS. */
uint16_t fs__spread_place(struct fs *fs, uint64_t counter, fs_ino parent, const uint64_t *size);
/* A new file in @place has got ERR_NOSPACE. True: it should try the place of @parent. */
bool fs__spread_refused(struct fs *fs, uint16_t place, fs_ino parent);
/* The store has refused @m for lack of space. */
void fs__spread_no_space(struct fs *fs, const struct txn_mini *m);
/* A write of [@offset, @end) has succeeded. The file had @size bytes before it. */
void fs__spread_wrote(struct fs *fs, struct fs_node *n, uint64_t size, uint64_t offset, uint64_t end);
void fs__spread_free(struct fs *fs);

uint32_t fs__group_at(const struct fs *fs, uint16_t place);

/* create.c: gives q->ino a new number, which may lie away from the parent. */
int fs__number_new(struct fs *fs, struct fs_make *q);
/* After the attempt with that number. True: q->ino has another number, for a last attempt. */
bool fs__number_again(struct fs *fs, struct fs_make *q, int *err);

/* lease_ahead.c: a lookup has found @n, and is about to read its inode in another group. */
void fs__lease_ahead(struct fs *fs, const struct fs_name *n);
/* A listing of @dir has given out @d. */
void fs__lease_listed(struct fs *fs, fs_ino dir, const struct fs_dentry *d);

/* Which stripes of a new file are to be near (../README.md, "Where stripes lie"). It does not block. */
enum fs_near fs__spread_near(struct fs *fs);

#endif
