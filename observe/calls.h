/* Merges what the nodes answer to the topics `slow` and `mounts`; README.md has the shapes. Pure.
 * The results are the caller's. */
#ifndef PAXFS_OBSERVE_CALLS_H
#define PAXFS_OBSERVE_CALLS_H

#include "observe/topic.h"

json_t *calls_newest_mounts(const struct topic_answers *mounts); /* an array, by name */
/* An array. @mounts is the result of the function above, and names holders; it may be NULL. */
json_t *calls_join_slow(const struct topic_answers *slow, const json_t *mounts);

#endif
