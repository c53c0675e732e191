/* Making servers into a cluster: used by `init`, `local up` and an embedded node. From a fiber. */
#ifndef PAXFS_ADMIN_CLUSTER_INIT_H
#define PAXFS_ADMIN_CLUSTER_INIT_H

#include "admin/admin.h"
#include "fs/fs.h"

#define CLUSTER_GROUPS_DEFAULT 16u

struct cluster_init_options {
	uint32_t groups;   /* data groups */
	uint32_t replicas; /* 1, 3 or 5 */
	uint64_t timeout_ns;
	struct fs_cred owner; /* of a new store's top directory */
	bool closed;	      /* it needs level 2, also after an interrupted run */
	bool standby;	      /* it gets no file system */
};

struct cluster_init_result {
	uint8_t cluster[KV_CLUSTER_ID_SIZE];
	uint32_t nodes, groups, shards;
	uint32_t replicas; /* of a data group */
	bool existed; /* it was initialised before: finished where needed, nothing changed */
};

/* Asks every endpoint who it is, cuts the key space, tells every node, waits until every group
 * serves, makes the root directory. Runs again harmlessly: an interrupted init is finished with the
 * layout that the first one made. Only a new store gets the newest level.
 * ERR_INVAL, ERR_EXISTS_CLUSTER (nodes of different clusters),
 * ERR_UNREACHABLE, ERR_TIMEOUT with messages. */
int cluster_init(struct admin *a, const char *endpoints, const struct cluster_init_options *o,
		 struct cluster_init_result *out, struct msg *m);

#endif
