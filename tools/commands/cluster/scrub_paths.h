/* The files with blocks that a scrub could not repair. */
#ifndef PAXFS_TOOLS_COMMANDS_SCRUB_PATHS_H
#define PAXFS_TOOLS_COMMANDS_SCRUB_PATHS_H

#include "tools/cli/steering.h"

struct bad_blocks {	 /* of a group, which no running member can read. Starts as all zero */
	struct buf keys; /* enc_bytes */
	uint32_t count;
	uint32_t member; /* that is to give them up */
	uint32_t absent; /* a silent member or learner, which may be able to read them; or 0 */
	int err;	 /* of a running one; the list is then empty */
	bool has_other_damage;
	bool has_dead;		    /* a member or learner is among the dead ones */
	bool is_halted;		    /* `member` waits for a rescue */
	struct kv_members bypassed; /* halted members, which may be able to read them */
};

/* Nodes in @dead do not count as absent. */
void bad_blocks_find(struct steering *s, uint32_t group, const struct kv_id_set *dead,
		     struct bad_blocks *b);
/* The blocks of all groups that are given up, and that the last scrubs have still met. */
void bad_blocks_find_lost(struct steering *s, struct bad_blocks *b);
void bad_blocks_free(struct bad_blocks *groups, uint32_t count);

/* Lists the files of these blocks, once in a command. Prints them unless the output is JSON. The
 * caller owns the result; NULL: there is no block. */
json_t *scrub_paths(struct steering *s, const struct bad_blocks *groups, uint32_t count);

#endif
