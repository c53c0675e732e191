/* The kinds of stored keys: place (2) | number (8) | kind (1) | rest. fs/README.md has their records.
 * Stores and released programs have these bytes, so none may change. */
#ifndef PAXFS_BASE_KEY_KIND_H
#define PAXFS_BASE_KEY_KIND_H

#include "base/slice.h"

#define KEY_KIND_AT 10u

#define FS_KIND_BLOCK	'B' /* lives in the engine's block table */
#define FS_KIND_DENTRY	'D' /* its value begins with the number of an inode */
#define FS_KIND_SYSTEM	'F'
#define FS_KIND_REAP	'G'
#define FS_KIND_HOLD	'H' /* the root's: who has which orphan open */
#define FS_KIND_INODE	'I'
#define FS_KIND_LOCK	'L'
#define FS_KIND_MOUNT	'M' /* the root's: the mounts */
#define FS_KIND_QUEUE	'Q' /* the root's: orphans that the mounts are asked for */
#define FS_KIND_STRIPES 'S'
#define FS_KIND_XATTR	'X'
#define KV_KIND_BENCH	'K'
#define KV_KIND_META	'M' /* in meta's places */

/* The rest of a key of FS_KIND_REAP. */
enum fs_reap_what { FS_REAP_INODE = 1, FS_REAP_DATA = 2, FS_REAP_STAGED = 3 };

/* As the cleaner in a tenant's record of FS_KIND_MOUNT. No session has this id, and no mount gives
 * work to one that has a cleaner. */
#define FS_CLEANER_OF_TENANT UINT64_MAX

static inline uint8_t key_kind(struct slice key) /* 0: it is too short */
{
	return key.len > KEY_KIND_AT ? key.p[KEY_KIND_AT] : 0;
}

/* A full store with snapshots still changes the records of locks, mounts and garbage. */
static inline bool key_kind_is_bookkeeping(uint8_t kind)
{
	return kind == FS_KIND_REAP || kind == FS_KIND_HOLD || kind == FS_KIND_LOCK ||
	       kind == FS_KIND_MOUNT || kind == FS_KIND_QUEUE;
}

/* It also deletes the parts of files that have no name any more. */
static inline bool key_kind_is_reaped(uint8_t kind)
{
	return kind == FS_KIND_BLOCK || kind == FS_KIND_INODE || kind == FS_KIND_STRIPES ||
	       kind == FS_KIND_XATTR;
}

#endif
