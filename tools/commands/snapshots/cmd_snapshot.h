/* What the files of `paxfs snapshot` share. */
#ifndef PAXFS_TOOLS_COMMANDS_CMD_SNAPSHOT_H
#define PAXFS_TOOLS_COMMANDS_CMD_SNAPSHOT_H

#include "kv/snapshots.h"
#include "tools/cli/mounted.h"

struct snapshot_args {
	struct cli_client_options o;
	char given[16]; /* the letters of its own options that were given */
	struct kv_snap_schedule schedule;
	uint64_t memory;
	const char *path, *to; /* as typed; may be NULL */
	struct mounted_path found, to_found;
	fs_ino root;	    /* where the next two begin */
	char *key, *to_key; /* owned: the same as paths of fs/tree/; `key` is "" by default */
	char **words; /* behind the subcommand */
	int word_count;
};

static inline bool snapshot_given(const struct snapshot_args *a, char option)
{
	return strchr(a->given, option) != NULL;
}

/* ---- the subcommands, for cli_run(); @ctx: struct snapshot_args ---- */

int snapshot_ls(struct cli_session *s, void *ctx);
int snapshot_create(struct cli_session *s, void *ctx);
int snapshot_rm(struct cli_session *s, void *ctx);
int snapshot_publish(struct cli_session *s, void *ctx);
int snapshot_schedule(struct cli_session *s, void *ctx);
int snapshot_diff(struct cli_session *s, void *ctx);
int snapshot_restore(struct cli_session *s, void *ctx);

#endif
