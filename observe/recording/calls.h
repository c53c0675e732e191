/* Merges what the nodes answer to the topics `slow` and `mounts`; README.md has the shapes. Pure.
 * The results are the caller's. */
#ifndef PAXFS_OBSERVE_RECORDING_CALLS_H
#define PAXFS_OBSERVE_RECORDING_CALLS_H

#include "observe/topic.h"

json_t *calls_newest_mounts(const struct kv_answers *mounts); /* an array, by name */
/* An array. @mounts is the result of the function above, and names holders; it may be NULL. */
json_t *calls_join_slow(const struct kv_answers *slow, const json_t *mounts);
json_t *calls_join_records(const json_t *records, const json_t *mounts); /* the same, of an array */

/* Fields of an item; 0, "" and false where it lacks them. */
double calls_number(const json_t *o, const char *field);
const char *calls_text(const json_t *o, const char *field);
bool calls_flag(const json_t *o, const char *field);
void calls_sort(json_t *list, const char *field, bool largest_first); /* stable; texts always rise */

#endif
