/* Inodes without a name that a kernel may use without having opened them (README.md, "Pins"). */
#ifndef PAXFS_FS_HOLD_FS_PINS_H
#define PAXFS_FS_HOLD_FS_PINS_H

#include "fs/fs.h"

typedef void fs_pinned_fn(void *ctx, fs_ino ino);

/* From now on, @fs and its views pin each inode whose last name they remove. @fn hears of the pins
 * of @fs itself, with fs_options.session_ctx, and must not block. */
void fs_pins_enable(struct fs *fs, fs_pinned_fn *fn);
/* Keeps @ino as an open file would. Pins are not counted. A successor repeats the pins of its
 * predecessor before fs_take_over or fs_recover. */
void fs_pin(struct fs *fs, fs_ino ino);
void fs_unpin(struct fs *fs, fs_ino ino); /* also takes one without a pin; blocks except in a view */
bool fs_is_open(struct fs *fs, fs_ino ino);

/* As fs_create, but the file has a pin and no name. While the pin lasts, fs_link can give the file
 * its first name, unless the store has closed the session or a link has had no answer. */
int fs_tmpfile(struct fs *fs, const struct fs_cred *cred, fs_ino parent, uint32_t mode,
	       unsigned flags, struct fs_attr *a, struct fs_file **out);

#endif
