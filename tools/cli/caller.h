/* Who runs this command, and what he can type to run another one. */
#ifndef PAXFS_TOOLS_CLI_CALLER_H
#define PAXFS_TOOLS_CLI_CALLER_H

#include <stdbool.h>

#include "fs/fs.h"

/* The effective user and group; through sudo, those of who called sudo. */
struct fs_cred caller_cred(void);
/* @uid and @gid as sudo leaves them in the environment (may be NULL). false, and @out untouched:
 * they are no numbers, or nobody has this one. */
bool caller_of_sudo(const char *uid, const char *gid, struct fs_cred *out);
bool caller_parse(const char *text, struct fs_cred *out); /* "UID:GID" */

/* For hints that work as typed, in any directory: "paxfs" if the shell finds this very program
 * under that name, else its path. Owned by the caller. */
char *caller_command(void);
const char *caller_sudo(void); /* "sudo " if this command was called through it, else "" */
/* @word as one word of a shell command. Owned by the caller. */
char *caller_quoted(const char *word);

#endif
