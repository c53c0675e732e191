/* What the files of tools/backup/ share. */
#ifndef PAXFS_TOOLS_BACKUP_BACKUP_INTERNAL_H
#define PAXFS_TOOLS_BACKUP_BACKUP_INTERNAL_H

#include "base/err.h"
#include "fs/tree/fs_tree.h"
#include "tools/backup/backup.h"
#include "tools/backup/pax_writer.h"

#define BACKUP_CHUNK	    (1024u * 1024u) /* of reads and writes of files */
#define BACKUP_TAR_BLOCK    512u
#define BACKUP_TAR_END	    1024u /* zeros behind the last member */
#define BACKUP_TRAILER_SIZE 48u
#define BACKUP_FORMAT	    2u
#define BACKUP_FORMAT_OMITS 3u /* only with omissions, which older programs would take for deletions */
#define BACKUP_FORMAT_LAYERS 4u /* only with --blocks */

/* README.md, "Files of tenants". No number of the store has this bit. */
#define BACKUP_DATA_UNTRUSTED (1ull << 63) /* in the data id of a file */
#define BACKUP_DEVICE_TRUSTED (1ull << 63) /* in the inode number of a device in a volume */

static inline int backup__tick(struct backup_progress *p, uint64_t entries, uint64_t bytes,
			       struct msg *m)
{
	int err;

	p->entries += entries;
	p->bytes += bytes;
	err = p->tick ? p->tick(p) : 0;
	return err ? msg_set(m, err, "%s", err_text(err)) : 0;
}

/* ---- backup_layers.c ---- */

struct backup_place { /* where the runs of a file are, one behind the other */
	uint32_t sequence;
	uint64_t offset;
	uint32_t crc; /* of the runs */
	bool has_crc; /* not in an archive of format 1 */
};

struct backup_layer { /* the data of one file in one archive */
	struct backup_place place;
	const struct fs_tree_run *runs;
	uint32_t run_count;
};

struct backup_cursor { /* in one layer */
	uint32_t run;
	uint64_t passed; /* bytes of the runs before `run` */
	bool needed;	 /* the layer has supplied a piece */
	uint64_t summed; /* for the caller: bytes that `crc` covers */
	uint32_t crc;
};

struct backup_merge { /* zero-initialise, and release `memory` */
	const struct fs_tree_run *runs;
	uint32_t runs_left;
	uint64_t run_done;
	const struct backup_layer *layers;
	struct backup_cursor *cursors;
	uint32_t count;
	struct buf memory;
};

struct backup_piece {
	uint64_t offset, len; /* in the file */
	uint32_t layer;
	uint64_t at; /* bytes behind the layer's place */
};

/* Borrows the runs of @e, and @layers, which begin with the newest. ERR_NOMEM. */
int backup__merge_begin(struct backup_merge *g, const struct fs_tree_entry *e,
			const struct backup_layer *layers, uint32_t count);
/* A piece crosses no multiple of @unit. False: the runs have ended, or no layer has the next byte. */
bool backup__merge_next(struct backup_merge *g, uint64_t unit, struct backup_piece *p);
bool backup__merge_covers(struct backup_merge *g); /* takes all pieces; false: a byte is missing */

/* ---- manifest.c ---- */

struct backup_contents { /* a whole file has only `place`, and any other one only layers */
	struct backup_place place;
	const struct backup_layer *layers; /* the newest first */
	uint32_t layer_count;
};

uint64_t backup__run_bytes(const struct fs_tree_run *runs, uint32_t count);
uint64_t backup__data_bytes(const struct fs_tree_entry *e);
/* These append one record. */
void backup__put_head(struct buf *b, uint32_t format, const struct backup_head *h);
void backup__put_entry(struct buf *b, uint32_t format, const struct fs_tree_entry *e,
		       const struct backup_contents *c);

/* It concerns @name in the latest entry of that depth; with FS_TREE_XATTRS, that entry itself. */
struct backup_omission {
	enum fs_tree_flaw why;
	uint32_t depth;
	struct slice name;
};
void backup__put_omission(struct buf *b, const struct backup_omission *o);

