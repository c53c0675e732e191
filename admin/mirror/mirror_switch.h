/* Changes which site takes writes (SWITCHING.md). All calls need a connected @mi, whose `standby` is
 * this site in any state. They block the fiber, and can be repeated after an error or a kill. */
#ifndef PAXFS_ADMIN_MIRROR_SWITCH_H
#define PAXFS_ADMIN_MIRROR_SWITCH_H

#include "admin/mirror/mirror.h"

bool mirror_is_named(const struct kv_follower *f, const char *word); /* by a prefix of its id */
/* Chooses the standby that may be promoted: @to, or with NULL the only one. A source stores that choice
 * with mirror_demote. ERR_INVAL: there is none, or the store has chosen another one. */
int mirror_choose_successor(struct mirror *mi, const char *to, bool force, struct msg *m);
/* Returns when the files have their last state. ERR_WOULD_BLOCK after about a second: mounts still
 * store their changes. ERR_INVAL: the store is a standby. */
int mirror_demote(struct mirror *mi, struct msg *m);

struct mirror_promotion {
	bool force;
	struct kv_snap at;		 /* see mirror_choose_state; id 0: the latest step */
	char kept[KV_SNAP_NAME_MAX + 1]; /* gets the latest step's name, if `at` replaces that step */
};

/* Finds the snapshot @name for @p. ERR_INVAL: the store is no standby. */
int mirror_choose_state(struct mirror *mi, const char *name, struct mirror_promotion *p, struct msg *m);
/* ERR_PERM: only force can promote, and @m names the risk. ERR_STALE: there is no complete copy. */
int mirror_check_promotion(const struct kv_site *s, const struct mirror_promotion *p, struct msg *m);
/* Needs `source`. ERR_PERM: the source answers, and is not demoted for this standby. */
int mirror_take_last_step(struct mirror *mi, const struct mirror_promotion *p, struct msg *m);
/* Returns when the store takes writes. After ERR_NOSPACE and ERR_STALE it is still a standby. */
int mirror_promote(struct mirror *mi, struct mirror_promotion *p, struct msg *m);

struct mirror_return {
	uint64_t common_ns;		     /* the last moment that both sites have; 0: unknown */
	char diverged[KV_SNAP_NAME_MAX + 1]; /* the snapshot with the later changes; "": none */
	char common[KV_SNAP_NAME_MAX + 1];   /* the one from before those changes; "": none */
};
/* Makes a demoted store a standby of `source`. Its next step undoes the unsent changes.
 * ERR_INVAL: neither store has mirrored the other, or `source` is a standby. */
int mirror_fail_back(struct mirror *mi, struct mirror_return *out, struct msg *m);

#endif
