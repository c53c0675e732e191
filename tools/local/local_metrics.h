/* Where the processes of a local store serve metrics. */
#ifndef PAXFS_TOOLS_LOCAL_LOCAL_METRICS_H
#define PAXFS_TOOLS_LOCAL_LOCAL_METRICS_H

#include <jansson.h>

#include "tools/local/local_store.h"

#define LOCAL_METRICS "127.0.0.1:%u" /* the address of a port */

uint16_t *local_metrics_port(struct local_store *s, uint32_t id); /* points into @s; id 0: the mount */
int local_metrics_move(struct local_store *s, uint16_t *port, struct msg *m); /* draws one; saves @s */
json_t *local_metrics_targets(const struct local_store *s); /* for Prometheus's file_sd; the caller's */

#endif
