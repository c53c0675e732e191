/* Two bodies of KV_SCRUB that concern unreadable blocks. Only a member with a state answers; other
 * nodes give ERR_NO_GROUP, and those up to 0.6.0 ERR_PROTO. */
#ifndef PAXFS_KV_BAD_BLOCKS_WIRE_H
#define PAXFS_KV_BAD_BLOCKS_WIRE_H

/* | group -> the member has unnamed damage | the key of each unreadable block* */
#define KV_SCRUB_BAD "\301bad-blocks"

/* | group | key. The member replaces that block by a lost one. ERR_STALE: the block is readable or
 * gone. ERR_BUSY: the member cannot change its state now. ERR_LEVEL. */
#define KV_SCRUB_GIVE_UP "\301give-up"

#endif
