/* Backups: pax archives that end with a manifest (README.md). Messages name the archive or the path. */
#ifndef PAXFS_TOOLS_BACKUP_BACKUP_H
#define PAXFS_TOOLS_BACKUP_BACKUP_H

#include "fs/fs.h"
#include "kv/layout.h"

#define BACKUP_MANIFEST ".paxfs-manifest" /* the name of the last member */

struct backup_head {
	uint8_t store[KV_CLUSTER_ID_SIZE];
	uint32_t cluster_number;
	uint64_t time_ns;  /* of the snapshot */
	uint64_t id, base; /* random, not 0. The base of a full backup is 0 */
	uint32_t sequence; /* a full backup has 0, another one that of its base + 1 */
	uint64_t entries;  /* names in the tree, with the top */
	uint64_t bytes;	   /* of data in the tree, without holes */
	uint64_t stored_files, stored_bytes; /* with data in this archive */
};

struct backup_progress {
	/* Called often. It may block, and an error from it ends the work. NULL: nobody is told. */
	int (*tick)(struct backup_progress *p);
	uint64_t entries, bytes; /* so far: the calls below add to them */
};

/* ---- reading ----
 *
 * ERR_CORRUPT: cut or damaged; ERR_UNSUPPORTED: of a later format; errors of the disk. */

struct backup_file {
	const char *name; /* borrowed, as is `fd` */
	int fd;
	struct backup_head head;
	uint64_t size;		 /* without compression */
	const char *compression; /* for the caller, who has removed it; or NULL */
	bool bare; /* it is only a manifest, taken out of its archive: enough for a base */

	/* private */
	uint64_t manifest_at, records_at, records_end;
	uint32_t crc; /* of all before the manifest */
};

/* Finds the manifest in the regular file @fd, and checks its checksum. */
int backup_open(struct backup_file *f, int fd, const char *name, struct backup_progress *p,
		struct msg *m);
/* ERR_INVAL unless the first is a full backup, and each other one is based on the one before. */
int backup_check_order(const struct backup_file *files, uint32_t count, struct msg *m);
/* Checks every byte of each file, and the records of the last one. */
int backup_verify(const struct backup_file *files, uint32_t count, struct backup_progress *p,
		  struct msg *m);
/* Makes the tree of the last of @files, which have passed both checks; @dir and @name are as for
 * fs_tree_maker_new. From a fiber. */
int backup_restore(struct fs *fs, fs_ino dir, struct slice name, const struct backup_file *files,
		   uint32_t count, struct backup_progress *p, struct msg *m);

/* ---- writing ---- */

struct backup_job {
	struct fs *fs; /* it must not change */
	fs_ino top;
	struct backup_head head; /* the caller sets store, cluster_number, time_ns and id */
	/* Or NULL. With another cluster number it is not used; ERR_IDENTITY with another store. */
	const struct backup_file *base;
	int scratch; /* an empty file for the manifest; borrowed */
	int (*write)(void *ctx, struct slice data, struct msg *m); /* may block */
	void *ctx;
	struct backup_progress *progress;
	uint64_t size; /* of the archive, afterwards */
};

/* From a fiber. Completes j->head. After an error the output lacks its end. */
int backup_write(struct backup_job *j, struct msg *m);

#endif
