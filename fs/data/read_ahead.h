/* Read-ahead: background fibers fetch the blocks that a sequential reader will ask for next
 * (README.md, "Read-ahead"). */
#ifndef PAXFS_FS_READ_AHEAD_H
#define PAXFS_FS_READ_AHEAD_H

#include "fs/fs_internal.h"

#define FS_AHEAD_PIECE	     (256ull * 1024) /* bytes of one request */
#define FS_AHEAD_WINDOW_MAX  32u	     /* pieces of one open file */
#define FS_AHEAD_FLIGHTS_MAX 16u	     /* requests under way, shared by all readers */
#define FS_AHEAD_SLOW_NS     (150 * NS_PER_MS) /* half the time after which a client asks again */
#define FS_AHEAD_IDLE_NS     (2 * NS_PER_S)    /* after that, a reader leaves its share to others */

static_assert(FS_AHEAD_PIECE % BLOCK_SIZE == 0, "a piece has whole blocks");
static_assert(STRIPE_SIZE % FS_AHEAD_PIECE == 0, "a piece lies in one stripe");

static inline struct fs_contents fs__contents_of(const struct fs_inode *rec)
{
	return (struct fs_contents){rec->data_id, rec->data_version, rec->size};
}

static inline bool fs__contents_eq(struct fs_contents a, struct fs_contents b)
{
	return a.data_id == b.data_id && a.data_version == b.data_version && a.size == b.size;
}

/* As fs__take_blocks, but the new pieces of @out point into the result of @op. */
int fs__lend_blocks(const struct fs_op *op, uint32_t from, uint64_t offset, uint64_t end,
		    struct fs_data *out);

/* Notes a read of [offset, offset + len) and fetches what follows it. Lends the empty @out as much
 * of the range's beginning as was fetched, perhaps nothing; waits for pieces that are under way.
 * These bytes are true only if an inode that the caller reads afterwards has the contents *of.
 * ERR_INTERRUPTED, ERR_NOMEM, ERR_CORRUPT. */
int fs__ahead_take(struct fs_file *f, uint64_t offset, size_t len, struct fs_data *out,
		   struct fs_contents *of);
/* Drops all pieces of the file. Never waits. */
void fs__ahead_drop(struct fs_file *f);

#endif
