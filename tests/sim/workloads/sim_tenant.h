/* A read-only tenant sends honest and mutated requests (../README.md, "A hostile tenant"). */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_TENANT_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_TENANT_H

#include "fs/format.h"
#include "tests/sim/workloads/sim_door.h"

#define SIM_TENANT_MACHINE (SIM_CLIENT_MACHINE + 22u)
#define SIM_READER_MACHINE (SIM_CLIENT_MACHINE + 17u) /* a read-only mount without volumes */

/* Names, contents, xattrs and link targets have one of these words. So do uid and gid of an inode. */
#define SIM_INSIDE  "inside.."
#define SIM_OUTSIDE "OUTSIDE!"

struct net_conn;

/* ---- sim_landlord.c: the files, their trusted writer, and the judge ---- */

struct sim_estate {
	const struct kv_layout *layout;
	uint32_t volumes[2]; /* the tenant's, and another one */
	uint64_t snapshot;
	struct {
		struct fs_key of[96];
		uint32_t count;
	} keys[2]; /* that the store had at the start: inside, and outside */
	const char *awaited; /* the kind of honest request that has yet to succeed; or NULL */
	bool finishing;
};
extern struct sim_estate sim_estate;

void sim_tenant_start(void); /* returns when each kind of honest request has succeeded */
void sim_tenant_finish(void);
bool sim_tenant_finished(void); /* true without a start */
void sim_tenant_on_send(const struct net_conn *c, uint8_t type, const struct slice *parts, unsigned n);

/* ---- sim_tenant.c: the requests ---- */

void sim_tenant_work(struct sim_client_env *e); /* until `finishing` */
void sim_reader_notify(struct sim_client_env *e);

#endif
