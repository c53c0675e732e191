/* Runs a command in a view, and waits for it. */
#ifndef PAXFS_TOOLS_TXN_SUPERVISE_H
#define PAXFS_TOOLS_TXN_SUPERVISE_H

#include "tools/txn/mount_table.h"
#include "tools/txn/replay.h"

struct supervised { /* all borrowed */
	char *const *argv;
	const struct mount_table *mounts;
	const char *view; /* its id */
	struct replay *input;
	bool quiet;
	bool shell; /* the keys of the terminal are the shell's, and do not interrupt us */
};

#define SUPERVISE_NOT_RUN (-1) /* it has told why, or a signal came first */

/* The status as a shell has it: 128 + N after signal N, 127 not found, 126 not executable. */
int supervise(const struct supervised *s);

#endif
