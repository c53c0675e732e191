/* The kinds of stored keys: place (2) | number (8) | kind (1) | rest. fs/README.md has their records.
 * Nodes check the records that tenants write, so the sizes and offsets that they need are here too.
 * Stores and released programs have these bytes, so none may change. */
#ifndef PAXFS_BASE_KEY_KIND_H
#define PAXFS_BASE_KEY_KIND_H

#include "base/slice.h"

#define KEY_KIND_AT 10u
#define KEY_NAME_HEAD 19u /* bytes of a dentry's key before the name: they end with its hash */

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

/* ---- records: sizes and offsets in bytes; fs/format.h builds its fields on them ---- */

#define FS_INODE_SIZE	      128u /* a symlink's target follows */
#define FS_INODE_ORPHAN_AT    1u   /* behind the record's version */
#define FS_INODE_TYPE_AT      6u
#define FS_INODE_MTIME_AT     48u  /* readers change no later field */
#define FS_INODE_DATA_ID_AT   72u
#define FS_INODE_PERM_VERSION_AT 88u
#define FS_INODE_PARENT_AT    96u
#define FS_INODE_NAME_HASH_AT 104u

#define FS_DENTRY_SIZE 10u
#define FS_TIE_BITS    7 /* the low bits of a name's hash are left to its tie */
#define FS_TIES_MAX    (1u << FS_TIE_BITS)

#define FS_STRIPES_PER_CHUNK   4096u /* bits of one S value */
#define FS_STRIPES_CHUNK_BYTES (FS_STRIPES_PER_CHUNK / 8u)

#define FS_REAP_SIZE 24u
#define FS_HOLD_SIZE 8u

#define FS_MOUNT_SIZE	    16u
#define FS_MOUNT_CURSOR_AT  0u
#define FS_MOUNT_CLEANER_AT 8u

#define FS_QUEUE_SIZE	    16u
#define FS_QUEUE_HEAD_AT    0u
#define FS_QUEUE_CHANGES_AT 8u

#define FS_BATCH_OWNER_AT 0u
#define FS_BATCH_HEAD	  8u	/* the orphans follow, with 8 bytes each */
#define FS_BATCH_MAX	  1024u /* orphans */

static_assert(FS_INODE_NAME_HASH_AT + 8 <= FS_INODE_SIZE, "an inode has its name hash");
static_assert(FS_MOUNT_CLEANER_AT + 8 <= FS_MOUNT_SIZE, "an M record has its cleaner");
static_assert(FS_QUEUE_CHANGES_AT + 8 <= FS_QUEUE_SIZE, "a Q record has its count of changes");
static_assert(FS_BATCH_OWNER_AT + 8 <= FS_BATCH_HEAD, "a batch's head has its owner");

/* ---- keys ---- */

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
