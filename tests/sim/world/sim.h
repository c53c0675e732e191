/* The world of a simulation: virtual time, one stream of random numbers, machines with clocks of their
 * own, processes, and their threads. One world per operating system process; everything in it runs
 * on one thread, in an order that follows from the seed alone.
 *
 * The code under test is the product's own, from POSIX calls down to log sectors. What it stands on is
 * replaced at link time: threads (sim_thread.c, --wrap=pthread_...), clocks (sim_clock.c,
 * --wrap=clock_gettime), the event loop and sockets (sim_loop.c, sim_stream.c), log device, data
 * directory and engine (sim_disk.c, sim_datadir.c, sim_engine.c), logger (sim_logger.c).
 *
 * A process is a set of threads, each a stack of its own that runs until it waits. Killing one leaves
 * its memory as it is, unreachable: no code of it ever runs again.
 */
#ifndef PAXFS_TESTS_SIM_WORLD_SIM_H
#define PAXFS_TESTS_SIM_WORLD_SIM_H

#include <stddef.h>
#include <stdint.h>

#include "base/env.h"
#include "base/list.h"

struct sim_disk;
struct sim_thread;

/* Begins the function that the linker puts in the place of @name (SIM_WRAP in sim.mk). */
#define SIM_WRAP(type, name, parameters)                                                            \
	type __real_##name parameters;                                                              \
	type __wrap_##name parameters;                                                              \
	type __wrap_##name parameters

/* ---- world ---- */

void sim_world_init(uint64_t seed);
uint64_t sim_now(void); /* ns since the world began */
uint64_t sim_seed(void);

/* Random numbers: one stream for all that happens. */
uint64_t sim_random(void);
uint64_t sim_below(uint64_t n);			      /* uniform in [0, n); 0 for n = 0 */
uint64_t sim_between(uint64_t min, uint64_t max);     /* uniform in [min, max] */
bool sim_chance(uint32_t ppm);			      /* true in so many of a million cases */

/* Runs threads and callbacks until the world's time is @until_ns, or sim_stop(). */
void sim_run(uint64_t until_ns);
void sim_stop(void);

/* Calls @fn on the scheduler's stack at @at_ns of the world (now, if that has passed). */
void sim_at(uint64_t at_ns, void (*fn)(void *ctx), void *ctx);

/* ---- trace ---- */

