/* A node's data directory: exclusive lock, identity, and small files replaced atomically.
 *
 * A small file is magic(8) | crc32c u32 | length u32 | payload, little-endian; the CRC covers the
 * length and the payload. */
#ifndef PAXFS_KV_DATADIR_H
#define PAXFS_KV_DATADIR_H

#include <stdint.h>

#include "base/buf.h"
#include "base/msg.h"
#include "kv/datadir/datadir_entry.h"

#define DATADIR_FILE_SIZE_MAX (16u * 1024u * 1024u) /* of a small file */
#define DATADIR_NODE_LATER    UINT32_MAX /* for datadir_open: as 0, but a new one gets its id later */

struct datadir {
	char *path;	     /* owned */
	int fd, lock_fd;
	uint32_t node;	     /* id; 0: it waits for one */
	uint32_t level;	     /* that a program must speak to open it */
	bool is_new_store;   /* `init` has yet to raise its level, so a start must not */
	bool closed;	     /* it belongs to a closed store */
	uint64_t birth;	     /* random, made with the directory: tells a blank one from the old one */
	uint64_t created_ns; /* wall clock */
	bool created;	     /* by this open */
	bool made;	     /* so was the directory itself */
	bool abandoned;	     /* set it, and closing removes what a `created` one holds */
};

enum datadir_state { /* README.md; the last two belong to a store */
	DATADIR_IS_EMPTY,
	DATADIR_IS_BEING_REPLACED,
	DATADIR_IS_MADE,
	DATADIR_IS_MEMBER,
	DATADIR_IS_FENCED,
};

/* These two need no lock. What the caller may not look at counts as absent. */
enum datadir_state datadir_state(const char *path);
bool datadir_has_lost_node(const char *path); /* no start can tell whose directory it is */

/* Opens, or creates with parents, and locks. @node 0: whatever it says. @birth and @wall_ns are used
 * for a new one. ERR_LOCKED, ERR_IDENTITY (another node's, or not a data directory), ERR_CORRUPT,
 * ERR_INVAL (new, but no id), ERR_IO, ERR_NOSPACE, ERR_ACCESS; @m says what and where. */
int datadir_open(const char *path, uint32_t node, uint64_t birth, uint64_t wall_ns,
		 struct datadir *out, struct msg *m);
/* Opens one for reading, without the lock. Close @out after errors, too. */
int datadir_inspect(const char *path, struct datadir *out, struct msg *m);
int datadir_inspect_copy(struct datadir *d); /* after that has failed: reads the identity's copy */
int datadir_lock(struct datadir *d, struct msg *m); /* an inspected one; ERR_LOCKED */
void datadir_close(struct datadir *d); /* unlocks; takes one that was never opened if zeroed */

/* ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO, ERR_NOMEM. */
int datadir_read(const struct datadir *d, const char *name, struct buf *out, struct msg *m);
/* Temporary file, fsync, rename, fsync of the directory; then the same for its copy. Any thread. */
int datadir_write(const struct datadir *d, const char *name, struct slice payload, struct msg *m);

/* The same for a file without the head, whose bytes get copied nowhere. *len is the room in @out, and
 * then the length. ERR_PERM: other users have access to the file. */
int datadir_read_secret(const struct datadir *d, const char *name, char *out, size_t *len,
			struct msg *m);
int datadir_write_secret(const struct datadir *d, const char *name, struct slice bytes, struct msg *m);

struct datadir_mended { /* files */
	uint32_t rewritten, damaged;
};
/* Reads the small files and their copies from the disk, and writes a damaged one anew from the
 * other. Logs each. Any thread. */
struct datadir_mended datadir_mend(const struct datadir *d);

/* Under the lock. The first stores where the successor joins, and its token, which is empty in an open
 * store. The second moves the node's files aside; repeat it while the directory is being replaced. */
int datadir_replace_begin(const struct datadir *d, const char *join, const char *token, struct msg *m);
int datadir_replace_finish(const struct datadir *d, struct msg *m);

bool datadir_outlasts_node(const char *name); /* this entry of the directory belongs to no node */
bool datadir_has(const struct datadir *d, const char *name); /* a non-empty file or directory */
int datadir_malformed(const struct datadir *d, const char *name, struct msg *m); /* ERR_CORRUPT */
char *datadir_path(const struct datadir *d, const char *name); /* the caller frees it */

#endif
