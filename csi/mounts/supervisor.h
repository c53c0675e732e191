/* The process that runs the servers of one mount in one pod (README.md). */
#ifndef PAXFS_CSI_MOUNTS_SUPERVISOR_H
#define PAXFS_CSI_MOUNTS_SUPERVISOR_H

#include <sys/types.h>

#include "csi/csi_config.h"
#include "csi/mounts/stage_record.h"

struct supervisor_pod {
	const struct csi_config *cfg;
	uint64_t started_ns, ended_ns; /* the second is 0 until SIGTERM */
	uint64_t round;
	int leave; /* becomes readable when the supervisors of this round must leave */
};

struct supervisor_job {
	struct stage_record record;
	bool locked;	     /* else another pod's supervisor has the mount */
	int caller;	     /* of a new mount, who gets SERVING or FAILED; else -1 */
	uint64_t connect_ms; /* of a new mount */
};

/* Returns as fork() does in the parent. The descriptors stay the caller's. The process exits with 0
 * once the mount has ended or moved on. */
pid_t supervisor_start(const struct supervisor_pod *pod, const struct supervisor_job *job);

#endif
