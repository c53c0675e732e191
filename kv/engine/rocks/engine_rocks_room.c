/* Space comes back after deletes. RocksDB frees what a tombstone hides when it merges the tables of
 * both, and merges new tables when there are four: after the last delete of many that is never. So
 *
 * - a table that is full of tombstones is merged, on every level: at once, unless its family is
 *   large (engine_rocks_tombstones.c);
 * - when the disk is short of space, every new table is;
 * - the keeper thread asks the driver to flush deletes (the driver then cuts the log), lets the reserve
 *   grow, and updates the figures of engine_space(). It waits for no flush and no compaction;
 * - the collector thread moves live data out of blob files that are partly dead.
 *
 * Only a close waits for these threads. */
#include "base/env.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "kv/engine/rocks/engine_rocks_tombstones.h"

#define LOOK_NS	     NS_PER_S
#define LOOK_SOON_NS (40 * NS_PER_MS)
#define MANIFEST_NS  (300 * NS_PER_S) /* between two checks of it */
#define MERGING_MAX  (1024ull << 20) /* a compaction reads at most 25 tables */

#define AMONG 128u /* successive records with ROCKS_TOMBSTONES_MIN: RocksDB merges the table */

/* On a short disk, a compaction may wait for space. It must stall no write, and no other compaction:
 * without a soft limit, RocksDB runs several at a time. */
#define MERGE_OPTIONS 4u
static const char *const merge_names[MERGE_OPTIONS] = {
	"level0_file_num_compaction_trigger", "level0_slowdown_writes_trigger",
	"level0_stop_writes_trigger", "soft_pending_compaction_bytes_limit"};
static const char *const merge_usual[MERGE_OPTIONS] = {"4", "20", "36", "68719476736"};
static const char *const merge_short[MERGE_OPTIONS] = {"1", "1000000", "1000000", "0"};
#define TABLES_NO_STALL 1000000

bool rocks__holds_user_data(unsigned family)
{
	return family == ROCKS_TABLE(TABLE_DATA) || family == ROCKS_TABLE(TABLE_HISTORY) ||
	       rocks__has_blobs(family);
}

/* STATE does so by the index of the history. */
static bool grows_with_the_store(unsigned family)
{
	return family == ROCKS_TABLE(TABLE_DATA) || family == ROCKS_TABLE(TABLE_BLOCK) ||
	       family == ROCKS_TABLE(TABLE_HISTORY) || family == ROCKS_TABLE(TABLE_STATE);
}

void rocks__options_room(rocksdb_options_t *o, unsigned family)
{
	if (rocks__holds_user_data(family)) {
		if (grows_with_the_store(family))
			return;
		rocksdb.options_add_compact_on_deletion_collector_factory(o, AMONG,
									  ROCKS_TOMBSTONES_MIN);
		return;
	}
	rocksdb.options_set_level0_slowdown_writes_trigger(o, TABLES_NO_STALL);
	rocksdb.options_set_level0_stop_writes_trigger(o, TABLES_NO_STALL);
}

/* ---- the keeper ---- */

struct keeper {
	struct engine_room room;
	struct rocks_tombstones tombstones[ROCKS_FAMILIES];
	enum rocks_merge due[ROCKS_FAMILIES];
};

/* If it fails, the next look tries again. STATE takes only the first option, so it never stalls. */
static void merge_tables(struct rocks *r, const struct keeper *k)
{
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++) {
		bool user_data = rocks__holds_user_data(i);
		bool all = (user_data && k->room.is_short) || k->due[i] == ROCKS_MERGE_NEW;

		if (r->room.merges_all[i] == all ||
		    !rocks__set_options(r, i, user_data ? MERGE_OPTIONS : 1, merge_names,
					all ? merge_short : merge_usual))
			continue;
		r->room.merges_all[i] = all;
		atomic_fetch_add(&r->room.changes, 1);
	}
}

