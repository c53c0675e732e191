/* What the files of `paxfs snapshot` share. */
#ifndef PAXFS_TOOLS_COMMANDS_CMD_SNAPSHOT_H
#define PAXFS_TOOLS_COMMANDS_CMD_SNAPSHOT_H

#include "kv/snapshots.h"
#include "tools/cli/mounted.h"

struct snapshot_args {
	struct cli_client_options o;
	bool with_older, force, revoke, no_publish, dry_run, yes, sets_schedule;
	struct kv_snap_schedule schedule; /* a count of UINT32_MAX was not given */
	uint64_t memory;
	const char *path, *to; /* as typed; may be NULL */
	struct mounted_path found, to_found;
	fs_ino root;	    /* where the next two begin */
	char *key, *to_key; /* owned: the same as paths of fs/tree/; `key` is "" by default */
	char **words; /* behind the subcommand */
	int word_count;
};

/* ---- the subcommands, for cli_run(); @ctx: struct snapshot_args ---- */

int snapshot_ls(struct cli_session *s, void *ctx);
int snapshot_create(struct cli_session *s, void *ctx);
int snapshot_rm(struct cli_session *s, void *ctx);
int snapshot_publish(struct cli_session *s, void *ctx);
int snapshot_schedule(struct cli_session *s, void *ctx);
int snapshot_diff(struct cli_session *s, void *ctx);
int snapshot_restore(struct cli_session *s, void *ctx);

#endif
