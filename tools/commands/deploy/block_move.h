/* Moves the block files of a stopped node to another disk (README.md, "Relocating"). */
#ifndef PAXFS_TOOLS_COMMANDS_BLOCK_MOVE_H
#define PAXFS_TOOLS_COMMANDS_BLOCK_MOVE_H

#include <stdint.h>

#include "base/msg.h"

struct block_move {
	uint64_t bytes; /* that this call has copied */
	char *old;	/* the directory with the old files, or NULL; the caller frees it */
};

/* Moves those of the node in @dir into @parent, and shows its progress. Zero @out first. */
int block_move(const char *dir, const char *parent, struct block_move *out, struct msg *m);

#endif
