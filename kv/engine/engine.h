/* The storage engine of a node, as its groups see it: ordered keys in a few tables, atomic batches.
 * Implementations: engine_rocks.c (RocksDB, WAL off: the Paxos log is the WAL) and engine_mem.c
 * (ordered tree; simulator and tests). Keys given here are without the group prefix; the engine
 * adds it, so groups never see each other.
 *
 * Threads: each group's batches and reads come from one thread (its apply thread). engine_flush()
 * and the snapshot reader may run on another thread beside it.
 */
#ifndef PAXFS_KV_ENGINE_H
#define PAXFS_KV_ENGINE_H

#include "base/buf.h"
#include "base/msg.h"

enum engine_table {
	TABLE_DATA,    /* the shards' keys except blocks: version(8) ts(8) value */
	TABLE_BLOCK,   /* kind 'B' keys: large values, in cells or blob files */
	TABLE_TXN,     /* T: prepared transactions and outcomes */
	TABLE_QUEUE,   /* Q: waiting commands */
	TABLE_REPLY,   /* R: replies, client marks */
	TABLE_STATE,   /* the group's clock, epoch, owned ranges, applied slot */
	TABLE_HISTORY, /* old versions while a snapshot is pinned */
	TABLE_COUNT
};

struct engine;       /* one per node */
struct engine_group; /* the view of one group */
struct cell_store;   /* cell/cell.h */

struct engine_config {
	const char *dir;              /* created if missing */
	uint64_t memory_bytes;        /* block cache + write buffers; 0 = default 96 MiB */
	uint64_t reserve_bytes;	      /* of the disk, set aside for when it is full; 0: none */
	/* RocksDB takes no more writes once a compaction or a flush has met damage. Then the engine
	 * calls this, on any thread; if it returns, or is NULL, the process ends. */
	void (*broken)(void *ctx, const char *why);
	/* After a sync has lacked space, flushes wait until the engine is opened anew. The engine
	 * calls this, on any thread, when the disk takes data again. May be NULL. */
	void (*reopen)(void *ctx);
	void *ctx;
	struct cell_store *cells; /* for engine_use_cells */
	bool no_compaction; /* for such an engine: it works, but slows down and frees no space */
};

int engine_rocks_open(const struct engine_config *cfg, struct engine **out, struct msg *m);
/* A reserve that is enough for so much memory (0: the default) to reach a full disk; bytes. */
uint64_t engine_rocks_reserve(uint64_t memory_bytes);
/* Before cell_store_start: tells @cells (borrowed until the close; may be NULL) which ones the
 * engine owns. From then on, a put into TABLE_BLOCK claims the cell of its tail, if that has one.
 * All groups then share one writing thread. */
void engine_use_cells(struct engine *e, struct cell_store *cells);
void engine_close(struct engine *e); /* takes NULL */

struct engine_group *engine_group_open(struct engine *e, uint32_t group);
void engine_group_close(struct engine_group *g);

/* A batch: begin, any mix of writes and reads (reads see the batch's own writes), then commit,
 * which makes it all visible atomically together with the group's applied slot, or abandon.
 * Writes outside a batch are forbidden. A failed write is fatal to the process (logger_die). */
void engine_begin(struct engine_group *g);
void engine_put(struct engine_group *g, enum engine_table t, struct slice key, struct slice value);
void engine_put_joined(struct engine_group *g, enum engine_table t, struct slice key,
		       struct slice head, struct slice tail); /* of one value */
void engine_del(struct engine_group *g, enum engine_table t, struct slice key);
void engine_commit(struct engine_group *g, uint64_t applied_slot);
void engine_abandon(struct engine_group *g);

/* 0 with the value in @out, ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO. */
int engine_get(struct engine_group *g, enum engine_table t, struct slice key, struct buf *out);

/* Ordered scan over [from, to), an empty @to is "to the end"; sees the open batch's own writes.
 * The iterator dies with the next write to the group. */
struct engine_iter;
struct engine_iter *engine_iter_new(struct engine_group *g, enum engine_table t, struct slice from,
				    struct slice to);
bool engine_iter_valid(const struct engine_iter *it);
struct slice engine_iter_key(const struct engine_iter *it); /* group prefix stripped */
struct slice engine_iter_value(const struct engine_iter *it);
void engine_iter_next(struct engine_iter *it);
int engine_iter_err(const struct engine_iter *it); /* 0, ERR_CORRUPT, ERR_IO: check at the end */
void engine_iter_free(struct engine_iter *it); /* takes NULL */

/* Reads of TABLE_BLOCK that spare the disk. A value has its true length, but the bytes that are not
 * needed may be anything. No value there may begin with the byte 0xff and "paxcell". */
#define ENGINE_HEAD_SIZE 16u
enum engine_need {
	ENGINE_ALL,
	ENGINE_HEAD,   /* it reads no cell */
	ENGINE_LENGTH, /* nor a blob; the head is right, or zeros */
};
/* *@ticket is not 0 if the value's tail lies in a cell, and was left out. */
int engine_get_block(struct engine_group *g, struct slice key, enum engine_need need,
		     struct buf *out, uint64_t *ticket);
