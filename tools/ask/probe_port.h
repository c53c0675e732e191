/* Does anybody listen there? What a connection attempt says, in the system's own words. */
#ifndef PAXFS_TOOLS_ASK_PROBE_PORT_H
#define PAXFS_TOOLS_ASK_PROBE_PORT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

struct probe {
	char address[ADDRESS_SIZE_MAX]; /* in: numeric, or unix:/PATH */
	int error; /* out: errno; 0: it takes connections; ETIMEDOUT: silence */
};

/* All at the same time. Blocks the thread, at most @wait_ms, or until a signal comes. */
void probe_all(struct probe *list, uint32_t count, int wait_ms);

/* "HOST:0" of the interface that leads to the first of @addresses (numeric, comma-separated). It sends
 * nothing. False: there is no route. */
bool probe_own_side(const char *addresses, char out[ADDRESS_SIZE_MAX]);

#endif
