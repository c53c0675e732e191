/* For tests that need something that a machine or a build may lack. */
#ifndef PAXFS_TESTS_LIB_SKIP_H
#define PAXFS_TESTS_LIB_SKIP_H

/* The running test counts as skipped, unless it fails. It goes on. @why must outlive the test. */
void check_skip(const char *why);

#endif
