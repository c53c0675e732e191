/* Gives cells to the whole blocks of a state transfer. */
#ifndef PAXFS_KV_SNAPSHOT_CELLS_H
#define PAXFS_KV_SNAPSHOT_CELLS_H

struct kv_job;
struct kv_node;

/* As kv__node_schedule(), for a fetch's job. If job->bytes is a chunk with whole blocks, the job
 * first waits until their cells are synced, so later jobs may overtake it. */
void kv__cells_stage(struct kv_node *n, struct kv_job *job);

#endif
