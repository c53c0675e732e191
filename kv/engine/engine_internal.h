/* Shared inside kv/engine*.c only: what the engine is made of. docs/internals/engine.md has the
 * picture.
 *
 *   engine.c           groups, batches, gets, dispatch
 *   engine_layer.c     an ordered set of changes in memory
 *   engine_iter.c      scans: several sources merged into one
 *   engine_snapshot.c  the snapshot stream, written; the digest of a state
 *   engine_install.c   the snapshot stream, checked and installed
 *   engine_check.c     the digest of a range, for scrubbing
 *   engine_cells.c     which cells a group owns
 *   engine_refs.c      reads that meet references to cells
 *   engine_mem.c       implementation: one layer per group is all there is
 *   engine_rocks*.c    implementation: RocksDB
 */
#ifndef PAXFS_KV_ENGINE_INTERNAL_H
#define PAXFS_KV_ENGINE_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/list.h"
#include "kv/engine/engine.h"
#include "kv/engine/engine_changes.h"
#include "kv/engine/engine_damage.h"
#include "kv/engine/engine_layer.h"
#include "kv/engine/engine_warm.h"
#include "kv/engine/engine_patch_internal.h"
#include "kv/engine/engine_tally_internal.h"

#define ENGINE_KEY_SIZE_MAX 1024u /* bytes, without the group's prefix */
#define ENGINE_SOURCES_MAX  2u	  /* of a scan: the batch and the committed state */

/* ---- scans ---- */

/* One sorted stream of records. The current one is in the fields; ops->next replaces them. */
struct engine_source {
	const struct engine_source_ops *ops;
	bool valid;   /* there is a current record */
	bool deleted; /* it says that the key is gone; value is empty */
	int err;      /* why it ended early: ERR_CORRUPT, ERR_IO; then not valid */
	struct engine_pos pos;
	struct slice value;
};

struct engine_source_ops {
	void (*next)(struct engine_source *s);
	void (*free)(struct engine_source *s);
	void (*seek)(struct engine_source *s, struct engine_pos from); /* forgets an error, too */
};

/* A layer's records in [from, to). Takes a reference to @layer; the slices of @to are borrowed as
 * long as the source lives. */
struct engine_source *engine__layer_source(struct engine_layer *layer, struct engine_pos from,
					   struct engine_pos to);

enum engine_scan {
	SCAN_COMMITTED,
	SCAN_WITH_BATCH, /* with the open batch's own writes */
};

/* All of [from, to) of the group, over tables. With ENGINE_LENGTH: within one table. */
struct engine_iter *engine__iter_new(struct engine_group *g, struct engine_pos from,
				     struct engine_pos to, enum engine_scan scan,
				     enum engine_need need);
/* These two give records as they are stored. @sizes: of a large value, only the length is right. */
struct engine_source *engine__source(struct engine_group *g, struct engine_pos from,
				     struct engine_pos to, bool sizes); /* committed */
int engine__get(struct engine_group *g, struct engine_pos pos, bool sizes, struct buf *out);
struct engine_pos engine__iter_pos(const struct engine_iter *it);

/* ---- implementations ---- */

struct engine_cells {		/* of a group */
	_Atomic uint64_t count; /* that its committed state owns */
	atomic_bool in_doubt;
	bool lacks_files;
	struct buf claimed, dropped; /* by the open batch: uint32_t */
	struct buf record;	     /* scratch */
	struct engine_layer *staged; /* the bitmaps of the staged generation */
	_Atomic uint64_t staged_count;
};

struct engine_group {
	struct engine *engine;
	SLIST_ENTRY(engine_group) link; /* lives until the engine is closed */
	uint32_t id;
	bool opened, in_batch;
	bool holds_batch; /* see ops->commit */
	struct engine_cells cells;
	struct engine_tallying tally;
	struct engine_notes notes;
	_Atomic uint64_t applied, durable;
	struct engine_layer *batch;
	struct engine_install *install; /* NULL: none is going on */
	atomic_bool installs_on_loan;
	struct engine_changes changes;
	struct engine_patching patch;
};

struct engine {
	const struct engine_ops *ops;
	pthread_mutex_t groups_lock; /* of the list; its elements never leave */
	SLIST_HEAD(engine_groups, engine_group) groups;
	struct cell_store *cells;	  /* may be NULL */
	/* The same store if it is late, or NULL; for threads that run before engine_use_cells. */
	struct cell_store *_Atomic late_cells;
	unsigned doubts;		  /* groups whose cells are in doubt; under groups_lock */
	uint64_t changes_bytes;		  /* of all change lists; under groups_lock */
	uint64_t changes_limit;
	bool has_orphans;		  /* owned cells that no bitmap has */
	_Atomic uint64_t unflushed_bytes; /* without held_bytes */
	_Atomic uint64_t held_bytes;	  /* of batches that the implementation holds: see commit */
	_Atomic uint64_t reserve_missing;
	_Atomic uint64_t promised;
	atomic_bool stops_waiting;
	atomic_bool wants_flush;  /* memory fills */
	atomic_bool wants_room;	  /* so that what was deleted makes room */
};

/* One consistent state of a group, of all tables. Freed by ops->view_free. Its source is
 * unusable before the first seek. */
struct engine_view {
	uint64_t applied;
	struct engine_source *source;
};

