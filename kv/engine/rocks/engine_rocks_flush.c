/* Writes; flushes of all families at once; figures. */
#include <string.h>

#include "base/check.h"
#include "base/env.h"
#include "base/err.h"
#include "base/logger.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "kv/engine/rocks/engine_rocks_calls.h"

#define KEY_FLUSHES "flushes"
#define KEY_TICK    "tick"

#define RECORD_OVERHEAD 32u /* of a record in a memtable, beside its place in a batch: more than it is */

[[noreturn]] static void broken(struct rocks *r, const char *why)
{
	(void)rocks__manifest_mend(r->manifest);
	if (r->broken)
		r->broken(r->ctx, why);
	logger_die("engine %s: " LOG_NAME, r->dir, why);
}

/* ---- flush ---- */

/* A key that is put and removed at once: until the next flush the family is not empty. */
static void add_tick(struct rocks *r, rocksdb_writebatch_t *writes, unsigned family,
		     struct slice key)
{
	const char *p = (const char *)key.p;

	rocksdb.writebatch_put_cf(writes, r->families[family], p, key.len, "", 0);
	rocksdb.writebatch_singledelete_cf(writes, r->families[family], p, key.len);
}

static void write_or_die(struct rocks *r, rocksdb_writebatch_t *writes)
{
	char *text = NULL;

	rocksdb.write(r->db, r->write, writes, &text);
	if (text && rocks__error_code(text) == ERR_CORRUPT)
		broken(r, text);
	if (text)
		logger_die("engine %s: write: %s", r->dir, text);
	rocksdb.writebatch_clear(writes);
}

/* The C API flushes one family at a time, which would tear batches apart. A manual compaction of a
 * range that is in a memtable, however, begins with an atomic flush of all families; and a tick in that
 * range is put and removed at once, so that the flush leaves nothing of it. It reports no error, so the
 * counter, written here, is read back from disk.
 *
 * RocksDB chooses the families that have something to flush before it stops the writers. One that is
 * empty then, and written to by a commit in between, would be left out, and the commit torn. So none
 * is empty: each gets a tick; and nothing must empty them in between. Another flush would: so only one
 * begins at a time. RocksDB would begin one in a write that fills a memtable: those have the lock of
 * flushes. */
static void begin_flush(struct rocks *r, unsigned family, struct slice tick)
{
	rocksdb_writebatch_t *w = rocksdb.writebatch_create();
	uint8_t count[8];

	le64_put(count, ++r->flushes);
	rocksdb.writebatch_put_cf(w, r->families[ROCKS_META], KEY_FLUSHES, strlen(KEY_FLUSHES),
				  (const char *)count, sizeof(count));
	rocks__purge_save(r, w);
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++)
		add_tick(r, w, i, i == family ? tick : slice_str(KEY_TICK));
	CHECK(pthread_rwlock_wrlock(&r->begin_lock) == 0);
	write_or_die(r, w); /* no reason for another flush */
	atomic_store(&r->flusher.written_before, rocks__flush_written());
	atomic_store(&r->flusher.bytes, atomic_load(&r->memtable_bytes));
	pthread_rwlock_unlock(&r->begin_lock);
	rocksdb.writebatch_destroy(w);
}

/* The call lasts as long as the flush waits for space. So a thread of its own makes it, and the caller
 * of a flush can give up. */
static void *flusher(void *arg)
{
	struct rocks *r = arg;

	while (rocks__worker_sleep(&r->flusher.worker, 3600 * NS_PER_S)) {
		if (!atomic_load(&r->flusher.busy))
			continue;
		rocksdb.compact_range_cf_opt(r->db, r->families[ROCKS_TICK], r->compact, KEY_TICK,
					     strlen(KEY_TICK), KEY_TICK, strlen(KEY_TICK));
		atomic_store(&r->flusher.busy, false);
		rocks__worker_wake(&r->flusher.caller);
	}
	return NULL;
}

int rocks__flusher_start(struct rocks *r)
{
	return rocks__worker_start(&r->flusher.worker, flusher, r);
}

int rocks__flushes_read(struct rocks *r, const rocksdb_readoptions_t *how, uint64_t *out)
{
	struct buf value = BUF_INIT;
	int err = rocks__read(r, how, ROCKS_META, slice_str(KEY_FLUSHES), &value);

	if (err == ERR_NOT_FOUND)
		*out = 0;
	else if (!err && value.len == 8)
		*out = le64_get(value.data);
	else if (!err)
		err = ERR_CORRUPT;
	buf_release(&value);
	return err == ERR_NOT_FOUND ? 0 : err;
}

static void account(struct rocks *r, uint64_t unflushed)
{
	atomic_store(&r->base.wants_flush, unflushed > r->memtable_max / 2);
}

/* Why RocksDB takes no writes, to be freed; NULL: it does. */
static char *refusal(struct rocks *r)
{
	rocksdb_writebatch_t *nothing = rocksdb.writebatch_create();
	char *text = NULL;

	rocksdb.write(r->db, r->write, nothing, &text);
	rocksdb.writebatch_destroy(nothing);
	return text;
}

