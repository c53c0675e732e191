/* What `paxfs backup` and `paxfs restore` share: options, open archives, and progress. */
#ifndef PAXFS_TOOLS_COMMANDS_CMD_BACKUP_H
#define PAXFS_TOOLS_COMMANDS_CMD_BACKUP_H

#include "tools/backup/archive_files.h"
#include "tools/backup/backup_dir.h"
#include "tools/cli/mounted.h"
#include "tools/commands/snapshots/omissions.h"
#include "tools/output/progress_line.h"

struct backup_args {
	struct cli_client_options o;
	const char *command, *target, *base, *snapshot, *into, *compression, *path, *pattern,
		*local;
	const char *const *words;
	uint32_t word_count;
	struct mounted_path found;  /* of `into`, or of the `path` of a backup */
	char key[BACKUP_PATH_SIZE]; /* `path`, as "a/b" */
	bool verify, lists, quiet, shows, skips, blocks;
	bool allows_gaps;	   /* in the chain: the checksum of each file decides */
	json_t *damaged;	   /* the files that a restore has left out; or NULL */
	struct backup_file *files; /* that are read */
	uint32_t count;
	struct archive_output *output;
	struct omissions omissions;
	struct backup_chains chains; /* that are read */
	struct backup_dir dir;	     /* of --dir */
	uint64_t refusals;	     /* by the file system of --local */
	uint32_t full_every;
	json_t *archives, *removed;

	struct backup_progress progress;
	struct progress_line line;
	const char *doing;
	uint64_t total; /* bytes of that; 0: unknown */
	uint64_t began_ns, ticked_ns;
};

void backup_on_omission(struct backup_progress *p, const char *path, enum fs_tree_flaw why);
struct backup_progress *backup_phase(struct backup_args *a, const char *doing, uint64_t total);
/* Adds the open archives to those of earlier calls. */
void backup_note_archives(struct backup_args *a);
json_t *backup_archives_json(const struct backup_args *a);
/* @s may be NULL. */
int backup_failure(struct backup_args *a, struct cli_session *s, int err, const struct msg *m);
int backup_open_archives(struct backup_args *a, const char *const *paths, uint32_t count,
			 struct msg *m);
int backup_open_chain(struct backup_args *a, const struct backup_chain *c, struct msg *m);
void backup_close_archives(struct backup_args *a);
void backup_on_damage(void *ctx, const char *path, const struct backup_file *archive, bool certain);
struct backup_selection backup_select(struct backup_args *a, struct backup_file *files,
				      uint32_t count);
int backup_check_archives(struct backup_args *a, struct msg *m);
/* Sets a->key. -1: go on. */
int backup_take_key(struct backup_args *a, const char *path);
/* -1: go on; else the exit status. */
int backup_parse(struct backup_args *a, int argc, char **argv, const char *help);
int backup_release(struct backup_args *a, int rc);

int backup_list(struct backup_args *a); /* returns the exit status */

#endif
