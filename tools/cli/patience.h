/* Tells a user once, on stderr, what a command waits for when that takes longer than a moment. */
#ifndef PAXFS_TOOLS_CLI_PATIENCE_H
#define PAXFS_TOOLS_CLI_PATIENCE_H

#include "base/env.h"
#include "base/msg.h"

struct patience {
	struct env *env;
	struct env_timer timer;
	uint64_t timeout_ns;
	const struct msg *why;
};

/* @why is borrowed until the end: what it says by then is told. @timeout_ns: the command waits no
 * longer; 0: for ever. */
void patience_begin(struct patience *p, struct env *env, uint64_t timeout_ns,
		    const struct msg *why);
void patience_end(struct patience *p);

#endif
