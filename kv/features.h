/* The features that arrive with a level (docs/internals/membership.md, "Levels"). Code asks for a
 * feature, and only this table knows its level.
 *
 * Every node has the floor's mark. So a feature up to the floor has a row only if a group, or a
 * directory before its first start, can lack it. */
#ifndef PAXFS_KV_FEATURES_H
#define PAXFS_KV_FEATURES_H

#include <stdint.h>

#include "base/msg.h"

#define KV_LEVEL       9u /* the highest that this program speaks */
#define KV_LEVEL_FLOOR 8u /* a node raises an older store to this level when it starts */

/* Whose level decides. An upgrade raises them in this order. */
enum kv_level_source {
	KV_BY_MARK,  /* of a node's directory: no older program opens it, or talks to that node */
	KV_BY_EPOCH, /* that a group has logged: all its replicas agree on the slot */
};

/* name, level, source, and what users call it */
#define KV_FEATURES(X)                                                                             \
	X(ROSTER, 2, EPOCH, "changes of members")                                                  \
	X(LARGE, 3, EPOCH, "large transactions")                                                   \
	X(PINS, 3, EPOCH, "snapshots")                                                             \
	X(SHARDS, 3, EPOCH, "moving shards")                                                       \
	X(SCRUB, 3, EPOCH, "scrubbing")                                                            \
	X(CLAIMS, 4, EPOCH, "cache=fsync")                                                         \
	X(VOLUMES, 4, EPOCH, "volumes")                                                            \
	X(TALLY_VOTES, 5, EPOCH, "comparing tallies")                                              \
	X(MEND_VOTES, 5, EPOCH, "mends in scrubs")                                                 \
	X(SPACE_VERDICTS, 5, EPOCH, "overwrites in a full store")                                  \
	X(FILE_COPIES, 6, MARK, "restoring small files at a start")                                \
	X(SCRUB_RESULTS, 6, EPOCH, "findings of the last scrub")                                   \
	X(CHANGE_MARKS, 6, EPOCH, "marks of changed places")                                       \
	X(HISTORIES, 6, EPOCH, "detection of forked histories")                                    \
	X(SITES, 6, EPOCH, "a mirror")                                                             \
	X(REVERTS, 7, EPOCH, "promotion of a full standby")                                        \
	X(NEAR_STRIPES, 8, MARK, "version 3 of the file system")                                   \
	X(READER_HOLDS, 9, MARK, "locks and open files of read-only keys")                         \
	X(RESERVATIONS, 9, MARK, "reservations and read-only transactions")                        \
	X(LOST_WRITES, 9, MARK, "a salvage")                                                       \
	X(STAGED_COMMITS, 9, MARK, "commits in one round")

#define X(name, level, source, text) KV_FEATURE_##name,
enum kv_feature { KV_FEATURES(X) KV_FEATURE_COUNT };
#undef X

/* For code that writes a level down, such as KV_LEVEL_SHARDS for a newborn group. */
#define X(name, level, source, text) KV_LEVEL_##name = (level),
enum { KV_FEATURES(X) };
#undef X

/* @level comes from the feature's source. kv__has() and census_has() find it for nodes and commands. */
bool kv_has(uint32_t level, enum kv_feature f);
enum kv_level_source kv_feature_source(enum kv_feature f);
/* Says in @m that @f is missing, and how to get it. Returns @err. */
int kv_feature_refuse(enum kv_feature f, int err, struct msg *m);

#endif
