/* Standard input for a command that may run again.
 *
 * A file is rewound, and a terminal is read anew. A pipe or socket is relayed, and what the command
 * has read is kept. The relay takes no byte that the command has not read, so the rest stays for
 * others. */
#ifndef PAXFS_TOOLS_TXN_REPLAY_H
#define PAXFS_TOOLS_TXN_REPLAY_H

#include <poll.h>
#include <sys/types.h>

#include "base/buf.h"

#define REPLAY_KEPT_MIB 64u

struct replay {
	enum { REPLAY_AS_IS, REPLAY_FILE, REPLAY_PIPE, REPLAY_SOCKET, REPLAY_NEVER } kind;
	off_t start;	 /* of a file */
	struct buf kept; /* taken from standard input so far */
	bool overflow;	 /* `kept` lacks some of that */
	size_t sent;	 /* of `kept`, to this run */
	size_t lent;	 /* bytes in the command's pipe that standard input still holds, too */
	int pipe[2];	 /* the command reads [0]; -1 without a relay */
	int scratch[2];	 /* for tee(2) */
};

void replay_init(struct replay *r, bool retries);
void replay_release(struct replay *r);

bool replay_begin(struct replay *r); /* before each run; false with errno */
struct pollfd replay_waits_for(const struct replay *r);
void replay_step(struct replay *r); /* when that has come */
void replay_end(struct replay *r);  /* after each run */

/* NULL, and the next run reads the same input; else why it cannot. */
const char *replay_rewind(struct replay *r);

#endif
