/* Shared inside kv/engine_rocks*.c only. engine.md describes the keys.
 *
 *   engine_rocks.c          keys, records, errors
 *   engine_rocks_commit.c   commits, held batches, gets
 *   engine_rocks_open.c     opening, groups
 *   engine_rocks_options.c  how RocksDB is set up
 *   engine_rocks_flush.c    writes, flushes
 *   engine_rocks_figures.c  sizes of files and of the cache
 *   engine_rocks_warm.c     lookups that only warm the caches
 *   engine_rocks_scan.c     scans and views
 *   engine_rocks_disk.c     scans past all caches
 *   engine_rocks_calls.c    the calls by which RocksDB takes disk space
 *   engine_rocks_reserve.c  what is set aside for a full disk
 *   engine_rocks_space.c    figures of the disk
 *   engine_rocks_worker.c   threads
 *   engine_rocks_blobs.c    blob files that are partly dead
 *   engine_rocks_room.c     room for what was deleted
 *   engine_rocks_install.c  second states, and what crashes leave of them
 *   engine_rocks_purge.c    range deletes of older programs; damaged tables
 *   engine_rocks_late.c     syncs late cells before tables
 *   engine_rocks_probe.c    a test of RocksDB's scans
 *   engine_rocks_manifest.c mends MANIFEST and CURRENT
 */
#ifndef PAXFS_KV_ENGINE_ROCKS_H
#define PAXFS_KV_ENGINE_ROCKS_H

#include "base/bytes.h"
#include "base/mono_clock.h"
#include "base/u64.h"
#include "kv/engine/engine_blobs.h"
#include "kv/engine/engine_internal.h"
#include "kv/engine/rocks/engine_rocks_calls.h"
#include "kv/engine/rocks/engine_rocks_library.h"
#include "kv/engine/rocks/engine_rocks_manifest.h"
#include "kv/engine/engine_room.h"

/* Column families: one per table, and two of the engine's own. The first is RocksDB's "default". */
#define ROCKS_META	 0u /* format, flush counter, a record per group */
#define ROCKS_TICK	 1u /* never holds anything: see rocks_flush */
#define ROCKS_TABLE(t)	 (2u + (t))
#define ROCKS_FAMILIES	 ROCKS_TABLE(TABLE_COUNT)

/* A stored key is group u32 | generation u32 | key, big-endian. Each install makes a new
 * generation; the group's record names the one that lives. */
#define ROCKS_PREFIX	 8u
#define ROCKS_KEY_MAX	 (ROCKS_PREFIX + ENGINE_KEY_SIZE_MAX)
#define ROCKS_FIRST_GENERATION 1u

#define ROCKS_HELD_MAX	 (8u * 1024u * 1024u) /* bytes of held batches, of all groups */
#define ROCKS_LARGE_KEYS 2048u
#define ROCKS_PAUSE_NS	 10000000

struct rocks_worker {
	pthread_t thread;
	bool runs;	      /* the owner's */
	pthread_mutex_t lock; /* of what follows */
	pthread_cond_t changed;
	bool woken, stop;
};

struct rocks_blobs { /* of one family */
	/* The collector's, under blobs_lock. */
	struct blob_watch watch;
	uint64_t below; /* files with lower numbers are being emptied; 0: none */
	uint64_t last;	/* table that was compacted for it */
	unsigned share; /* of all files, in billionths, that RocksDB empties now */
	/* The keeper's. */
	struct blob_yield yield;
	uint64_t yield_of;	/* the garbage that it was computed for */
	uint64_t yield_next_ns; /* it is not computed again earlier */
};

struct rocks_files { /* of one family, in bytes */
	uint64_t version; /* RocksDB's number of this set of files */
	uint64_t tables, blobs, garbage;
};

