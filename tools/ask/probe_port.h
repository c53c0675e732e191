/* By which of its addresses this machine reaches a node. */
#ifndef PAXFS_TOOLS_ASK_PROBE_PORT_H
#define PAXFS_TOOLS_ASK_PROBE_PORT_H

#include <stdbool.h>

#include "base/limits.h"

/* "HOST:0" of the interface that leads to the first of @addresses (numeric, comma-separated). It sends
 * nothing. False: there is no route. */
bool probe_own_side(const char *addresses, char out[ADDRESS_SIZE_MAX]);

#endif
