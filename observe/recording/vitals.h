/* What has happened to a node in its last minutes, in figures: the topic "vitals" (README.md). It holds
 * no names, and so KV_VITALS gives it to the role user, too. */
#ifndef PAXFS_OBSERVE_RECORDING_VITALS_H
#define PAXFS_OBSERVE_RECORDING_VITALS_H

#include <jansson.h>

#include "kv/node/status/node_vitals.h"

#define VITALS_WINDOW_S	    60u /* the default */
#define VITALS_WINDOW_S_MAX 300u

struct vitals_second { /* at its beginning */
	struct kv_tallies tallies;
	uint64_t paused_ns;
};

struct vitals { /* the owner sets the first two, and zeroes the rest */
	struct env *env;
	struct kv_node *node;
	uint64_t paused_ns;	   /* the owner adds the times in which the loop stood still */
	uint64_t second;	   /* the newest in the ring */
	uint64_t files, files_second; /* open descriptors, and when they were counted */
	struct vitals_second ring[VITALS_WINDOW_S_MAX + 1];
};

void vitals_sample(struct vitals *v);			  /* at least once a second */
json_t *vitals_json(struct vitals *v, uint32_t window_s); /* the caller's */
void vitals_put(json_t *o, const char *field, uint64_t value);
json_t *vitals_volume_json(const struct kv_volume *x); /* its id, use and quotas; the caller's */

#endif
