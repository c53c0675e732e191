/* The memory that outlives a mount's server: one memfd (README.md, "The shared state").
 *
 *     head | chunk 0 | chunk 1 | ... | the bytes that an upgrade has saved | hole | journals
 *
 * The layout is a stored format, in the byte order of the machine. It holds no pointer and no key.
 * Only the holder of the lock writes it, and may die after any store.
 */
#ifndef PAXFS_MOUNT_HANDOVER_HANDOVER_STATE_H
#define PAXFS_MOUNT_HANDOVER_HANDOVER_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/msg.h"
#include "fs/fence/fs_fence.h"
#include "fs/handover/fs_handover.h"

#define HANDOVER_VERSION       1u
#define HANDOVER_PART_BYTES    (128u << 10) /* of the head, and of each chunk */
#define HANDOVER_REQUEST_BYTES 512u /* enough for a whole request that only reads */
#define HANDOVER_CHUNK_SLOTS   120u
#define HANDOVER_CHUNK_HANDLES 2048u
#define HANDOVER_CHUNK_GRANTS  49u
#define HANDOVER_NAMES	       256u
#define HANDOVER_MAPPED	       4096u
#define HANDOVER_VIEW_SLOTS    4096u
#define HANDOVER_REPLAYERS     8u

enum handover_phase {
	HANDOVER_NEW,	  /* INIT has no answer yet */
	HANDOVER_SERVING, /* if the lock is free, the server has crashed */
	HANDOVER_SAVED,	  /* the server has stopped for an upgrade */
};

enum handover_kind { HANDOVER_FREE, HANDOVER_FILE, HANDOVER_DIR, HANDOVER_CHANNEL };

enum handover_mark {
	HANDOVER_MARK_BARE = 1, /* by a server of 0.5.0, which writes no grants */
	HANDOVER_MARK,
};

/* A free handle with this `opener` pins its `node` (mount_pins.h). */
#define HANDOVER_PIN UINT64_MAX

/* In `flags`: writes and locks fail, because the fence has dropped pages. */
#define HANDOVER_SPOILED (1u << 30)

struct handover_handle {
	uint64_t node;	 /* the kernel's id */
	uint64_t opener; /* `unique` of the request */
	uint32_t flags;	 /* of open(2) */
	_Atomic uint8_t kind;
	_Atomic uint8_t marked; /* a crash fences its inode */
	_Atomic uint8_t write_error; /* of a write-back: a negated code of base/err.h; or 0 */
	uint8_t spare[1];
	union {
		uint64_t process; /* that has opened a file: see mount__fence_opener */
		uint64_t reader;  /* instead, in a standby's mount: the uid of that process */
	};
};

struct handover_slot {
	/* As the kernel sent it. The slot is free if its `unique` is 0. */
	uint64_t request[HANDOVER_REQUEST_BYTES / sizeof(uint64_t)];
	_Atomic uint64_t repeated; /* the `unique` that last ran again after a crash */
};

struct handover_mapped { /* the kernel's pages of a file miss no change up to this data version */
	_Atomic uint64_t ino, version;
};

struct handover_chunk {
	struct handover_handle handles[HANDOVER_CHUNK_HANDLES];
	struct handover_slot slots[HANDOVER_CHUNK_SLOTS];
	struct fs_grant grants[HANDOVER_CHUNK_GRANTS];
};

#define HANDOVER_TREELESS 2u /* in `observer`: the mount of a standby */
#define HANDOVER_READER	  4u /* in `observer`: it writes its locks and holds. 0.7.0 refuses it */

struct handover_head {
	char magic[8];
	uint32_t version;
	_Atomic uint32_t phase;
	union {
		pthread_mutex_t mutex;
		uint8_t space[64];
	} lock;
	_Atomic uint32_t chunks;
	uint32_t crashes; /* that the mount has outlived */
	uint64_t saved_version; /* that the server would write */
	uint64_t saved_len;
	struct fs_trail trail; /* the sessions, and whether changes are unstored */

	uint64_t init[HANDOVER_REQUEST_BYTES / sizeof(uint64_t)]; /* the request */
	uint64_t capabilities; /* libfuse's FUSE_CAP_POSIX_ACL, if the first answer had it */
	uint64_t init_flags;   /* of that answer; 0.6.0 notes only those of SETXATTR and direct mmap */

	uint64_t top;	     /* the inode that is the root */
	uint64_t snapshot;   /* the id of -o snapshot */
	uint64_t fingerprint; /* of that root; it tells stores apart */
	uint64_t observer;   /* the mount's key may only read */
	char control_dir[256];
	uint64_t first_view;			    /* no earlier transaction is open */
	uint64_t last_view, last_node;		    /* no successor gives these ids again */
	uint64_t view_lookups[HANDOVER_VIEW_SLOTS]; /* the kernel's references to each range of ids */
	int32_t name_threads[HANDOVER_NAMES];	    /* mount_names.c */
	struct handover_mapped mapped[HANDOVER_MAPPED]; /* by number; a collision forgets the other */
	uint64_t exclusive_token;			/* of -o exclusive; or 0 */
	/* These two: of -o notify. */
	_Atomic uint64_t journal; /* twice its length, plus the number of its area */
	_Atomic uint64_t replayers[HANDOVER_REPLAYERS]; /* process << 32 | thread; or 0 */
};

struct handover_state { /* one process's mapping */
	int fd;
	struct handover_head *head;
	struct handover_chunk **chunks; /* they never move */
	uint32_t chunk_count;
	bool locked;
};

int handover_state_new(struct handover_state **out, struct msg *m);
/* Takes @fd, also after an error. ERR_UNSUPPORTED: a later version has made it. */
int handover_state_open(int fd, struct handover_state **out, struct msg *m);
void handover_state_free(struct handover_state *s); /* unlocks; takes NULL */

/* Takes the lock for the calling thread, and maps the chunks. ERR_BUSY: try again. */
int handover_state_lock(struct handover_state *s);
void handover_state_unlock(struct handover_state *s);
int handover_state_grow(struct handover_state *s); /* by one chunk; not while it is SAVED */

int handover_state_save(struct handover_state *s, struct slice bytes);	  /* SERVING -> SAVED */
int handover_state_load(const struct handover_state *s, struct buf *out); /* changes nothing */
void handover_state_mark_used(struct handover_state *s);		  /* SAVED -> SERVING */

/* The journal is a list of bytes. A crash leaves it as it was before a call, or after it. */
int handover_state_journal(struct handover_state *s, struct slice bytes, bool replaces);
int handover_state_read_journal(const struct handover_state *s, struct buf *out);

static inline struct handover_slot *handover_state_slot(const struct handover_state *s, uint32_t i)
{
	return &s->chunks[i / HANDOVER_CHUNK_SLOTS]->slots[i % HANDOVER_CHUNK_SLOTS];
}

static inline struct handover_handle *handover_state_handle(const struct handover_state *s, uint64_t i)
{
	return &s->chunks[i / HANDOVER_CHUNK_HANDLES]->handles[i % HANDOVER_CHUNK_HANDLES];
}

#endif
