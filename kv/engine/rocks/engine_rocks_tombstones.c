/* A new table spans all groups, so moving its tombstones to the last level may rewrite the whole
 * family. RocksDB's deletion collector ignores that cost, and the C API cannot change it in an open
 * database. So the keeper marks the tables of families that grow with the store. */
#include "kv/engine/rocks/engine_rocks_tombstones.h"


#include <string.h>

#include "base/env.h"
#include "kv/engine/rocks/engine_rocks.h"

#define SMALL_FAMILY_BYTES    (32u << 20)
#define RECORDS_PER_TOMBSTONE 64u	   /* a delete pays for rewriting so many */
#define BYTES_PER_SECOND      (256u << 10) /* and waiting pays for so much */

static bool is_of(const rocksdb_livefiles_t *tables, int i, unsigned family)
{
	const char *name = rocksdb.livefiles_column_family_name(tables, i);

	return strcmp(name, rocks__family_name(family)) == 0;
}

/* Also marks the tables that overlap it, except on the last level. */
static void mark(struct rocks *r, unsigned family, const rocksdb_livefiles_t *tables, int i)
{
	size_t first_len, last_len;
	const char *first = rocksdb.livefiles_smallestkey(tables, i, &first_len);
	const char *last = rocksdb.livefiles_largestkey(tables, i, &last_len);
	char *text = NULL;

	rocksdb.suggest_compact_range_cf(r->db, r->families[family], first, first_len, last,
					 last_len, &text);
	rocksdb.free(text);
}

/* Tombstones on the last level do not count: RocksDB drops them when no snapshot needs them. */
static void survey(struct rocks *r, unsigned family, struct rocks_tombstones *t, bool marks)
{
	const rocksdb_livefiles_t *tables = rocksdb.livefiles(r->db);
	int n = rocksdb.livefiles_count(tables);

	t->count = 0;
	t->last_level = 0;
	t->marked = marks;
	for (int i = 0; i < n; i++)
		if (is_of(tables, i, family) && rocksdb.livefiles_level(tables, i) > t->last_level)
			t->last_level = rocksdb.livefiles_level(tables, i);
	for (int i = 0; i < n; i++) {
		uint64_t count = rocksdb.livefiles_deletions(tables, i);

		if (count < ROCKS_TOMBSTONES_MIN || !is_of(tables, i, family) ||
		    (t->last_level > 0 && rocksdb.livefiles_level(tables, i) == t->last_level))
			continue;
		t->count += count;
		if (marks)
			mark(r, family, tables, i);
	}
	rocksdb.livefiles_destroy(tables);
}

static bool is_worth_it(struct rocks *r, unsigned family, uint64_t tombstones, uint64_t waited_ns)
{
	uint64_t bytes = rocks__files(r, family).tables;
	uint64_t records = rocks__property(r, family, "rocksdb.estimate-num-keys");

	return bytes <= SMALL_FAMILY_BYTES || records <= tombstones * RECORDS_PER_TOMBSTONE ||
	       bytes <= waited_ns / NS_PER_S * BYTES_PER_SECOND;
}

enum rocks_merge rocks__tombstones_tend(struct rocks *r, unsigned family,
					struct rocks_tombstones *t, bool is_short, uint64_t now_ns)
{
	uint64_t version = rocks__files(r, family).version;

	if (t->count == 0)
		t->since_ns = now_ns;
	if (version == 0 || version != t->version)
		survey(r, family, t, false);
	t->version = version;
	if (t->count == 0 || !(is_short || is_worth_it(r, family, t->count, now_ns - t->since_ns)))
		return ROCKS_MERGE_NONE;
	if (t->last_level == 0)
		return ROCKS_MERGE_NEW;
	if (!t->marked && !rocks__property(r, family, "rocksdb.compaction-pending")) {
		survey(r, family, t, true);
		t->since_ns = now_ns;
	}
	return ROCKS_MERGE_RUNS;
}
