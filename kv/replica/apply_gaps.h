/* The reply to a read, without its blocks. The state machine has only found where they lie, so that
 * another thread waits for the disk. */
#ifndef PAXFS_KV_APPLY_GAPS_H
#define PAXFS_KV_APPLY_GAPS_H

#include "base/work_item.h"
#include "kv/engine/engine.h"
#include "txn/machine/tsm.h"

struct kv_gaps {
	struct work_item work; /* first in kv_job.gaps, then the driver's */
	void *owner;	       /* the replica, for the driver */
	uint64_t token;
	struct engine_fetch *fetch;
	struct slice bytes, gaps; /* as in struct tsm_output; in `data` */
	int err;		  /* ERR_CORRUPT, ERR_NOMEM */
	struct buf reply;
	uint8_t data[];
};

/* On the group's apply thread, before it writes again. */
struct kv_gaps *kv_gaps_new(struct engine_group *g, const struct tsm_output *o);
void kv_gaps_fill(struct kv_gaps *x); /* any thread; sets `reply` or `err` */
void kv_gaps_free(struct kv_gaps *x);
struct kv_gaps *kv_gaps_take(struct work_list *list); /* NULL: it is empty */

#endif
