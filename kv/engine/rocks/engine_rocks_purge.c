/* Compactions of whole families (engine.md, "Range deletes").
 *
 * Up to version 0.4.0, the engine reused the numbers of generations. So a living generation may
 * have keys that only a range delete hides. A family is *unpurged* from any write of such a program
 * until its tables hold no range delete. */
#include <string.h>

#include "base/err.h"
#include "base/logger.h"
#include "kv/engine/rocks/engine_rocks.h"

/* The number of the flush that wrote the record, u64; a bit for each unpurged family, u32. An older
 * program counts its flushes, too, but leaves this record behind. */
#define KEY_UNPURGED "unpurged"
#define RECORD_SIZE  12u
#define ALL_TABLES   (((1u << TABLE_COUNT) - 1) << ROCKS_TABLE(0))

#define SPARE_BYTES (8u << 20)
#define RETRY_PAUSE 10u /* times as long as a compaction that has left range deletes */

int rocks__purge_load(struct rocks *r, bool is_new)
{
	struct buf value = BUF_INIT;
	int err = rocks__read(r, r->read, ROCKS_META, slice_str(KEY_UNPURGED), &value);

	if (!err && value.len == RECORD_SIZE && le64_get(value.data) == r->flushes)
		atomic_store(&r->purge.families, le32_get(value.data + 8));
	else
		atomic_store(&r->purge.families, is_new ? 0 : ALL_TABLES);
	buf_release(&value);
	return err == ERR_NOT_FOUND ? 0 : err;
}

void rocks__purge_save(struct rocks *r, rocksdb_writebatch_t *writes)
{
	uint8_t value[RECORD_SIZE];

	le64_put(value, r->flushes);
	le32_put(value + 8, atomic_load(&r->purge.families));
	rocksdb.writebatch_put_cf(writes, r->families[ROCKS_META], KEY_UNPURGED,
				  strlen(KEY_UNPURGED), (const char *)value, sizeof(value));
}

bool rocks__is_unpurged(struct rocks *r, unsigned family)
{
	return atomic_load(&r->purge.families) >> family & 1;
}

/* A compaction reports no error, so only the tables can tell that it has worked. */
static bool may_have_range_deletes(struct rocks *r, unsigned family)
{
	char *text = rocksdb.property_value_cf(r->db, r->families[family],
					       "rocksdb.aggregated-table-properties");
	bool may = !text || !strstr(text, "# range deletions=0;");

	rocksdb.free(text);
	return may;
}

/* A compaction that waits for space would keep the collector from freeing any. Readers may hold on
 * to all old tables meanwhile. */
static bool has_space(struct rocks *r, unsigned family, uint64_t usable)
{
	uint64_t need = 2 * rocks__property(r, family, "rocksdb.live-sst-files-size") + SPARE_BYTES;

	return !rocks__starved(r) && atomic_load(&r->reserve.compactions_waiting) == 0 &&
	       need <= u64_min(usable, rocks__free_bytes(r));
}

static void compact_family(struct rocks *r, unsigned family)
{
	uint8_t last[ROCKS_PREFIX];

	memset(last, 0xff, sizeof(last));
	rocks__compact(r, family, slice_of(last, 0), slice_of(last, sizeof(last)));
	rocks__room_changed(r);
}

void rocks__purge_damage(struct engine *e)
{
	struct rocks *r = rocks_of(e);
	unsigned damaged = atomic_exchange(&r->purge.damaged, 0) & ALL_TABLES;

	if (!damaged || r->no_compaction)
		return;
	atomic_fetch_or(&r->purge.due, damaged);
	rocks__worker_wake(&r->room.collector);
}

static bool purge(struct rocks *r, unsigned family)
{
	uint64_t begin = mono_clock_ns(), end;

	if (!may_have_range_deletes(r, family))
		return true;
	compact_family(r, family);
	end = mono_clock_ns();
	r->purge.next_ns[family] = end + (end - begin) * RETRY_PAUSE;
	return !may_have_range_deletes(r, family);
}

bool rocks__purge_tend(struct rocks *r, uint64_t usable)
{
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++) {
		if (atomic_load(&r->purge.due) >> i & 1 && has_space(r, i, usable)) {
			atomic_fetch_and(&r->purge.due, ~(1u << i));
			compact_family(r, i);
		}
		if (!rocks__is_unpurged(r, i) || mono_clock_ns() < r->purge.next_ns[i] ||
		    !has_space(r, i, usable) || !purge(r, i))
			continue;
		atomic_store(&r->dirty, true);
		if (atomic_fetch_and(&r->purge.families, ~(1u << i)) == 1u << i)
			log_info("engine %s: no range deletes of older versions are left", r->dir);
		return true;
	}
	return false;
}
