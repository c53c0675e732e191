/* The catalog of volumes, and their use (docs/internals/quotas.md). Calls with a client block the
 * fiber. Changes need the admin role (ERR_ACCESS), and work on a full store. */
#ifndef PAXFS_KV_VOLUMES_H
#define PAXFS_KV_VOLUMES_H

#include "base/volume_id.h"
#include "kv/kv.h"

#define KV_KEY_VOLUMES "volumes"	 /* each change rewrites it; + be16 id: a record */
#define KV_VOLUMES_NS  (500 * NS_PER_MS) /* between two sums of the controller */
#define KV_VOLUME_NEAR 90u		 /* percent of a quota: monitoring warns */

struct kv_volume {
	uint64_t root;		  /* its inode, which may be gone; 0: the id has no record */
	struct volume_size quota; /* 0: no limit */
	uint64_t creator;	  /* a session */
	uint64_t version;	  /* of the record */
	bool had_writer;	  /* a tenant may have forged its records; 0.7.0 drops this */
	struct volume_size used;
	struct volume_size deleted; /* kv_volume_ask: in the counters, but not in `used` */
	uint64_t changes; /* with `used`, equal in two sums if no size has changed between them */
};

/* May its files give privileges? A record that a rescue has lost proves nothing. */
static inline bool kv_volume_is_trusted(const struct kv_volume *v)
{
	return v->root && !v->had_writer;
}

struct kv_volumes {			 /* large: not for a fiber's stack */
	struct kv_volume of[VOLUME_IDS]; /* by id - VOLUME_FIRST */
	uint64_t version;		 /* of the catalog; 0: the store has never had a volume */
};

enum kv_janitor_duty {
	KV_JANITOR_STAYS,
	KV_JANITOR_FINISHES, /* all writers and readers are revoked: it cleans up after them */
	KV_JANITOR_LEAVES,   /* the node is no longer the controller, or no writer is listed */
};

struct kv_janitor { /* between the controller and its fiber that stands in for a trusted mount */
	struct kv_client *client; /* with a session */
	struct env *env;
	struct fiber_sched *fibers;
	enum kv_janitor_duty (*duty)(void *node);
	void *node;
	/* Has @session a read-only credential with holds? With 0: is any such credential listed? */
	bool (*is_reader)(void *node, uint64_t session);
	void (*loses_holds)(uint64_t session, const char *why); /* for the log */
};

struct kv_deleted { /* between the controller and its fiber that weighs deleted files */
	struct kv_client *client;
	struct env *env;
	struct fiber_sched *fibers;
	const uint8_t *full; /* not 0 for each volume that is */
	bool stop;
	struct volume_size of[VOLUME_IDS]; /* files that are still stored, but count no more */
};

/* ---- the catalog ---- */

int kv_volumes_read(struct kv_client *c, struct kv_volumes *out);	    /* without their use */
/* Likewise. The volume's tenants may call it, too. */
int kv_volume_get(struct kv_client *c, uint32_t id, struct kv_volume *out);
/* ERR_CONDITION: the record no longer has v->version. ERR_EXISTS: a credential names the id for
 * another root. */
int kv_volume_put(struct kv_client *c, const struct kv_volume *v);
/* Records a volume under a free id, and adds that id to the number *@root. Needs a session.
 * ERR_LEVEL; ERR_LIMIT: no id is free. */
int kv_volume_add(struct kv_client *c, struct volume_size quota, uint64_t *root);
/* As kv_client_watch: returns when the catalog has another version. */
int kv_volumes_watch(struct kv_client *c, uint64_t version, uint64_t wait_ns);

/* ---- use ---- */

/* Asks each group once. ERR_WRONG_SHARD: a shard has moved meanwhile, and the sums are void. After
 * other errors they lack some groups. ERR_LEVEL. */
int kv_volumes_sum_once(struct kv_client *c, uint64_t deadline_ns, struct kv_volumes *v);
int kv_volumes_sum(struct kv_client *c, struct kv_volumes *v); /* outwaits moves */
/* Root, quota and use by the controller's last sum; all 0 if that lacks the volume. */
int kv_volume_ask(struct kv_client *c, uint32_t id, uint64_t wait_ns, struct kv_volume *out);
/* How long it may take until the leaders know of the volume's recent deletions. */
uint64_t kv_volume_freeing_ns(struct kv_client *c, uint32_t id);
/* The use by a sum of counters. The two figures are of different moments, but the root stays. */
struct volume_size kv_volume_less(struct volume_size counted, struct volume_size deleted);

/* Root, quota and use on the wire. */
void kv_volume_encode(struct buf *out, const struct kv_volume *v);
void kv_volume_decode(struct dec *d, struct kv_volume *out);
uint64_t kv_volume_percent(const struct kv_volume *v); /* of the nearer quota, rounded down */

#endif
