/* /proc/TID/status, whole: most fields follow the groups, of which a thread can have 65,536. */
#ifndef PAXFS_MOUNT_MOUNT_STATUS_H
#define PAXFS_MOUNT_MOUNT_STATUS_H

#include <sys/types.h>

#include "base/buf.h"

/* Returns the text, which lies in @out; "" if /proc does not show the thread. The caller releases
 * @out in both cases. */
const char *mount__status_read(pid_t thread, struct buf *out);
const char *mount__proc_read(pid_t thread, const char *file, struct buf *out); /* any other file */
/* The id for file systems in the line @field; UINT32_MAX without that line. */
uint32_t mount__status_id(const char *status, const char *field);
/* Appends the supplementary groups to @out, each as a uint32_t. */
void mount__status_groups(const char *status, struct buf *out);
/* False: Yama refuses this process /proc/TID/syscall, so do not try. It logs each refusal with the
 * thread's command line, for which the reader waits on that thread's mmap_lock. */
bool mount__may_trace(void);

#endif
