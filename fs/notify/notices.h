/* What the rest of fs/ tells trackers, here and elsewhere (README.md). None of these blocks. */
#ifndef PAXFS_FS_NOTIFY_NOTICES_H
#define PAXFS_FS_NOTIFY_NOTICES_H

#include "fs/fs_internal.h"

/* notices.c: these do nothing unless the store has subscribers. */
void fs__notice_closed(struct fs *fs, fs_ino ino); /* a file that could write */
void fs__notice_done(struct fs *fs, fs_ino ino);   /* it was changed without an open file */
void fs__notice_commit(struct fs *fs, const struct txn_mini *m); /* the same for all of its files */
void fs__notice_writers(struct fs *fs); /* from now on, tells which files are open for writing */

/* tracker_own.c: around a program's change. @r is NULL after an error. */
void fs__tracker_before(struct fs_tracker *t, const struct txn_mini *m);
void fs__tracker_after(struct fs_tracker *t, const struct txn_mini *m, const struct txn_result *r);

#endif
