/* What a group's state machine knows about volumes (docs/internals/quotas.md). */
#ifndef PAXFS_TXN_TSM_USAGE_H
#define PAXFS_TXN_TSM_USAGE_H

#include "base/intent.h"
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
		uint64_t freed_ns; /* only in a group: see tsm_read_freeing */
	} of[VOLUME_IDS];
};

void tsm_read_usage(struct buf *out); /* the body for tsm_read */
/* Adds a group's reply to @sum. ERR_PROTO; ERR_LEVEL: the group does not count. */
int tsm_usage_add(struct slice reply, struct tsm_usage *sum);
bool tsm_usage_is_whole(const struct tsm_usage *sum); /* it has each place once */

/* The reply's stamp is the time in ns after which leaders know of the group's last deletion there.
 */
void tsm_read_freeing(struct buf *out, uint32_t volume);

/* ---- admission ---- */

#define TSM_FULL_BYTES	 1u
#define TSM_FULL_INODES	 2u
#define TSM_FULL_STAGING 4u /* it takes not even staged data */
#define TSM_FULL_GRACE	 8u /* nor small files with INTENT_GRACE */

/* A leader's verdicts. A part with one fails if it adds bytes: */
#define TSM_AT_QUOTA 16u /* to the blocks and attributes of volumes, with ERR_QUOTA */
#define TSM_NO_SPACE 32u /* at all, with ERR_NOSPACE */

/* ERR_QUOTA: a client's @command adds to a volume that is @full of that. If only its execution can
 * tell, *@verdict gets TSM_AT_QUOTA. */
int tsm_command_judge(struct slice command, const uint8_t full[VOLUME_IDS], uint32_t *verdict);
bool tsm_command_intends(struct slice command, enum intent intent);
uint32_t tsm_command_verdict(struct slice command);
void tsm_command_set_verdict(uint8_t *command, size_t len, uint32_t verdict);

#endif
