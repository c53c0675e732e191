/* Named failpoints: the steps at which a node may be killed, stopped, delayed or made to fail, in a
 * build of their own (-DPAXFS_FAILPOINTS, tests/system/failpoints.mk). In the product they are nothing.
 *
 * Of a `paxfs node` or `paxfs mount -f` in that build:
 *   PAXFS_FAILPOINT=NAME[:NTH][:ACTION]  armed from the start
 *   PAXFS_FAILPOINT_DIR=DIR  SIGUSR2 arms what DIR/PID says, in the same form (empty: nothing);
 *                            DIR/PID.fired gets the name when it fires
 * ACTION: kill (the default), stop, delay=MS (from the NTH hit on, each), error (where FAILPOINT_ERROR
 * stands; elsewhere nothing).
 *
 * The list below is the only one. A name that is not in it does not compile, in either build; one that
 * is not used in the code fails failpoints.sh, which hits each in each of its roles.
 */
#ifndef PAXFS_BASE_FAILPOINT_H
#define PAXFS_BASE_FAILPOINT_H

#include <stdint.h>

/* X(name, roles, trigger, what is then on disk, or sent)
 *
 * roles: as what a node can hit it. L leads a group, F leads none, C coordinates transactions, P takes
 * part in them; N: a node outside of a running cluster's life, as the trigger says; M: a mount.
 * trigger: what makes it happen. load; elect: another leader is killed; hand_over: leaderships are given
 * away; freeze: another leader stops and goes on; bounce: another node restarts; floor: sessions grow
 * old; ask: the node is asked for the layout; boot: it starts, and has missed entries; boot_elect: then
 * a leader is killed; behind: it starts, behind the others' logs; source: another one does; init: a
 * cluster is made. upgrade, move, replace: failpoints_change.sh. shard: failpoints_shards.sh.
 * cells, trim, claims, evict, holder: failpoints_data.sh. */