struct backup_trailer {
	uint64_t manifest_at;  /* bytes of the archive before the manifest */
	uint64_t records_len;  /* zeros follow, so that the trailer ends a block */
	uint32_t archive_crc;  /* of those before */
	uint32_t manifest_crc; /* of the records */
	uint32_t format;
	uint32_t first_blocks; /* in a second copy: the size of the first one, */
	uint32_t data_crc;     /* and its archive_crc */
};
uint64_t backup__manifest_size(uint64_t records_len);
void backup__put_trailer(struct buf *b, const struct backup_trailer *t); /* with the zeros */

/* These look at the first BACKUP_TAR_BLOCK bytes of a file. */
bool backup__is_tar_header(const uint8_t *block);
bool backup__is_manifest(const uint8_t *block);

/* Replaces @out. */
int backup__read(const struct backup_file *f, uint64_t at, size_t len, struct buf *out, struct msg *m);
/* Extends *@crc. */
int backup__crc(const struct backup_file *f, uint64_t at, uint64_t end, struct backup_progress *p,
		uint32_t *crc, struct msg *m);

/* Gives only entries that form a tree in the order of a walk. Zero-initialise, and set `file`. */
struct backup_reader {
	const struct backup_file *file;
	struct fs_tree_entry e; /* `link` is "" or NULL */
	struct backup_contents contents;
	struct slice inode; /* the part of the record that further names lack */
	struct backup_omission omission; /* with a `why`, the record is no entry */
	char *omitted_path;

	/* private */
	uint64_t done, count; /* bytes and entries */
	uint64_t omissions;
	struct buf window, path, xattrs, runs, layers, layer_runs;
	struct backup_merge merge;
	size_t used; /* of the window */
};
int backup__next(struct backup_reader *r, bool *end, struct msg *m);
/* Turns a further name into a first one. @inode is an earlier r->inode, and stays borrowed. */
int backup__take_inode(struct backup_reader *r, struct slice inode, struct msg *m);
void backup__reader_release(struct backup_reader *r);

/* ---- pax_writer.c ---- */

/* Unless *@err is set, sets the function pointer at @pointer, or *@err: ERR_UNSUPPORTED. */
void pax__load(void *pointer, const char *name, int *err, struct msg *m);

int pax__begin(struct pax_writer *p, const struct fs_tree_entry *e, struct msg *m);
/* The pieces of the runs, in order; and at last no bytes at the file's size. */
int pax__data(struct pax_writer *p, uint64_t offset, struct slice data, struct msg *m);

struct pax_member {	  /* zero-initialise, to begin with the archive */
	uint64_t at, end; /* of its data, in whole blocks */
	bool is_manifest;
	bool may_hide_path; /* it extends the next header, and is large enough for a long path */
};
/* Moves on to the header at @at. False, and @member stays: that header is not intact. */
bool pax__read_member(const struct backup_file *f, uint64_t at, struct pax_member *member);
bool pax__is_intact_header(const uint8_t *block);
void pax__put_id(uint8_t *header, uint64_t id);
uint64_t pax__id_of(const uint8_t *block); /* 0: it has none, or is damaged */

/* ---- compression.c ---- */

int compression__begin(const char *method, struct compression **out, struct msg *m);
/* Replaces @data by one frame and its locator. Makes no I/O. false: out of memory. */
bool compression__pack(struct compression *c, struct buf *data);
void compression__free(struct compression *c); /* takes NULL */

bool compression__has_magic(const uint8_t *head); /* reads 4 bytes */
/* If the regular file f->fd is compressed, sets f->compression and f->frames, also on failure. */
int compression__open(struct backup_file *f, struct msg *m);
/* Until this returns true, the reader ignores locators: only reads in order are fast, and none gets
 * past damage. */
bool compression__can_seek(struct compression *c);
uint64_t compression__size(struct compression *c); /* in plain bytes */
/* Like pread on the plain bytes. Those that damage has destroyed read as zeros. */
size_t compression__read(struct compression *c, void *out, size_t len, uint64_t at);
bool compression__met_damage(const struct compression *c); /* in any call so far; takes NULL */

#endif
