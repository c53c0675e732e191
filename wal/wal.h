/* The write-ahead log of a node: one append-only log shared by all groups of a worker, so that one
 * fdatasync serves all of them.
 *
 * Segments are fixed-size files, written with zeros before first use and recycled, so that an
 * append changes no file size and needs no journal commit. Record, little-endian:
 *   crc32c u32 | length u32 | segment generation u64 | batch u64 | type u8, flags u8, pad[2] |
 *   group u32 | ballot u64 | slot u64 | payload
 * The CRC covers everything behind it, so a stale record of a recycled segment never passes.
 * A batch is written only after the sync of the batch before it returned: a bad record with a
 * valid record of a later batch behind it is damage (ERR_CORRUPT); otherwise its batch is a torn
 * tail and is cut. A failed write or sync ends the process (logger_die): never retried.
 *
 * Thread model: one owner thread (the loop) calls everything; one writer thread inside does the
 * I/O. wal_append() only fills the open batch; wal_submit() hands it to the writer.
 */
#ifndef PAXFS_WAL_WAL_H
#define PAXFS_WAL_WAL_H

#include "base/buf.h"
#include "base/metric.h"
#include "base/msg.h"

#define WAL_SEGMENT_SIZE_DEFAULT (16u * 1024u * 1024u)

enum wal_type {
	WAL_PROMISE = 1, /* ballot; slot = 0; a healed one has no payload */
	WAL_ENTRY = 2,	 /* an accepted entry: ballot, slot, payload */
	WAL_MARK = 3,	 /* the group's log start: entries with slot < slot are not needed */
};

struct wal_record {
	enum wal_type type;
	uint32_t group;
	uint64_t ballot;
	uint64_t slot;
	struct slice payload;
	struct slice tail; /* for wal_append only: the rest of the payload */
	/* Of an ENTRY; borrowed, may be NULL. For wal_append: a new set of blocks in `tail`. In a
	 * replay: `payload` lacks these blocks, and needs wal_record_join. */
	struct cell_set *cells;
};

struct wal;
struct wal_device; /* wal/wal_device.h: open, create, pread, pwrite, sync, remove, list */

struct wal_config {
	struct wal_device *device; /* borrowed; wal_device_dir() for a real directory */
	struct cell_store *cells;  /* borrowed; stop it before wal_close. May be NULL */
	uint32_t segment_size;     /* bytes, a multiple of 4096; 0 for the default (16 MiB) */
	uint64_t size_max;         /* bytes of all segments; beyond it wal_has_room() says no */
	bool inline_io;            /* no writer thread: wal_submit() writes and syncs (simulator) */
	uint64_t slow_ns; /* a disk whose usual sync takes so long is slow; 0 for the default (2 ms) */

	/* Called on the WRITER thread after a batch or its cells are synced: only wake the owner
	 * there (loop_async_send), which then calls wal_synced(). With inline_io: on the caller. */
	void (*on_synced)(void *ctx);
	/* wal_open() finds no space for a segment of @bytes. True: it tries again. May be NULL. */
	bool (*no_space)(void *ctx, uint64_t bytes);
	/* The owner's state on disk holds the entries of @group up to the returned slot, so the log
	 * may give them up after damage. NULL: the log only detects damage, and heals none. */
	uint64_t (*applied)(void *ctx, uint32_t group);
	void *ctx;
};

/* One call per record that is still needed, in file order, before wal_open returns; the slice dies
 * after the call. Of several records for a slot the highest ballot counts, the receiver decides.
 * Return non-zero to give up. */
typedef int wal_replay_fn(void *ctx, const struct wal_record *r);

/* The whole payload of a replayed record that has cells. Without @reads, its blocks are zeros.
 * ERR_IO: a cell is damaged. ERR_NOMEM. */
int wal_record_join(const struct wal_record *r, bool reads, struct buf *out);

/* Opens or creates. ERR_CORRUPT (the message names file, offset and what to do), ERR_UNSUPPORTED
 * (format version), ERR_INVAL (sizes), ERR_IO, ERR_NOMEM, ERR_NOSPACE. A torn tail is cut and logged. */
int wal_open(const struct wal_config *cfg, wal_replay_fn *replay, void *replay_ctx,
	     struct wal **out, struct msg *m);
void wal_close(struct wal *w); /* waits for the writer, unless that waits for space; takes NULL */

/* Adds a record to the open batch; the payload is copied. Returns the number of the batch that it
 * will be in (1, 2, ... strictly growing). Never fails (reserve space with wal_has_room). A record
 * lies within one segment: a payload may have segment_size less 32 KiB, checked. */
