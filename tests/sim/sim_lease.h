/* Leases of mounts (leases.md), seen from outside: who may answer what from memory, whether
 * that is true, and which attacks really met a lease. Linked in with --wrap. */
#ifndef PAXFS_TESTS_SIM_SIM_LEASE_H
#define PAXFS_TESTS_SIM_SIM_LEASE_H

#include "kv/lease_wire.h"
#include "tests/sim/sim_cluster.h"

struct kv_client;
struct paxos;
struct paxos_event;
struct tsm;
struct txn_mini;
struct txn_result;
struct txn_value;

/* ---- sim_lease.c: the invariant ---- */

struct sim_holder {		  /* a client that asks for leases */
	struct kv_client *client; /* NULL: a free entry */
	struct sim_proc *proc;
	struct sim_held {
		struct kv_tenure tenure;
		uint64_t seen, until_ns; /* on its own clock */
		struct buf doubts;	 /* keys that changed while its lease had lapsed */
	} groups[SIM_GROUPS_MAX];
};

extern bool sim_lease_unchecked; /* leaves stale answers to the model of the file system */

struct sim_holder *
sim_holder_next(struct sim_holder *h); /* living ones; NULL: the first, the end */
bool sim_holder_holds(const struct sim_holder *h, uint32_t group); /* its lease runs */
bool sim_lease_is_out(uint32_t group);				   /* anybody's does */
bool sim_lease_any_out(void);
/* @r is what a caller of the client gets. */
void sim_lease_check_versions(const struct txn_mini *m, const struct txn_result *r);
bool sim_lease_is_true(struct slice key, const struct txn_value *v); /* access times aside */
void sim_lease_on_entry(const struct tsm *t); /* it was applied without an error */
void sim_lease_on_reign(const struct paxos *p);

/* ---- sim_lease_count.c: what happened while leases were out ---- */

#define SIM_SIGHTS(X)                                                                              \
	X(ANSWER, "answers from memory")                                                           \
	X(RECALL, "commands that waited for a recall")                                             \
	X(FROZEN, "leaders frozen")                                                                \
	X(ISOLATED, "leaders cut off")                                                             \
	X(KILLED, "leaders killed")                                                                \
	X(DEPOSED, "leaders deposed")                                                              \
	X(VOTE_ASKED, "deposed leaders asked to vote")                                             \
	X(HAND_OVER, "hand-overs")                                                                 \
	X(REELECTED, "re-elections, another leader in between")                                    \
	X(ALONE, "restarts of a group of one")                                                     \
	X(CROSSING, "recalls that crossed a grant")                                                \
	X(OVERTAKEN, "reads answered after a later write")                                         \
	X(LONG_AT_LEADER, "long waits in the leader's queue")                                      \
	X(LONG_IN_LINE, "long waits in the replicated queue")                                      \
	X(RELEASED, "writes run by the release of a lock")                                         \
	X(PARTNER_DOWN, "2PC: one group recalls, one is down")                                     \
	X(REPLY_LOST, "2PC: replies lost")                                                         \
	X(GAVE_UP, "callers that gave up")                                                         \
	X(NEWS_LOST, "news lost")                                                                  \
	X(HOLDER_AWAY, "holders frozen, cut off or disconnected")                                  \
	X(CLOCK, "clock jumps")                                                                    \
	X(TABLE_FULL, "grants with a full table")                                                  \
	X(OLD_MOUNT, "recalls by mounts without leases")                                           \
	X(CREATES, "creates of two mounts in one directory")                                       \
	X(TRUNCATE, "truncations under a reader")                                                  \
	X(SPLIT, "name and inode changed within a lookup")                                         \
	X(LAPSE, "lapses with changes there and back")                                             \
	X(UNLINK, "unlinks of another mount's open file")                                          \
	X(WRITES, "writes of two mounts to one file")                                              \
	X(APPENDS, "appends of two mounts to one file")                                            \
	X(LINKS, "hard links in two directories")                                                  \
	X(LOCKS, "writes under file locks")                                                        \
	X(DELEGATED, "the same, on mounts with delegations")                                       \
	X(ACCESS, "access lists changed under a walk")                                             \
	X(TOOLS, "fsck and get beside mounts")

enum sim_sight {
#define X(name, text) SIM_SIGHT_##name,
	SIM_SIGHTS(X)
#undef X
		SIM_SIGHT_COUNT
};

extern uint64_t sim_sights[SIM_SIGHT_COUNT];

const char *sim_sight_text(enum sim_sight s);
/* Behind each step of a core. @led: its ballot if it led before the step, else 0. */
void sim_sight_step(const struct paxos *p, const struct paxos_event *ev, uint64_t led);

#endif
