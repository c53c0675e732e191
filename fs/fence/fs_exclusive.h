/* One mount at a time owns a directory (EXCLUSIVE.md). Fiber code. */
#ifndef PAXFS_FS_FENCE_FS_EXCLUSIVE_H
#define PAXFS_FS_FENCE_FS_EXCLUSIVE_H

#include "fs/fs.h"

struct fs_exclusive {
	fs_ino dir;
	uint64_t token; /* names the mount in all its sessions and processes; 0: it owns nothing */
	void (*lost)(void *session_ctx); /* called once: it is now read-only; must not block */
};

/* Makes @fs the owner of x->dir, before its first change, and sets x->token. It waits up to @wait_ns
 * (0: no limit) for the end of another owner's session; then ERR_EXISTS, with that owner's name.
 * A read-only file system takes nothing. */
int fs_exclusive_take(struct fs *fs, struct fs_exclusive *x, uint64_t wait_ns, struct msg *m);
/* For a successor, before fs_recover or fs_take_over. Copies @x, and never blocks. */
void fs_exclusive_inherit(struct fs *fs, const struct fs_exclusive *x);

/* After 0, the present session may send changes. ERR_READ_ONLY: another mount has taken the directory.
 * ERR_SESSION: the session ended meanwhile. Blocks only until its first success in a session. */
int fs__exclusive_check(struct fs *fs);
void fs__exclusive_renew(struct fs *fs); /* the same in the background, until it has an answer */

#endif
