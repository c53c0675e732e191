/* The part of the vitals that sums up slow calls and mounts. */
#ifndef PAXFS_OBSERVE_RECORDING_VITALS_CALLS_H
#define PAXFS_OBSERVE_RECORDING_VITALS_CALLS_H

#include "observe/recording/board.h"
#include "observe/recording/digest.h"
#include "observe/recording/vitals.h"

struct vitals_calls { /* zero-initialise */
	uint64_t second; /* of the last reading */
	struct vitals_slow {
		uint32_t of_node, of_mounts; /* the same call may count in both */
		struct trace_wait longest;
	} ended[VITALS_WINDOW_S_MAX + 1]; /* by seconds ago */
	struct trace_wait stuck;	  /* the oldest call that runs: its age, and its main place */
	uint32_t mount_count;
	struct vitals_mount {
		uint64_t session, age_ns, overdue_ns, instance;
		uint64_t lost, lost_age_ns;
		uint64_t notify_full;
		uint32_t mapped_count;
		struct digest_mapped mapped[DIGEST_MAPPED_MAX];
	} mounts[BOARD_MOUNTS_MAX];
};

/* At most once for each @second: any user may ask, and the digests may be large. */
void vitals_calls_read(struct vitals_calls *v, struct board *b, uint64_t second);
void vitals_calls_put(const struct vitals_calls *v, uint32_t window_s, json_t *vitals);

#endif
