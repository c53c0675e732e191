/* Keeps the addresses of the store's servers beyond the driver's containers (README.md). */
#ifndef PAXFS_CSI_CSI_ADDRESSES_H
#define PAXFS_CSI_CSI_ADDRESSES_H

#include "csi/csi_config.h"

/* Offers the file @name to the other pods. Returns 0 or a code. */
typedef int csi_addresses_publish(void *ctx, const char *name, const char *text, struct msg *m);

/* Lets all later runs of `paxfs` remember the servers in @dir, or in $PAXFS_CACHE_DIR if that is set.
 * Starts a child that keeps this memory fresh, and dies with the caller. Only the controller has a
 * @publish, which runs in that child. A failure only gets a warning. */
void csi_addresses_keep(const struct csi_config *c, const char *dir, csi_addresses_publish *publish,
			void *ctx);

#endif
