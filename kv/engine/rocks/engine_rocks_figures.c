/* The sizes of RocksDB's files, and the size of the cache, which follows them. RocksDB walks all
 * blob files for each answer, under its lock. So the engine asks only when the files have changed,
 * and engine_stats_get() never asks. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/mem.h"
#include "kv/engine/rocks/engine_rocks.h"

#define CACHE_OF_TABLES 16u /* filters and indexes take about a thirtieth of the tables */
#define CACHE_OF_RAM	8u

/* ---- the cache ---- */

/* The rest of the first line of @path that begins with @prefix, to be freed; or NULL. */
static char *line_behind(const char *path, const char *prefix)
{
	FILE *f = fopen(path, "re");
	char line[1024], *rest = NULL;

	while (f && !rest && fgets(line, sizeof(line), f)) {
		line[strcspn(line, "\n")] = '\0';
		if (strncmp(line, prefix, strlen(prefix)) == 0)
			rest = mem_must_strdup(line + strlen(prefix));
	}
	if (f)
		fclose(f);
	return rest;
}

static uint64_t limit_in(const char *root, const char *cgroup, const char *name)
{
	char *path = mem_must_printf("%s/sys/fs/cgroup%s/%s", root, cgroup, name);
	char *text = line_behind(path, "");
	uint64_t limit = text ? strtoull(text, NULL, 10) : 0;

	mem_free(text);
	mem_free(path);
	return limit ? limit : UINT64_MAX;
}

uint64_t rocks__cache_max(const char *root)
{
	uint64_t ram = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
	char *path = mem_must_printf("%s/proc/self/cgroup", root);
	char *cgroup = line_behind(path, "0::");

	ram = u64_min(ram, limit_in(root, "/memory", "memory.limit_in_bytes")); /* version 1 */
	for (char *end = cgroup ? cgroup + strlen(cgroup) : NULL; end; end = strrchr(cgroup, '/')) {
		*end = '\0';
		ram = u64_min(ram, limit_in(root, cgroup, "memory.max"));
	}
	mem_free(cgroup);
	mem_free(path);
	return ram / CACHE_OF_RAM;
}

static void size_cache(struct rocks *r, uint64_t tables)
{
	uint64_t least = r->memtable_max; /* the other half of the memory */
	uint64_t size = u64_min(least + tables / CACHE_OF_TABLES, r->figures.cache_max);

	rocksdb.cache_set_capacity(r->cache, (size_t)u64_max(size, least));
}

/* ---- files ---- */

static const struct rocks_files *files_locked(struct rocks *r, unsigned family)
{
	uint64_t version = rocks__property(r, family, "rocksdb.current-super-version-number");
	struct rocks_files *f = &r->figures.files[family];

	if (version == 0 || version != f->version) {
		f->version = version;
		f->tables = rocks__property(r, family, "rocksdb.live-sst-files-size");
		f->blobs = rocks__property(r, family, "rocksdb.live-blob-file-size");
		f->garbage = rocks__property(r, family, "rocksdb.live-blob-file-garbage-size");
	}
	return f;
}

struct rocks_files rocks__files(struct rocks *r, unsigned family)
{
	struct rocks_files f;

	pthread_mutex_lock(&r->figures.lock);
	f = *files_locked(r, family);
	pthread_mutex_unlock(&r->figures.lock);
	return f;
}

uint64_t rocks__figures_update(struct rocks *r)
{
	uint64_t tables = 0, blobs = 0, blocks;

	pthread_mutex_lock(&r->figures.lock);
	blocks = rocks__property(r, ROCKS_TABLE(TABLE_BLOCK), "rocksdb.cur-size-all-mem-tables");
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++) {
		const struct rocks_files *f = files_locked(r, i);

		tables += f->tables;
		blobs += f->blobs;
		if (i == ROCKS_TABLE(TABLE_BLOCK))
			blocks += rocks__less(f->tables + f->blobs, f->garbage);
	}
	atomic_store(&r->figures.block_bytes, blocks);
	atomic_store(&r->figures.disk_bytes, tables + blobs);
	size_cache(r, tables);
	pthread_mutex_unlock(&r->figures.lock);
	return tables;
}

void rocks__stats(struct engine *e, struct engine_stats *out)
{
	struct rocks *r = rocks_of(e);
	uint64_t held = atomic_load(&e->held_bytes);

	out->block_bytes = held + atomic_load(&r->figures.block_bytes);
	out->block_slack = 2 * r->memtable_max; /* four flushes, then their tables are merged */
	out->memory_bytes =
		held + atomic_load(&r->memtable_bytes) + rocksdb.cache_get_usage(r->cache);
	out->disk_bytes = atomic_load(&r->figures.disk_bytes);
}
