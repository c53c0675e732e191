/* Brings the keys of a read job into the caches, past the state machine (README.md, "Cold reads"). */
#ifndef PAXFS_KV_APPLY_WARM_H
#define PAXFS_KV_APPLY_WARM_H

#include "kv/replica/apply.h"

struct kv_replica;

/* Instead of kv_apply_run, on its thread. Sets job->read.warmer.missed if the job would wait for the
 * disk. */
void kv_apply_probe(struct kv_job *job);
/* After a miss, on any thread: waits for the disk, and clears job->read.warmer.missed. */
void kv_apply_warm(struct kv_job *job);
/* After that, on the loop: schedules @job again if its read still waits, or else frees it. */
void kv_replica_warmed(struct kv_replica *r, struct kv_job *job);

#endif
