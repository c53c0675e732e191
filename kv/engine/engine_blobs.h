/* Which blob files RocksDB empties, and when: decisions only, from what it says about its files.
 * engine_rocks_blobs.c carries them out.
 *
 * RocksDB deletes a blob file when nothing refers to it. One that is partly dead has to be emptied: what
 * lives is copied to a new file. RocksDB can only empty the oldest files, up to some age, one table of
 * references at a time. docs/internals/engine.md, "Blob files".
 */
#ifndef PAXFS_KV_ENGINE_BLOBS_H
#define PAXFS_KV_ENGINE_BLOBS_H

#include <stddef.h>
#include <stdint.h>

#include "base/slice.h"

#define ROCKS_BLOB_MIN 4096u /* bytes; smaller values stay in tables */

struct blob_file {
	uint64_t number; /* ascending with age: the oldest has the lowest */
	uint64_t bytes, garbage;
	uint64_t tables; /* bytes of tables that refer to this file and to no older one */
};

struct blob_table {
	uint64_t number, bytes;
	uint64_t oldest;  /* number of the oldest blob file that it refers to */
	struct slice key; /* its first one, stored; hexadecimal, in the text */
};

struct blob_map {
	struct blob_file *files; /* oldest first */
	size_t file_count;
	struct blob_table *tables; /* those that refer to blob files, upper levels first */
	size_t table_count;
};

/* From the text of RocksDB's property "rocksdb.sstables", which must outlive the map. ERR_CORRUPT: it
 * says things otherwise than this reader knows; the map is empty. */
int blob_map_parse(struct blob_map *m, const char *text);
void blob_map_release(struct blob_map *m);

/* ---- when ---- */

struct blob_watch { /* zeroed at first */
	uint64_t since_ns; /* there has been too much garbage; 0: there is not */
	bool busy;	   /* files are being emptied, until there is clearly less */
};

/* Is @garbage worth freeing at once, on a short disk with @room bytes free? */
bool blob_garbage_matters(uint64_t garbage, uint64_t room);

/* Garbage may wait: more of the same files may die, and whole files cost nothing. Not if the disk is
 * short, and garbage counts beside what is free: @room bytes; UINT64_MAX: it is not short. */
bool blob_watch_look(struct blob_watch *w, uint64_t total, uint64_t garbage, uint64_t room,
		     uint64_t now_ns);

/* ---- which ---- */

/* How many of the oldest files to empty next, within @room bytes of free disk; 0: none, for there is no
 * room, or it would write too much for what it frees. */
size_t blob_plan(const struct blob_map *m, uint64_t room, bool urgent);

struct blob_yield {
	uint64_t frees; /* bytes that urgent plans free, one after the other, until none is left */
	uint64_t needs; /* bytes of free disk, for the first of them */
};
struct blob_yield blob_yield(const struct blob_map *m);

/* A table that refers to files with lower numbers than @below; NULL: those files are empty. */
const struct blob_table *blob_next_table(const struct blob_map *m, uint64_t below);

#endif
