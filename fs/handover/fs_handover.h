/* A file system that outlives its process (README.md). Fiber code.
 *
 *   crash     successor:    client with a session, fs_open, fs_file_reopen..., fs_recover
 *   upgrade   successor:    client without a session, fs_open, fs_may_take_over
 *             predecessor:  fs_pause, fs_save, fs_file_save..., exit without fs_close
 *             successor:    fs_saved_check, fs_file_load..., fs_take_over
 */
#ifndef PAXFS_FS_HANDOVER_H
#define PAXFS_FS_HANDOVER_H

#include "fs/fs.h"

/* ---- after a crash ---- */

#define FS_TRAIL_SESSIONS 7u

/* For fs_options.trail, in memory that survives the process. It begins as zeros, and is true at each
 * instruction. Only the file system writes it, and only while it has a session. Its layout is part
 * of a stored format. */
struct fs_trail {
	/* Not 0: programs believe in changes that the store lacks. Nobody may recover. */
	volatile uint64_t unstored;
	volatile uint64_t sessions[FS_TRAIL_SESSIONS]; /* that may be open; 0: a free entry */
};

/* Opens a file or directory that the predecessor had open, without a request. If the inode is gone,
 * calls give ERR_STALE. It ignores FS_O_TRUNC. */
struct fs_file *fs_file_reopen(struct fs *fs, fs_ino ino, unsigned flags);
/* Until its last open file is closed, the inode gives ERR_LOCK_LOST for each open, read, change of
 * contents and lock call. */
void fs_file_fence(struct fs_file *f);
bool fs_is_fenced(struct fs *fs, fs_ino ino);
/* From memory: may a program of this mount believe that it has a lock of the inode? */
bool fs_locked_here(struct fs *fs, fs_ino ino);
/* Closes the trail's other sessions in all groups, holds the open orphans anew, and then frees the
 * locks of those sessions. No program's call may run before it has returned 0. ERR_IO if the trail
 * says `unstored`. After an error of the store, the caller may repeat it. */
int fs_recover(struct fs *fs, struct msg *m);

/* ---- an upgrade: the predecessor ---- */

#define FS_SAVED_VERSION 1u /* a successor reads this one and all earlier ones */

/* While @expected, fs_copy_range begins no further piece. Never blocks. */
void fs_expect_pause(struct fs *fs, bool expected);
/* Stores pending changes, releases claims and leases, and keeps further writes waiting. Only reads,
 * fs_keep and lock waits may be running. After an error it is not paused. ERR_TIMEOUT after @wait_ns,
 * ERR_INTERRUPTED; ERR_IO if only a remount helps. */
int fs_pause(struct fs *fs, uint64_t wait_ns, struct msg *m);
void fs_resume(struct fs *fs); /* the upgrade is given up, or calls must run first; never blocks */
/* Both append to @out, change nothing and never block. Call them without a wait after fs_pause.
 * The file may be a snapshot's. */
void fs_save(struct fs *fs, struct buf *out);
void fs_file_save(const struct fs_file *f, struct buf *out);

/* ---- an upgrade: the successor ---- */

/* While the predecessor serves: does meta answer, and may this credential use the trail's session? */
int fs_may_take_over(struct fs *fs, struct msg *m);
/* Neither sends a request, so another successor can still use the same state. @saved is exactly what
 * one call has appended. ERR_UNSUPPORTED for a later version, ERR_CORRUPT. */
int fs_saved_check(struct fs *fs, struct slice saved, struct msg *m);
int fs_file_load(struct fs *fs, struct slice saved, struct fs_file **out);
/* Continues the session, after all files are loaded. @saved has passed fs_saved_check, and nobody may
 * use it again. It never blocks: the first calls wait for the session's renewal. If the session has
 * ended by then, all inodes that had locks are fenced. */
void fs_take_over(struct fs *fs, struct slice saved);

#endif
