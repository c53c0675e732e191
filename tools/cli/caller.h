/* Who runs this command, and what he can type to run another one. */
#ifndef PAXFS_TOOLS_CLI_CALLER_H
#define PAXFS_TOOLS_CLI_CALLER_H

#include "fs/fs.h"

/* The effective user and group; through sudo, those of who called sudo. */
struct fs_cred caller_cred(void);
/* @uid and @gid as sudo leaves them in the environment (may be NULL). false, and @out untouched:
 * they are no numbers, or nobody has this one. */
bool caller_of_sudo(const char *uid, const char *gid, struct fs_cred *out);
/* "USER:GROUP", each a number or a name of this machine; or a user's name, for his primary group. */
bool caller_parse(const char *text, struct fs_cred *out);

/* These take a number or a name as the value @text of the option @name: CLI_OK, or CLI_USAGE after the
 * one line about it. A user's name also sets *@gid, which may be NULL, to his primary group. */
int caller_take_user(const char *command, const char *name, const char *text, uint32_t *uid,
		     uint32_t *gid);
int caller_take_group(const char *command, const char *name, const char *text, uint32_t *gid);
int caller_take_owner(const char *command, const char *text, void *fs_cred); /* --owner */

/* For hints that work as typed, in any directory: "paxfs" if the shell finds this very program
 * under that name, else its path. Owned by the caller. */
char *caller_command(void);
const char *caller_sudo(void); /* "sudo " if this command was called through it, else "" */
/* @word as one word of a shell command. Owned by the caller. */
char *caller_quoted(const char *word);

#endif
