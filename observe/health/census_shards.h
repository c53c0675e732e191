/* What a census says about shards and their moves, in figures and words. Pure. */
#ifndef PAXFS_OBSERVE_HEALTH_CENSUS_SHARDS_H
#define PAXFS_OBSERVE_HEALTH_CENSUS_SHARDS_H

#include <jansson.h>

#include "observe/health/census_judge.h"

struct census_shard {
	bool known;	      /* its leader has reported on it; else bytes and load are 0 */
	uint64_t bytes, load; /* estimates */
	uint32_t cut;	      /* where to split it: at the median, else in the middle */
	uint32_t hot;	      /* a single place that is hot; or KV_NO_PLACE */
};
struct census_shard census_shard(const struct census *c, uint32_t index);
json_t *census_shard_json(const struct census *c, uint32_t index); /* the caller's */

/* Each adds to @m, if there is something to say. */
void census_tell_shard(const struct census *c, uint32_t index, struct msg *m);
void census_tell_shard_move(const struct census *c, const struct kv_shard_move *move,
			    struct msg *m);
bool census_tell_obstacle(const struct census *c, const struct kv_shard_move *move, struct msg *m);
void census_tell_group_shards(const struct census *c, uint32_t group,
			      struct msg *m); /* drain, move */

#endif
