/* Adds one backup to a directory of backups, and removes old ones (DIRECTORY.md). */
#ifndef PAXFS_TOOLS_BACKUP_BACKUP_DIR_H
#define PAXFS_TOOLS_BACKUP_BACKUP_DIR_H

#include "tools/backup/backup_chains.h"

struct backup_opened { /* the archives of one chain */
	struct backup_file *files;
	uint32_t count;
};

struct backup_dir {
	/* The caller sets these, and zeroes the rest. All are borrowed. */
	const char *path;
	uint32_t keep; /* backups; 0: all */
	struct backup_progress *progress;
	void (*warn)(struct backup_dir *d, const char *text);
	void (*removed)(struct backup_dir *d, const char *chain);

	char *unfinished;		/* after backup_dir_lock: where to write the archive */
	const struct backup_file *base; /* from backup_dir_begin to backup_dir_add; or NULL */
	char *added;			/* after backup_dir_add: the archive's path */

	/* private */
	int lock;
	uint8_t store[KV_CLUSTER_ID_SIZE];
	char *store_path;
	struct backup_chains all;
	const struct backup_chain *own; /* the store's part of `all` */
	uint32_t own_count;
	struct backup_opened newest;
	uint64_t added_id;
};

/* Call these in their order. ERR_IO, and errors of the progress. */
int backup_dir_lock(struct backup_dir *d, struct msg *m); /* ERR_EXISTS: another run has it */
int backup_dir_begin(struct backup_dir *d, const uint8_t store[KV_CLUSTER_ID_SIZE], struct msg *m);
/* Verifies `unfinished`, which must have the head @h, and moves it into its chain. */
int backup_dir_add(struct backup_dir *d, const struct backup_head *h, struct msg *m);
/* ERR_CORRUPT: the newest chain is damaged, so all chains stay. */
int backup_dir_prune(struct backup_dir *d, struct msg *m);

void backup_dir_release(struct backup_dir *d); /* at any point */

#endif
