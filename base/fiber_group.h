/* Fibers that somebody waits for.
 *
 *             fiber_group_start           its fiber runs           fn returns
 *     (none) -------------------> STARTED --------------> RUNNING ------------> (none)
 *
 * A zeroed group is ready for use, and needs no release. The group owns its members. A member uses
 * the group after its function has returned, so a member must never free the group. The fiber that
 * has joined the group may free it, or start new members.
 *
 * A join has no deadline and never gives up, because members may use the joiner's stack.
 */
#ifndef PAXFS_BASE_FIBER_GROUP_H
#define PAXFS_BASE_FIBER_GROUP_H

#include "base/fiber_cond.h"

struct fiber_member {
	struct fiber_group *group;
	fiber_fn *fn;
	void *arg;
	struct fiber *fiber; /* NULL while STARTED */
	TAILQ_ENTRY(fiber_member) link;
};

struct fiber_group { /* the owner may read all fields, and use both conditions */
	TAILQ_HEAD(fiber_members, fiber_member) members; /* newest first */
	uint32_t count;
	struct fiber_cond ended;   /* broadcast when a member has ended */
	struct fiber_cond emptied; /* broadcast when the last member has ended */
	void (*on_empty)(struct fiber_group *g); /* for an owner that is no fiber; may be NULL */
	bool forwarding; /* a joiner is interrupted: members take the mark as they begin */
};

/* As fiber_start(). @arg stays the caller's. After ERR_NOMEM the group is unchanged. */
int fiber_group_start(struct fiber_group *g, struct fiber_sched *s, fiber_fn *fn, void *arg);

/* Interrupts the RUNNING members, newest first. The owner's state must stop the STARTED ones. */
void fiber_group_interrupt(struct fiber_group *g);

/* Waits until the group is empty. An interrupt of the caller stays with the caller. */
void fiber_group_join(struct fiber_group *g);

/* Waits until the group is empty, for a caller on whose behalf the members work. An interrupt of
 * the caller also goes to every member, once, oldest first. The caller keeps its mark. */
void fiber_group_join_forwarding(struct fiber_group *g);

#endif
