/* Snapshots: the whole store at one moment, read-only (docs/internals/snapshots.md).
 *
 * Meta has the catalog, and its leader takes and drops what the catalog asks for. All calls block the
 * calling fiber, and need no session. Those that change the catalog need the admin role (ERR_ACCESS) and
 * level 3 (ERR_LEVEL), and work on a full store. Errors come with a message for the user.
 */
#ifndef PAXFS_KV_SNAPSHOTS_H
#define PAXFS_KV_SNAPSHOTS_H

#include "kv/kv.h"

#define KV_SNAP_NAME_MAX 128u  /* bytes: letters, digits and . _ - : @ +; not . or - first */
#define KV_SNAPS_MAX	 2000u /* then only the schedule takes more */

enum kv_snap_state {
	KV_SNAP_PENDING, /* it is being taken */
	KV_SNAP_READY,
	KV_SNAP_BROKEN,	 /* a rescue has lost the part of `group` */
	KV_SNAP_FAILED,	 /* it could not be taken, for `err` in `group` */
	KV_SNAP_DROPPING,
};

enum kv_snap_kind {
	KV_SNAP_MANUAL,
	KV_SNAP_HOURLY,
	KV_SNAP_DAILY,
	KV_SNAP_TEMPORARY, /* it goes with the session `owner` */
	KV_SNAP_WEEKLY,
	KV_SNAP_MONTHLY,
	KV_SNAP_BASE, /* of a follower (site.h), whose credential is `owner` */
	KV_SNAP_STEP, /* of a standby */
};

struct kv_snap {
	char name[KV_SNAP_NAME_MAX + 1];
	/* Never used twice; later snapshots have higher ones. The upper half is the cluster number at
	 * that time, the lower half counts attempts. */
	uint64_t id;
	uint64_t time_ns; /* its moment, since 1970; until it is ready: when it was asked for */
	enum kv_snap_state state;
	enum kv_snap_kind kind;
	bool published;
	uint64_t owner;
	uint64_t token; /* random: tells requests for one name apart */
	uint32_t number; /* of the cluster, when it became pending */
	int err;
	uint32_t group;
	uint64_t bytes; /* see kv_snaps_measure */
};

struct kv_snap_schedule {
	uint32_t hourly, daily; /* how many to keep; 0: none are taken, and none expire */
	uint32_t weekly, monthly; /* these and `publish` need level 4 */
	bool publish;		  /* the snapshots that it takes from now on */
};

static inline uint64_t kv_snap_schedule_total(struct kv_snap_schedule s)
{
	return (uint64_t)s.hourly + s.daily + s.weekly + s.monthly;
}

static inline bool kv_snap_is_scheduled(const struct kv_snap *s)
{
	return s->kind != KV_SNAP_MANUAL && s->kind != KV_SNAP_TEMPORARY && s->kind < KV_SNAP_BASE;
}

struct kv_snaps {
	struct kv_snap *items; /* in all states, oldest first; owned */
	uint32_t count;
	struct kv_snap_schedule schedule;
	uint64_t version;	/* of the catalog: see kv_snaps_watch */
	uint64_t loose_bytes;	/* see kv_snaps_measure */
	uint64_t backup_ns;	/* see kv_snaps_record_backup; 0: none */
	uint64_t latest_id;	/* of a standby's last step (site.h); else 0 */
	bool has_steps;		/* it is a standby, or is promoted and awaits a fail-back */
};

/* ---- reading the catalog; an older store has an empty one ---- */

/* Sets `published` as kv_site_shows says. */
int kv_snaps_list(struct kv_client *c, struct kv_snaps *out, struct msg *m);
/* For a tenant, which may not read the site's record: as if the store had no mirror. */
int kv_snaps_list_confined(struct kv_client *c, struct kv_snaps *out, struct msg *m);
void kv_snaps_release(struct kv_snaps *s);
/* Asks each group. `bytes` becomes what this snapshot has of data that was replaced or deleted before
 * the next one, counted once for all replicas. Older snapshots may share it. `loose_bytes` belong to
 * dropped snapshots, and are being freed. After an error the figures lack some groups. */
int kv_snaps_measure(struct kv_client *c, struct kv_snaps *s, struct msg *m);
/* As kv_client_watch: returns when the catalog has another version. */
int kv_snaps_watch(struct kv_client *c, uint64_t version, uint64_t wait_ns, uint64_t *now);

/* A snapshot that can be read. ERR_NOT_FOUND; ERR_STALE: it is broken. */
int kv_snap_find(struct kv_client *c, const char *name, struct kv_snap *out, struct msg *m);

