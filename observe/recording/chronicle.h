/* What a node remembers for the console, with or without one: its history, and the last decisions of
 * its steward. They are the topics `history` and `decisions`. */
#ifndef PAXFS_OBSERVE_RECORDING_CHRONICLE_H
#define PAXFS_OBSERVE_RECORDING_CHRONICLE_H

#include "observe/recording/timeline.h"
#include "observe/topic.h"

#define CHRONICLE_DECISIONS 20u

extern const char *const chronicle_series[]; /* the names of a node's history */

struct chronicle { /* zero-initialise */
	struct kv_node *node;
	struct timeline_recorder recorder;
	struct {
		uint64_t ns;
		char text[256];
	} decisions[CHRONICLE_DECISIONS]; /* a ring */
	uint64_t decided;
};

void chronicle_start(struct chronicle *c, struct env *env, struct kv_node *n, struct topics *t);
void chronicle_stop(struct chronicle *c); /* before the node stops */

#endif
