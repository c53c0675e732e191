/* Where in the store a backup begins, and where a restore goes. From a fiber. */
#ifndef PAXFS_TOOLS_COMMANDS_BACKUP_PATHS_H
#define PAXFS_TOOLS_COMMANDS_BACKUP_PATHS_H

#include "tools/backup/backup.h"
#include "tools/cli/mounted.h"

/* Sets j->top. ERR_STALE: the directory is missing, or the whole snapshot. */
int backup_find_top(const struct mounted_path *p, struct backup_job *j, struct msg *m);
/* Moves *@dir, and sets *@name, as fs_tree_maker_new takes them. The name points into @into.
 * Sets s->marker; @s has been surveyed. */
int backup_find_target(struct fs *fs, const char *into, struct backup_selection *s, fs_ino *dir,
		       struct slice *name, struct msg *m);
/* Fails if @dir lies in a mount of the session's store. Returns an exit code. */
int backup_check_outside(const struct cli_session *s, const char *dir);

#endif
