/* Slow calls and digests as words and JSON; README.md has the shapes. The results are the caller's. */
#ifndef PAXFS_OBSERVE_RECORDING_SLOW_H
#define PAXFS_OBSERVE_RECORDING_SLOW_H

#include <jansson.h>

#include "base/msg.h"
#include "observe/recording/digest.h"

#define SLOW_SILENT_NS (3 * NS_PER_S) /* a mount is silent if its digest is so late */

void slow_add_place(struct msg *m, const struct trace_place *p); /* "disk of node 3" */
void slow_log(const struct trace_record *r); /* names no path */
json_t *slow_record_json(const struct trace_record *r, uint64_t now_ns);

/* @age_ns: since the digest came. */
uint64_t slow_overdue_ns(const struct digest *g, uint64_t age_ns); /* 0: the mount is not silent */
/* Without @tables, its lists of calls and directories stay empty. */
json_t *slow_mount_json(const struct digest *g, uint64_t age_ns, bool tables);
void slow_add_records(json_t *list, const struct digest *g, uint64_t age_ns, uint32_t max);

#endif
