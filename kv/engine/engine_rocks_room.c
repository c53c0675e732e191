/* Room comes back after deletes. RocksDB frees what a tombstone hides when it merges the tables of both,
 * and merges new tables when there are four of them: after the last delete of many that is never. So
 *
 * - a table that is full of tombstones is merged at once, on every level (rocks__options_room);
 * - when the disk is short of room, every new table is;
 * - a thread looks once a second whether deletes are to be flushed (the driver does it, for it then cuts
 *   the log), and has live data moved out of files that are partly dead.
 *
 * Nothing waits for that thread but a close. */
#include <rocksdb/c.h>

#include <signal.h>
#include <sys/statvfs.h>
#include <time.h>

#include "base/check.h"
#include "base/err.h"
#include "base/stack_signal.h"
#include "kv/engine/engine_rocks.h"

#define LOOK_S 1
#define NS_PER_SECOND 1000000000ull

/* So many of so many records that follow each other are tombstones: the table is merged. */
#define TOMBSTONES 32u
#define AMONG	   128u

#define TABLES_USUAL "4" /* new ones before they are merged */
#define TABLES_SHORT "1"

bool rocks__holds_user_data(unsigned family)
{
	return family == ROCKS_TABLE(TABLE_DATA) || family == ROCKS_TABLE(TABLE_BLOCK) ||
	       family == ROCKS_TABLE(TABLE_HISTORY);
}

void rocks__options_room(rocksdb_options_t *o)
{
	rocksdb_options_add_compact_on_deletion_collector_factory(o, AMONG, TOMBSTONES);
}

/* If it fails, the next look tries again. */
static void merge_tables(struct rocks *r, bool all)
{
	bool set = true;

	if (r->room.merges_all == all)
		return;
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++)
		if (rocks__holds_user_data(i))
			set &= rocks__set_option(r, i, "level0_file_num_compaction_trigger",
						 all ? TABLES_SHORT : TABLES_USUAL);
	if (set)
		r->room.merges_all = all;
}

static uint64_t now_ns(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * NS_PER_SECOND + (uint64_t)t.tv_nsec;
}

static void look(struct rocks *r, struct engine_room *room)
{
	struct engine_room_seen seen = {.now_ns = now_ns(),
					.deletes = atomic_load(&r->room.deletes)};
	struct engine_room_todo todo;
	struct statvfs v;
	uint64_t missing = engine_reserve_missing(&r->base);

	if (statvfs(r->dir, &v) != 0)
		return;
	seen.disk_total = (uint64_t)v.f_blocks * v.f_frsize;
	seen.disk_free = (uint64_t)v.f_bavail * v.f_frsize;
	seen.disk_free -= missing < seen.disk_free ? missing : seen.disk_free;
	todo = engine_room_look(room, &seen);
	merge_tables(r, room->is_short);
	if (todo.flush)
		atomic_store(&r->base.wants_room, true);
	if (todo.move)
		room->more = rocks__blobs_tend(r, room->is_short);
}

static void *keeper(void *arg)
{
	struct rocks *r = arg;
	struct engine_room room = {0};
	struct timespec until;

	pthread_mutex_lock(&r->room.lock);
	while (!r->room.stop) {
		pthread_mutex_unlock(&r->room.lock);
		rocks__check_broken(r);
		look(r, &room);
		pthread_mutex_lock(&r->room.lock);
		if (r->room.stop)
			break;
		clock_gettime(CLOCK_MONOTONIC, &until);
		until.tv_sec += LOOK_S;
		(void)pthread_cond_timedwait(&r->room.wake, &r->room.lock, &until);
	}
	pthread_mutex_unlock(&r->room.lock);
	return NULL;
}

void rocks__room_init(struct rocks *r)
{
	pthread_condattr_t attr;

	atomic_init(&r->room.deletes, 0);
	CHECK(pthread_mutex_init(&r->room.lock, NULL) == 0);
	CHECK(pthread_condattr_init(&attr) == 0);
	CHECK(pthread_condattr_setclock(&attr, CLOCK_MONOTONIC) == 0);
	CHECK(pthread_cond_init(&r->room.wake, &attr) == 0);
	pthread_condattr_destroy(&attr);
}

int rocks__room_start(struct rocks *r)
{
	sigset_t all, before;
	int errnum;

	sigfillset(&all);
	sigdelset(&all, STACK_SIGNAL);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	errnum = pthread_create(&r->room.thread, NULL, keeper, r);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	r->room.runs = errnum == 0;
	return errnum ? err_from_errno(errnum) : 0;
}

void rocks__room_stop(struct rocks *r)
{
	if (r->room.runs) {
		pthread_mutex_lock(&r->room.lock);
		r->room.stop = true;
		pthread_cond_signal(&r->room.wake);
		pthread_mutex_unlock(&r->room.lock);
		rocksdb_disable_manual_compaction(r->db); /* it may be in one */
		CHECK(pthread_join(r->room.thread, NULL) == 0);
	}
	pthread_cond_destroy(&r->room.wake);
	pthread_mutex_destroy(&r->room.lock);
}