struct engine_iter *engine_iter_blocks(struct engine_group *g, struct slice from, struct slice to,
				       enum engine_need need);
/* In a batch: gives a value that lies in a cell another key. False: there is no such value. */
bool engine_move_block(struct engine_group *g, struct slice from, struct slice to);

/* Reads the tails of tickets. The group's thread calls new, after the gets and before its next
 * write; the rest may run on any thread. */
struct engine_fetch;
struct engine_fetch *engine_fetch_new(struct engine_group *g);
void engine_fetch_add(struct engine_fetch *f, uint64_t ticket, void *to); /* BLOCK_SIZE bytes */
int engine_fetch_run(struct engine_fetch *f);	/* ERR_CORRUPT, ERR_NOMEM */
void engine_fetch_free(struct engine_fetch *f); /* takes NULL */

/* The applied slot as of the last commit; and as of what is surely on disk (advances with
 * engine_flush). After a restart both are what survived. */
uint64_t engine_applied(struct engine_group *g);
uint64_t engine_durable(struct engine_group *g);

/* Blocks until everything committed before the call is on disk, all groups (atomic flush over
 * tables). Any thread. ERR_NOSPACE, at once: a flush waits for free space, and goes on by itself; call
 * again later. ERR_IO is fatal by the caller's choice. */
int engine_flush(struct engine *e);

/* Bytes of the reserve that were given up on a full disk and that the engine wants back: nobody else
 * should take them. Any thread. */
uint64_t engine_reserve_missing(struct engine *e);

/* The disk under the engine, in bytes. All is zero if the engine has no disk. */
struct engine_space {
	uint64_t disk;		  /* the same for two engines exactly if they share a file system */
	uint64_t total, free;	  /* as statvfs says */
	uint64_t reserve;	  /* the size of a whole reserve */
	uint64_t reserve_missing; /* given up on a full disk, and wanted back: nobody else may take it */
	/* What flushes have yet to take of `free` for all that is committed. Too high rather than too
	 * low, but a flush that runs counts only with the part that it has not written. */
	uint64_t unflushed;
	uint64_t merging; /* of `free`, compactions need so much for a while, to free any garbage */
	uint64_t garbage; /* on the disk, and the engine frees it by itself once space is short */
	bool freeing;	  /* it frees space now, or will after the next flush */
	bool starved;	  /* a flush waits for free space */
};

/* Any thread. It never waits for the engine, and costs about one system call. */
void engine_space(struct engine *e, struct engine_space *out);

/* The driver cannot use @bytes of the free space for new data. So the engine is short of space, and
 * frees all garbage, that much earlier. Any thread. */
void engine_promise(struct engine *e, uint64_t bytes);

/* Shortens the reserve until the disk has @bytes free, for a file without which the node cannot go on.
 * False: the reserve is too small. Any thread. */
bool engine_lend(struct engine *e, uint64_t bytes);

/* The node stops: from now on, commits wait for no free space, but take more memory. Any thread. */
void engine_stop_waiting(struct engine *e);

/* Bytes committed since the last flush, all groups: the driver flushes on a threshold. */
uint64_t engine_unflushed_bytes(struct engine *e);

/* The driver is to flush: memory for what is not flushed is half full (when it is full, the next
 * commit flushes), or room is needed that deletes give once they are on disk. Any thread. */
bool engine_wants_flush(struct engine *e);

/* Snapshot of one group, streamed: chunks of records in table and key order. The reader sees one
 * consistent state (as of the call); any thread, beside the writer. Each chunk is a self-contained
 * byte string with its own CRC32C. next: 0 with @chunk filled (empty at the end). `cursor` allows
 * to resume after the last chunk acknowledged, within the same reader. */
struct engine_snapshot;
int engine_snapshot_new(struct engine_group *g, struct engine_snapshot **out);
uint64_t engine_snapshot_applied(const struct engine_snapshot *s);
int engine_snapshot_next(struct engine_snapshot *s, size_t chunk_max, struct buf *chunk);
void engine_snapshot_free(struct engine_snapshot *s); /* takes NULL */

/* Installing: begin wipes nothing visible; chunks go to a staging prefix; finish replaces the
 * group's whole state atomically and durably (flushed) and sets the applied slot. A
 * half-received one is never visible and is removed at the next begin or open. ERR_CORRUPT for a
 * bad chunk: nothing of it was taken, the right one may follow. Finishing an incomplete stream
 * is ERR_CORRUPT; another slot than the stream's, or one behind the applied one, ERR_INVAL.
 * ERR_NOSPACE: nothing was taken or replaced. ERR_CANCELED, only after engine_stop_waiting: the
 * next open finds the old state or the new one; do not use the group until then. */
