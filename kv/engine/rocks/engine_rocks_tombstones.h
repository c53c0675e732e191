/* Merges tables that hold tombstones, once that is worth its cost (engine.md, "Tombstones"). */
#ifndef PAXFS_KV_ENGINE_ROCKS_TOMBSTONES_H
#define PAXFS_KV_ENGINE_ROCKS_TOMBSTONES_H

#include <stdint.h>

#define ROCKS_TOMBSTONES_MIN 32u /* a table with fewer waits for RocksDB's usual merges */

struct rocks;

struct rocks_tombstones {  /* of one family; begins as zeros */
	uint64_t version;  /* of the files that were counted */
	uint64_t count;	   /* in the tables that a merge would move down */
	uint64_t since_ns; /* they have waited since then */
	int last_level;	   /* the deepest one that has a table */
	bool marked;	   /* RocksDB was asked to merge these files */
};

enum rocks_merge {
	ROCKS_MERGE_NONE,
	ROCKS_MERGE_RUNS, /* or is about to. It moves the tombstones down by one level */
	ROCKS_MERGE_NEW,  /* due, but RocksDB marks no table while all are on level 0 */
};

/* Waits for no compaction. */
enum rocks_merge rocks__tombstones_tend(struct rocks *r, unsigned family,
					struct rocks_tombstones *t, bool is_short, uint64_t now_ns);

#endif