#define FAILPOINTS(X)                                                                              \
	/* the log */                                                                              \
	X(log_promise, "LF", "hand_over", "a promise is in the log's memory, not on disk")         \
	X(log_entry, "LFCP", "load", "an accepted entry is in the log's memory, not on disk")      \
	X(log_mark, "LF", "load", "the log is to be cut; the mark is not written")                 \
	X(log_before_write, "LFCP", "load", "a batch is complete in memory, not written")          \
	X(log_after_write, "LFCP", "load", "a batch is on disk (write and sync are one call)")     \
	X(log_after_told, "LF", "load", "a batch is on disk, and its owners are woken")            \
	X(log_roll, "LF", "load", "the segment is full; its SEAL is not written")                  \
	X(log_header_before, "LF", "load", "a segment is taken again; its header is the old one")  \
	X(log_header_after, "LF", "load", "a segment has its new header, nothing behind it")       \
	X(log_create_before, "N", "init", "a segment file is not there yet")                       \
	X(log_create_after, "N", "init", "a segment file is there, without a header")              \
	X(log_rewrite, "LF", "load", "live records of an old segment are about to be appended") \
	/* engine, small files */                                                                  \
	X(engine_before_commit, "LFCP", "load", "an entry is executed, its batch not written")     \
	X(engine_after_commit, "LFCP", "load", "an entry is in the engine (memory), not answered") \
	X(flush_before, "LF", "load", "the engine is about to be flushed")                         \
	X(flush_after, "LF", "load", "the engine is flushed, the log not cut")                     \
	X(peers_before_rename, "LF", "load", "peers.tmp is on disk, peers is the old one")         \
	X(peers_after_rename, "LF", "load", "peers is new, its copy is not")                       \
	X(node_before_rename, "N", "init", "node.tmp is on disk, there is no file node")           \
	X(node_after_rename, "N", "init", "the file node is there, its copy is not")               \
	X(cluster_before_rename, "N", "init", "cluster.tmp is on disk: not initialised")           \
	X(cluster_after_rename, "N", "init", "cluster is there: initialised, nothing else is")     \
	/* snapshots */                                                                            \
	X(install_begin, "N", "behind", "nothing of the snapshot is there")                        \
	X(install_chunk, "N", "behind", "a chunk has arrived, and is not taken")                   \
	X(install_finish_before, "N", "behind", "all chunks are there, the old state lives")       \
	X(patch_decided, "N", "behind", "a patch is decided, and nothing of it has moved")         \
	X(patch_moving, "N", "behind", "a step of its move is done")                               \
	X(install_finish_after, "N", "behind", "the new state lives")                              \
	X(snapshot_read, "L", "source", "a chunk has been read, not sent")                         \
	/* messages of consensus, each before it is sent */                                        \
	X(send_prevote, "F", "elect", "PREVOTE")                                                   \
	X(send_prevote_reply, "F", "elect", "PREVOTE_REPLY")                                       \
	X(send_prepare, "LF", "hand_over", "PREPARE; the own promise is on disk")                  \
	X(send_promise, "LF", "hand_over", "PROMISE; it is on disk")                               \
	X(send_accept, "LCP", "load", "ACCEPT, with entries or a heartbeat")                       \
	X(send_accepted, "FCP", "load", "ACCEPTED; the entries are on disk")                       \
	X(send_reject, "F", "freeze", "REJECT: a higher ballot was promised")                      \
	X(send_learn_request, "N", "boot_elect", "LEARN_REQUEST: chosen slots are missing")   \
	X(send_learn, "L", "bounce", "LEARN, chosen entries for one that lacks them")              \
	X(send_timeout_now, "L", "hand_over", "TIMEOUT_NOW; the lease has ended here")             \
	/* messages between groups, each before it is sent */                                      \
	X(send_txn_prepare, "C", "load", "PREPARE; the request may not be chosen yet")             \
	X(send_txn_vote, "P", "load", "VOTE; the part is prepared, and chosen")                    \
	X(send_txn_decision, "C", "load", "DECISION; the decision is chosen")                      \
	X(send_txn_ack, "P", "load", "ACK; the outcome is carried out")                            \
	X(send_txn_end, "C", "load", "END; all writers have acknowledged")                         \
	X(send_txn_ask, "P", "freeze", "ASK: a prepared part hears nothing")                       \
	X(send_txn_probe, "L", "load", "PROBE: a part waits")                                      \
	X(send_txn_probe_on, "L", "load", "PROBE_ON")                                              \
	X(send_txn_cancel, "L", "load", "CANCEL: a deadlock, or too long a wait")                  \
	/* commands, each before and after it is executed; nothing of its entry is in the engine */ \
	X(apply_request_before, "LF", "load", "")                                                  \
	X(apply_request_after, "LF", "load", "")                                                   \
	X(apply_cancel_before, "LF", "load", "")                                                   \
	X(apply_cancel_after, "LF", "load", "")                                                    \
	X(apply_close_before, "LF", "load", "")                                                    \
	X(apply_close_after, "LF", "load", "")                                                     \
	X(apply_floor_before, "LF", "floor", "")                                                   \
	X(apply_floor_after, "LF", "floor", "")                                                    \
	X(apply_prepare_before, "PF", "load", "")                                                  \
	X(apply_prepare_after, "PF", "load", "")                                                   \
	X(apply_outcome_before, "PF", "load", "")                                                  \
	X(apply_outcome_after, "PF", "load", "")                                                   \
	X(apply_forget_before, "PF", "load", "")                                                   \
	X(apply_forget_after, "PF", "load", "")                                                    \
	X(apply_decide_before, "CF", "load", "")                                                   \
	X(apply_decide_after, "CF", "load", "")                                                    \
	X(apply_end_before, "CF", "load", "")                                                      \
	X(apply_end_after, "CF", "load", "")                                                       \
	X(apply_drop_before, "LF", "load", "")                                                     \
	X(apply_drop_after, "LF", "load", "")                                                      \
	X(apply_begin_before, "LF", "load", "")                                                    \
	X(apply_begin_after, "LF", "load", "")                                                     \
	X(apply_piece_before, "LF", "load", "")                                                    \
	X(apply_piece_after, "LF", "load", "")                                                     \
	X(apply_commit_before, "LF", "load", "")                                                   \
	X(apply_commit_after, "LF", "load", "")                                                    \
	X(apply_step_before, "LF", "load", "")                                                     \
	X(apply_step_after, "LF", "load", "")                                                      \
	/* changes of level and members */                                                         \
	X(mark_before, "N", "upgrade", "the directory is not marked yet")                          \
	X(mark_after, "N", "upgrade", "it is marked; no other node has heard so")                  \
	X(level_logged, "N", "upgrade", "a group has executed the STOP of the level")              \
	X(join_before_id, "N", "move", "the roster has the new node; its directory has no id")     \
	X(join_before_cluster, "N", "move", "it has id and roster, but no file cluster")           \
	X(roster_proposed, "N", "move", "the steward has proposed a roster")                       \
	X(roster_unsaved, "N", "move", "a new roster is in memory only")                           \
	X(learner_served, "N", "move", "the source has answered a learner")                        \
	X(learner_chunk, "N", "move", "a learner has a part of its snapshot")                      \
	X(learner_installed, "N", "move", "it has all on disk, and has not said so")               \
	X(apply_move_start, "N", "shard", "")                                                      \
	X(apply_move_expect, "N", "shard", "")                                                     \
	X(apply_move_import, "N", "shard", "")                                                     \
	X(apply_move_freeze, "N", "shard", "")                                                     \
	X(apply_move_give, "N", "shard", "")                                                       \
	X(apply_move_take, "N", "shard", "")                                                       \
	X(apply_move_leave, "N", "shard", "")                                                      \
	X(apply_move_abort, "N", "shard", "")                                                      \
	X(apply_move_discard, "N", "shard", "")                                                    \
	X(apply_move_clean, "N", "shard", "")                                                      \
	X(move_switch_before, "N", "shard", "the target serves, and the map does not say so")      \
	X(move_end_before, "N", "shard", "both groups have cleaned up")                            \
	X(stop_ordered, "N", "move", "the leader has the order, and has proposed nothing")         \
	X(stop_sent, "N", "move", "the STOP is about to be sent")                                  \
	X(stop_received, "N", "move", "it has arrived, and is not stored")                         \
	X(stop_applied, "N", "move", "it is executed, not flushed")                                \
	X(epoch_founded, "N", "move", "the founder serves")                                        \
	X(retire_before, "N", "move", "a former member still has its state")                       \
	X(retire_after, "N", "move", "the tombstone is on disk, the log not cut")                  \
	X(replace_admitted, "N", "replace", "the store knows the token; the directory does not")   \
	X(replace_addresses, "N", "replace", "rejoin is written; the token is not")                \
	X(replace_begun, "N", "replace", "the token is on disk; no file has moved")                \
	X(replace_moved_one, "N", "replace", "a further file of the node has moved")               \
	X(replace_moved_all, "N", "replace", "all have, and the order is gone")                    \
	X(replace_finished, "N", "replace", "the directory is empty; no successor has started")    \
	/* cells and claims */                                                                     \
	X(cell_backed, "N", "cells", "a block file has grown; the new cells are not free yet")     \
	X(cell_written, "N", "cells", "a run of cells is written, not synced")                     \
	X(cell_synced, "N", "cells", "cells are on disk; no record names them")                    \
	X(cell_claimed, "N", "cells", "the engine has a cell; its batch is not written")           \
	X(cell_dropped, "N", "cells", "only the state on disk refers to these cells")              \
	X(cell_released, "N", "cells", "a drop is flushed; the log is not cut")                    \
	X(cell_punched, "N", "trim", "a run of free cells has become a hole")                      \
	X(cell_file_emptied, "N", "trim", "an unused file is punched, not removed")                \
	X(claim_granted, "N", "claims", "a CLAIM is executed, not answered")                       \
	X(claim_wanted, "N", "claims", "the leader knows of a waiter; the holder does not")        \
	X(claim_released, "N", "claims", "a claim has ended; its waiters do not know it")          \
	X(claim_expired, "N", "evict", "the grace has passed; no RELEASE is proposed")             \
	X(claim_held, "M", "holder", "the mount has a claim, and has not used it")                 \
	X(claim_batch_before, "M", "holder", "calls have returned; their batch is not sent")       \
	X(claim_batch_after, "M", "holder", "a batch has landed; no fsync knows it")               \
	X(claim_drained, "M", "holder", "its batches have landed; no RELEASE is sent")             \
	/* callers and connections */                                                              \
	X(session_open, "L", "load", "a client asks for an id; nothing is proposed")               \
	X(answer_open, "L", "load", "the id is issued; the client does not know it")               \
	X(answer_exec, "LC", "load", "executed; the client does not know it")                      \
	X(answer_read, "L", "load", "read; not answered")                                          \
	X(answer_admin, "L", "load", "CLOSE or FLOOR is executed, not answered")                   \
	X(answer_map, "LF", "ask", "the layout is asked for")                                     \
	X(answer_other, "LF", "load", "any other call (status, flush ...) is done, not answered")  \
	X(hello_send, "N", "boot", "this node's greeting")                                         \
	X(hello_receive, "LF", "bounce", "another node's greeting is here")                        \
	X(net_before_write, "LF", "load", "frames are queued, none is written to the socket")      \
	X(net_after_write, "LF", "load", "frames are in the socket's buffer")

