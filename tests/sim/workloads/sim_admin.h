/* The simulator as the host of admin/, in the place of the `paxfs` command. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_ADMIN_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_ADMIN_H

#include "admin/admin.h"
#include "tests/sim/sim_cluster.h"

struct admin sim_admin(struct sim_client_env *e, uint64_t timeout_ns); /* for e's present transport */
void sim_admin_make_cluster(struct sim_client_env *e); /* `paxfs create`, or `paxfs init` */

struct fs_backend;

/* Version 3 of the file system: under faults and beside running mounts; and after a rescue. */
int sim_admin_raise_sometimes(const struct fs_backend *b);
int sim_admin_raise_again(const struct fs_backend *b);

#endif
