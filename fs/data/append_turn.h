/* Turns for appends that keep losing against other mounts (README.md, "Turns"). */
#ifndef PAXFS_FS_DATA_APPEND_TURN_H
#define PAXFS_FS_DATA_APPEND_TURN_H

#include "fs/fs_internal.h"

struct fs_appender { /* of one append or truncate; begins as zeros */
	unsigned losses;     /* failed tries, and others' turns that it has waited for */
	unsigned turns;	     /* that it has got */
	uint64_t rank;	     /* higher for an earlier first loss */
	uint64_t passes;     /* this turn does not stop it: its own, or one that has expired */
	uint64_t try_ns;     /* when its last try began */
	uint64_t fastest_ns; /* of its failed tries; 0: none has failed */
};

static inline bool fs__has_turns(const struct fs *fs)
{
	return !fs->view;
}

/* Does this value of an inode's atime_set name a turn? */
static inline bool fs__is_turn(uint64_t atime_set)
{
	return atime_set >> 63;
}

/* Before each try: waits for others' turns, and takes one after several losses. Uses @op's lists.
 * Errors are those of a transaction, and ERR_STALE. */
int fs__turn_await(struct fs_op *op, struct fs_node *n, struct fs_appender *a);
/* Makes the try fail at any turn that n->seen lacks. Returns the turn that the try ends, or 0. */
uint64_t fs__turn_add(struct fs_op *op, const struct fs_node *n);
/* After fs__turn_add: the try leaves a new turn, which is returned, for this mount's next append. */
uint64_t fs__turn_keep(struct fs_op *op, struct fs_node *n);
/* Ends the turn of fs__turn_keep, if n->seen still has it. Errors are those of a transaction. */
int fs__turn_end(struct fs *fs, const struct fs_node *n);
/* After a try whose condition has failed. */
void fs__turn_lost(struct fs *fs, const struct fs_node *n, struct fs_appender *a);

#endif
