/* Only the latest step of a standby is public. Those who read a step when the next one finishes may
 * go on (README.md, "A standby"). */
#ifndef PAXFS_MOUNT_VIEWS_MOUNT_STEPS_H
#define PAXFS_MOUNT_VIEWS_MOUNT_STEPS_H

#include "mount/views/mount_views.h"

void mount__step_note_reader(struct mount_snapshot *s, const struct fuse_in_header *h);
void mount__step_opened(uint64_t fh); /* from an operation, for a new handle of any tree */
bool mount__step_has_reader(struct mount_snapshot *s, const struct fuse_in_header *h);
bool mount__step_is_open(const struct mount_snapshot *s); /* by anybody */
void mount__step_forget_readers(struct mount_snapshot *s);

#endif
