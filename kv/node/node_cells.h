/* The node's cells (cell/README.md). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_CELLS_H
#define PAXFS_KV_NODE_CELLS_H

#include "base/env.h"
#include "cell/cell_set.h"
#include "kv/account.h"
#include "net/work_queue.h"

struct block_disk;
struct kv_job;
struct kv_node;
struct wal_record;

struct node_cells {
	struct cell_device *device;
	struct block_disk *disk;	      /* of --blocks, a part of the device; or NULL */
	uint64_t data_disk;		      /* the id of the other disk, if both count; or 0 */
	struct cell_store *store;	      /* NULL: the disk can have none */
	STAILQ_HEAD(, unsynced_set) unsynced; /* in the order of the log */
	struct work_list held;		      /* jobs that wait for these, of all groups */
	struct env_timer timer;		      /* ends that wait */
	struct work_queue *writer;	      /* of state transfers; NULL before the first */
	uint64_t wanted_ns;		      /* when an entry or a chunk last asked for cells */
	uint64_t written;		      /* cells of a late store, as of the last account */
	uint64_t disk_free;		      /* of `disk` and its cells, as of the last account */
	uint64_t full_ns;		      /* when `disk` was last full */
	bool salvages;			      /* this start has found DATADIR_SALVAGE */
};

void kv__cells_init(struct kv_node *n);
int kv__cells_open(struct kv_node *n, struct msg *m); /* before the engine */
void kv__cells_stop(struct kv_node *n);		      /* before the apply thread and the log */
void kv__cells_close(struct kv_node *n);	      /* after engine and log */
struct cell_stats kv__cells_stats(const struct kv_node *n);
/* In the replay: gives up the record's damaged blocks, if the operator has asked for that. */
int kv__cells_salvage(struct kv_node *n, const struct wal_record *r);

bool kv__blocks_are_used(const struct kv_node *n); /* new blocks may go to the block files */
bool kv__cells_want(struct kv_node *n); /* before a new set; false: this node must take none */
struct cell_set *kv__cells_for_entry(void *ctx, const struct cell_source *from); /* take_cells */
void kv__cells_appended(struct kv_node *n, const struct wal_record *r);
void kv__cells_synced(struct kv_node *n); /* the log's writer has finished something */
bool kv__cells_hold(struct kv_node *n, struct kv_job *job); /* true: it schedules the job later */

/* Adds the cells to the account, and lets the files grow or shrink by it. @wants_all: something
 * needs more space than `writable`. */
void kv__cells_account(struct kv_node *n, const struct cell_stats *cells, bool wants_all,
		       struct kv_account *a);
/* Replaces that call if the files have a disk of their own: they may take @growth more bytes. */
void kv__cells_tend_apart(struct kv_node *n, const struct cell_stats *cells, uint64_t growth);

#endif
