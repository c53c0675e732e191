/* The command line of `paxfs mount`, which its three processes share: command, anchor and server. */
#ifndef PAXFS_TOOLS_COMMANDS_MOUNTS_MOUNT_ARGS_H
#define PAXFS_TOOLS_COMMANDS_MOUNTS_MOUNT_ARGS_H

#include "mount/mount.h"
#include "tools/cli/cli.h"
#include "tools/commands/mounts/mount_upgrade.h"

struct mount_args {
	const char *source, *log, *token_file;
	char *found; /* the source, if nobody has typed it; owned */
	char *named; /* the source, with all ports; owned */
	char *typed_options; /* owned */
	char *mountpoint; /* absolute; owned */
	struct mount_options options;
	uint64_t timeout_ns;
	bool foreground, persist, verbose, upgrades, has_output;
	struct mount_upgrade upgrade;
	int anchor_fd;				   /* -1: this process is no server */
	const char *anchor_endpoints, *anchor_cwd; /* as they were at the mount's start */
	bool served;				   /* in this run of the anchor */
	int ready_fd; /* -1: none */
	struct keyring *keyring;
	struct msg notice; /* for the user, once it is mounted */
};

char *mount_args_path(const char *dir, const char *path); /* owned; @dir may be NULL */
int mount_args_open_log(const struct mount_args *a, const char *dir, struct msg *m);
void mount_args_leave_session(const struct mount_args *a);
bool mount_args_is_list(const char *word); /* of addresses */

int mount_server_run(struct mount_args *a); /* returns an exit code */
/* Run the anchor: in this process until the mount ends, or in a child. */
int mount_daemon_run(struct mount_args *a, const char *endpoints, struct msg *m);
int mount_daemon_start(struct mount_args *a, const char *endpoints, struct msg *m);

#endif