/* Returns whether tombstones are on their way down, also between two compactions. */
static bool merge_tombstones(struct rocks *r, struct keeper *k)
{
	bool runs = false;

	for (unsigned i = 0; i < ROCKS_FAMILIES; i++) {
		if (r->no_compaction || !grows_with_the_store(i))
			continue;
		k->due[i] = rocks__tombstones_tend(r, i, &k->tombstones[i], k->room.is_short,
						   mono_clock_ns());
		if (k->due[i] == ROCKS_MERGE_NEW)
			merge_tables(r, k);
		runs |= k->due[i] == ROCKS_MERGE_RUNS;
	}
	return runs && atomic_load(&r->reserve.compactions_waiting) == 0;
}

/* Does a compaction make progress, or is one about to begin? RocksDB counts a compaction as running
 * until it has deleted its files. */
static bool merges(struct rocks *r)
{
	unsigned waiting = atomic_load(&r->reserve.compactions_waiting);

	for (unsigned i = 0; i < ROCKS_FAMILIES && !waiting && !r->no_compaction; i++)
		if ((rocks__holds_user_data(i) || grows_with_the_store(i)) &&
		    rocks__property(r, i, "rocksdb.compaction-pending"))
			return true;
	return rocks__property(r, ROCKS_META, "rocksdb.num-running-compactions") > waiting;
}

/* Returns whether RocksDB merges. `settled` comes last: see rocks__space. @k may be NULL. */
static bool update_figures(struct rocks *r, struct keeper *k)
{
	uint64_t changes = atomic_load(&r->room.changes);
	bool busy = (k && merge_tombstones(r, k)) || merges(r);

	atomic_store(&r->room.merging, u64_min(rocks__figures_update(r), MERGING_MAX));
	if (!r->no_compaction && !rocks__blobs_survey(r))
		return busy;
	if (!busy)
		atomic_store(&r->room.settled, changes);
	return busy;
}

static void look(struct rocks *r, struct keeper *k)
{
	struct engine_room *room = &k->room;
	struct engine_room_seen seen;
	struct engine_room_todo todo;
	struct engine_space space = {0};
	bool busy = update_figures(r, k);

	if (!rocks__space_seen(r, &space, &seen))
		return;
	rocks__reserve_tend(r, space.unflushed + (busy ? space.merging : 0));
	if (r->no_compaction)
		return;
	rocks__check_broken(r);
	seen.now_ns = mono_clock_ns();
	todo = engine_room_look(room, &seen);
	merge_tables(r, k);
	if (todo.flush || seen.unflushed == 0)
		atomic_store(&r->base.wants_room, todo.flush);
	atomic_store(&r->room.usable, room->is_short ? seen.disk_free : UINT64_MAX);
	if (todo.move)
		rocks__worker_wake(&r->room.collector);
}

static void *keeper(void *arg)
{
	struct rocks *r = arg;
	struct keeper k = {0};
	uint64_t checked_ns = mono_clock_ns();
	bool soon;

	do {
		look(r, &k);
		rocks__disk_tend(r, mono_clock_ns());
		if (mono_clock_ns() - checked_ns >= MANIFEST_NS) {
			(void)rocks__manifest_mend(r->manifest);
			checked_ns = mono_clock_ns();
		}
		soon = k.room.is_short ||
		       atomic_load(&r->room.settled) != atomic_load(&r->room.changes);
	} while (rocks__worker_sleep(&r->room.keeper, soon ? LOOK_SOON_NS : LOOK_NS));
	return NULL;
}

static void *collector(void *arg)
{
	struct rocks *r = arg;
	bool more = false;

	while (rocks__worker_sleep(&r->room.collector, more ? 0 : 60 * NS_PER_S))
		more = rocks__blobs_tend(r, atomic_load(&r->room.usable)) ||
		       rocks__purge_tend(r, atomic_load(&r->room.usable));
	return NULL;
}

void rocks__room_changed(struct rocks *r)
{
	atomic_fetch_add(&r->room.changes, 1);
	rocks__worker_wake(&r->room.keeper);
}

int rocks__room_start(struct rocks *r)
{
	int err;

	atomic_store(&r->room.usable, UINT64_MAX);
	(void)update_figures(r, NULL);
	err = rocks__worker_start(&r->room.keeper, keeper, r);
	return err || r->no_compaction ? err : rocks__worker_start(&r->room.collector, collector, r);
}
