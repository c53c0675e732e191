/* Which processes use what is mounted somewhere. */
#ifndef PAXFS_TOOLS_LOCAL_MOUNT_USERS_H
#define PAXFS_TOOLS_LOCAL_MOUNT_USERS_H

#include <sys/types.h>

#define MOUNT_USERS_MAX 64u

struct mount_user {
	pid_t pid;
	char name[32];
	bool above; /* this process has been started by it, or by one that it started */
};

/* Those with a working directory, root, program, open file or mapping below @path (absolute), as
 * far as this user may see; without the @count processes of @without and the sessions that they
 * lead. Returns how many. Asks /proc alone, never the mount, and gives up on what does not answer: a
 * mount that hangs holds nobody up. */
unsigned mount_users(const char *path, const pid_t *without, unsigned count,
		     struct mount_user out[MOUNT_USERS_MAX]);

#endif
