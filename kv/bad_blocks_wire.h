/* The bodies of KV_SCRUB that concern unreadable blocks. For a group, only a member with a state
 * answers; other nodes give ERR_NO_GROUP. */
#ifndef PAXFS_KV_BAD_BLOCKS_WIRE_H
#define PAXFS_KV_BAD_BLOCKS_WIRE_H

/* | group -> its last slot | the node is halted | the copy is salvaged | it has unnamed damage | the
 * key of each unreadable block* */
#define KV_SCRUB_BAD "\301bad-blocks"

/* | group | key | other members are dead. The member replaces that block by a lost one. With dead
 * members, it first halts for a rescue. ERR_STALE: the block is readable or gone. ERR_BUSY: the
 * member cannot change its state now. ERR_LEVEL, ERR_IO. */
#define KV_SCRUB_GIVE_UP "\301give-up"

/* -> there may be more | the key of each lost block that the scrubs of this node's copies have met* */
#define KV_SCRUB_LOST "\301lost-blocks"

#endif
