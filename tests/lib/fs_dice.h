/* Random calls on a small tree, for tests that compare two file systems. */
#ifndef PAXFS_TESTS_LIB_FS_DICE_H
#define PAXFS_TESTS_LIB_FS_DICE_H

#include "tests/lib/fs_case.h"

struct dice {
	uint64_t state;
};

int fsc_any_call(struct fs *fs, struct dice *d); /* returns its answer */
uint32_t fsc_digest(struct fs *fs);		 /* of all that such calls can have written */

#endif
