/* Reports what a backup lacks, for `backup`, `backup --verify` and `restore`. */
#ifndef PAXFS_TOOLS_COMMANDS_OMISSIONS_H
#define PAXFS_TOOLS_COMMANDS_OMISSIONS_H

#include <jansson.h>

#include "tools/backup/backup.h"

#define EXIT_INCOMPLETE 4

struct omissions { /* zero-initialise */
	uint64_t count;
	json_t *list;
};

void omissions_add(struct omissions *all, const char *path, enum fs_tree_flaw why); /* prints it */
/* Adds the field `omitted` to @o, and returns @o. */
json_t *omissions_json(const struct omissions *all, json_t *o);
/* Prints the total. Returns the exit status of a command that would otherwise end with @rc. */
int omissions_conclude(const struct omissions *all, const struct backup_file *f, int rc);
void omissions_release(struct omissions *all);
void omissions_tell_stripped(uint64_t count); /* of fs_tree_maker_stripped; silent for 0 */

#endif