/* One line of what happens. Goes into the world's hash, and to stderr when sim_trace_on is set. */
void sim_trace(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* The same for what is too much otherwise: only when sim_trace_on is set, and not in the hash. */
void sim_note(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
void sim_hash(const void *p, size_t n); /* into the hash only */
uint64_t sim_trace_hash(void);
extern bool sim_trace_on;

/* A promise was broken: prints what, seed, time and the last lines of the trace, and ends the run. */
[[noreturn]] void sim_violation(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* ---- machines and processes ---- */

struct sim_clock { /* of a machine; world time at `ref_ns` is mono_ns there, then it runs at rate */
	uint64_t ref_ns, mono_ns;
	int64_t rate_ppm; /* too fast by so much */
	int64_t wall_offset_ns;
};

struct sim_machine { /* zeroed, then sim_machine_init */
	uint32_t id; /* 1 .. SIM_WORLD_MAX - 1 */
	struct sim_clock clock;
	struct sim_disk *disk; /* NULL: none */
	char address[32];      /* "10.0.0.ID": the port is the process's business */
};

#define SIM_MACHINES_MAX 32u  /* in the runs with faults */
#define SIM_WORLD_MAX	 104u /* in any: the cost model has more */

struct sim_proc {
	char name[24]; /* "node 2", "client 7" */
	struct sim_machine *machine;
	bool dead;
	uint64_t paused_until_ns; /* world; its threads do not run before */
	/* Died by itself: its main returned (why NULL), or logger_die(). May be NULL. */
	void (*on_exit)(struct sim_proc *p, const char *why);
	void *user;
	TAILQ_ENTRY(sim_proc) link;
	TAILQ_HEAD(sim_threads, sim_thread) threads;
	TAILQ_HEAD(sim_streams, stream) streams;     /* sim_stream.c's */
	TAILQ_HEAD(sim_listeners, net_listener) listeners;
	uint64_t started_ns;
};

void sim_machine_init(struct sim_machine *m, uint32_t id, struct sim_disk *disk);

/* A process whose main thread runs @main(@arg), from the next moment on. */
struct sim_proc *sim_proc_start(const char *name, struct sim_machine *m, void (*main)(void *arg),
				void *arg);
void sim_proc_kill(struct sim_proc *p); /* now: SIGKILL. Not from one of its own threads */
[[noreturn]] void sim_proc_die(const char *why);      /* the running process ends itself */
void sim_proc_pause(struct sim_proc *p, uint64_t ns); /* SIGSTOP, SIGCONT after so long */
void sim_proc_resume(struct sim_proc *p);
struct sim_proc *sim_self(void); /* the process of the running thread; NULL: the world itself */

uint64_t sim_clock_mono(const struct sim_clock *c);
uint64_t sim_clock_wall(const struct sim_clock *c);
uint64_t sim_clock_world(const struct sim_clock *c, uint64_t mono_ns); /* when that will be */
void sim_clock_set_rate(struct sim_clock *c, int64_t rate_ppm);
void sim_clock_jump(struct sim_clock *c, int64_t mono_ns, int64_t wall_ns); /* mono: forwards */

/* ---- threads: of the running one ---- */

struct sim_thread *sim_thread_self(void); /* NULL on the scheduler's stack */
bool sim_thread_is_main(void);
void sim_sleep(uint64_t ns); /* of world time */
/* Until sim_unpark() or that time of the world, whichever is first. An unpark that came before the
 * park counts. */
void sim_park_until(uint64_t at_ns);
void sim_unpark(struct sim_thread *t, uint64_t at_ns); /* it runs at @at_ns or earlier */

/* ---- what takes time on a real machine ---- */

enum sim_work {
	SIM_WORK_PARK,	  /* the running thread is about to wait */
	SIM_WORK_WAKE,	  /* it has waited */
	SIM_WORK_SEND,	  /* it is about to write these frames to a socket */
	SIM_WORK_RECEIVE, /* it is about to handle these bytes from a socket */
	SIM_WORK_SYNC,	  /* it is about to write these bytes to the log */
};

/* NULL unless the program has a cost model (scale/). It may let time pass, but not at PARK. */
__attribute__((weak)) void sim_meter(enum sim_work work, const void *p, size_t len);

static inline void sim_work(enum sim_work work, const void *p, size_t len)
{
	if (sim_meter)
		sim_meter(work, p, len);
}

/* ---- faults, counted by kind ---- */

#define SIM_FAULTS(X)                                                                              \
	X(LOSS, "messages lost")                                                                   \
	X(DUPLICATE, "messages doubled")                                                           \
	X(REORDER, "messages overtaken")                                                           \
	X(DELAY, "messages held back")                                                             \
	X(CORRUPT_FRAME, "frames damaged on the way")                                              \
	X(BREAK, "connections broken")                                                             \
	X(PARTITION, "two-way partitions")                                                         \
	X(ONE_WAY, "one-way partitions")                                                           \
	X(SLOW_LINK, "slow links")                                                                 \
	X(PACKED, "messages that named blocks")                                                    \
	X(PUSH_LOST, "frames of chains lost")                                                      \
	X(PUSH_REPEATED, "frames of chains repeated")                                              \
	X(PUSH_EVICTED, "pushed blocks evicted")                                                   \
	X(PUSH_DAMAGED, "pushed blocks damaged")                                                   \
	X(CRASH, "nodes killed")                                                                   \
	X(CLEAN_STOP, "nodes stopped cleanly")                                                     \
	X(POWER_CUT, "power cuts of all nodes")                                                    \
	X(PAUSE, "processes paused")                                                               \
	X(EVICTION, "clients' sessions closed by others")                                          \
	X(CLIENT_CRASH, "clients killed")                                                          \
	X(MOUNT_UPGRADE, "mounts upgraded")                                                        \
	X(MOUNT_RECOVERY, "mounts recovered after crashes")                                        \
	X(CLOCK_DRIFT, "clock rates changed")                                                      \
	X(CLOCK_JUMP, "clock jumps")                                                               \
	X(TORN_WRITE, "log writes torn")                                                           \
	X(LOST_WRITE, "log writes lost")                                                           \
	X(MISDIRECTED_WRITE, "log writes misdirected")                                             \
	X(LOG_ROT, "bits flipped in logs")                                                         \
	X(ENGINE_ROT, "records damaged in engines")                                                \
	X(ENGINE_LOST, "engines lost")                                                             \
	X(CELL_ROT, "cells damaged")                                                               \
	X(CELL_KEPT, "blocks kept in their cells")                                                 \
	X(CELL_STAGED, "blocks of transfers staged in cells")                                      \
	X(CELL_TORN, "power cuts with unsynced late cells")                                        \
	X(EARLY_TORN, "records cut because their cells were torn")                                 \
	X(NEAR, "file systems raised to version 3")                                                \
	X(CELL_WRITTEN, "blocks written to cells")                                                 \
	X(FINDING, "replicas reported as damaged")                                                 \
	X(SLOW_DISK, "disks slow for a while")                                                     \
	X(SLOW_SYNC, "single slow writes")                                                         \
	X(SYNC_FAIL, "writes failed")                                                              \
	X(DISK_FULL, "disks full")                                                                 \
	X(STORE_FULL, "stores filled from inside")                                                 \
	X(LARGE_FITTED, "large commits that had space")                                            \
	X(LARGE_REFUSED, "large commits that lacked it")                                           \
	X(MEMBER_FULL, "trials beside a full member")                                              \
	X(RESERVE_SPENT, "writes paid from a reserve")                                             \
	X(FLUSH_STARVED, "flushes that waited for space")                                          \
	X(ENGINE_STALL, "engine stalls")                                                           \
	X(UNFLUSHED_LOST, "engine batches lost in crashes")                                        \
	X(STEER, "requests of operators")                                                          \
	X(UPGRADE, "upgrades finished")                                                            \
	X(JOIN, "nodes joined")                                                                    \
	X(DRAIN, "nodes drained")                                                                  \
	X(REPLACE, "nodes replaced by operators")                                                  \
	X(DEAD, "nodes declared dead")                                                             \
	X(RESUME, "nodes resumed")                                                                 \
	X(FORGET, "nodes forgotten")                                                               \
	X(ADDRESS, "new addresses")                                                                \
	X(MEMBERS, "members named")                                                                \
	X(UNDO, "undos requested")                                                                 \
	X(LEAD, "leaders named")                                                                   \
	X(REPLICAS, "numbers of replicas set")                                                     \
	X(MOVE, "groups moved")                                                                    \
	X(DISK_LOST, "disks lost")                                                                 \
	X(BLANK, "blank nodes at old addresses")                                                   \
	X(RESCUE, "rescues")                                                                       \
	X(RESCUE_KILL, "kills within rescues")                                                     \
	X(RESCUE_INTACT, "groups rescued intact")                                                  \
	X(RESCUE_CUT, "groups cut by rescues")                                                     \
	X(RESCUE_EMPTY, "groups started empty")                                                    \
	X(RESCUE_DOUBT, "rescues with commits in doubt")                                           \
	X(RESCUE_DAMAGE, "repairs by fsck after rescues")                                          \
	X(RESCUE_RETURN, "dead nodes back after rescues")                                          \
	X(SNAP_TAKEN, "snapshots taken under faults")                                              \
	X(SNAP_CALM, "snapshots taken afterwards")                                                 \
	X(SNAP_SCHEDULED, "snapshots of a schedule")                                               \
	X(SNAP_FAILED, "snapshots that failed")                                                    \
	X(SNAP_DROPPED, "snapshots dropped")                                                       \
	X(SNAP_RESCUED, "snapshots that survived a rescue")                                        \
	X(SNAP_BROKEN, "snapshots broken by a rescue")                                             \
	X(SNAP_FOUND, "snapshots found after a rescue")                                            \
	X(SNAP_COMPARED, "changes between snapshots")                                              \
	X(SNAP_MODELLED, "snapshots that models judged")                                           \
	X(SNAP_READ, "reads of snapshots")                                                         \
	X(SNAP_STALE, "reads of snapshots that are gone")                                          \
	X(SNAP_BLOW, "blows amid a cut")                                                           \
	X(CREATE, "stores created closed")                                                         \
	X(CLOSE, "stores closed under faults")                                                     \
	X(NODE_TOKEN, "tokens for nodes")                                                          \
	X(GUEST, "sessions of guests")                                                             \
	X(REVOKE, "passes revoked")                                                                \
	X(BANNED, "calls refused after confirmation")                                              \
	X(TENANT_SERVED, "calls of a tenant with its own data")                                    \
	X(TENANT_REFUSED, "calls of a tenant refused")                                             \
	X(FORGED_FILES, "forged writes of files")                                                  \
	X(FORGED_RECORDS, "forged writes of shared records")                                       \
	X(FORGED_LARGE, "forged large commits")                                                    \
	X(FORGED_CLAIMED, "forged writes under claims")                                            \
	X(FORGED_FOUND, "forgeries that fsck met")                                                 \
	X(LODGER_ORPHAN, "reads of deleted files beside a forger")                                 \
	X(EVENT, "events of trackers")                                                             \
	X(EVENT_RENAMED, "renames among them")                                                     \
	X(EVENT_EXCHANGED, "exchanges among them")                                                 \
	X(FEED_RESET, "resets of feeds")                                                           \
	X(TRACKER_LOADED, "trackers loaded from records")                                          \
	X(SMALL_DISKS, "seeds with small disks")                                                   \
	X(DISKS_ENLARGED, "seeds that needed larger disks")                                        \
	X(FORK, "old copies while their witnesses are down")                                       \
	X(OLD_COPY, "data directories rolled back")

enum sim_fault {
#define X(name, text) SIM_FAULT_##name,
	SIM_FAULTS(X)
#undef X
		SIM_FAULT_COUNT
};

void sim_fault_note(enum sim_fault f);
uint64_t sim_fault_count(enum sim_fault f);
const char *sim_fault_text(enum sim_fault f);

#endif