int engine_install_begin(struct engine_group *g);
int engine_install_chunk(struct engine_group *g, struct slice chunk);
int engine_install_finish(struct engine_group *g, uint64_t applied_slot);
/* Whether the reserve pays for the group's snapshots and patches from now on. Any thread. */
void engine_install_on_loan(struct engine_group *g, bool on_loan);
/* Why the last call refused, for people: "chunk 3, byte 5120: ...". Lives until the next one. */
const char *engine_install_why(const struct engine_group *g);
/* Finds up to @max whole blocks in a chunk, which may be damaged, and returns their number. An
 * install claims the cells that are offered for these offsets. Any thread. */
uint32_t engine_chunk_blocks(struct slice chunk, uint32_t *offsets, uint32_t max);

/* Installs the state of @from in @to, whose engine is open without cells. References stay references,
 * so it reads and writes no cell: open the copy with the cells of the original, and in its place.
 * *@unreadable: the error is damage of @from. */
int engine_copy(struct engine_group *from, struct engine_group *to, bool *unreadable);

/* Replaces the group's whole state, and a half-received one, by this one record: atomically and
 * durably. The applied slot stays. ERR_NOSPACE, ERR_IO: the state is as before.
 * ERR_CANCELED: as above. */
int engine_replace(struct engine_group *g, enum engine_table t, struct slice key,
		   struct slice value);

/* CRC32C over all tables of the group in key order, for comparing replicas. Slow. */
int engine_checksum(struct engine_group *g, uint32_t *out);

/* A check of one range of a group, for scrubbing. It digests the records from (@table, @from) on, as
 * committed at the call of new, until they count for @limit bytes. It also reads that range from the
 * disk, past all caches, and adds nothing to the engine's cache. The writer calls new, which reads
 * no record; the other functions may run on any one thread at a time, beside it. */
#define ENGINE_CHECK_RECORD_BYTES 64u /* that a record counts for, beside its key and value */

struct engine_checked {
	uint32_t crc;
	uint64_t bytes;
	unsigned table;	  /* the next range begins here; TABLE_COUNT: there is none */
	struct slice key; /* lives as long as the check */
};

struct engine_check;
int engine_check_new(struct engine_group *g, unsigned table, struct slice from, uint64_t limit,
		     struct engine_check **out);
/* Before the first step: the steps then show each record of TABLE_BLOCK to @see. */
typedef void engine_see_fn(void *ctx, struct slice key, struct slice value);
void engine_check_show(struct engine_check *c, engine_see_fn *see, void *ctx);
/* Reads about @budget bytes, and adds them to *read. ERR_BUSY: there is more. 0: @out is filled.
 * ERR_CORRUPT: the range is damaged. Other errors say nothing about the data. */
int engine_check_step(struct engine_check *c, uint64_t budget, uint64_t *read,
		      struct engine_checked *out);
void engine_check_free(struct engine_check *c); /* takes NULL */

/* At the open, a block file with cells of the group was missing or cut short. Any thread. */
bool engine_lacks_files(struct engine_group *g);
/* The group's list of its cells is damaged, until an install or the next open. Any thread. */
bool engine_in_doubt(struct engine_group *g);
/* After a check has found that: tells the next open. Outside a batch; returns as engine_flush. */
int engine_save_doubt(struct engine_group *g);

struct engine_size {
	uint64_t keys, bytes;
	uint64_t blocks;  /* of these bytes, those in TABLE_BLOCK */
	uint64_t guessed; /* of those, the part that is extrapolated and not counted */
};

/* Adds the rough size of [from, to) in TABLE_DATA and TABLE_BLOCK to @sum, for status. It reads no
 * large value. ERR_CORRUPT, ERR_IO: it has counted only up to a damaged block of a table. */
int engine_estimate(struct engine_group *g, struct slice from, struct slice to,
		    struct engine_size *sum);
int engine_estimate_in(struct engine_group *g, enum engine_table t, struct slice from,
		       struct slice to, struct engine_size *sum); /* the same for any one table */

/* Bytes of [from, to) in the files of @table, without large values. It reads no record. */
uint64_t engine_stored(struct engine_group *g, enum engine_table table, struct slice from,
		       struct slice to);

struct engine_stats {
	uint64_t memory_bytes;  /* memtables + cache in use */
	uint64_t disk_bytes;	/* with the cells that it owns */
	uint64_t block_bytes; /* of all groups in TABLE_BLOCK, without known garbage; or 0 */
	uint64_t block_slack; /* so much of that may be overwritten, and not yet known as garbage */
	uint64_t unflushed_bytes;
};
void engine_stats_get(struct engine *e, struct engine_stats *out);

/* For all groups of an engine: add each one's size to @all, then ask for each one's bytes. Guesses
 * shrink or grow until all blocks together match what the engine holds. */
void engine_size_add(struct engine_size *all, const struct engine_size *one);
uint64_t engine_size_bytes(const struct engine_size *all, const struct engine_size *one,
			   const struct engine_stats *now);

#endif
