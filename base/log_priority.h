/* Priorities for the journal of systemd, which takes them from the start of a line: sd-daemon(3). */
#ifndef PAXFS_BASE_LOG_PRIORITY_H
#define PAXFS_BASE_LOG_PRIORITY_H

#include "base/logger.h"

/* A static string like "<4>" if @fd leads to the journal, else "". */
const char *log_priority_prefix(int fd, enum log_level level);

#endif