struct rocks {
	struct engine base;
	char *dir;
	uint64_t disk_id;
	void (*broken)(void *ctx, const char *why); /* these four: as in struct engine_config */
	void (*reopen)(void *ctx);
	void *ctx;
	bool no_compaction;
	rocksdb_t *db;
	struct rocks_manifest *manifest;
	bool is_copy; /* of engine_rocks_disk.c: it has only dir, db, families and reads */
	rocksdb_cache_t *cache;
	rocksdb_column_family_handle_t *families[ROCKS_FAMILIES];
	rocksdb_writeoptions_t *write;	   /* without WAL */
	rocksdb_readoptions_t *read;	   /* gets */
	rocksdb_readoptions_t *read_all;   /* scans: see engine_rocks_scan.c */
	rocksdb_readoptions_t *read_sizes; /* without checksums */
	rocksdb_readoptions_t *read_disk;  /* gets of what is on disk only */
	rocksdb_compactoptions_t *compact; /* of rocks_flush */
	rocksdb_compactoptions_t *compact_all; /* the lowest level, too */
	pthread_mutex_t flush_lock;
	uint64_t flushes; /* counted in ROCKS_META; under flush_lock */
	atomic_bool dirty; /* something was written since the last flush began */
	pthread_rwlock_t begin_lock; /* shared: a write; alone: the begin of a flush */
	_Atomic uint64_t memtable_bytes; /* of all families, not less than there are */
	uint64_t memtable_max; /* before more is written, they are flushed */
	_Atomic uint64_t compacting; /* number of the flush that a compaction begins with; 0: none */
	_Atomic(rocksdb_writebatch_t *) spare; /* for the next commit; NULL: none, or in use */
	struct {
		struct rocks_worker worker;	 /* the thread that waits inside RocksDB */
		struct rocks_worker caller;	 /* no thread: whoever has flush_lock sleeps on it */
		atomic_bool busy;		 /* the worker has a flush to do */
		_Atomic uint64_t bytes;		 /* memtable_bytes when it began, until it is on disk */
		_Atomic uint64_t written_before; /* rocks__flush_written() when the flush began */
	} flusher;
	struct {
		SLIST_ENTRY(rocks) link; /* among the open engines of the process */
		char *path, *real_dir;
		uint64_t size;	      /* bytes; 0: none is kept */
		pthread_mutex_t lock; /* of the file, and needed_ns */
		uint64_t needed_ns;   /* when somebody last asked for a part of it */
		atomic_bool opening;
		atomic_bool open_failed; /* a sync has lacked space */
		atomic_bool closing;	 /* calls wait no longer */
		atomic_uint starved;	 /* calls that wait for space, and hold up flushes */
		atomic_uint compactions_waiting;
	} reserve;
	pthread_mutex_t blobs_lock; /* of a step */
	struct rocks_blobs blobs[ROCKS_FAMILIES];
	struct {
		struct rocks_worker keeper, collector;
		bool merges_all[ROCKS_FAMILIES]; /* the keeper's: new tables are merged at once */
		_Atomic uint64_t deleted;	 /* bytes, roughly, since the last flush began */
		/* Hash and size of large records of transactions: a delete does not tell the size. */
		_Atomic uint64_t large[ROCKS_LARGE_KEYS];
		_Atomic uint64_t changes; /* counts events after which compactions may free space */
		_Atomic uint64_t settled; /* `changes`, as of the last time that they had done so */
		_Atomic uint64_t usable;  /* of a short disk's free space; UINT64_MAX: not short */
		_Atomic uint64_t merging, garbage; /* as in struct engine_space */
		atomic_bool collects;		   /* the collector is in a step */
	} room;
	struct {
		atomic_uint families;		  /* a bit for each unpurged one */
		atomic_uint damaged;		  /* for each in which the read of a table has failed */
		atomic_uint due;		  /* for each that engine_purge_damage() has asked for */
		uint64_t next_ns[ROCKS_FAMILIES]; /* the collector tries no earlier */
	} purge;
	struct {
		pthread_mutex_t lock; /* of `files` */
		struct rocks_files files[ROCKS_FAMILIES];
		_Atomic uint64_t disk_bytes, block_bytes;
		uint64_t cache_max; /* bytes; 0: the cache does not grow */
	} figures;
	struct { /* the read-only database of checks, between two of them */
		_Atomic(struct disk_source *) source;
		_Atomic uint64_t until_ns;
	} parked;
	struct {
		pthread_mutex_t lock;
		uint64_t synced_version; /* of the family of blocks, before the last sync of cells */
		bool is_closing;
	} late;
};

