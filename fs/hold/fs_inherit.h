/* A store takes over the garbage that it has mirrored from another site (README.md, "Promotion"). */
#ifndef PAXFS_FS_HOLD_FS_INHERIT_H
#define PAXFS_FS_HOLD_FS_INHERIT_H

#include "fs/fs.h"

/* Plus the inode counter at a promotion: the "session" of the M record for the other site. */
#define HOLD_OTHER_SITE (1ull << 63)

/* Makes the next mount reap the G records of all objects that exist now. Call it from a fiber, while
 * no mount can write. It may be repeated. Errors are those of the executor. */
int fs_inherit_garbage(const struct fs_backend *b);

#endif
