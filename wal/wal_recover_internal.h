/* What a start has found out about the log so far. */
#ifndef PAXFS_WAL_WAL_RECOVER_INTERNAL_H
#define PAXFS_WAL_WAL_RECOVER_INTERNAL_H

#include "wal/wal_internal.h"

#define WAL_ADVICE "this node may have forgotten what it promised, and must not vote again"

struct found {
	struct wal_segment *segment;
	struct wal_header header; /* generation 0: none is valid */
	uint64_t required;	  /* something on disk says that it has this generation or more */
	bool begun;		  /* records were placed in it, or a SEAL says they may be */
	bool sealed;
	struct wal_seal seal;
	uint64_t seal_batch;
	uint32_t cut; /* not sealed: its records end here */
	bool torn;
	struct buf flipped; /* items: its records that have one wrong bit */
};

struct position {
	uint64_t generation;
	uint32_t at;
};

struct recovery {
	struct wal *w;
	struct found *found; /* by file number - 1 */
	uint32_t count;
	struct found **order;			    /* by generation; those without are first */
	uint8_t *data;				    /* of one segment */
	uint32_t bad[WAL_BAD_READS_MAX], bad_count; /* its unreadable pages, ascending */
	bool has_ended; /* an earlier segment was begun and not sealed */
	uint64_t batch_last;
	bool is_early;	 /* the last batch may have been written beside its cells */
	uint64_t proven; /* batches up to this one were synced, with their cells */
	uint64_t synced_min; /* a batch that was on disk for certain */
	uint32_t lost;	     /* file number beyond all, of which something on disk tells; 0: none */
	struct msg *m;

	/* only in a log that heals */
	uint64_t newest;      /* the highest generation that is known to have records */
	struct position hole; /* the last place where unknown records are lost; zeros: none */
	bool lacks_file;      /* a hole at an unknown place */
	struct msg damage;    /* the reason to refuse, unless the start proves it harmless */
	struct buf inventory; /* the last one, */
	const struct found *inventory_in; /* and its place; NULL: there is none */
	uint32_t inventory_at;
};

/* wal_recover.c */
int wal__refusal(const struct recovery *r, uint32_t number, const char *what); /* ERR_CORRUPT */
int wal__tolerate(struct recovery *r, struct wal_segment *s, int err);
int wal__note_lost_file(struct recovery *r, struct wal_segment *s, int err);

/* wal_files.c */
int wal__files_open(struct recovery *r);
/* Raises r->newest, and derives a lost header. Uses r->data. */
void wal__peek_first_record(struct recovery *r, struct found *f);

#endif
