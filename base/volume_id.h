/* How numbers and keys name their volume (docs/internals/quotas.md).
 * A number in a volume is place (15) | volume (12) | counter (36). */
#ifndef PAXFS_BASE_VOLUME_ID_H
#define PAXFS_BASE_VOLUME_ID_H

#include "base/bytes.h"
#include "base/key_kind.h"

#define VOLUME_SHIFT 36
#define VOLUME_FIRST 2048u /* with lower ids, a released `fsck --repair` would raise the counter   \
			    */
#define VOLUME_IDS   2048u
#define VOLUME_BENCH 3040u /* no volume: the keys of `paxfs bench` have these bits */

struct volume_size {
	uint64_t bytes, inodes;
};

/* 0: the rest of the store. */
static inline uint32_t volume_of(uint64_t number)
{
	uint32_t id = (uint32_t)(number >> VOLUME_SHIFT) % (VOLUME_FIRST + VOLUME_IDS);

	return id < VOLUME_FIRST || id == VOLUME_BENCH ? 0 : id;
}

static inline uint64_t volume_strip(uint64_t number)
{
	return number ^ (uint64_t)volume_of(number) << VOLUME_SHIFT;
}

/* The volume that pays for @key, or 0. Only blocks, names, inodes and attributes count. */
static inline uint32_t volume_of_key(struct slice key)
{
	uint8_t kind = key_kind(key);
	bool counts = kind == FS_KIND_BLOCK || kind == FS_KIND_DENTRY || kind == FS_KIND_INODE ||
		      kind == FS_KIND_XATTR;

	return counts && key.p[0] < 0x80 ? volume_of(be64_get(key.p + 2)) : 0;
}

/* Adds what such a key costs with a value of @len bytes. */
static inline void volume_charge(struct volume_size *sum, struct slice key, size_t len)
{
	sum->bytes += key_kind(key) == FS_KIND_BLOCK ? len : key.len + len;
	sum->inodes += key_kind(key) == FS_KIND_INODE;
}

static inline bool volume_size_eq(struct volume_size a, struct volume_size b)
{
	return a.bytes == b.bytes && a.inodes == b.inodes;
}

#endif
