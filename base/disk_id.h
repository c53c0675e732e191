/* Tells which directories share their free space. */
#ifndef PAXFS_BASE_DISK_ID_H
#define PAXFS_BASE_DISK_ID_H

#include <stdint.h>

uint64_t disk_id(const char *dir); /* one file system of one running kernel; 0: not known */

#endif
