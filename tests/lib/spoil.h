/* Damages what a node has stored. */
#ifndef PAXFS_TESTS_LIB_SPOIL_H
#define PAXFS_TESTS_LIB_SPOIL_H

#define SPOIL_RUN 64u

/* In each file of @dir that matches @pattern, changes a byte of the first run of SPOIL_RUN times
 * @fill. False: no file has such a run. */
bool spoil_run(const char *dir, const char *pattern, char fill);

/* Adds a record to @group in a closed engine, as a bug would after a majority has confirmed the
 * group's tally. The tally does not cover @value. */
int spoil_group(const char *engine_dir, unsigned group, const char *value);

#endif
