/* Tells the locks about stores through a mapping (README.md, "Shared memory"). None of these
 * blocks. */
#ifndef PAXFS_FS_LOCK_FS_MEMORY_H
#define PAXFS_FS_LOCK_FS_MEMORY_H

#include "fs/fs.h"

/* Could stores to the bytes from @first to @last, which is included, be new evidence? */
bool fs_lock_watches_stores(struct fs *fs, fs_ino ino, uint64_t first, uint64_t last);
/* Stores have changed all these bytes. */
void fs_lock_note_stores(struct fs *fs, fs_ino ino, uint64_t first, uint64_t last);
/* The pages with these bytes were dirty, but no byte has changed. */
void fs_lock_note_silent_store(struct fs *fs, fs_ino ino, uint64_t first, uint64_t last);

#endif
