/* Backups: pax archives that end with a manifest (README.md). Messages name the archive or the path. */
#ifndef PAXFS_TOOLS_BACKUP_BACKUP_H
#define PAXFS_TOOLS_BACKUP_BACKUP_H

#include "fs/tree/fs_tree.h"
#include "kv/layout.h"
#include "kv/volumes.h"

#define BACKUP_MANIFEST ".paxfs-manifest" /* the name of the last member */
#define BACKUP_MARKER	 ".paxfs-restore-" /* begins the name of each marker */
#define BACKUP_PATH_SIZE 4096u

struct backup_head {
	uint8_t store[KV_CLUSTER_ID_SIZE];
	uint32_t cluster_number;
	uint64_t time_ns;  /* of the snapshot */
	uint64_t id, base; /* unique, not 0. The base of a full backup is 0 */
	uint32_t sequence; /* a full backup has 0, another one that of its base + 1 */
	uint64_t entries;  /* names in the tree, with the top */
	uint64_t bytes;	   /* of data in the tree, without holes */
	uint64_t stored_files, stored_bytes; /* with data in this archive */
	char path[BACKUP_PATH_SIZE];	     /* of the top in the store, as "a/b"; the root is "" */
	uint64_t omissions;
	uint64_t snapshot, stamp; /* with --blocks: its id, and kv_snap_stamp. Otherwise 0 */
};

struct backup_progress {
	/* Called often. It may block, and an error from it ends the work. NULL: nobody is told. */
	int (*tick)(struct backup_progress *p);
	uint64_t entries, bytes; /* so far: the calls below add to them */
	/* Hears each omission of a new backup, or of a selection. May be NULL. */
	void (*omitted)(struct backup_progress *p, const char *path, enum fs_tree_flaw why);
};

/* ---- reading ----
 *
 * ERR_CORRUPT: cut or damaged; ERR_UNSUPPORTED: of a later format; errors of the disk. */

enum backup_state { BACKUP_UNCHECKED, BACKUP_INTACT, BACKUP_DAMAGED };

struct backup_file {
	/* archive_input_open sets these. */
	const char *name; /* borrowed */
	int fd;
	const char *compression;    /* "gzip", "zstd" or NULL */
	struct compression *frames; /* NULL if `fd` has the plain bytes */

	struct backup_head head;
	uint64_t size; /* without compression */
	bool bare; /* it is only a manifest, taken out of its archive: enough for a base */
	enum backup_state state;

	/* private */
	uint64_t manifest_at, records_at, records_end;
	uint32_t crc; /* of all before the manifest */
	uint32_t format;
};

/* Finds the manifest in the regular file f->fd, and checks its checksum. After a failure, head.id
 * is 0, and @f can still supply data as any but the last of a chain. */
int backup_open(struct backup_file *f, struct backup_progress *p, struct msg *m);
/* After backup_open has failed: takes a copy of the manifest that is intact, if all data is, too.
 * It may read the whole file. ERR_CORRUPT: there is none. */
int backup_salvage(struct backup_file *f, struct backup_progress *p);
/* ERR_INVAL unless the first is a full backup, and each other one is based on the one before. */
int backup_check_order(const struct backup_file *files, uint32_t count, struct msg *m);
/* Checks every byte of each file, sets each `state`, and checks the records of the last file. */
int backup_verify(struct backup_file *files, uint32_t count, struct backup_progress *p,
		  struct msg *m);

/* A part of the tree of the last of `files`, which are in order. All pointers are borrowed. */
struct backup_selection {
	struct backup_file *files;
	uint32_t count;
	const char *path; /* below the top, as "a/b"; "" selects all. ERR_NOT_FOUND */
	struct backup_progress *progress;
	/* Hears each name whose data fails its check; that name is left out. Not @certain: the file
	 * has no checksum of its own, and @archive is damaged somewhere. NULL: no data is checked.
	 */
	void (*damaged)(void *ctx, const char *path, const struct backup_file *archive,
			bool certain);
	void *ctx;
	char marker[64]; /* of backup_name_marker; "": a restore into a store has none */

	/* results */
	bool is_dir;
	bool resumed; /* the target had the marker */
	uint64_t entries, bytes, left_out;
	uint64_t stripped; /* entries of tenants that were restored without their privileges */
};

/* Takes entries as fs_tree_make does. It may @pull only if `files` begins with a full backup. */
typedef int backup_entry_fn(void *ctx, const struct fs_tree_entry *e, fs_tree_read_fn *pull,
			    void *source, struct msg *m);
int backup_each(struct backup_selection *sel, backup_entry_fn *take, void *ctx, struct msg *m);
int backup_survey(struct backup_selection *s, struct msg *m); /* only sets the results */
/* Sets s->marker (README.md, "Markers"). @file: the name of a single file in a store, or empty. */
void backup_name_marker(struct backup_selection *s, struct slice file);
void backup_explain_marker(struct slice name, struct msg *m); /* adds to @m if @name is one */
/* `files` begins with a full backup; @dir and @name are as for fs_tree_maker_new. From a fiber. */
int backup_restore(struct backup_selection *s, struct fs *fs, fs_ino dir, struct slice name,
		   struct msg *m);

struct backup_local { /* README.md, "Local directories". All pointers are borrowed */
	const char *dir;
	/* Hears that the file system refuses @what of an entry, with that errno. */
	void (*refused)(void *ctx, const char *path, const char *what, int error);
	void *ctx;
};
/* Both need a surveyed @s with a marker. ERR_NOT_EMPTY, ERR_IO. The first one changes nothing. */
int backup_local_check(const struct backup_selection *s, const char *dir, struct msg *m);
/* A single file keeps its name. ERR_EXISTS: an entry is there, and differs. */
int backup_local_restore(struct backup_selection *s, const struct backup_local *to, struct msg *m);

/* ---- writing ---- */

struct backup_job {
	struct fs *fs; /* it must not change */
	fs_ino top;
	/* The caller sets store, cluster_number, time_ns, id, path, snapshot and stamp. */
	struct backup_head head;
	/* Or NULL. With another cluster number it is not used; ERR_IDENTITY with another store,
	 * ERR_INVAL if its top has neither the path nor the inode of this one. */
	const struct backup_file *base;
	/* The store has a witness of this snapshot, and of the base's (README.md, "Witnesses"). */
	bool witnessed, base_witnessed;
	const struct kv_volumes *volumes; /* the catalog, read after the snapshot; or NULL */
	int scratch; /* an empty file for the manifest; borrowed */
	/* May block. No bytes announce a copy of the manifest. */
	int (*write)(void *ctx, struct slice data, struct msg *m);
	void *ctx;
	struct backup_progress *progress;
	uint64_t size; /* of the archive, afterwards */
};

/* Can the backup store single blocks of the files that have changed since its base? */
bool backup_adds_layers(const struct backup_job *j);
/* From a fiber. Completes j->head. After an error the output lacks its end. */
int backup_write(struct backup_job *j, struct msg *m);

#endif
