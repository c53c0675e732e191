/* The disk of a simulated machine: what a node keeps in its data directory, beyond the life of its
 * processes. Four faces of it replace product code at link time:
 *
 *   sim_disk.c     wal_device_dir()      files of the log, in sectors
 *   sim_disk_cells.c  cell_device_dir()  block files
 *   sim_datadir.c  datadir_*(), mkdir()  small files, replaced atomically
 *   sim_engine.c   engine_rocks_open()   the engine: a state on disk and what is not flushed yet
 *
 * A disk is found by its path: a data directory "/sim/NAME" lies on the disk of that name.
 *
 * Writes take time: pwrite_sync and engine_flush sleep (sim_sleep) on the thread that calls them,
 * if it is not the main one, before they take effect. While one is under way a crash may leave any
 * subset of its sectors, in no order, one of them torn.
 */
#ifndef PAXFS_TESTS_SIM_WORLD_SIM_DISK_H
#define PAXFS_TESTS_SIM_WORLD_SIM_DISK_H

#include "base/buf.h"
#include "base/msg.h"
#include "tests/sim/world/sim.h"

struct sim_disk_faults { /* may be changed at any time; all 0: a quick, perfect disk */
	uint64_t sync_min_ns, sync_max_ns; /* of a write; of an engine flush ten times that */
	uint64_t slow_until_ns, slow_ns;   /* world: until then each write takes slow_ns more */
	uint64_t log_stall_until_ns;	   /* world: no write of the log ends before */
	uint32_t slow_sync_ppm;		   /* single writes that take slow_sync_ns more */
	uint64_t slow_sync_ns;
	uint32_t fail_ppm;	  /* writes, creates, flushes that fail with ERR_IO (the node dies) */
	uint32_t torn_ppm;	  /* crashes that tear what is under way (else: none or all of it) */
	uint32_t auto_flush_ppm;  /* engine commits that are flushed by themselves, all before too */
	uint32_t engine_stall_ppm; /* engine batches, off the main thread, that take stall_ns */
	uint64_t engine_stall_ns;
	uint64_t capacity; /* something outside leaves the node only so many bytes; 0: all */
	bool greedy;	   /* it also takes each byte that is free while a write is under way */
};

struct sim_disk *sim_disk_new(const char *name);
void sim_disk_free(struct sim_disk *d);
struct sim_disk_faults *sim_disk_faults(struct sim_disk *d);
struct sim_disk *sim_disk_find(const char *path); /* NULL: none */
const char *sim_disk_name(const struct sim_disk *d);

/* A new disk does not tell its size: its engine has no reserve and no garbage, and `capacity` refuses
 * only files of the log. With a size, the engine sets eight of the log's segments aside, flushes wait
 * for space, and small files need a free byte. */
void sim_disk_set_size(struct sim_disk *d, uint64_t size, uint32_t segment_bytes);
uint64_t sim_disk_size(const struct sim_disk *d);
uint64_t sim_disk_used(const struct sim_disk *d); /* by log, engine, garbage and reserve */
uint64_t sim_disk_free_bytes(const struct sim_disk *d);
uint64_t sim_disk_garbage(const struct sim_disk *d);
uint64_t sim_disk_reserve_spent(const struct sim_disk *d); /* bytes that the reserve ever gave up */
bool sim_disk_has_log(const struct sim_disk *d);
uint64_t sim_disk_log_bytes(const struct sim_disk *d);

/* A new disk is of a kind that has no cells. */
void sim_disk_add_cells(struct sim_disk *d);
uint64_t sim_disk_cells(const struct sim_disk *d);	   /* that take space */
bool sim_disk_rot_cell(struct sim_disk *d, uint32_t cell); /* false: it was never written */
/* Counts the flushed keys that refer to cells. Returns what is wrong with them, or NULL. */
const char *sim_disk_audit_cells(struct sim_disk *d, uint64_t *keys);
struct cell_device;
struct cell_ref;
void sim_disk_set_late(struct cell_device *device, bool is_late); /* at each start */
bool sim_disk_has_cell(struct cell_device *device, const struct cell_ref *ref); /* synced */

/* Something outside takes all free bytes but @room, until `capacity` is 0 again. */
void sim_disk_fill(struct sim_disk *d, uint64_t room, bool greedy);
bool sim_disk_was_filled(const struct sim_disk *d); /* ever */
bool sim_disk_has_failed(const struct sim_disk *d); /* with ERR_IO, since the last crash */

/* The process that used it is gone, or its power: what was under way is torn or done or not begun, of
 * the engine's unflushed batches a random prefix survives (often none), the lock is free again. */
void sim_disk_crash(struct sim_disk *d);

/* Damage at rest, for a disk that no process uses. They return false when there is nothing to damage;
 * what they did is traced and counted. But for a lost write it is damage that the log can tell from a
 * torn tail: not of its last batch. A rollback, a full disk and a slow one are counted by whoever
 * brings them about. */
bool sim_disk_rot_log(struct sim_disk *d);    /* flips bits in a record that is synced, or a header */
bool sim_disk_rot_engine(struct sim_disk *d); /* a flushed record cannot be read any more: ERR_CORRUPT */
void sim_disk_lose_engine(struct sim_disk *d); /* as after a rebuild that could copy nothing */
bool sim_disk_lose_write(struct sim_disk *d); /* the newest write of the log never happened */
bool sim_disk_misdirect(struct sim_disk *d);  /* an older write went elsewhere in the log, over others */
struct sim_disk *sim_disk_copy(const struct sim_disk *d); /* as it is; has no name, holds no lock */
void sim_disk_restore(struct sim_disk *d, const struct sim_disk *copy); /* rolled back to it */

struct engine_group;

/* What the checkers want to know: called by the engine at each commit, with the CRC32C of the batch
 * (its changes in key order) and at each install; NULL: nobody. */
struct sim_engine_watch {
	void (*committed)(struct sim_disk *d, uint32_t group, uint64_t slot, uint32_t crc);
	void (*installed)(struct sim_disk *d, uint32_t group, uint64_t slot);
	void (*reverted)(struct sim_disk *d, uint32_t group, uint64_t slot); /* after a crash: this
									       * is what is left */
	void (*patched)(struct sim_disk *d, struct engine_group *g);
};
extern const struct sim_engine_watch *sim_engine_watch;

/* The state of a group on a disk that no process uses: CRC32C of all records as engine_checksum gives
 * it, and the applied slot. */
bool sim_disk_engine_state(struct sim_disk *d, uint32_t group, uint64_t *slot, uint32_t *crc);

/* A group's slot with the batches that are not flushed yet. */
uint64_t sim_disk_applied_slot(const struct sim_disk *d, uint32_t group);
/* The space that a copy of a group's flushed state needs. Cells count. Unfinished transactions
 * count twice, for their second write. */
uint64_t sim_disk_group_bytes(const struct sim_disk *d, uint32_t group);

/* What would survive a power cut now: a group's applied slot, a key of its table STATE, and a small
 * file (empty: there is none). */
uint64_t sim_disk_engine_slot(const struct sim_disk *d, uint32_t group);
bool sim_disk_engine_has(const struct sim_disk *d, uint32_t group, const char *key);
struct slice sim_disk_small(const struct sim_disk *d, const char *name);

#endif
