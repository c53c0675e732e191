/* Runs `paxfs`, without a shell. */
#ifndef PAXFS_CSI_CSI_COMMAND_H
#define PAXFS_CSI_CSI_COMMAND_H

#include "csi/csi_config.h"

/* Runs `paxfs ARGS...` and waits for it. @args ends with NULL; put "--" before text from outside.
 * The command gets the endpoints through its environment, and dies with the calling process.
 * SIGCHLD must not be ignored.
 *
 * @timeout_s  the command is killed after this time; 0: never
 *
 * Returns the exit status, or a negative code if the command has none. Unless that is 0, @m holds the
 * command's standard error as one line of valid UTF-8.
 */
int csi_command(const struct csi_config *c, const char *const *args, unsigned timeout_s, struct msg *m);

/* Is @path absolute and shorter than PATH_MAX, with only printable characters and no empty, "." or ".."
 * part? "/" is such a path. */
bool csi_path_is_plain(const char *path);

#endif