void rocks__check_broken(struct rocks *r)
{
	uint64_t errors = 0;
	char *why;

	if (rocksdb.property_int(r->db, "rocksdb.background-errors", &errors) != 0 || errors == 0)
		return;
	why = refusal(r);
	if (why && rocks__error_code(why) == ERR_CORRUPT)
		broken(r, why);
	rocksdb.free(why);
}

/* Is the last flush on disk? */
static int look(struct rocks *r, bool *landed)
{
	uint64_t on_disk, bytes;
	int err = rocks__flushes_read(r, r->read_disk, &on_disk);

	*landed = !err && on_disk == r->flushes;
	if (!*landed)
		return err;
	bytes = atomic_exchange(&r->flusher.bytes, 0);
	(void)rocks__figures_update(r);
	if (bytes >= ENGINE_ROOM_WRITTEN)
		rocks__room_changed(r);
	account(r, atomic_fetch_sub(&r->memtable_bytes, bytes) - bytes);
	return 0;
}

/* After a flush that failed RocksDB takes no writes, and says why. If it does take them, another
 * flush may know more. */
static int flush_failed(struct rocks *r)
{
	rocksdb_flushoptions_t *how = rocksdb.flushoptions_create();
	char *why = refusal(r);

	if (!why)
		rocksdb.flush_cf(r->db, how, r->families[ROCKS_TICK], &why);
	rocksdb.flushoptions_destroy(how);
	if (why && rocks__error(r, why, "flush", ROCKS_META, (struct slice){0}) == ERR_CORRUPT)
		return ERR_CORRUPT;
	return ERR_IO;
}

static int raise_durable(struct rocks *r)
{
	struct engine *e = &r->base;

	for (struct engine_group *g = engine__group_first(e); g; g = engine__group_next(g)) {
		struct rocks_record rec = {0};
		int err = rocks__record_get(r, r->read_disk, g->id, &rec);

		if (err && err != ERR_NOT_FOUND)
			return err;
		engine__durable_raise(g, rec.applied);
	}
	return 0;
}

/* The flush that a compaction begins with is on disk, or will not be begun any more. */
static bool compaction_has_flushed(struct rocks *r)
{
	uint64_t number = atomic_load(&r->compacting), on_disk;

	return number == 0 || rocks__flushes_read(r, r->read_disk, &on_disk) != 0 ||
	       on_disk >= number;
}

/* Until no flush runs. ERR_NOSPACE: one waits for free space, and goes on by itself. */
static int await_flush(struct rocks *r)
{
	while (atomic_load(&r->flusher.busy) || !compaction_has_flushed(r)) {
		if (rocks__starved(r))
			return ERR_NOSPACE;
		(void)rocks__worker_sleep(&r->flusher.caller, ROCKS_PAUSE_NS / 2);
	}
	return 0;
}

/* Before another flush begins. One whose caller gave up may have ended since then. */
static int settle(struct rocks *r)
{
	bool landed = false;
	int err = await_flush(r);

	if (!err && atomic_load(&r->flusher.bytes) > 0)
		(void)look(r, &landed);
	if (landed)
		(void)raise_durable(r);
	return err;
}

static int flush_all(struct rocks *r)
{
	bool landed = false;
	int err = settle(r);

	if (err)
		return err;
	begin_flush(r, ROCKS_TICK, slice_str(KEY_TICK));
	atomic_store(&r->flusher.busy, true);
	rocks__worker_wake(&r->flusher.worker);
	err = await_flush(r);
	if (!err)
		err = look(r, &landed);
	if (err)
		return err;
	return landed ? raise_durable(r) : flush_failed(r);
}

static int flush_locked(struct rocks *r)
{
	struct engine *e = &r->base;
	uint64_t bytes = atomic_load(&e->unflushed_bytes), deleted = atomic_load(&r->room.deleted);
	int err = atomic_exchange(&r->dirty, false) ? flush_all(r) : 0;

	if (err) {
		atomic_store(&r->dirty, true);
		return err;
	}
	if (deleted >= ENGINE_ROOM_DELETED)
		rocks__room_changed(r);
	atomic_fetch_sub(&e->unflushed_bytes, bytes);
	atomic_fetch_sub(&r->room.deleted, deleted);
	atomic_store(&e->wants_room, false);
	return 0;
}

int rocks__flush(struct engine *e)
{
	struct rocks *r = rocks_of(e);
	int err;

	for (struct engine_group *g = engine__group_first(e); g; g = engine__group_next(g))
		rocks__write_held(g);
	pthread_mutex_lock(&r->flush_lock);
	err = flush_locked(r);
	pthread_mutex_unlock(&r->flush_lock);
	if (err == ERR_CORRUPT && r->broken)
		broken(r, "a flush has met damaged data");
	return err;
}

/* ---- writes ---- */

/* What the writes take in memtables at most, beside the ends of blocks of memory. */
static uint64_t weight(rocksdb_writebatch_t *writes)
{
	size_t size;

	rocksdb.writebatch_data(writes, &size);
	return size + (uint64_t)rocksdb.writebatch_count(writes) * RECORD_OVERHEAD;
}

