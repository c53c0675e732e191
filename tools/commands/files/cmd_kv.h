/* What the commands for keys share: cmd_kv.c has one key at a time, cmd_keys.c several. */
#ifndef PAXFS_TOOLS_COMMANDS_CMD_KV_H
#define PAXFS_TOOLS_COMMANDS_CMD_KV_H

#include "tools/cli/mounted.h"
#include "tools/cli/options.h"

#define KV_ARG_MAX (64u * 1024 * 1024) /* bytes of one value on the command line; larger: a mount  \
					*/

typedef int kv_fn(struct cli_session *s, void *ctx); /* @ctx: struct kv_args */

struct kv_path {      /* the file that a word names */
	char *typed;  /* owned */
	char *key;    /* owned; set before the command runs */
	bool is_name; /* a symlink at its end means the link itself */
	struct mounted_path found;
};

struct kv_args {
	struct cli_client_options o;
	const char *name; /* of the command */
	kv_fn *run;
	const char *at; /* a snapshot; NULL: the live tree */
	const char *file;
	const char *expect;
	bool absent, longer;
	char **words;
	int word_count;
	struct kv_path *paths; /* of the first words */
	int path_count;
};

/* kv_paths.c. The first two return an exit code, and print their own failures. */
int kv_paths_resolve(struct kv_args *a); /* asks the kernel, and may choose the store */
int kv_paths_settle(struct cli_session *s, struct kv_args *a); /* sets each key, or refuses */
void kv_paths_release(struct kv_args *a);

/* Parses what all of them take, runs fn in a file system, returns the exit code. The first line of
 * @help is told to who leaves out a word. */
int kv_command(int argc, char **argv, const char *help, int words_min, int words_max, kv_fn *fn);

/* Runs a call here, or for the role user at a node. @a is replaced; NULL: not wanted. */
int kv_call(struct cli_session *s, const struct fs_call *q, struct fs_answer *a);
int kv_call_on(struct cli_session *s, struct slice key, struct fs_call q, struct fs_answer *a);
int kv_stat(struct cli_session *s, struct slice key, bool follow, bool *is_dir); /* may be NULL */

/* The one line for an error about @key; returns the exit code. */
int kv_fail(struct cli_session *s, const char *key, int err);
/* After a change that may be carried out yet although no answer came. */
int kv_fail_change(struct cli_session *s, const char *key, int err);
/* About a file of this machine (cli_read_file). */
int kv_fail_file(const char *path, int err);

/* Writes a value to a->file or standard output. */
int kv_write_out(const struct kv_args *a, struct slice v);

#endif
