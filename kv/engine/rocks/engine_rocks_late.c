/* Syncs late cells before RocksDB writes a table (cell/README.md, "Late cells"). A sync before
 * engine_flush() would miss later commits, and the flushes that RocksDB begins by itself. */
#include <string.h>

#include "kv/engine/engine_cells.h"
#include "kv/engine/rocks/engine_rocks.h"

/* RocksDB raises this number whenever it seals a memtable of references. 0: it is unknown. */
static uint64_t block_version(struct rocks *r)
{
	if (r->late.is_closing)
		return 0;
	return rocks__property(r, ROCKS_TABLE(TABLE_BLOCK), "rocksdb.current-super-version-number");
}

/* A flush writes a table for each family. They share one sync, because each sync costs seeks. */
void rocks__late_file_created(const char *path)
{
	const char *suffix = strrchr(path, '.');
	struct rocks *r = suffix && strcmp(suffix, ".sst") == 0 ? rocks__engine_at(path) : NULL;
	uint64_t version;

	if (!r || !atomic_load(&r->base.late_cells))
		return;
	pthread_mutex_lock(&r->late.lock);
	version = block_version(r);
	if (version == 0 || version != r->late.synced_version)
		engine__cells_sync(&r->base);
	r->late.synced_version = version;
	pthread_mutex_unlock(&r->late.lock);
}

void rocks__late_close(struct rocks *r)
{
	pthread_mutex_lock(&r->late.lock);
	r->late.is_closing = true;
	pthread_mutex_unlock(&r->late.lock);
}
