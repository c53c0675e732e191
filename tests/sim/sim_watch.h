/* What must hold all the time, looked at from outside of the code: after every step of every consensus
 * core, every entry of every state machine, every batch of every engine. Linked in with --wrap. */
#ifndef PAXFS_TESTS_SIM_SIM_WATCH_H
#define PAXFS_TESTS_SIM_SIM_WATCH_H

#include <stdint.h>

struct sim_node;

void sim_watch_init(void);

/* Did the node start with less in its log than it had acknowledged or promised before? Then it must not
 * take part. */
bool sim_watch_forgot(const struct sim_node *n);
/* When it last acknowledged or promised anything new. */
uint64_t sim_watch_answered_ns(const struct sim_node *n);

struct sim_watch_stats {
	uint64_t steps, entries, batches, elections, snapshots, commands;
};
extern struct sim_watch_stats sim_watch_stats;

#endif
