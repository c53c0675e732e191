/* The files with blocks that a scrub could not repair. */
#ifndef PAXFS_TOOLS_COMMANDS_SCRUB_PATHS_H
#define PAXFS_TOOLS_COMMANDS_SCRUB_PATHS_H

#include "tools/cli/steering.h"

struct bad_blocks {	 /* of a group, which no running member can read. Starts as all zero */
	struct buf keys; /* enc_bytes */
	uint32_t count;
	uint32_t member; /* one that has listed them */
	uint32_t absent; /* a silent member or learner, which may be able to read them; or 0 */
	int err;	 /* of a running one; the list is then empty */
	bool has_other_damage;
};

void bad_blocks_find(struct steering *s, uint32_t group, struct bad_blocks *b);
void bad_blocks_free(struct bad_blocks *groups, uint32_t count);

/* Lists the files of these blocks, once in a command. Prints them unless the output is JSON. The
 * caller owns the result; NULL: there is no block. */
json_t *scrub_paths(struct steering *s, const struct bad_blocks *groups, uint32_t count);

#endif
