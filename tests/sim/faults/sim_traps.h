/* Faults that wait for a step of a change of members, shards or level, and strike just then. */
#ifndef PAXFS_TESTS_SIM_FAULTS_SIM_TRAPS_H
#define PAXFS_TESTS_SIM_FAULTS_SIM_TRAPS_H

#include <stdint.h>

struct paxos_message;

#define SIM_STEPS(X)                                                                                \
	X(MARK, "a directory is marked")                                                            \
	X(LEVEL, "a group logs the level")                                                          \
	X(IN_FORCE, "the level comes into force")                                                   \
	X(ID, "a new node gets its id")                                                             \
	X(PAPERS, "it writes one of its first files")                                               \
	X(COPYING, "a move begins")                                                                 \
	X(FETCH, "a source is asked for a chunk")                                                   \
	X(FETCHED, "a snapshot has arrived")                                                        \
	X(DECIDED, "a patch is decided")                                                            \
	X(INSTALLED, "it is installed, the log is not cut")                                         \
	X(ORDER, "a leader gets the order to stop")                                                 \
	X(PROPOSED, "it proposes the STOP")                                                         \
	X(ACCEPTED, "a follower accepts the STOP")                                                  \
	X(CHOSEN, "the STOP is chosen")                                                             \
	X(FOUNDED, "the founder leads")                                                             \
	X(UNDOING, "a move is to be undone")                                                        \
	X(SETTLING, "the roster has the new epoch")                                                 \
	X(STEADY, "the move ends")                                                                  \
	X(TOMBSTONE, "a replica is deleted")

#define SIM_FEATS(X)                                                                                \
	X(AT_ACTOR, "blows at the node that takes the step")                                        \
	X(AT_LEADER, "blows at the leader and source")                                              \
	X(AT_TARGET, "blows at a target")                                                           \
	X(AT_FOUNDER, "blows at the founder")                                                       \
	X(AT_STEWARD, "blows at the steward")                                                       \
	X(AT_ALL, "power cuts at a step")                                                           \
	X(WITHOUT, "upgrades that left a node behind")                                              \
	X(GROWN, "groups of one that grew")                                                         \
	X(DISJOINT, "moves that kept no member")                                                    \
	X(IN_DOUBT, "STOPs amid a two-phase commit")                                                \
	X(LEASED, "orders to stop while leases were out")                                           \
	X(ADOPTED, "STOPs of a minority that won later")                                            \
	X(DESPITE_UNDO, "moves that won against their undo")                                        \
	X(RETURNED, "members that woke 5 s behind their epoch")                                     \
	X(RETURNED_LEADER, "of these, as its leader")                                               \
	X(OLD_MAJORITY, "old majorities held back")                                                 \
	X(CAME_BACK, "members that left and came back")                                             \
	X(NO_ROOM, "moves undone for lack of room")                                                 \
	X(SLEPT, "clients that slept through a move")                                               \
	X(CROWD, "blows while 20 groups moved")                                                     \
	X(DIGESTS, "ranges that a replica digested")                                                \
	X(SCRUBBED, "scrubs of a group that ended")                                                 \
	X(CELLS_MENDED, "cells mended")                                                             \
	X(BLOBS_MENDED, "blobs mended")                                                             \
	X(MENDS_ACROSS, "mends from a replica at another slot")                                     \
	X(MENDS_REFUSED, "values that a mend refused")                                              \
	X(CONVICTED, "replicas that a scrub stopped")                                               \
	X(PLANTED, "planted divergences that were repaired")                                        \
	X(PATCHED, "patched states that were compared")                                             \
	X(PATCH_RESUMED, "patches that a start finished")                                           \
	X(UNCHOSEN, "starts with unchosen values below the state")

