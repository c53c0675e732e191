/* Which inode has the kernel checked before UNLINK, RMDIR or RENAME? The request has only a name,
 * so this table remembers the answers about names (README.md, "What the kernel has checked").
 * A tag comes from fs_caller_tag; 0 stands for no inode. Thread 0 is any that has no number. */
#ifndef PAXFS_MOUNT_MOUNT_CHECKED_H
#define PAXFS_MOUNT_MOUNT_CHECKED_H

#include <stdint.h>

#define CHECKED_SETS 2048u
#define CHECKED_WAYS 8u

struct mount_checked { /* begins as zeros, with a random seed */
	uint64_t seed, last_period;
	struct checked_entry {
		uint64_t key; /* of a name; or of a period and a thread, without further fields */
		uint64_t tag;
		uint64_t period;
	} sets[CHECKED_SETS][CHECKED_WAYS]; /* the last used comes first */
};

uint64_t mount__checked_key(const struct mount_checked *c, uint64_t dir, const char *name);
void mount__checked_note(struct mount_checked *c, uint64_t key, uint32_t thread, uint64_t tag);
/* When such a request begins. Returns the tag that the kernel has checked, or 0 in doubt. */
uint64_t mount__checked_take(struct mount_checked *c, uint64_t key, uint32_t thread);

#endif
