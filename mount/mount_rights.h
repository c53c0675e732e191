/* The caller of a request that takes a name, as fs/rights/fs_caller.h needs it. */
#ifndef PAXFS_MOUNT_MOUNT_RIGHTS_H
#define PAXFS_MOUNT_MOUNT_RIGHTS_H

#include "fs/rights/fs_caller.h"
#include "mount/mount_internal.h"

struct mount_rights {
	struct fs_caller caller;
	struct mount_caller writer;
	bool has_powers;
	struct fs_powers powers;
	struct buf groups;
};

/* When an operation begins. The result lies in @r; NULL: the call needs no check. */
struct fs_caller *mount__rights_init(struct mount_rights *r, fuse_req_t req);
void mount__rights_release(struct mount_rights *r);
/* Lets fs refuse a chmod or chown by a former owner. */
void mount__rights_of_owner(struct fs_writer *w);
/* The answer if fs has ended such a call with @err. It may wait, so not during a truncation. */
int mount__rights_refusal(fs_ino ino, int err);
void mount__rights_tell_owner(const struct fs_attr *a); /* any answer has @a, and is counted */
void mount__rights_show(const struct fs_attr *a); /* GETATTR answers with @a */
/* Is this SETATTR of a mode the kernel's own, which removes set-id bits before a stranger's write? */
bool mount__rights_kernel_drops_setid(uint32_t mode);

#endif
