/* A tenant sends honest and mutated requests (../README.md, "A hostile tenant"). */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_TENANT_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_TENANT_H

#include "fs/format.h"
#include "kv/feed_wire.h"
#include "kv/kv.h"
#include "tests/sim/workloads/sim_door.h"

#define SIM_TENANT_MACHINE (SIM_CLIENT_MACHINE + 22u)
#define SIM_READER_MACHINE (SIM_CLIENT_MACHINE + 17u) /* a read-only mount without volumes */

/* Names, contents, xattrs and link targets have one of these words. So do uid and gid of an inode. */
#define SIM_INSIDE  "inside.."
#define SIM_OUTSIDE "OUTSIDE!"

#define SIM_LODGERS	 5u	    /* on the first machines of clients */
#define SIM_CONFINED	 3u	    /* the first of them */
#define SIM_COUNTER_STEP (1u << 21) /* more inode numbers than all clients reserve in a run */

struct net_conn;
struct tsm;

/* ---- sim_landlord.c: the files, their trusted writer, and the judge ---- */

struct sim_estate {
	const struct kv_layout *layout;
	uint32_t volumes[2]; /* the tenant's, and another one */
	fs_ino roots[2];
	uint64_t snapshot;
	struct {
		struct fs_key of[96];
		uint32_t count;
	} keys[2]; /* that the store had at the start: inside, and outside */
	const char *awaited; /* the kind of honest request that has yet to succeed; or NULL */
	bool finishing;

	/* of a tenant that writes */
	bool writes, claims;
	bool is_lonely;		       /* the janitor is often the only trusted mount */
	uint32_t stray_ppm, reuse_ppm; /* of its choices; of its transaction ids and groups */
	bool is_calm, is_forging, awaits_rescue;
	uint8_t hash_key[FS_HASH_KEY_SIZE];
	uint64_t counter, head; /* of inodes, and of the queue of orphans */
	uint64_t sessions[SIM_LODGERS];
	fs_ino held;	 /* an outside orphan that is open */
	uint64_t holder; /* in this session */
};
extern struct sim_estate sim_estate;

void sim_tenant_start(bool writes); /* returns when each kind of honest request has succeeded */
void sim_tenant_finish(void);
bool sim_tenant_finished(void); /* true without a start */
void sim_tenant_judge(bool before_rescue); /* when all nodes have recovered */
struct kv_client_config sim_tenant_client(struct sim_client_env *e);
void sim_landlord_compare(struct fs *with);
void sim_tenant_on_send(const struct net_conn *c, uint8_t type, const struct slice *parts, unsigned n);

/* ---- sim_tenant.c: the requests ---- */

struct sim_tenant {
	bool honest, strayed;
	uint64_t id, sequence; /* of its session */
	struct kv_feed_cursor cursors[SIM_GROUPS_MAX];
	struct txn_mini m;

	uint8_t type;
	uint32_t group;
	struct buf call, reply;
	struct slice answer;
};

void sim_tenant_work(struct sim_client_env *e);	  /* until `finishing` */
void sim_tenant_return(struct sim_client_env *e); /* leaves a session, and a claim if it may */
void sim_reader_notify(struct sim_client_env *e);
const struct fs_key *sim_tenant_key(bool outside, const char *kinds);
int sim_tenant_route(void *ctx, struct slice key, struct slice to, uint32_t *group);

/* ---- sim_forger.c: the commands of a writer ---- */

enum sim_forgery {
	SIM_FORGE_FILES,
	SIM_FORGE_RECORDS,
	SIM_FORGE_LARGE,
	SIM_FORGE_CLAIM,
	SIM_FORGE_END
};

void sim_forger_build(struct sim_tenant *t, enum sim_forgery what); /* appends to t->call */
bool sim_forger_hears(int status, uint64_t stamp); /* the reply; true: it has stored something */

/* ---- sim_lodgers.c: honest mounts beside it ---- */

void sim_lodger_work(struct sim_client_env *e);	   /* until `finishing` */
void sim_lodger_abandon(struct sim_client_env *e); /* dies while it has `held` open */

/* ---- sim_aftermath.c: its judges ---- */

void sim_tenant_on_put(struct slice key, struct slice stored);
void sim_tenant_on_entry(const struct tsm *t);
int sim_tenant_check_counter(struct kv_client *c, uint64_t step_max); /* since the last check */
/* Walks the whole tree as a backup does. *@sum covers all that lies outside. */
int sim_tenant_back_up(struct fs *live, uint64_t snapshot, uint32_t *sum);
void sim_aftermath_work(struct sim_client_env *e);

#endif
