/* Gives the cluster of plan_world.h level 3, and places that have load and bytes. */
#ifndef PAXFS_TESTS_LIB_SHARD_WORLD_H
#define PAXFS_TESTS_LIB_SHARD_WORLD_H

#include "tests/lib/plan_world.h"

#define SW_SPOTS_MAX 256u

struct sw_spot {
	uint32_t place;
	uint64_t has[2]; /* calls a second, bytes */
};

struct shard_world {
	struct sw_spot spots[SW_SPOTS_MAX]; /* ascending */
	uint32_t spot_count;
	bool queues, stable; /* what all leaders report: calls queue; no places have changed lately */
	uint32_t noise;	     /* percent by which each reported figure may be off */
	uint64_t disk_bytes; /* of each node, at the newest level; 0: disks stay half empty */
	uint64_t dice;
	uint32_t steps[KV_STEP_KINDS]; /* so far */
};

extern struct shard_world sw;

void sw_begin(uint32_t nodes, uint32_t data_groups);
uint32_t sw_below(uint32_t n); /* at random */
/* Adds @count spots, evenly over the places [from, to). They must lie behind the earlier ones. */
void sw_spread(uint32_t from, uint32_t to, uint32_t count, uint64_t load, uint64_t bytes);
uint32_t sw_add_group(void); /* as an operator does */
void sw_report(void);	     /* the nodes report anew */

uint32_t sw_span(uint32_t group);
uint64_t sw_load(uint32_t group); /* the true ones */
uint64_t sw_bytes(uint32_t group);
uint64_t sw_held(uint32_t node); /* bytes */

bool sw_next(void);  /* reports, plans pw.step, and checks that it is legal */
void sw_start(void); /* a move of a shard stays under way; all other steps end at once */
void sw_finish(void); /* all moves of shards */
uint32_t sw_settle(void); /* takes steps, many at a time, until there is none; returns how many */

#endif
