/* For tests and the simulator. */
#ifndef PAXFS_FS_CLAIM_AUDIT_H
#define PAXFS_FS_CLAIM_AUDIT_H

#include "fs/claim/claim.h"

/* Aborts if an invariant is broken. Call it wherever a fiber may block; it changes nothing. */
void claim__audit(struct fs_claims *c);

#endif
