/* -o notify: the kernel's file watchers hear of other machines' changes (README.md). */
#ifndef PAXFS_MOUNT_NOTIFY_MOUNT_NOTIFY_H
#define PAXFS_MOUNT_NOTIFY_MOUNT_NOTIFY_H

#include "mount/mount_internal.h"

/* All of these do nothing on a mount without the option. */

/* From a fiber. A new mount waits a while for the first listing. Sets mt->msg. */
int mount__notify_start(struct mount *mt);
int mount__notify_protect(struct mount *mt); /* after mount(2): makes the mount point of -o ro so */
void mount__notify_stop(struct mount *mt);   /* from the drainer, after the last request */
bool mount__notify_is_replaying(const struct mount *mt);
void mount__notify_count(const struct mount *mt, uint64_t *entries, uint64_t *replays,
			 uint64_t *failures);
fs_ino mount__notify_full(const struct mount *mt); /* the top of a tree beyond the limit; or 0 */

/* Right before LOOKUP tells the kernel that the name leads to @ino, or with 0 to nothing. */
void mount__notify_found(struct mount *mt, struct mount_name at, fs_ino ino);
/* Right before mount__pages_open: waits until no replay can give the kernel an old size of @ino. */
void mount__notify_before_open(struct mount *mt, fs_ino ino);

/* ---- mount_pretend.c ---- */

/* Before a program's LOOKUP: may the program have asked for another name? Then the answer must be
 * ESTALE (README.md, "Renames before Linux 6.14"). May wait. */
bool mount__name_has_drifted(struct mount *mt, struct mount_name at);

enum mount_pretence {
	PRETENCE_NONE,	  /* it is a program's request */
	PRETENCE_REFUSED, /* *errnum is the answer, which may be 0 */
	PRETENCE_ANSWER,  /* for mount__pretend */
};
/* Before anything else sees the request. */
enum mount_pretence mount__pretence(struct mount_request *r, int *errnum);
void mount__pretend(fuse_req_t req); /* the operation for all requests of the replayer */

#endif
