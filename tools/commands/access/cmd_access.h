/* `paxfs access`: what its subcommands share. Each prints, and returns an exit code. */
#ifndef PAXFS_TOOLS_COMMANDS_CMD_ACCESS_H
#define PAXFS_TOOLS_COMMANDS_CMD_ACCESS_H

#include "tools/ask/census.h"
#include "tools/cli/mounted.h"
#include "tools/cli/passes.h"

struct access_args {
	struct cli_client_options options;
	char **words; /* behind the subcommand */
	int word_count;

	struct kv_pass pass; /* for `grant` */
	const char *volume_args[KV_TENANCY_VOLUMES];
	struct mounted_path volumes[KV_TENANCY_VOLUMES];
	uint32_t volume_count;
	const char *keys, *make_key, *without, *expect, *revoke;
	const char *token_file; /* for `use`, from `paxfs mount`; NULL: standard input */
	char members[KV_ENDPOINTS_SIZE]; /* with it, `use` may leave the nodes' addresses here */
	char token_endpoints[KV_ENDPOINTS_SIZE];
	bool agreed, has_key, has_ids; /* --yes; --key or --keys; --uid, --gid or --groups */
	bool force, finish, lost, any_user;
	uint64_t lifetime_s; /* --expires; or 0 */

	/* while it runs */
	int (*run)(struct access_args *a);
	struct cli_session *session;
	struct census *census;
	json_t *result; /* what -o json prints */
};

/* Calls @run in a fiber, with a census, if the caller is an admin. */
int access_as_admin(struct access_args *a, int (*run)(struct access_args *a));
int access_need_closed(const struct access_args *a);
void access_say(const struct access_args *a, const char *fmt, ...)
	__attribute__((format(printf, 2, 3))); /* unless it prints JSON */

int access_ls(struct access_args *a); /* access_admin.c */
int access_grant(struct access_args *a);
int access_revoke(struct access_args *a);
/* access_volumes.c: --volume, and what it becomes in `pass` */
int access_take_volume(const char *command, const char *path, void *args);
int access_with_volumes(struct access_args *a, int (*run)(struct access_args *a)); /* as an admin */
int access_find_volumes(struct access_args *a); /* from that @run */
int access_key(struct access_args *a); /* access_own.c */
int access_use(struct access_args *a);
int access_read_token(const char *path, struct kv_token *out); /* "-": standard input */
int access_forget(struct access_args *a);
int access_close(struct access_args *a); /* access_close.c */
int access_rotate(struct access_args *a); /* access_rotate.c */

#endif