struct engine_ops {
	void (*close)(struct engine *e);			      /* frees @e and its groups */
	/* Of a group without state. */
	struct engine_group *(*group_new)(struct engine *e, uint32_t id);
	/* The committed state, beneath the batch. */
	int (*get)(struct engine_group *g, struct engine_pos pos, struct buf *out);
	unsigned (*sources)(struct engine_group *g, struct engine_pos from, struct engine_pos to,
			    struct engine_source **out); /* newest first */
	/* These two read no large value. NULL: `get` and `sources` serve as well. */
	int (*size_get)(struct engine_group *g, struct engine_pos pos, struct buf *out);
	struct engine_source *(*size_source)(struct engine_group *g, struct engine_pos from,
					     struct engine_pos to);
	/* These two are NULL if reads never wait for a disk. */
	void (*warm)(struct engine_warmer *w, const struct engine_lookup *l);
	uint64_t (*waited_ns)(void);
	/* Takes all nodes of g->batch and sets g->applied. If it sets g->holds_batch, it counts
	 * these bytes itself. If g->patch.decision is new, the same write stores it, and the second
	 * state becomes the decided patch. If it is gone, that write removes both. */
	void (*commit)(struct engine_group *g, uint64_t applied);
	int (*flush)(struct engine *e);
	int (*view_new)(struct engine_group *g, struct engine_view **out);
	/* The same for the group's writer only, and for seeks within one table. NULL: view_new
	 * serves as well. */
	int (*brief_view_new)(struct engine_group *g, struct engine_view **out);
	/* Before the first seek in a view of view_new: it reads no large value. May be NULL. */
	void (*view_sizes)(struct engine_view *v);
	int (*view_get)(struct engine_view *v, struct engine_pos pos, struct buf *out);
	void (*view_free)(struct engine_view *v);
	/* The flushed state from @from on, read from the disk past all caches; any thread. NULL: views
	 * have no cache. ERR_CORRUPT, also as the source's error, is the only word for damage. */
	int (*disk_source)(struct engine_group *g, struct engine_pos from, struct engine_source **out);
	/* A second state of the group, beside the live one: begin empties it, put adds in order,
	 * write may be used to bound memory, finish swaps it in, durably, and sets applied and
	 * durable. */
	int (*install_begin)(struct engine_group *g);
	void (*install_put)(struct engine_group *g, struct engine_pos pos, struct slice value);
	void (*install_write)(struct engine_group *g);
	int (*install_finish)(struct engine_group *g, uint64_t applied);
	/* ERR_NOSPACE: the disk cannot take @bytes more of the second state. NULL: it always can. */
	int (*install_room)(struct engine_group *g, uint64_t bytes);
	/* The decided patch from @from on. It survives an open and install_begin, not install_finish. */
	struct engine_source *(*patch_source)(struct engine_group *g, struct engine_pos from);
	void (*patch_ended)(struct engine_group *g); /* after its last batch and flush; may be NULL */
	/* Stored bytes of [from, to), for extrapolation; 0 when unknown. */
	uint64_t (*stored_bytes)(struct engine_group *g, struct engine_pos from,
				 struct engine_pos to);
	void (*stats)(struct engine *e, struct engine_stats *out);
	void (*space)(struct engine *e, struct engine_space *out); /* NULL: there is no disk */
	bool (*lend)(struct engine *e, uint64_t bytes);		   /* NULL: there is no reserve */
	void (*purge_damage)(struct engine *e);			   /* NULL: there are no tables */
};

void engine__init(struct engine *e, const struct engine_ops *ops);
void engine__release(struct engine *e);
void engine__group_init(struct engine *e, struct engine_group *g, uint32_t id);
void engine__group_release(struct engine_group *g);
struct engine_group *engine__group_find(struct engine *e, uint32_t id); /* NULL: not there */
void engine__group_add(struct engine *e, struct engine_group *g);
/* For a walk over all groups without holding the lock. */
struct engine_group *engine__group_first(struct engine *e);
struct engine_group *engine__group_next(struct engine_group *g);
void engine__durable_raise(struct engine_group *g, uint64_t slot); /* never lowers it */

/* ops->view_new or its @brief form, for a state that no patch has mixed. */
int engine__view_new(struct engine_group *g, bool brief, struct engine_view **out);

void engine__install_free(struct engine_install *in); /* takes NULL */

/* ---- the digest of a state: CRC32C over its records in order ---- */

struct engine_digest {
	uint32_t crc;
	uint64_t records;
	uint64_t bytes; /* of keys and values */
};
void engine__digest_add(struct engine_digest *d, struct engine_pos pos, struct slice value);

/* The header of a record, in chunks and in the digest. */
void engine__record_header(uint8_t out[8], struct engine_pos pos, size_t value_len);

/* ---- the snapshot stream (engine.md, "Snapshot chunks"): all numbers little-endian ---- */

#define CHUNK_MAGIC	    0x31435850u /* "PXC1" */
#define CHUNK_HEADER_SIZE   24u		/* magic, crc, index, kind: u32; applied u64 */
#define CHUNK_CRC_AT	    4u		/* the CRC is that of all behind it */
#define CHUNK_RECORD_HEADER 8u		/* table u8, 0 u8, key length u16, value length u32 */
#define CHUNK_TOTALS_SIZE   20u		/* records u64, bytes u64, digest u32 */

#define CHUNK_ABSENT_AT 1u /* in a record's header; 1 in a patch: the key is gone */

enum chunk_kind { CHUNK_RECORDS = 1, CHUNK_END, CHUNK_PATCH_RECORDS, CHUNK_PATCH_END };

/* The digest of a patch begins with this, so that it fits no other slot. */
static inline uint32_t engine__patch_seed(uint64_t from)
{
	return (uint32_t)(from ^ from >> 32);
}

#endif
