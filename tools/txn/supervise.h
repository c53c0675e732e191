/* Runs a command in a view, and waits for it. */
#ifndef PAXFS_TOOLS_TXN_SUPERVISE_H
#define PAXFS_TOOLS_TXN_SUPERVISE_H

#include "tools/txn/descendants.h"
#include "tools/txn/held_output.h"
#include "tools/txn/inherited.h"
#include "tools/txn/replay.h"
#include "tools/txn/transaction.h"

struct supervised { /* the caller sets the first three, which are borrowed */
	struct transaction *txn;
	char *const *argv;
	bool shell; /* the keys of the terminal are the shell's, and do not interrupt us */

	struct replay input;
	struct held_output output;
	struct inherited files;
	struct descendants descendants;
	/* Of the last run. After RUN_STOPPED all its processes are killed, and nothing may commit.
	 */
	enum { RUN_ENDED, RUN_STOPPED } end;
	struct msg why;
};

void supervised_init(struct supervised *s, bool retries);
/* NULL: the command can run again, and its output so far is dropped. Else why it cannot. */
const char *supervised_rewind(struct supervised *s);
/* After the end of the last view: names the processes that remain, and releases @s. */
void supervised_finish(struct supervised *s);

#define SUPERVISE_NOT_RUN (-1) /* it has told why, or a signal came first */

/* Runs the command once. If it succeeds, also waits for its descendants that use the view. Returns
 * the status as a shell has it: 128 + N after signal N, 127 not found, 126 not executable; 0 if the
 * command was stopped. */
int supervise(struct supervised *s);

#endif
