/* What `backup` and `restore` say about archives. */
#ifndef PAXFS_TOOLS_COMMANDS_BACKUP_REPORT_H
#define PAXFS_TOOLS_COMMANDS_BACKUP_REPORT_H

#include <stdio.h>

#include "tools/backup/backup_chains.h"
#include "tools/output/json_out.h"

json_t *backup_describe_json(const struct backup_file *f); /* the caller's */
void backup_describe(FILE *to, const struct backup_file *f, const char *verdict);

/* These write to standard error, if there is something to say. */
void backup_explain_size(const struct backup_job *j); /* of a job with a base */
void backup_warn_of_name(const char *target, const char *compression);
/* ERR_EXISTS: the last of @all may not be the newest chain. It then lists the candidates. */
int backup_check_choice(const struct backup_chains *all, const char *dir, struct msg *m);

bool backup_is_method(const char *name); /* of --compress */

#endif
