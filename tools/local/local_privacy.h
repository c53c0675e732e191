/* Which other users of the machine may use the files of a local store (README.md, "Private
 * stores"). */
#ifndef PAXFS_TOOLS_LOCAL_LOCAL_PRIVACY_H
#define PAXFS_TOOLS_LOCAL_LOCAL_PRIVACY_H

#include <limits.h>

#include "net/guard.h"

struct local_privacy {	      /* zero-initialise, and set `node_dir` */
	const char *node_dir; /* borrowed */

	/* private */
	char mount[PATH_MAX]; /* the store's mount point, if other users may use that mount; or ""
			       */
	uint64_t mount_until_ns;
};

/* For serve_screen_users(). @who has come by a Unix socket. */
bool local_privacy_admits(void *privacy, const struct net_who *who);

#endif
