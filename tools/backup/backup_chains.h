/* The names in a directory of backups (DIRECTORY.md). Nothing here reads an archive. */
#ifndef PAXFS_TOOLS_BACKUP_BACKUP_CHAINS_H
#define PAXFS_TOOLS_BACKUP_BACKUP_CHAINS_H

#include "tools/backup/backup.h"

#define BACKUP_CHAIN_LENGTH_MAX 500u /* a restore has all archives of a chain open */

struct backup_chain { /* owns its strings */
	char *path;
	size_t store_len; /* so many bytes of `path` name the store's folder */
	uint32_t number;
	char **archives; /* paths by sequence. NULL: that one is missing; never the last */
	uint32_t count;
	bool has_twins; /* two archives have one sequence */
	char *latest;	/* the archive with the latest date in its name; it may be a twin */
};

struct backup_chains {		/* zero-initialise, and release after errors, too */
	struct backup_chain *v; /* by store, then the oldest first; none is empty */
	uint32_t count;
};

/* All chains of the directory @dir. ERR_IO. */
int backup_chains_list(const char *dir, struct backup_chains *out, struct msg *m);
/* @path may also be the folder of a store or chain. A file gives no chain. ERR_NOT_FOUND: a
 * directory has none. */
int backup_chains_find(const char *path, struct backup_chains *out, struct msg *m);
/* If @path is named as an incremental archive of a chain: that chain, up to @path. */
int backup_chains_end_at(const char *path, struct backup_chains *out, struct msg *m);
void backup_chains_release(struct backup_chains *all);

int backup_compare_dates(const char *a, const char *b); /* in the paths of two archives */

/* Among those of its store. */
bool backup_chain_is_newest(const struct backup_chains *all, const struct backup_chain *c);
/* ERR_CORRUPT: it has twins, or lacks an archive. */
int backup_chain_check_names(const struct backup_chain *c, struct msg *m);

/* A marked chain gets no further backup, and does not count as kept. Marking may fail silently. */
void backup_chain_mark(const struct backup_chain *c, bool damaged);
bool backup_chain_is_marked(const struct backup_chain *c);

/* The results are the caller's. */
char *backup_store_path(const char *dir, const uint8_t store[KV_CLUSTER_ID_SIZE]);
char *backup_chain_path(const char *store, uint32_t number); /* NULL: the number is too high */
char *backup_archive_path(const char *chain, const struct backup_file *f);

#endif
