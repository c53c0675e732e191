#include "kv/engine/engine_room.h"

#define NS_PER_SECOND 1000000000ull
#define MIB	      (1024ull * 1024)

/* Less free than an eighth of the disk is short, within these bounds. It ends at twice that. */
#define SHORT_PART 8u
#define SHORT_MIN  (256 * MIB)
#define SHORT_MAX  (4096 * MIB)

#define FLUSH_NS       (60 * NS_PER_SECOND)
#define FLUSH_SHORT_NS (5 * NS_PER_SECOND) /* between two flushes */
#define FLUSH_HELPS_NS (NS_PER_SECOND / 8)
#define MOVE_NS	       (10 * NS_PER_SECOND)

static bool is_short(bool was, const struct engine_room_seen *seen)
{
	uint64_t low = seen->disk_total / SHORT_PART;

	if (low < SHORT_MIN)
		low = SHORT_MIN;
	if (low > SHORT_MAX)
		low = SHORT_MAX;
	return seen->disk_free < (was ? 2 * low : low);
}

/* Unflushed writes may replace stored data, or each other. That matters once they fill the disk. */
bool engine_room_flush_helps(const struct engine_room_seen *seen)
{
	return seen->deleted >= ENGINE_ROOM_DELETED ||
	       (seen->unflushed >= ENGINE_ROOM_WRITTEN && seen->unflushed > seen->disk_free);
}

static bool flush_is_due(struct engine_room *r, const struct engine_room_seen *seen)
{
	bool helps = engine_room_flush_helps(seen), due;

	if (seen->deleted == 0 && !helps) {
		r->deleted_ns = 0;
		return false;
	}
	if (r->deleted_ns == 0)
		r->deleted_ns = seen->now_ns;
	due = r->is_short ? seen->now_ns - r->flush_ns >= (helps ? FLUSH_HELPS_NS : FLUSH_SHORT_NS)
			  : seen->now_ns - r->deleted_ns >= FLUSH_NS;
	if (due)
		r->flush_ns = r->deleted_ns = seen->now_ns; /* those that come from now on wait anew */
	return due;
}

struct engine_room_todo engine_room_look(struct engine_room *r, const struct engine_room_seen *seen)
{
	struct engine_room_todo todo = {0};

	r->is_short = is_short(r->is_short, seen);
	todo.flush = flush_is_due(r, seen);
	todo.move = (r->is_short && seen->garbage > 0) || seen->now_ns - r->moved_ns >= MOVE_NS;
	if (todo.move)
		r->moved_ns = seen->now_ns;
	return todo;
}
