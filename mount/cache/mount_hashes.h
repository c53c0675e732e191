/* Hashes of the pages that programs can change through a mapping. They outlast the copies, and tell
 * which pages of a dirty large folio nobody has changed (PAGES.md, rule 5). */
#ifndef PAXFS_MOUNT_CACHE_MOUNT_HASHES_H
#define PAXFS_MOUNT_CACHE_MOUNT_HASHES_H

#include "base/block_cache.h"

#define MOUNT_COPY_SIZE	 4096u /* a page, or a part of a larger one */
#define MOUNT_HASH_BLOCK 32u   /* neighbours whose hashes lie together */
#define MOUNT_HASH_BYTES 8u

struct mount_hashes {
	struct block_cache blocks; /* by node id; a hash is big-endian, and 0 if it is unknown */
	uint8_t secret[16];
	uint64_t key[MOUNT_COPY_SIZE / sizeof(uint64_t)]; /* from the secret */
};

/* Allocates nothing. A new @secret makes all hashes useless. block_cache_clear releases it. */
void mount__hashes_init(struct mount_hashes *h, uint64_t bytes_max, const uint8_t secret[16]);
/* In these three, @page counts in MOUNT_COPY_SIZE. Zeros fill @bytes up to that size. */
void mount__hash_set(struct mount_hashes *h, uint64_t node, uint64_t page, struct slice bytes);
void mount__hash_forget(struct mount_hashes *h, uint64_t node, uint64_t page);
bool mount__hash_matches(struct mount_hashes *h, uint64_t node, uint64_t page, struct slice bytes);

#endif
