/* What a group's state machine knows about volumes (docs/internals/quotas.md). */
#ifndef PAXFS_TXN_TSM_USAGE_H
#define PAXFS_TXN_TSM_USAGE_H

#include "base/volume_id.h"
#include "txn/machine/tsm.h"

/* Before each entry and read. All replicas must agree for each entry. */
void tsm_count_volumes(struct tsm *t, bool on);

struct tsm_usage {	 /* of the places that groups own */
	uint64_t places; /* a checksum: see tsm_usage_is_whole */
	uint64_t epoch;	 /* `changes` of two replies compare only if this is equal */
	struct tsm_volume {
		struct volume_size used;
		uint64_t changes;
	} of[VOLUME_IDS];
};

void tsm_read_usage(struct buf *out); /* the body for tsm_read */
/* Adds a group's reply to @sum. ERR_PROTO; ERR_LEVEL: the group does not count. */
int tsm_usage_add(struct slice reply, struct tsm_usage *sum);
bool tsm_usage_is_whole(const struct tsm_usage *sum); /* it has each place once */

#define TSM_FULL_BYTES	1u
#define TSM_FULL_INODES 2u
/* Does a client's @command add to a volume that is @full of that? */
bool tsm_command_exceeds(struct slice command, const uint8_t full[VOLUME_IDS]);

#endif
