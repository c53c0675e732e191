/* Sizes as people read them. */
#ifndef PAXFS_OBSERVE_HEALTH_STATUS_SIZE_H
#define PAXFS_OBSERVE_HEALTH_STATUS_SIZE_H

#include <stdint.h>

void status_size(char out[16], uint64_t bytes); /* "1.5G" */

#endif