struct rocks_group {
	struct engine_group base;
	uint32_t generation; /* that lives; the apply thread's */
	uint32_t staged;     /* generation of the last install begun */
	uint32_t decided;    /* generation of the decided patch, or 0 */
	uint32_t spent;	     /* that of the last patch that has ended */
	rocksdb_writebatch_t *writes; /* of an install, reused */
	pthread_mutex_t held_lock; /* of `held` and of commits; taken before flush_lock */
	struct engine_layer *held; /* the last batches, if RocksDB does not have them yet */
	uint64_t held_large;	   /* bytes of its large records of transactions */
};

static inline struct rocks *rocks_of(struct engine *e)
{
	return container_of(e, struct rocks, base);
}

static inline struct rocks_group *rocks_group(struct engine_group *g)
{
	return container_of(g, struct rocks_group, base);
}

static inline uint64_t rocks__less(uint64_t a, uint64_t b) /* a - b, or 0 */
{
	return a > b ? a - b : 0;
}

static inline bool rocks__starved(const struct rocks *r)
{
	return atomic_load(&r->reserve.starved) > 0;
}

static inline struct slice rocks__iter_key(const rocksdb_iterator_t *it)
{
	size_t len;
	const char *p = rocksdb.iter_key(it, &len);

	return slice_of(p, len);
}

/* A stored key; the slice points into the buffer. */
struct slice rocks__key(uint8_t out[ROCKS_KEY_MAX], uint32_t group, uint32_t generation,
			struct slice key);

/* The first key behind all that have this prefix; false: there is none. */
bool rocks__prefix_end(uint8_t prefix[ROCKS_PREFIX]);

/* Our code of what RocksDB says; frees @text. Logs it, with the family and the stored key (of a
 * scan: its upper bound): RocksDB names file and place, mostly, and a code cannot. */
int rocks__error(struct rocks *r, char *text, const char *doing, unsigned family, struct slice key);
int rocks__error_code(const char *text);

/* A stored value. 0, ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO. */
int rocks__read(struct rocks *r, const rocksdb_readoptions_t *how, unsigned family,
		struct slice key, struct buf *out);

/* ---- engine_rocks_commit.c ---- */

int rocks__get(struct engine_group *g, struct engine_pos pos, struct buf *out);
int rocks__size_get(struct engine_group *g, struct engine_pos pos, struct buf *out);
void rocks__commit(struct engine_group *g, uint64_t applied);
/* Afterwards RocksDB has all earlier commits of the group. Any thread, without flush_lock. */
void rocks__write_held(struct engine_group *g);
/* Likewise, but only if the held batch changes a key of this range. */
void rocks__write_held_within(struct engine_group *g, struct engine_pos from, struct engine_pos to);

/* ---- the record of a group in ROCKS_META ---- */

struct rocks_record {
	uint32_t generation;
	uint64_t applied;
};

void rocks__record_put(struct rocks *r, rocksdb_writebatch_t *writes, uint32_t group,
		       struct rocks_record rec);
/* ERR_NOT_FOUND: a group without state. */
int rocks__record_get(struct rocks *r, const rocksdb_readoptions_t *how, uint32_t group,
		      struct rocks_record *out);
/* ERR_CORRUPT: not a record. */
int rocks__record_decode(struct slice value, struct rocks_record *out);
bool rocks__record_key(struct slice key, uint32_t *group); /* false: another key of ROCKS_META */

/* ---- engine_rocks_options.c ---- */

rocksdb_options_t *rocks__options_new(uint64_t write_buffer, rocksdb_cache_t *cache); /* of the DB */

#define ROCKS_CRC32C_SYMBOL "_ZN7rocksdb6crc32c6ExtendEjPKcm" /* the engine replaces this function */

const char *rocks__family_name(unsigned family);

/* Of an open family. False: not now. RocksDB writes all options to disk, and commits wait meanwhile: so
 * there must be some space. */
bool rocks__set_options(struct rocks *r, unsigned family, unsigned count, const char *const *names,
			const char *const *values);

/* Opens the database with its families. */
int rocks__open_db(struct rocks *r, const struct engine_config *cfg, struct msg *m);

/* ---- engine_rocks_probe.c ---- */

/* ERR_UNSUPPORTED: with r->read_all, this RocksDB still honours range deletes. Touches no file. */
int rocks__probe_scans(const struct rocks *r, struct msg *m);

