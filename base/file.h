/* Small files by name. */
#ifndef PAXFS_BASE_FILE_H
#define PAXFS_BASE_FILE_H

#include "base/slice.h"

struct file_replace_options {
	const char *draft_suffix; /* for a single writer; NULL: a random one */
	bool is_public;		  /* mode 0644 instead of 0600 */
	bool only_new;		  /* EEXIST if the file exists */
	void (*before_rename)(const char *path); /* for failpoints; may be NULL */
};

/* Writes a draft, syncs it, renames it, and syncs the directory. @dir and @path as for openat(2).
 * Returns 0 or an errno; either way the file is whole, and the draft is gone. */
int file_replace(int dir, const char *path, struct slice bytes, struct file_replace_options o);
int file_sync(int dir, const char *path); /* a file or a directory; 0 or an errno */
bool file_exists(const char *dir, const char *name); /* false also if the caller may not look */

#endif
