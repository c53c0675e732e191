/* A store's part in a mirror (docs/internals/sites.md): its state, and the standbys that follow it.
 *
 * All calls block the calling fiber, and work on a full store. Changes need level 6 (ERR_LEVEL).
 * Errors come with a message for the user. */
#ifndef PAXFS_KV_SITE_H
#define PAXFS_KV_SITE_H

#include "kv/snapshots.h"

#define KV_SITE_ERROR_SIZE 256u /* NUL included */
#define KV_SITE_NOTES_MAX  1024u

enum kv_site_state {
	KV_SITE_SOURCE,	   /* an ordinary store; also if it has no record */
	KV_SITE_DEMOTING,  /* groups begin to refuse changes of files */
	KV_SITE_DEMOTED,   /* all of them do */
	KV_SITE_STANDBY,   /* groups refuse all live reads, and all writes but those of `writer` */
	KV_SITE_PROMOTING, /* likewise */
};

struct kv_site_step {
	uint64_t source_id; /* of the source's snapshot; 0: none */
	uint64_t time_ns;   /* its moment, since 1970 */
};

struct kv_site {
	uint64_t version;    /* of the record; 0: there is none */
	uint64_t generation; /* of the groups' seals; kv_site_put sets it */
	enum kv_site_state state;
	uint64_t writer; /* a session; see kv_site_take_over */

	/* The last finished step. These three outlast a promotion. */
	uint8_t source[KV_CLUSTER_ID_SIZE]; /* zeros: it has never followed a store */
	struct kv_site_step base;
	uint64_t latest_id; /* this store's snapshot that equals `base`; 0: none */

	uint64_t since_ns; /* when it began to follow, since 1970 */
	uint64_t every_ns; /* between steps; 0: no service follows */
	uint64_t keep_ns;  /* older steps expire, except the latest */

	/* Only the commands of the mirror interpret the rest. */
	struct kv_site_step next; /* the step under way */
	uint32_t phase;
	uint32_t number, source_number; /* of the two clusters */
	uint32_t renumber;		/* this cluster must first reach that number */
	uint64_t last_id;		/* the snapshot of `demote`, or an unfinished `promote --at` */
	bool final;			/* `base` is the last state of a source that yields to us */
	uint8_t successor[KV_CLUSTER_ID_SIZE]; /* the standby that `demote` has chosen; or zeros */
	uint8_t cursor[KEY_SIZE_MAX + 1];
	uint32_t cursor_len;
	uint8_t notes[KV_SITE_NOTES_MAX];
	uint32_t notes_len;
	char error[KV_SITE_ERROR_SIZE];
	uint64_t error_ns;
};

/* Its live tree may be half a step. */
static inline bool kv_site_is_standby(const struct kv_site *s)
{
	return s->state == KV_SITE_STANDBY || s->state == KV_SITE_PROMOTING;
}

/* May all users enter @snap? A standby's latest step stands for its live tree, so only the
 * permissions of its files count. An earlier one may show files that are private by now. */
static inline bool kv_site_shows(const struct kv_site *s, const struct kv_snap *snap)
{
	return snap->published || (kv_site_is_standby(s) && snap->id && snap->id == s->latest_id);
}

const char *kv_site_state_name(enum kv_site_state state);

/* ---- the record: every role from a read-only mount on may read it, and admins change it ---- */

int kv_site_get(struct kv_client *c, struct kv_site *out, struct msg *m);
/* Stores @s, and updates its version. ERR_CONDITION: another program has changed the record.
 * Meta's leader tells the groups of a new state within seconds; kv_site_enforce does so at once. */
int kv_site_put(struct kv_client *c, struct kv_site *s, struct msg *m);
/* Returns when all groups obey @s, and no write that @s forbids is under way. It drains claims first.
 * ERR_WOULD_BLOCK after about a second: claims or writes remain, so call it again.
 * ERR_CONDITION: a later state is in force. */
int kv_site_enforce(struct kv_client *c, const struct kv_site *s, struct msg *m);

/* ---- on a standby ---- */

/* Makes a standby of a store without a file system, and gives it a schedule if it has none. It can be
 * repeated. ERR_EXISTS: it has a file system. */
int kv_site_make_standby(struct kv_client *c, struct msg *m);
/* Makes this client's session the only writer, closes the last writer's, and reads the record.
 * Call it again after the session has changed. A replaced writer gets ERR_SESSION or ERR_READ_ONLY
 * from groups, and ERR_CONDITION from kv_site_put. ERR_INVAL: the store is no standby. */
int kv_site_take_over(struct kv_client *c, struct kv_site *out, struct msg *m);
/* For the writer, with no write under way. Takes the snapshot @name. Then one request makes it a
 * step, sets `latest_id`, and stores @s. After an error, take over again: the record tells whether
 * the step has finished. ERR_EXISTS: another snapshot has the name. */
