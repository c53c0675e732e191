/* The JSON of `paxfs status`. */
#ifndef PAXFS_TOOLS_OUTPUT_STATUS_JSON_H
#define PAXFS_TOOLS_OUTPUT_STATUS_JSON_H

#include <jansson.h>

#include "kv/access/access.h"
#include "tools/ask/reach.h"

json_t *status_json(const struct reach *r, enum kv_door door, const char *copies); /* the caller's */

#endif
