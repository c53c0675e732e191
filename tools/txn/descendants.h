/* The command's processes, also those that it has left behind, such as the maintenance that
 * `git commit` detaches. */
#ifndef PAXFS_TOOLS_TXN_DESCENDANTS_H
#define PAXFS_TOOLS_TXN_DESCENDANTS_H

#include "base/buf.h"
#include "tools/txn/mount_table.h"

struct descendants {
	struct buf strangers; /* the pids of those from before the command, as of `> >(tee log)` */
};

/* Before the first run. Makes this process the parent of all orphans below it. */
void descendants_init(struct descendants *d);
void descendants_release(struct descendants *d);

struct census { /* begins zeroed; the caller releases `all` */
	struct buf all;
	uint64_t ids; /* their pids, added up */
	unsigned
		users; /* have their root, working directory, program or an open file in the view */
};

/* Reaps those that have ended. Without children, it does not read /proc. */
void descendants_count(const struct descendants *d, const struct mount_table *t, struct census *c);
/* One line with @text and all names, or those of the users. Nothing if there is none. */
void census_tell(const struct census *c, bool users, const char *text);

/* Kills all, so that none sees another one die. A process whose call waits in the view ends only
 * with that view. */
void descendants_kill(const struct descendants *d);
/* After the view's end: gives them a moment to free their ports and locks. */
void descendants_await_death(const struct descendants *d);

#endif
