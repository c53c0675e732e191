/* The figures of engine_space(). */
#include <sys/statvfs.h>

#include "kv/engine/rocks/engine_rocks.h"
#include "kv/engine/rocks/engine_rocks_calls.h"

/* A flush writes more than the memtables hold: headers and references of blobs, ends of files. */
#define FLUSH_MORE_PART	 32u
#define FLUSH_MORE_BYTES (64u << 10)

uint64_t rocks__unflushed(struct rocks *r)
{
	uint64_t held = atomic_load(&r->base.held_bytes); /* first: bytes move from here to memtables */
	uint64_t bytes = held + atomic_load(&r->memtable_bytes);
	uint64_t running = atomic_load(&r->flusher.bytes), all_written = rocks__flush_written();
	uint64_t written = rocks__less(all_written, atomic_load(&r->flusher.written_before));

	if (bytes == 0)
		return 0;
	return rocks__less(bytes, u64_min(written, running)) + bytes / FLUSH_MORE_PART +
	       FLUSH_MORE_BYTES;
}

/* Deleted data passes from one figure to the next: unflushed, unsettled, garbage, being collected, free.
 * Reading them in this order misses none of it. */
bool rocks__space_seen(struct rocks *r, struct engine_space *out, struct engine_room_seen *seen)
{
	uint64_t unflushed = rocks__unflushed(r), deleted = atomic_load(&r->room.deleted);
	bool unsettled = atomic_load(&r->room.settled) != atomic_load(&r->room.changes);
	uint64_t garbage = atomic_load(&r->room.garbage);
	bool collects = atomic_load(&r->room.collects) &&
			atomic_load(&r->reserve.compactions_waiting) == 0;
	struct statvfs v;

	if (statvfs(r->dir, &v) != 0)
		return false;
	*out = (struct engine_space){
		.disk = r->disk_id,
		.total = (uint64_t)v.f_blocks * v.f_frsize,
		.free = (uint64_t)v.f_bavail * v.f_frsize,
		.reserve = r->reserve.size,
		.reserve_missing = atomic_load(&r->base.reserve_missing),
		.unflushed = unflushed,
		.merging = atomic_load(&r->room.merging),
		.garbage = garbage,
		.starved = rocks__starved(r),
	};
	*seen = (struct engine_room_seen){
		.disk_total = out->total,
		.disk_free = rocks__less(rocks__less(out->free, out->reserve_missing),
					 atomic_load(&r->base.promised)),
		.deleted = deleted,
		.unflushed = unflushed,
		.garbage = garbage,
	};
	out->freeing = !out->starved && !r->no_compaction &&
		       (unsettled || collects || engine_room_flush_helps(seen) ||
			blob_garbage_matters(garbage, seen->disk_free));
	return true;
}

void rocks__space(struct engine *e, struct engine_space *out)
{
	struct engine_room_seen seen;

	(void)rocks__space_seen(rocks_of(e), out, &seen);
}
