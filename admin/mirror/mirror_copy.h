/* Writes the differences between two states into the standby's live keys (README.md, "Copying"). */
#ifndef PAXFS_ADMIN_MIRROR_COPY_H
#define PAXFS_ADMIN_MIRROR_COPY_H

#include "admin/mirror/mirror_list.h"

struct mirror_counts {
	uint64_t puts, deletes;
	uint64_t bytes; /* of their keys and values */
};

enum mirror_pass {
	MIRROR_ALL_KEYS,
	MIRROR_DELETES, /* only the keys that `want` lacks */
	MIRROR_REVERTS, /* only the others, each as a TXN_REVERT. That may leave a key different */
};

struct mirror_copy { /* all borrowed */
	struct mirror_state have, want;
	struct kv_client *standby;
	struct slice from;
	uint64_t rate; /* bytes a second; 0: no limit */
	enum mirror_pass pass;
	bool *lacks_reverts; /* MIRROR_REVERTS sets it if a group's level is too low */
	/* All keys below @cursor are stored. An error ends the copy. May be NULL. */
	int (*save)(void *ctx, struct slice cursor, struct msg *m);
	void *ctx;
	struct mirror_counts *stored; /* the copy adds to it */
};

/* ERR_STALE: a snapshot is gone, and all writes have ended. After any other error, a write may still
 * land until the standby's session is closed. */
int mirror_copy(const struct mirror_copy *job, struct msg *m);

#endif
