/* Numbered blocks of files in bounded memory. The least recently used block goes first. */
#ifndef PAXFS_BASE_BLOCK_CACHE_H
#define PAXFS_BASE_BLOCK_CACHE_H

#include "base/list.h"
#include "base/slice.h"

struct block_cache {
	struct cached_file *files;
	TAILQ_HEAD(, cached_block) used; /* the oldest first */
	uint64_t bytes, bytes_max;	 /* headers included */
};

void block_cache_init(struct block_cache *c, uint64_t bytes_max);
void block_cache_clear(struct block_cache *c); /* also releases it */
void block_cache_drop(struct block_cache *c, uint64_t file);

/* Stores a copy of @data. All blocks of a file have one @tag: a new tag drops the others. Without
 * memory, the cache no longer has this block. */
void block_cache_put(struct block_cache *c, uint64_t file, uint64_t tag, uint64_t index,
		     struct slice data);
/* The block's bytes and their number, or NULL. They are borrowed until the next put, drop or clear,
 * and the caller may change them. */
uint8_t *block_cache_get(struct block_cache *c, uint64_t file, uint64_t tag, uint64_t index,
			 size_t *len);
/* Visits all blocks, the least recently used one first. @visit must not change the cache. */
typedef void block_cache_fn(void *ctx, uint64_t file, uint64_t index, struct slice data);
void block_cache_each(const struct block_cache *c, block_cache_fn *visit, void *ctx);

#endif
