/* Shared inside sim_snaps*.c only. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_SNAPS_INTERNAL_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_SNAPS_INTERNAL_H

#include "base/err.h"
#include "base/mem.h"
#include "kv/snapshots.h"
#include "net/loop.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/sim_moments.h"
#include "tests/sim/workloads/sim_snaps.h"

#define SNAPS_MACHINE (SIM_CLIENT_MACHINE + 18u) /* and the next two */

struct snaps_item {
	struct slice key; /* owned */
	uint64_t hash, version;
	size_t size;
};

struct snaps_content { /* all records of all groups but meta, in order */
	struct snaps_item *items;
	size_t count;
	uint64_t state; /* as in sim_moments.h */
};

struct snaps_known { /* a snapshot that has been ready */
	struct kv_snap snap;
	uint64_t from_ns, to_ns; /* its moment lies between */
	bool kept;		 /* `create` has returned it, and nobody has asked to drop it */
	bool dropped;		 /* `drop` has returned */
	bool is_read, is_modelled;
	struct snaps_content content; /* of the first read */
	uint64_t digest;	      /* 0: unknown */
};

struct snaps_admin {
	struct sim_machine machine;
	struct sim_client_env env;
	struct sim_proc *proc;
	struct kv_client *kv;
};

struct snaps_world {
	bool enabled, models_are_open;
	struct sim_load_config load;
	struct snaps_known **known;
	size_t known_count;
};
extern struct snaps_world snaps;

/* ---- sim_snaps.c ---- */
void snaps__connect(struct snaps_admin *a);
int snaps__create(struct snaps_admin *a, const char *name, bool temporary, struct snaps_known **out);
int snaps__drop(struct snaps_admin *a, const char *name);
int snaps__list(struct snaps_admin *a, struct kv_snaps *out); /* the ready ones become known */
const struct kv_snap *snaps__listed(const struct kv_snaps *l, uint64_t id); /* or NULL */
struct snaps_known *snaps__known(const struct kv_snap *s);
void snaps__must_be_outage(int err, const char *what); /* unless it is 0 */
bool snaps__stopped(void);

/* ---- sim_snaps_read.c: these judge what they read, and return 0, ERR_STALE or an outage ---- */
int snaps__scan(struct kv_client *kv, struct txn_executor *x, struct snaps_content *out);
void snaps__content_release(struct snaps_content *c);
int snaps__read_all(struct snaps_admin *a, struct snaps_known *k);
int snaps__read_some(struct snaps_admin *a, struct snaps_known *k);

/* ---- sim_snaps_changes.c: likewise, for snapshots that have been read whole ---- */
int snaps__compare(struct kv_client *kv, const struct snaps_known *have,
		   const struct snaps_known *want);
int snaps__digest(struct kv_client *kv, struct snaps_known *k);

/* ---- sim_snaps_audit.c ---- */
uint64_t snaps__live_state(struct kv_client *kv); /* it waits until a scan works */

#endif