/* ---- engine_rocks_flush.c ---- */

/* Applies the writes and empties them; flushes first if memory is used up. If that flush lacks space,
 * the writes take more memory. Any other failure is fatal: the log has the entry, and replays it. */
void rocks__write(struct rocks *r, rocksdb_writebatch_t *writes);
/* Flushes if memory has no place for @bytes. Waits for free space, until engine_stop_waiting(). */
void rocks__await_memory(struct rocks *r, uint64_t bytes);
int rocks__flusher_start(struct rocks *r); /* ERR_NOMEM, ERR_IO */
int rocks__flush(struct engine *e);
void rocks__check_broken(struct rocks *r); /* does not return if damage has stopped RocksDB */
/* Flushes, then writes the tables anew that have this stored key. Any thread, beside commits and
 * flushes; waits. An error means nothing: they are as before. */
void rocks__compact_at(struct rocks *r, unsigned family, struct slice key);
/* The same for the stored keys from @first to @last. */
void rocks__compact(struct rocks *r, unsigned family, struct slice first, struct slice last);
int rocks__flushes_read(struct rocks *r, const rocksdb_readoptions_t *how, uint64_t *out);
uint64_t rocks__property(struct rocks *r, unsigned family, const char *name); /* 0: not known */
uint64_t rocks__stored_bytes(struct engine_group *g, struct engine_pos from, struct engine_pos to);

/* ---- engine_rocks_figures.c ---- */

/* These two may wait for RocksDB. The update is for rocks__stats, and returns the bytes of tables. */
struct rocks_files rocks__files(struct rocks *r, unsigned family);
uint64_t rocks__figures_update(struct rocks *r);
void rocks__stats(struct engine *e, struct engine_stats *out);
/* By the machine's RAM and the limits of the process's cgroups. @root has /proc and /sys. */
uint64_t rocks__cache_max(const char *root);

/* ---- engine_rocks_warm.c ---- */

void rocks__warm(struct engine_warmer *w, const struct engine_lookup *l);

/* ---- engine_rocks_blobs.c ---- */

bool rocks__has_blobs(unsigned family);
/* A step towards less garbage in blob files, if there is too much. It waits for a compaction: of some
 * seconds, mostly. @usable: bytes of a short disk; UINT64_MAX: it is not short. True: there is more to
 * do at once; otherwise it wants to be called now and then. Any thread but one that flushes. */
bool rocks__blobs_tend(struct rocks *r, uint64_t usable);
bool rocks__blobs_survey(struct rocks *r); /* sets room.garbage. False: from old figures. The keeper */

/* ---- engine_rocks_late.c ---- */

void rocks__late_file_created(const char *path); /* by any code of the process */
void rocks__late_close(struct rocks *r);	 /* before the handles of the families go */

/* ---- engine_rocks_reserve.c ---- */

enum rocks_purpose { /* each one may take less of the reserve than the one before */
	ROCKS_FOR_OPEN,
	ROCKS_FOR_LOAN,
	ROCKS_FOR_MANIFEST, /* and the other files that hold no records */
	ROCKS_FOR_SMALL,    /* the beginning of any table or blob file */
	ROCKS_FOR_FLUSH,
	ROCKS_FOR_COMPACTION,
};

struct rocks *rocks__engine_at(const char *path);  /* NULL: no open engine has this file */
uint64_t rocks__free_bytes(const struct rocks *r); /* of the disk */
/* From now on, calls in the engine's directory do not fail for lack of space. */
void rocks__reserve_open(struct rocks *r, uint64_t size);
void rocks__reserve_close(struct rocks *r); /* after the database; also if it was never opened */
uint64_t rocks__reserve_offers(const struct rocks *r, enum rocks_purpose purpose); /* bytes */
/* Takes back what was given up, as far as @leave bytes stay free. */
void rocks__reserve_tend(struct rocks *r, uint64_t leave);
bool rocks__lend(struct engine *e, uint64_t bytes);

/* ---- engine_rocks_space.c ---- */

uint64_t rocks__unflushed(struct rocks *r); /* as in struct engine_space */
void rocks__space(struct engine *e, struct engine_space *out);
/* The same, and all of @seen but the time. False: nothing is known of the disk. */
bool rocks__space_seen(struct rocks *r, struct engine_space *out, struct engine_room_seen *seen);

