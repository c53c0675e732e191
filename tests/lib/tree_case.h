/* A tree with every kind of entry, and a comparison that uses only the plain calls of fs.h. */
#ifndef PAXFS_TESTS_LIB_TREE_CASE_H
#define PAXFS_TESTS_LIB_TREE_CASE_H

#include "fs/tree/fs_tree.h"
#include "tests/lib/fs_case.h"

/* Makes it as @name in the root. Its file "plain" holds "text"; "many" has @files small files. */
fs_ino tc_plant(struct fsx_mount *m, const char *name, unsigned files);
void tc_set_acl(struct fsx_mount *m, fs_ino ino, const char *xattr, uint32_t uid);
/* Names, types, modes, owners, mtimes, link counts, targets, attributes, holes and data. */
void tc_expect_same(struct fsx_mount *m, fs_ino a, fs_ino b);
int tc_copy(struct fs_tree_walk *w, struct fs_tree_maker *k); /* makes all that @w gives, and finishes */

#endif
