/* Between datadir.c and datadir_copy.c. */
#ifndef PAXFS_KV_DATADIR_COPY_H
#define PAXFS_KV_DATADIR_COPY_H

#include "kv/datadir/datadir.h"

int datadir__write_one(const struct datadir *d, const char *name, struct slice payload,
		       struct msg *m);
/* Under the lock, before anything is read. It leaves a damaged file without a sound copy to its
 * reader. ERR_CORRUPT: a file is lost, and its copy is of no use. Or the error of a write. */
int datadir__mend_at_start(const struct datadir *d, struct msg *m);

#endif