int kv_site_commit(struct kv_client *c, struct kv_site *s, const char *name, struct msg *m);
int kv_site_get_counter(struct kv_client *c, uint64_t *counter, struct msg *m); /* of inodes */
/* Raises the inode counter of @standby to @counter, which is that of @source, and copies the records of
 * volumes. Call it before each commit. Quotas have no effect until the state is SOURCE. */
int kv_site_copy_meta(struct kv_client *source, struct kv_client *standby, uint64_t counter,
		      struct msg *m);
/* Gets the answer of meta's leader to KV_REPORT. */
int kv_site_leader_report(struct kv_client *c, struct buf *out, struct msg *m);

/* Finds the latest step. With @keeps, it does not expire while this client's session lasts; that
 * needs the role mirror or admin. ERR_INVAL: the store is no standby; ERR_NOT_FOUND. */
int kv_site_find_latest(struct kv_client *c, bool keeps, struct kv_snap *out, struct msg *m);
/* As kv_snap_find. On a standby, "latest" names the latest step. */
int kv_site_find_snap(struct kv_client *c, const char *name, struct kv_snap *out, struct msg *m);
/* The snapshot that has @id, and can be read. ERR_NOT_FOUND, also if it is broken or being dropped. */
int kv_snap_find_id(struct kv_client *c, uint64_t id, struct kv_snap *out, struct msg *m);
/* Does some group lack the snapshot @id, which may be 0? The catalog learns of that only later. */
int kv_site_lacks(struct kv_client *c, uint64_t id, bool *lacks, struct msg *m);
/* Makes @snap a private, manual snapshot, which never expires. @name may be its present one.
 * ERR_INVAL (the name), ERR_EXISTS, ERR_NOT_FOUND. */
int kv_site_keep(struct kv_client *c, const struct kv_snap *snap, const char *name, struct msg *m);
/* The same for @id, under its present name, which @name gets. If it is gone, @name stays as it is. */
int kv_site_preserve(struct kv_client *c, uint64_t id, char name[KV_SNAP_NAME_MAX + 1], struct msg *m);

/* ---- on a source: for the roles mirror and admin ---- */

struct kv_follower { /* a standby, as its source knows it */
	uint8_t store[KV_CLUSTER_ID_SIZE];
	uint32_t pass; /* the number of its credential, which has its name; 0: it needs none */
	uint64_t every_ns;
	uint64_t since_ns;     /* when it began to follow, since 1970 */
	uint64_t base_id;      /* the snapshot of its last finished step; 0: none, or dropped */
	uint64_t base_time_ns; /* its moment, also after a drop; 0: no step has finished */
	uint64_t dropped_ns;   /* when the source dropped its snapshots for space; a step clears it */
	uint64_t session; /* 0 in all lists; else the record keeps a step for kv_site_find_latest */
};

struct kv_followers {
	struct kv_follower *items; /* owned */
	uint32_t count;
};

int kv_followers_list(struct kv_client *c, struct kv_followers *out, struct msg *m);
void kv_followers_release(struct kv_followers *l);

struct kv_follow { /* what a standby says of itself */
	uint8_t store[KV_CLUSTER_ID_SIZE];
	uint64_t every_ns;
	struct kv_site_step base; /* of its last finished step, or zeros */
	/* As in struct kv_snap_request; may be NULL. */
	void (*waiting)(void *ctx, uint64_t waited_ns);
	void *ctx;
};
/* Records @f->base if this store has it, and drops all other snapshots of this standby.
 * Call it after each commit. */
int kv_follower_report(struct kv_client *c, const struct kv_follow *f, struct msg *m);
/* The same, and then takes the snapshot for the next step, with a name of its own choice. It waits
 * up to 15 minutes for a silent mount. Errors as of kv_snap_create. */
int kv_follower_snapshot(struct kv_client *c, const struct kv_follow *f, struct kv_snap *out,
			 struct msg *m);
/* Can the snapshot of @step be read? Its time must agree, too: a store that was put back from disk
 * images gives out its ids again. ERR_NOT_FOUND. */
int kv_follower_find(struct kv_client *c, struct kv_site_step step, struct msg *m);
/* For admins: deletes the record. The store then drops its snapshots.
 * Revoking its credential does the same. */
int kv_follower_forget(struct kv_client *c, const struct kv_follower *f, struct msg *m);

/* For nodes: may the role mirror, with the credential @pass, send @m to meta? Pure. */
bool kv_mirror_may_write(const struct txn_mini *m, uint32_t pass);

/* ---- for monitoring on meta's leader: kv_snap_keeper.sites ---- */

struct kv_sites {
	struct kv_site own;
	struct kv_followers followers;
	uint64_t awaited; /* the silent session for which a mirror's snapshot waits; or 0 */
};

#endif