/* ---- changing it ---- */

struct kv_snap_request {
	const char *name;
	bool temporary; /* needs a session; the store drops the snapshot when that has ended */
	/* Called once a second while it takes long; must not block. May be NULL. */
	void (*waiting)(void *ctx, uint64_t waited_ns);
	void *ctx;
};
/* Returns when the snapshot is ready. It waits for large commits. ERR_INVAL (the name), ERR_EXISTS,
 * ERR_LIMIT, ERR_INTERRUPTED (it is dropped again), ERR_TIMEOUT (a group does not serve). */
int kv_snap_create(struct kv_client *c, const struct kv_snap_request *q, struct kv_snap *out,
		   struct msg *m);
/* Returns when no group has it any more; its space returns in the background. ERR_NOT_FOUND. After
 * ERR_TIMEOUT the store goes on alone. ERR_PERM: a mirror needs it. */
int kv_snap_drop(struct kv_client *c, const char *name, struct msg *m);
int kv_snap_drop_forced(struct kv_client *c, const char *name, struct msg *m); /* even then */
int kv_snap_publish(struct kv_client *c, const char *name, bool published, struct msg *m);
int kv_snaps_schedule(struct kv_client *c, struct kv_snap_schedule s, struct msg *m); /* ERR_LIMIT */
/* For monitoring: a backup holds the whole store as of @time_ns. The catalog keeps the latest. */
int kv_snaps_record_backup(struct kv_client *c, uint64_t time_ns, struct msg *m);

/* ---- for meta's leader ---- */

struct kv_sites;
enum kv_snap_credential { KV_CREDENTIAL_OTHER, KV_CREDENTIAL_MIRROR, KV_CREDENTIAL_REVOKED };

struct kv_snap_holder { /* of the oldest claim that a mirror's snapshot has met */
	uint64_t session;
	uint64_t renewal, since_ns; /* the version of its record, and when that was first seen */
	bool silent;
};

struct kv_snap_keeper { /* zero-initialise */
	void (*changed)(const char *name, const struct kv_snap *now); /* NULL: it is gone. Optional */
	/* Optional. */
	enum kv_snap_credential (*credential)(struct kv_snap_keeper *k, uint32_t pass);
	/* Borrowed, or NULL. Each round fills it; its owner releases the followers at the end. */
	struct kv_sites *sites;

	/* What the last round found, for monitoring. */
	uint32_t ready, broken;
	uint32_t failed_scheduled; /* their last attempt has failed */
	uint64_t bytes;		   /* of all snapshots */
	uint64_t newest_ns;	   /* the time of the newest one that is ready; or 0 */
	uint64_t backup_ns;	   /* as in struct kv_snaps */
	bool counted;		   /* a round has set these figures */

	/* private */
	uint64_t token, since_ns, retry_ns; /* of the snapshot that it tries to take */
	uint32_t tries;
	uint64_t surveyed, survey_ns; /* the catalog's version at the last survey; the next one */
	uint32_t number;	      /* of the cluster then */
	uint64_t sealed;	      /* the generation that all groups have confirmed, */
	uint32_t sealed_number;	      /* under this number of the cluster */
	uint64_t space_ns;	      /* the next look at the free space */
	struct kv_snap_holder holder;
	struct fiber *sleeper; /* the keeper, while it waits for work and nobody has woken it */

	/* unnamed_keeper.c */
	struct kv_unnamed_reader *readers;
	uint64_t began_ns;		   /* its first round */
	uint64_t cut_ns, unnamed_space_ns; /* the next cut, and look at the space: not earlier */
	uint32_t unnamed_tries;
	bool lacks_space; /* at the last look */
	bool spares; /* a pin without a record, whose readers may still come */
};
/* One round: takes, drops and expires snapshots, and compares the catalog with the groups. Then waits
 * until there may be more to do, for some seconds at most. */
void kv_snaps_keep(struct kv_client *c, struct kv_snap_keeper *k);
void kv_snap_keeper_release(struct kv_snap_keeper *k);

struct kv_unnamed_call {
	const struct kv_reserve_call *call; /* KV_UNNAMED_* */
	uint32_t pass;
	bool is_confined;
	uint64_t now_ns;
};
/* Never blocks. Returns the error for the caller, or appends what follows the answer's tag. */
int kv_snap_keeper_call(struct kv_snap_keeper *k, const struct kv_unnamed_call *c, struct buf *answer);

#endif
