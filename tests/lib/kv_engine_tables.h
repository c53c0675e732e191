/* Changes the files of a closed engine through RocksDB itself. A failure ends the process. */
#ifndef PAXFS_TESTS_LIB_KV_ENGINE_TABLES_H
#define PAXFS_TESTS_LIB_KV_ENGINE_TABLES_H

#include "kv/engine/engine.h"

#define TABLES_LEVELS	 7u
#define TABLES_PER_LEVEL 3u

struct table_file {
	char name[32];	    /* in the engine's directory, with a leading slash */
	uint64_t blocks[3]; /* a byte of its first, a middle and its last block of records */
};

/* Deals the records of @table out to all levels in turn, as a large store has them. */
void tables_spread(const char *dir, enum engine_table table,
		   struct table_file out[TABLES_LEVELS][TABLES_PER_LEVEL]);

/* Counts a flush, as version 0.4.0 does. */
void tables_flush_as_old(const char *dir);
/* As version 0.4.0 does, in TABLE_DATA of group 1: stages @key, or with NULL deletes the whole
 * generation. It flushes, and merges no tables. */
void tables_stage_as_old(const char *dir, uint32_t generation, const char *key);

#endif