static bool write_if_it_fits(struct rocks *r, rocksdb_writebatch_t *writes, uint64_t bytes)
{
	uint64_t unflushed;
	bool fits;

	CHECK(pthread_rwlock_rdlock(&r->begin_lock) == 0);
	unflushed = atomic_fetch_add(&r->memtable_bytes, bytes) + bytes;
	fits = unflushed <= r->memtable_max;
	if (fits)
		write_or_die(r, writes);
	else
		atomic_fetch_sub(&r->memtable_bytes, bytes);
	pthread_rwlock_unlock(&r->begin_lock);
	account(r, unflushed);
	return fits;
}

static bool memory_lacks(struct rocks *r, uint64_t bytes)
{
	return atomic_load(&r->memtable_bytes) + bytes > r->memtable_max;
}

/* Under the lock of flushes. An error other than ERR_NOSPACE is for the next one who asks for a flush;
 * if it is one to stay, no write succeeds any more. */
static int free_memory(struct rocks *r, uint64_t bytes)
{
	int err = settle(r);

	return !err && memory_lacks(r, bytes) ? flush_locked(r) : err;
}

void rocks__await_memory(struct rocks *r, uint64_t bytes)
{
	while (memory_lacks(r, bytes)) {
		int err;

		pthread_mutex_lock(&r->flush_lock);
		err = free_memory(r, bytes);
		pthread_mutex_unlock(&r->flush_lock);
		if (err != ERR_NOSPACE || atomic_load(&r->base.stops_waiting))
			return;
		rocks__pause();
	}
}

/* Under the lock of flushes: see begin_flush. */
static void write_behind_a_flush(struct rocks *r, rocksdb_writebatch_t *writes, uint64_t bytes)
{
	pthread_mutex_lock(&r->flush_lock);
	(void)free_memory(r, bytes);
	atomic_fetch_add(&r->memtable_bytes, bytes);
	write_or_die(r, writes);
	pthread_mutex_unlock(&r->flush_lock);
}

void rocks__write(struct rocks *r, rocksdb_writebatch_t *writes)
{
	uint64_t bytes = weight(writes);

	if (!write_if_it_fits(r, writes, bytes))
		write_behind_a_flush(r, writes, bytes);
	atomic_store(&r->dirty, true);
}

/* RocksDB flushes first if something of the range is in a memtable, where any commit may put it. So
 * a tick always is there, behind @last and longer than all keys of groups: then this flush is like
 * all others, and is over when its number is on disk. Only then the next one begins: see settle. */
void rocks__compact(struct rocks *r, unsigned family, struct slice first, struct slice last)
{
	uint8_t end[ROCKS_KEY_MAX + 1] = {0};
	uint64_t number;

	CHECK(last.len <= ROCKS_KEY_MAX);
	memcpy(end, last.p, last.len);
	pthread_mutex_lock(&r->flush_lock);
	if (atomic_load(&r->reserve.closing) || settle(r) != 0) {
		pthread_mutex_unlock(&r->flush_lock);
		return;
	}
	begin_flush(r, family, slice_of(end, sizeof(end)));
	number = r->flushes;
	atomic_store(&r->compacting, number);
	pthread_mutex_unlock(&r->flush_lock);
	rocksdb.compact_range_cf_opt(r->db, r->families[family], r->compact_all,
				     (const char *)first.p, first.len, (const char *)end,
				     sizeof(end));
	(void)atomic_compare_exchange_strong(&r->compacting, &number, 0);
	(void)rocks__figures_update(r);
}

void rocks__compact_at(struct rocks *r, unsigned family, struct slice key)
{
	rocks__compact(r, family, key, key);
}

/* ---- figures ---- */

uint64_t rocks__stored_bytes(struct engine_group *base, struct engine_pos from,
			     struct engine_pos to)
{
	struct rocks *r = rocks_of(base->engine);
	uint32_t generation = rocks_group(base)->generation;
	uint8_t lo[ROCKS_KEY_MAX], hi[ROCKS_KEY_MAX];
	struct slice a = rocks__key(lo, base->id, generation, from.key);
	struct slice b = rocks__key(hi, base->id, generation, to.key);
	const char *start = (const char *)a.p, *end = (const char *)b.p;
	uint64_t size = 0;
	char *text = NULL;

	CHECK(to.table == from.table || (to.table == from.table + 1 && to.key.len == 0));
	if (to.table != from.table)
		CHECK(rocks__prefix_end(hi));
	rocksdb.approximate_sizes_cf(r->db, r->families[ROCKS_TABLE(from.table)], 1, &start, &a.len,
				     &end, &b.len, &size, &text);
	rocksdb.free(text); /* takes NULL; without figures it is counted */
	return size;
}

uint64_t rocks__property(struct rocks *r, unsigned family, const char *name)
{
	uint64_t n = 0;

	if (rocksdb.property_int_cf(r->db, r->families[family], name, &n) != 0)
		return 0;
	return n;
}
