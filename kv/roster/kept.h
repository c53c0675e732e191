/* Changes of a group that must wait for copies that differ, or may differ (kv/repair/README.md). */
#ifndef PAXFS_KV_ROSTER_KEPT_H
#define PAXFS_KV_ROSTER_KEPT_H

#include "base/msg.h"
#include "kv/roster/report.h"

/* Is the copy on @node kept, by its own report, or as a member by another member's? */
bool kv_is_kept(const struct kv_survey *s, const struct kv_roster *r, uint32_t group, uint32_t node);
uint32_t kv_kept_node(const struct kv_survey *s, const struct kv_roster *r,
		      uint32_t group); /* a member with a kept copy; or 0 */

/* A node whose kept copy forbids that @group moves to the members @to; or 0. */
uint32_t kv_kept_bars(const struct kv_survey *s, const struct kv_roster *r, uint32_t group,
		      const struct kv_members *to);

/* May @group move to the members @to now? With @to NULL: may a shard leave it? ERR_CONDITION: an
 * operator must decide first. ERR_BUSY: the members have yet to compare tallies. @m may be NULL. */
int kv_kept_check(const struct kv_survey *s, const struct kv_roster *r, uint32_t group,
		  const struct kv_members *to, struct msg *m);
/* Would the running move of @group drop a copy in an epoch of 0.4.0 or older? */
bool kv_kept_predates_tallies(const struct kv_survey *s, const struct kv_roster *r, uint32_t group);

#endif
