/* The list of locks, in a store where mounts have claimed places. */
#ifndef PAXFS_FS_LOCK_LOCK_LIST_H
#define PAXFS_FS_LOCK_LOCK_LIST_H

#include "fs/fs.h"
#include "kv/reserve_wire.h"

struct fs_listed_claim {
	uint16_t place;
	uint64_t session;
	bool wanted;
	bool stuck; /* its holder does not release it */
};

struct fs_claim_list {
	const struct fs_listed_claim *v; /* borrowed */
	uint32_t count;
	/* Borrowed. Each gets its path, and goes to `show_reserved`. */
	const struct kv_reservation *reserved;
	uint32_t reserved_count;
	void (*show_reserved)(void *ctx, const struct kv_reservation *r, const char *path);
	/* Called for each directory in the place whose parent lies elsewhere. Without one, it is
	 * called once: with a file there, or with inode 0 and "". */
	void (*show)(void *ctx, const struct fs_listed_claim *c, fs_ino ino, const char *path);
};

/* As fs_locks_list, and then shows @claims. It skips the places of stuck claims, with the locks and
 * names there. A path below such a claim begins with "/...". */
int fs_locks_list_with(struct fs *fs, const struct fs_claim_list *claims, fs_lock_fn *fn,
		       void *ctx);

#endif