uint64_t wal_append(struct wal *w, const struct wal_record *r);

/* Hands the open batch to the writer if the writer is idle or not; empty batches are nothing. When
 * several batches wait, the writer joins them into one write and one sync. A batch whose segment
 * cannot be created waits: the writer tries again each second, or with inline_io at each call. */
void wal_submit(struct wal *w);

/* ---- slow disks (README.md) ---- */

#define WAL_SLOW_ALWAYS 1u /* as cfg.slow_ns; with inline_io, only this makes a disk slow */

bool wal_is_slow(const struct wal *w);
/* Another record will soon follow the last one, so a slow disk waits a moment for it. */
void wal_expect_sibling(struct wal *w);
/* A slow disk syncs cells and records at the same time. Is the last batch such a one? A start could
 * then not tell damage of its cells from a torn write. */
bool wal_wants_confirm(const struct wal *w);
void wal_confirm(struct wal *w); /* appends and submits a batch that proves all before it */

/* Number of this start of the log: higher than those of all starts before, and on disk. (A log that was
 * put back to an old copy counts from there.) */
uint64_t wal_run(const struct wal *w);

uint64_t wal_synced(const struct wal *w); /* the highest batch on disk */
bool wal_busy(const struct wal *w);       /* a batch is being written */

/* An accepted entry by group and slot, from memory or file (synced or not): the record with the
 * highest ballot for the slot. ERR_NOT_FOUND when truncated or never there; ERR_CORRUPT; ERR_IO,
 * also for a damaged cell, or a log that damage has cut.
 * Blocks for the reads: for followers that lag. */
int wal_read(struct wal *w, uint32_t group, uint64_t slot, uint64_t *ballot, struct buf *payload);

/* Entries of @group with slot < @slot are not needed any more (an appended WAL_MARK makes it
 * durable, lazily). Frees and recycles segments that nobody needs; a lagging group's few live
 * records are rewritten, and synced before their segment is recycled. */
void wal_truncate(struct wal *w, uint32_t group, uint64_t slot);

/* Frees the cells of records whose end is on disk by now. Call it after on_synced. */
void wal_unpin_cells(struct wal *w);
bool wal_takes_cells(const struct wal *w, uint32_t count); /* they count towards the budget */

/* Replaces cfg.size_max. wal_can_take() lets the log grow further, up to @size_limit, which is
 * unlimited at first. The log never shrinks. */
void wal_set_budget(struct wal *w, uint64_t size_max, uint64_t size_limit);
uint64_t wal_size(const struct wal *w); /* bytes of its files */
uint32_t wal_segment_size(const struct wal *w);

/* Bytes of payload that fit beside what is reserved for decisions and truncation. Commands that add
 * data wait for that room. Looks at the device's free space too. */
uint64_t wal_room(struct wal *w);
bool wal_has_room(struct wal *w, uint64_t bytes);

/* Could @bytes of payload be appended, reserve included? For what this node has no say in: entries
 * that a leader sends. False: they must be refused; appending them could end the process. */
bool wal_can_take(struct wal *w, uint64_t bytes);
/* The log has no room because the device refuses it, whatever free space the device shows. */
bool wal_starved(struct wal *w);

/* ---- healing (README.md); it needs cfg.applied ---- */

void wal_flushed(struct wal *w); /* cfg.applied may have risen. Submit afterwards */

struct wal_damage {
	uint32_t found;	  /* segments, since wal_open began */
	uint32_t waiting; /* of these: not written anew yet. Each wal_submit works on them */
};
struct wal_damage wal_damage(const struct wal *w);

/* Reads segment @number (1, 2, ...) from the disk. NULL: there is no such segment. The caller owns
 * the check until wal_check_end, which it calls before wal_close. */
struct wal_check *wal_check_begin(struct wal *w, uint32_t number);
/* Any thread. Reads about @budget bytes, and returns how many it read. 0: the check is over. */
uint32_t wal_check_step(struct wal_check *c, uint32_t budget);
void wal_check_end(struct wal *w, struct wal_check *c); /* notes any damage; takes NULL */

struct wal_stats {
	uint64_t batches, records, bytes, syncs;
	uint64_t sync_ns_last, sync_ns_max; /* of the write + sync */
	struct metric_histogram sync_times;
	uint64_t segments, bytes_live;
	uint64_t oldest_write_ns; /* age of the write in progress, 0 if none: gray-disk detection */
};
void wal_stats_get(struct wal *w, struct wal_stats *out);

#endif
