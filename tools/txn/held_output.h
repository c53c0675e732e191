/* Standard output of a command that may run again. It goes to a pipe and waits in memory, so that
 * the reader gets only the last run's. A terminal and /dev/null get it directly.
 *
 *     holding --more than HELD_OUTPUT_MIB--> streaming: the command cannot run again
 */
#ifndef PAXFS_TOOLS_TXN_HELD_OUTPUT_H
#define PAXFS_TOOLS_TXN_HELD_OUTPUT_H

#include <poll.h>

#include "base/buf.h"

constexpr unsigned HELD_OUTPUT_MIB = 64;

struct held_output {
	bool holds, streams;
	bool ended;  /* this run: the pipe is no longer read */
	bool told;   /* of `error` */
	int error;   /* the errno of a write to standard output */
	int pipe[2]; /* the command writes [1]; -1 without a relay */
	struct buf kept;
	size_t written; /* of `kept` */
};

void held_output_init(struct held_output *o, bool retries);

bool held_output_begin(struct held_output *o);	 /* before each run; false with errno */
void held_output_started(struct held_output *o); /* after the fork */
struct pollfd held_output_waits_for(const struct held_output *o);
void held_output_step(struct held_output *o);	       /* when that has come */
void held_output_end(struct held_output *o);	       /* takes the rest out of the pipe */
bool held_output_streams(const struct held_output *o); /* and has bytes left to write */

/* NULL, and the output of the last run is dropped; else why the command cannot run again. */
const char *held_output_discard(struct held_output *o);
/* Writes the output of the last run. False: some is lost, and it has told why. */
bool held_output_flush(struct held_output *o);
/* Releases @o. If a descendant still has the pipe, a process stays to pass its output on. */
void held_output_finish(struct held_output *o);

#endif
