/* The time that this node writes into the entries that it proposes (README.md, "Clocks"). */
#ifndef PAXFS_KV_NODE_CLOCK_H
#define PAXFS_KV_NODE_CLOCK_H

#include "base/env.h"
#include "base/half_clock.h"
#include "kv/replica/replica.h"

#define KV_CLOCK_OFF_NS (1 * NS_PER_S)	/* clocks that differ by more disagree */
#define KV_CLOCK_FAR_NS (10 * NS_PER_S) /* no mount takes a group's clock further ahead */

struct kv_node;
struct node_group;
struct node_peer;

/* An offset is a wall clock minus this node's monotonic clock. */
struct peer_clock {
	bool known;
	int64_t offset_ns;
};

struct node_clock {
	struct env_timer timer;
	uint64_t ticked_ns;
	uint64_t unsure_until_ns; /* the node waits for a majority's clocks; 0: it has them */
	uint32_t known;		  /* nodes that have answered, and itself */
	int64_t low_ns, high_ns;  /* a majority has reached its own offset, clamped to these */
	bool overruled;		  /* as logged last */
	struct half_clock latest; /* of all its groups */
	uint64_t floor_max;	     /* for mounts */
	uint64_t floor_max_ns;	     /* when it was set, by the monotonic clock */
	bool has_led;		     /* since its start */
	bool margin_given;	     /* since the store got far ahead, or leapt on */
	bool minority;		     /* it knows the clocks of fewer than half of all nodes */
	int64_t stamped_ns;	     /* the highest offset of an applied stamp; 0: none */
};

void kv__clock_begin(struct kv_node *n);
/* The peer's wall clock showed @wall_ns at most @age_ns ago. */
void kv__clock_hear(struct node_peer *p, uint64_t wall_ns, uint64_t age_ns);
void kv__clock_applied(struct node_group *g, uint64_t stamp, uint64_t mono_ns);
struct kv_clock kv__clock_read(void *ctx, struct kv_replica *r, uint32_t members,
			       const struct kv_time *t);
uint64_t kv__clock_agreed_ns(struct kv_node *n); /* the wall time of the majority */
uint64_t kv__clock_ahead_ns(struct kv_node *n); /* of the store; 0 unless it is far ahead */

#endif
