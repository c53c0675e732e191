/* The features that arrive with a level (docs/internals/membership.md, "Levels"). Code asks for a
 * feature, and only this table knows its level. */
#ifndef PAXFS_KV_FEATURES_H
#define PAXFS_KV_FEATURES_H

#include <stdint.h>

#include "base/msg.h"

#define KV_LEVEL	  9u /* the highest that this program speaks */
#define KV_LEVEL_FLOOR	  8u /* a node raises an older store to this level when it starts */
#define KV_LEVEL_FINISHED 7u /* the highest that keeps clients of 0.6 or older working */

/* Whose level decides. An upgrade raises them in this order. */
enum kv_level_source {
	KV_BY_PROGRAM, /* of the program that writes or reads a message */
	KV_BY_MARK,    /* of a node's directory: no older program opens it, or talks to that node */
	KV_BY_EPOCH,   /* that a group has logged: all its replicas agree on the slot */
};

/* name, level, source, what users call it, and whether `paxfs upgrade` advertises it */
#define KV_FEATURES(X)                                                                             \
	X(ROSTER, 2, EPOCH, "changes of members", false)                                           \
	X(MARKS, 3, PROGRAM, "levels in reports", false)                                           \
	X(LARGE, 3, EPOCH, "large transactions", true)                                             \
	X(PINS, 3, EPOCH, "snapshots", true)                                                       \
	X(SHARDS, 3, EPOCH, "moving shards", false)                                                \
	X(SCRUB, 3, EPOCH, "scrubbing", false)                                                     \
	X(CLAIMS, 4, EPOCH, "cache=fsync", true)                                                   \
	X(VOLUMES, 4, EPOCH, "volumes", true)                                                      \
	X(QUOTAS, 4, MARK, "quotas", false)                                                        \
	X(CELLS, 4, MARK, "block files", false)                                                    \
	X(QUICK_RETRIES, 4, MARK, "quick retries of a full member", false)                         \
	X(COPY_PROGRESS, 5, PROGRAM, "progress in reports", false)                                 \
	X(SALVAGE_LIST, 5, PROGRAM, "a list of salvaged groups", false)                            \
	X(PATCHES, 5, MARK, "fast catch-up", true)                                                 \
	X(EARLY_COPIES, 5, MARK, "early copies for new members", false)                            \
	X(TALLIES, 5, MARK, "counting records", false)                                             \
	X(TALLY_VOTES, 5, EPOCH, "comparing tallies", false)                                       \
	X(MEND_VOTES, 5, EPOCH, "mends in scrubs", false)                                          \
	X(ROTATION, 5, MARK, "a new key", false)                                                   \
	X(EXPIRY, 5, MARK, "--expires", false)                                                     \
	X(QUOTA_VERDICTS, 5, MARK, "overwrites in full volumes", true)                             \
	X(SPACE_VERDICTS, 5, EPOCH, "overwrites in a full store", false)                           \
	X(KEPT_COPIES, 6, PROGRAM, "discarding a copy", false)                                     \
	X(FILE_COPIES, 6, MARK, "restoring small files at a start", false)                         \
	X(SCRUB_RESULTS, 6, EPOCH, "findings of the last scrub", false)                            \
	X(CHANGE_MARKS, 6, EPOCH, "marks of changed places", false)                                \
	X(HISTORIES, 6, EPOCH, "detection of forked histories", true)                              \
	X(MIRROR_ROLE, 6, MARK, "the role mirror", false)                                          \
	X(SITES, 6, EPOCH, "a mirror", false)                                                      \
	X(PUSHES, 6, MARK, "faster large writes", false)                                           \
	X(REVERTS, 7, EPOCH, "promotion of a full standby", true)                                  \
	X(LOST_BLOCKS, 7, MARK, "giving up unreadable blocks", true)                               \
	X(EARLY_RECORDS, 7, MARK, "faster large writes to slow disks", false)                      \
	X(TENANTS, 7, MARK, "confined mounts", true)                                               \
	X(TIGHT_COPIES, 8, PROGRAM, "a copy that takes from the margin", false)                    \
	X(NEAR_STRIPES, 8, MARK, "version 3 of the file system", false)                            \
	X(WRITERS, 8, MARK, "a confined mount that writes", false)                                 \
	X(READER_HOLDS, 9, MARK, "locks and open files of read-only keys", true)                   \
	X(LOST_WRITES, 9, MARK, "a salvage", false)

#define X(name, level, source, text, advertised) KV_FEATURE_##name,
enum kv_feature { KV_FEATURES(X) KV_FEATURE_COUNT };
#undef X

/* For code that writes a level down, such as KV_LEVEL_SHARDS for a newborn group. */
#define X(name, level, source, text, advertised) KV_LEVEL_##name = (level),
enum { KV_FEATURES(X) };
#undef X

/* @level comes from the feature's source. kv__has() and census_has() find it for nodes and commands. */
bool kv_has(uint32_t level, enum kv_feature f);
enum kv_level_source kv_feature_source(enum kv_feature f);
/* Says in @m that @f is missing, and how to get it. Returns @err. */
int kv_feature_refuse(enum kv_feature f, int err, struct msg *m);
/* Where `upgrade --finish` takes a store of @level. Only `--file-system` leads from 7 to 8. */
uint32_t kv_level_to_finish(uint32_t level);
/* What a store below that level gains first by an upgrade: "a, b and c". The text lies in @m. */
const char *kv_features_above(uint32_t level, struct msg *m);

#endif
