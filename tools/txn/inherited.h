/* The descriptors of paxfs files that the command inherits. They belong to the live tree, where the
 * commit would not check what the command reads. So the command gets each input from the view. */
#ifndef PAXFS_TOOLS_TXN_INHERITED_H
#define PAXFS_TOOLS_TXN_INHERITED_H

#include "tools/txn/other_mounts.h"

struct inherited {
	struct inherited_file *all;
	size_t count;
};

void inherited_init(struct inherited *in, const struct mount_table *t); /* touches no mount */

/* In the command's process, inside the view: replaces each input by the view's file of that name,
 * and sends a copy to @socket. Warns of inputs that stay, and of outputs. */
void inherited_reopen(const struct inherited *in, const struct other_mounts *store, int socket,
		      bool quiet);
/* After a run: notes how far the copies were read, and closes them. False: @socket has a single
 * byte instead, by which the command says that it did not run. */
bool inherited_take_offsets(struct inherited *in, int socket);
/* Moves the originals to the offsets of the last run, for their next reader. Releases @in. */
void inherited_finish(struct inherited *in);

#endif
