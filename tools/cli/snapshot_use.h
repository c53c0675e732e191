/* What commands that use snapshots share. All calls are for fibers. */
#ifndef PAXFS_TOOLS_CLI_SNAPSHOT_USE_H
#define PAXFS_TOOLS_CLI_SNAPSHOT_USE_H

#include "kv/snapshots.h"
#include "tools/cli/cli.h"

/* The one line for an error of kv/snapshots.h, with its message. Returns the exit code. */
int snapshot_failure(struct cli_session *s, int err, const struct msg *m);

/* ERR_STALE has many causes. If the catalog shows that snapshot @id is deleted or broken, this
 * replaces @m, and returns true. */
bool snapshot_explain_loss(struct cli_session *s, uint64_t id, struct msg *m);

struct snapshot_tree { /* must not move while it is open */
	struct kv_pinned pinned;
	struct fs *fs; /* the caller's to fs_close; NULL after a failure */
};
/* CLI_OK, or told why not. */
int snapshot_open(struct cli_session *s, const char *name, struct snapshot_tree *out);

/* For a full store: adds to @m which snapshots hold the most space, and how to delete them. Adds
 * nothing if there are none, or the store does not say so within a few seconds. */
void snapshot_advise(struct cli_session *s, struct msg *m);

bool snapshot_may_keep(const struct cli_session *s); /* its role has snapshots of its own */
/* A standby's latest step, kept for this command if its role may. The id is 0 in other stores. */
int snapshot_find_step(struct cli_session *s, struct kv_snap *out, struct msg *m);

#endif
