/* What mounts do to a simulated cluster: the real fs/ on the real client, several mounts at once in a
 * small tree; and what is checked of it:
 *
 *  - the calls that changed something, replayed in the order in which the store committed them, by a
 *    model of a file system that shares no code with fs/: every result is the model's, and so is the
 *    final tree;
 *  - every other result was true at a moment between call and return;
 *  - small files as registers (linearizable), appended records (none lost, doubled or out of order), a
 *    file that wanders between directories of several groups (every reader finds it, once);
 *  - at the end fsck finds nothing but what mounts left that were killed, and repairs that.
 */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_FS_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_FS_H

#include <stdint.h>

struct sim_fs_config {
	uint32_t mounts; /* processes, each on a machine of its own; 0: no file system */
	uint32_t fibers; /* calls at the same time, in each */
	uint64_t think_min_ns, think_max_ns;
	uint64_t timeout_ns; /* of one transaction; 0: none */
	uint32_t registers, logs;
	uint32_t locks; /* calls in a hundred */
	uint32_t unleased_ppm; /* of mounts */
	uint64_t lease_bytes;  /* of the others */
	uint64_t interval_ns;  /* between two scenes (sim_fs_scenes.c), at most; 0: there are none */
	bool views;	       /* the load of sim_views.h instead */
	bool close;	       /* the load of sim_close.h instead */
	bool fsync;	       /* some mounts of the load are those of sim_fsync.h */
	bool strikes;	       /* these two kill and evict their mounts, and fail flushes */
	uint32_t pieces_ppm;   /* of mounts: they commit in tiny pieces */
};

struct sim_view_stats {
	uint64_t committed, staged, pieces; /* the latter two: of those */
	uint64_t conflicts, unknown, validated, reserving, pinned;
};

struct sim_close_stats {
	uint64_t buffered, acked; /* changes that mounts with cache=close took; of those */
	uint64_t flushes, failed;
};

#define SIM_FSYNC_COUNTS(X) \
	X(QUEUED, "changes in memory") \
	X(CLAIM, "claims") \
	X(AGAIN, "claims by the last holder again") \
	X(TAKEN_OVER, "claims after another holder") \
	X(REFUSED, "claims refused") \
	X(WANTED, "claims wanted") \
	X(BATCH, "batches") \
	X(WIDE, "batches over several groups") \
	X(CRASH, "queues lost in crashes") \
	X(CUT_OFF, "queues lost with session or reply") \
	X(FULL, "queues lost for lack of space") \
	X(LOST, "changes lost") \
	X(DOUBT, "calls excused by a loss") \
	X(DEFERS, "sessions with a deferral") \
	X(OUTLIVED, "batches after an overdue renewal") \
	X(LOCKS_KEPT, "overdue holders of locks that renewed") \
	X(CLAIM_ENDS, "expiries for a wanted claim") \
	X(ASKING_ENDS, "expiries for a lock or fsck") \
	X(REAPED, "orphans deleted at once") \
	X(PARTS, "parts of blocks in batches") \
	X(BLIND, "writes without a fetch")

enum sim_fsync_count {
#define X(name, text) SIM_FSYNC_##name,
	SIM_FSYNC_COUNTS(X)
#undef X
		SIM_FSYNC_COUNT
};

struct sim_fs_stats {
	uint64_t calls, ok, failed, unknown; /* failed: refused; unknown: given up, or the mount died */
	struct sim_view_stats views;
	struct sim_close_stats close;
	uint64_t fsync[SIM_FSYNC_COUNT];
};

extern struct sim_fs_stats sim_fs_stats;

uint32_t sim_fs_mounts(void);
void sim_fs_start(const struct sim_fs_config *cfg); /* once the cluster is ready */
bool sim_fs_ready(void); /* the first directories are made: faults may begin */
void sim_fs_kill_one(void); /* a mount; another one takes its place later */
void sim_fs_pause_one(uint64_t ns);
void sim_fs_evict_one(void); /* its session is closed by another client, perhaps while it is stopped */
void sim_fs_finish(void);   /* no more calls */
bool sim_fs_finished(void); /* every mount that lives has been unmounted */
void sim_fs_tell(void); /* traces what is under way */
uint64_t sim_fs_oldest_ns(void); /* since when the oldest call is under way; 0: none is */
void sim_fs_on_recall(uint64_t client, uint64_t sequence); /* that request waits for a holder */
struct tsm;
void sim_fs_on_entry(const struct tsm *t);

/* From a fresh mount: fsck, and the tree is read. */
void sim_fs_inspect(void);
bool sim_fs_inspected(void);
/* Runs all checks; a violation if something is wrong. Calls judged. */
uint64_t sim_fs_judge(void);

/* Has a mount lost a session from before the close? Like a dead one, that may keep its locks. */
bool sim_fs_was_cut_off(void);

#endif
