/* Hides the names in a bundle. Each part of a path becomes "#" and a hash under @salt. If @salt is
 * NULL, the names stay. */
#ifndef PAXFS_TOOLS_OUTPUT_VEIL_H
#define PAXFS_TOOLS_OUTPUT_VEIL_H

#include <jansson.h>

#include "base/buf.h"
#include "net/key.h"

/* Appends log lines without their marks (base/logger.h). */
void veil_log(const struct net_secret *salt, struct slice lines, struct buf *out);

/* Hides every string, except in fields that are known to hold the program's own words. So a field that a
 * newer node adds gives nothing away. */
void veil_json(const struct net_secret *salt, json_t *json);

#endif