#define FAILPOINT_ENUM(name, roles, trigger, text) FP_##name,
enum failpoint { FAILPOINTS(FAILPOINT_ENUM) FP_COUNT };
#undef FAILPOINT_ENUM

#ifdef PAXFS_FAILPOINTS

#include <stdatomic.h>

extern _Atomic unsigned failpoint_armed; /* 1 + the armed one; 0: none */
bool failpoint_hit(enum failpoint f);	 /* true: the step is to fail */
uint64_t failpoint_tuned(const char *variable, uint64_t otherwise);

static inline bool failpoint_check(enum failpoint f)
{
	return atomic_load_explicit(&failpoint_armed, memory_order_relaxed) == (unsigned)f + 1 &&
	       failpoint_hit(f);
}

#define FAILPOINT(name)		 ((void)failpoint_check(FP_##name))
#define FAILPOINT_IF(cond, name) ((void)((cond) && failpoint_check(FP_##name)))
/* @err when the armed action is `error`, else 0. */
#define FAILPOINT_ERROR(name, err) (failpoint_check(FP_##name) ? (err) : 0)
/* A limit that makes steps rare; that build takes it from the environment. */
#define FAILPOINT_TUNE(variable, value) failpoint_tuned(variable, value)

#else

#define FAILPOINT(name)			((void)FP_##name)
#define FAILPOINT_IF(cond, name)	((void)sizeof((cond) ? FP_##name : 0))
#define FAILPOINT_ERROR(name, err)	((void)FP_##name, 0)
#define FAILPOINT_TUNE(variable, value) (value)

#endif
#endif