/* ---- engine_rocks_room.c ---- */

bool rocks__holds_user_data(unsigned family); /* its deletes free space */
void rocks__options_room(rocksdb_options_t *o, unsigned family);
int rocks__room_start(struct rocks *r);	   /* with the database open; ERR_NOMEM, ERR_IO */
void rocks__room_changed(struct rocks *r); /* compactions may now free space. Any thread */

/* ---- engine_rocks_worker.c ---- */

void rocks__pause(void); /* between two looks for something that sends no signal */
void rocks__worker_init(struct rocks_worker *w);
void rocks__worker_release(struct rocks_worker *w);
int rocks__worker_start(struct rocks_worker *w, void *(*run)(void *arg), void *arg);
void rocks__worker_stop(struct rocks_worker *w); /* waits for its end, if it was started */
void rocks__worker_wake(struct rocks_worker *w); /* ends its sleep, or the next one. Any thread */
bool rocks__worker_sleep(struct rocks_worker *w, uint64_t ns); /* false: it is to end */

/* ---- engine_rocks_scan.c ---- */

/* Unusable before its first seek. @snapshot: NULL for what is there then. */
struct engine_source *rocks__source_new(struct rocks *r, uint32_t group, uint32_t generation,
					struct engine_pos to, const rocksdb_snapshot_t *snapshot,
					bool fills_cache);
unsigned rocks__sources(struct engine_group *g, struct engine_pos from, struct engine_pos to,
			struct engine_source **out);
struct engine_source *rocks__size_source(struct engine_group *g, struct engine_pos from,
					 struct engine_pos to);
/* As rocks__read; of a blob, only the length is right. */
int rocks__size_read(struct rocks *r, unsigned family, struct slice key, struct buf *out);
int rocks__view_new(struct engine_group *g, struct engine_view **out);
int rocks__brief_view_new(struct engine_group *g, struct engine_view **out);
void rocks__view_sizes(struct engine_view *v);
int rocks__view_get(struct engine_view *v, struct engine_pos pos, struct buf *out);
void rocks__view_free(struct engine_view *v);

/* ---- engine_rocks_disk.c ---- */

int rocks__disk_source(struct engine_group *g, struct engine_pos from, struct engine_source **out);
/* Closes the parked database if its time is over at @now_ns, or space is short. Any thread. */
void rocks__disk_tend(struct rocks *r, uint64_t now_ns);
int rocks__disk_error_code(const char *text); /* as rocks__error_code, but most I/O errors are damage */

/* ---- engine_rocks_install.c ---- */

int rocks__install_begin(struct engine_group *g);
int rocks__install_room(struct engine_group *g, uint64_t bytes);
void rocks__install_put(struct engine_group *g, struct engine_pos pos, struct slice value);
void rocks__install_write(struct engine_group *g);
int rocks__install_finish(struct engine_group *g, uint64_t applied);
/* This commit stores or removes the decision of a patch; rocks__decision_write adds that to it. */
bool rocks__decision_is_due(const struct rocks_group *g);
void rocks__decision_write(struct rocks_group *g, rocksdb_writebatch_t *writes);
int rocks__decision_load(struct rocks_group *g, struct msg *m);
struct engine_source *rocks__patch_source(struct engine_group *g, struct engine_pos from);
void rocks__patch_ended(struct engine_group *g);
/* Removes all keys that no group's record accounts for. At open, with the groups loaded. */
int rocks__remove_leftovers(struct rocks *r, struct msg *m);

/* ---- engine_rocks_purge.c ---- */

int rocks__purge_load(struct rocks *r, bool is_new); /* after r->flushes, before any write */
void rocks__purge_save(struct rocks *r, rocksdb_writebatch_t *writes); /* with each flush */
/* Range deletes may hide keys of living generations. Any thread. */
bool rocks__is_unpurged(struct rocks *r, unsigned family);
void rocks__purge_damage(struct engine *e);
/* Purges one family, if the disk has space. The collector; otherwise as rocks__blobs_tend. */
bool rocks__purge_tend(struct rocks *r, uint64_t usable);

#endif
