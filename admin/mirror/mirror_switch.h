/* Changes which site takes writes (SWITCHING.md). All calls need a connected @mi, whose `standby` is
 * this site in any state. They block the fiber, and can be repeated after an error or a kill. */
#ifndef PAXFS_ADMIN_MIRROR_SWITCH_H
#define PAXFS_ADMIN_MIRROR_SWITCH_H

#include "admin/mirror/mirror.h"

/* Returns when the files have their last state. ERR_WOULD_BLOCK after about a second: mounts still
 * store their changes. ERR_INVAL: the store is a standby. */
int mirror_demote(struct mirror *mi, struct msg *m);

/* ERR_PERM: only force can promote, and @m names the risk. ERR_STALE: there is no complete copy. */
int mirror_check_promotion(const struct kv_site *s, struct msg *m);
/* Returns when the store takes writes. After ERR_NOSPACE and ERR_STALE it is still a standby. */
int mirror_promote(struct mirror *mi, bool force, struct msg *m);

struct mirror_return {
	uint64_t common_ns;		     /* the last moment that both sites have; 0: unknown */
	char diverged[KV_SNAP_NAME_MAX + 1]; /* the snapshot with the later changes; "": none */
};
/* Makes a demoted store a standby of `source`. Its next step undoes the unsent changes.
 * ERR_INVAL: neither store has mirrored the other, or `source` is a standby. */
int mirror_fail_back(struct mirror *mi, struct mirror_return *out, struct msg *m);

#endif
