/* When room on the disk is looked for: deleted records take it until tables are merged, and what merges
 * them waits for more of them. Pure code: figures in, decisions out. */
#ifndef PAXFS_KV_ENGINE_ROOM_H
#define PAXFS_KV_ENGINE_ROOM_H

#include <stdint.h>

#define ENGINE_ROOM_DELETED (256u << 10) /* bytes: so much deleted data is worth waiting for */
#define ENGINE_ROOM_WRITTEN (1u << 20)	  /* so much written data may have replaced as much */

struct engine_room { /* zeroed at first */
	bool is_short;	      /* of room */
	uint64_t deleted_ns;  /* since then deletes wait for a flush; 0: none do */
	uint64_t flush_ns;    /* when one was last due for them */
	uint64_t moved_ns;    /* the last step of moving data */
};

struct engine_room_seen {
	uint64_t now_ns;
	uint64_t disk_total, disk_free; /* bytes; free without what others have set aside */
	uint64_t deleted, unflushed;	/* bytes that are not flushed, roughly */
	uint64_t garbage;		/* bytes that moving data would free */
};

struct engine_room_todo {
	bool flush; /* deletes are to reach the disk */
	bool move;  /* live data out of files that are partly dead */
};

/* May a flush free space that somebody waits for? */
bool engine_room_flush_helps(const struct engine_room_seen *seen);

/* Deletes wait a minute for a flush that comes anyway, and data is moved at leisure. Short of room, both
 * happen at once; but small deletes that go on all the time share a flush every few seconds, for each
 * one makes RocksDB write tables anew. */
struct engine_room_todo engine_room_look(struct engine_room *r, const struct engine_room_seen *seen);

#endif
