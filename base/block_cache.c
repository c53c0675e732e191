#include "base/block_cache.h"

#include <string.h>
#include <uthash.h>

#include "base/mem.h"

struct cached_block {
	uint64_t index;
	struct cached_file *file;
	TAILQ_ENTRY(cached_block) link;
	UT_hash_handle hh;
	size_t len;
	uint8_t bytes[];
};

struct cached_file { /* has at least one block */
	uint64_t id, tag;
	struct cached_block *blocks;
	UT_hash_handle hh;
};

/* With the smallest hash table, for its blocks. */
#define FILE_BYTES                                                                                 \
	(sizeof(struct cached_file) + sizeof(UT_hash_table) +                                      \
	 HASH_INITIAL_NUM_BUCKETS * sizeof(UT_hash_bucket))

static struct cached_file *file_find(struct block_cache *c, uint64_t id)
{
	struct cached_file *f;

	HASH_FIND(hh, c->files, &id, sizeof(id), f);
	return f;
}

static struct cached_block *block_find(struct block_cache *c, uint64_t file, uint64_t tag,
				       uint64_t index)
{
	struct cached_file *f = file_find(c, file);
	struct cached_block *b = NULL;

	if (f && f->tag == tag)
		HASH_FIND(hh, f->blocks, &index, sizeof(index), b);
	return b;
}

/* True: the file has further blocks. */
static bool block_free(struct block_cache *c, struct cached_block *b)
{
	struct cached_file *f = b->file;

	HASH_DEL(f->blocks, b);
	TAILQ_REMOVE(&c->used, b, link);
	c->bytes -= sizeof(*b) + b->len;
	mem_free(b);
	if (f->blocks)
		return true;
	HASH_DEL(c->files, f);
	c->bytes -= FILE_BYTES;
	mem_free(f);
	return false;
}

void block_cache_init(struct block_cache *c, uint64_t bytes_max)
{
	*c = (struct block_cache){.bytes_max = bytes_max};
	TAILQ_INIT(&c->used);
}

void block_cache_drop(struct block_cache *c, uint64_t file)
{
	const struct cached_file *f = file_find(c, file);

	while (f && block_free(c, f->blocks))
		continue;
}

void block_cache_clear(struct block_cache *c)
{
	while (c->files)
		block_cache_drop(c, c->files->id);
}

void block_cache_put(struct block_cache *c, uint64_t file, uint64_t tag, uint64_t index,
		     struct slice data)
{
	struct cached_block *b = block_find(c, file, tag, index);
	struct cached_file *f = file_find(c, file);

	if (b)
		(void)block_free(c, b);
	else if (f && f->tag != tag)
		block_cache_drop(c, file);
	b = mem_try_alloc(sizeof(*b) + data.len);
	if (!b)
		return;
	f = file_find(c, file);
	if (!f) {
		f = mem_must_alloc(sizeof(*f));
		*f = (struct cached_file){.id = file, .tag = tag};
		HASH_ADD(hh, c->files, id, sizeof(f->id), f);
		c->bytes += FILE_BYTES;
	}
	*b = (struct cached_block){.index = index, .file = f, .len = data.len};
	if (data.len > 0)
		memcpy(b->bytes, data.p, data.len);
	HASH_ADD(hh, f->blocks, index, sizeof(b->index), b);
	TAILQ_INSERT_TAIL(&c->used, b, link);
	c->bytes += sizeof(*b) + data.len;
	while (c->bytes > c->bytes_max)
		(void)block_free(c, TAILQ_FIRST(&c->used));
}

uint8_t *block_cache_get(struct block_cache *c, uint64_t file, uint64_t tag, uint64_t index,
			 size_t *len)
{
	struct cached_block *b = block_find(c, file, tag, index);

	if (!b)
		return NULL;
	TAILQ_REMOVE(&c->used, b, link);
	TAILQ_INSERT_TAIL(&c->used, b, link);
	*len = b->len;
	return b->bytes;
}

void block_cache_each(const struct block_cache *c, block_cache_fn *visit, void *ctx)
{
	const struct cached_block *b;

	TAILQ_FOREACH(b, &c->used, link)
		visit(ctx, b->file->id, b->index, slice_of(b->bytes, b->len));
}
