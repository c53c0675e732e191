/* Claims for the store of fs_fixture.h, of one store at a time. Its mounts must come from here. */
#ifndef PAXFS_TESTS_LIB_FS_CLAIMING_H
#define PAXFS_TESTS_LIB_FS_CLAIMING_H

#include "fs/claim/claim.h"
#include "tests/lib/fs_case.h"

struct fsx_claiming {
	bool hold_batches, hold_fetched; /* they wait: before they execute; afterwards */
	int batch_error;		 /* the answer to each batch, which has no effect then */
	unsigned release_errors;	 /* so many fail */
	uint64_t lag_ns;		 /* of the clock of the group that grants a claim */
	unsigned fetches, held;
	uint64_t sent_bytes; /* of the values in batches */
	char losses[256]; /* names that fs_options.dropped was told; ';' ends each */
};
extern struct fsx_claiming fsx_claiming;

void fsx_claims_begin(struct fsx *x); /* the mounts that exist obey claims from now on */
struct fsx_mount *fsx_mount_claiming(struct fsx *x);

#endif
