/* What the rest of fs/ does for a successor (README.md). */
#ifndef PAXFS_FS_HANDOVER_INTERNAL_H
#define PAXFS_FS_HANDOVER_INTERNAL_H

#include "fs/handover/fs_handover.h"
#include "fs/hold/hold.h"

/* The kinds of saved items; README.md has their fields. These numbers are stored. */
enum saved_kind {
	SAVED_SESSION = 1,
	SAVED_CURSOR,
	SAVED_NUMBERS,
	SAVED_FOUND,
	SAVED_KEPT,
	SAVED_TO_HOLD,
	SAVED_RELEASED,
	SAVED_ORPHAN,
	SAVED_MAYBE_ORPHAN,
	SAVED_DATA,
	SAVED_STAGED,
	SAVED_UNREAPED,
	SAVED_NOTICE,
	SAVED_LOCKS,
	SAVED_LOSS,
	SAVED_ATIME,
	SAVED_KINDS
};

struct saved_item {
	enum saved_kind kind;
	uint64_t number, a, b;
	struct slice bytes; /* borrowed */
};

/* Work that only a fiber's stack knows of. It is saved as one item for each number. */
struct fs_duty {
	enum saved_kind kind;
	const struct hold_list *numbers; /* borrowed until fs__duty_end */
	LIST_ENTRY(fs_duty) link;
};
void fs__duty_begin(struct fs *fs, struct fs_duty *d, enum saved_kind kind,
		    const struct hold_list *numbers);
void fs__duty_end(struct fs_duty *d);
enum saved_kind fs__saved_kind_of(enum fs_reap_what what);

/* Enters the client's session into the trail, in place of @was. Before its first use. */
void fs__trail_session(struct fs *fs, uint64_t was);
void fs__trail_unstored(struct fs *fs); /* after each event that may change that flag */
void fs__fence(struct fs *fs, struct fs_node *n);

int hold__renew_one(struct fs *fs, fs_ino ino); /* hold_renew.c; with the turn */

#endif
