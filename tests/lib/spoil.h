/* Damages stored values that a test has filled with one byte. */
#ifndef PAXFS_TESTS_LIB_SPOIL_H
#define PAXFS_TESTS_LIB_SPOIL_H

#include <stdbool.h>

#define SPOIL_RUN 64u

/* In each file of @dir that matches @pattern, changes a byte of the first run of SPOIL_RUN times
 * @fill. False: no file has such a run. */
bool spoil_run(const char *dir, const char *pattern, char fill);

#endif