#define SIM_SHARD_STEPS(X)                                                                          \
	X(BORN, "a group is born")                                                                  \
	X(RECORDED, "the roster records a move")                                                    \
	X(START, "the source starts it")                                                            \
	X(EXPECT, "the target expects it")                                                          \
	X(IMPORT, "it imports a page")                                                              \
	X(FREEZE, "the source freezes the shard")                                                   \
	X(THAW, "it thaws the shard")                                                               \
	X(GIVE, "it gives the shard away")                                                          \
	X(TAKE, "the target takes it")                                                              \
	X(SWITCHED, "the map names the target")                                                     \
	X(LEAVE, "the source leaves the shard")                                                     \
	X(UNDOING, "the move is to be undone")                                                      \
	X(ABORT, "the source aborts it")                                                            \
	X(DISCARD, "the target discards its copy")                                                  \
	X(CLEAN, "a group has deleted its copy")                                                    \
	X(ENDED, "the roster ends the move")

#define SIM_SHARD_FEATS(X)                                                                          \
	X(SPLIT, "splits granted")                                                                  \
	X(MERGE, "merges granted")                                                                  \
	X(MOVE, "moves granted")                                                                    \
	X(BACK, "undos and moves back granted")                                                     \
	X(ADD, "requests for groups granted")                                                       \
	X(DRAIN, "drains and their ends granted")                                                   \
	X(JOURNAL, "pages from the journal")                                                        \
	X(PINS, "moves with pins")                                                                  \
	X(FULL, "full disks at a target")                                                           \
	X(RESCUE, "rescues amid a move")                                                            \
	X(OLD_LIST, "sessions closed by an old list of groups")                                     \
	X(GHOST, "their writes that a born group refused")

enum sim_step {
#define X(name, text) SIM_STEP_##name,
	SIM_STEPS(X)
#undef X
		SIM_STEP_COUNT
};

enum sim_feat {
#define X(name, text) SIM_FEAT_##name,
	SIM_FEATS(X)
#undef X
		SIM_FEAT_COUNT
};

enum sim_shard_step {
#define X(name, text) SIM_SHARD_##name,
	SIM_SHARD_STEPS(X)
#undef X
		SIM_SHARD_STEP_COUNT
};

enum sim_shard_feat {
#define X(name, text) SIM_SHARD_FEAT_##name,
	SIM_SHARD_FEATS(X)
#undef X
		SIM_SHARD_FEAT_COUNT
};

struct sim_tally {
	uint64_t taken[SIM_STEP_COUNT], struck[SIM_STEP_COUNT];
	uint64_t feats[SIM_FEAT_COUNT];
	uint64_t shard_taken[SIM_SHARD_STEP_COUNT], shard_struck[SIM_SHARD_STEP_COUNT];
	uint64_t shard_feats[SIM_SHARD_FEAT_COUNT];
};
extern struct sim_tally sim_tally;
void sim_tally_add(struct sim_tally *sum, const struct sim_tally *t);
void sim_tally_print(const struct sim_tally *t);
void sim_tally_print_shards(const struct sim_tally *t);
unsigned sim_tally_complain(const struct sim_tally *t); /* of each step of shards that is missing */

enum sim_trap {
	SIM_TRAP_BLOW,
	SIM_TRAP_MINORITY,
	SIM_TRAP_OLD_MAJORITY,
	SIM_TRAP_OLD_LEADER,
	SIM_TRAP_NO_ROOM,
	SIM_TRAP_SLOW_TARGET,
	SIM_TRAP_SLEEPER,
	SIM_TRAP_UNCUT,
	SIM_TRAP_STILL_UNCUT,
	SIM_TRAP_ROTTEN_SOURCE,
	SIM_TRAP_COUNT
};

/* Each of the @traps (a bit for each) springs at @ppm of its steps. */
void sim_traps_set(uint64_t traps, uint32_t ppm);
/* The running node takes a step, and may die here. @founder: of the STOP in question, or 0. */
void sim_step(enum sim_step step, uint32_t group, uint32_t founder);

/* The same for moves of shards. @group: the source or the target. */
void sim_shard_traps_set(uint32_t ppm);
void sim_shard_step(enum sim_shard_step step, uint32_t group);
/* If those traps are set: runs the world up to a step of its choice, for at most @ns. */
void sim_shard_traps_await(uint64_t ns);

/* For @ns, the Paxos messages of @group from and to @node (0: any) are lost. */
void sim_traps_mute(uint32_t group, uint32_t node, uint64_t ns);
bool sim_traps_muting(void);
bool sim_traps_mutes(const struct paxos_message *m);

#endif
