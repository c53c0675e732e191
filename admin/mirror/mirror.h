/* Brings a standby from one snapshot of its source to the next (README.md).
 * All calls block the calling fiber. After an error, @m says why, and the call can be repeated. */
#ifndef PAXFS_ADMIN_MIRROR_H
#define PAXFS_ADMIN_MIRROR_H

#include "admin/mirror/mirror_copy.h"
#include "admin/mirror/mirror_decide.h"

struct fs_backend;

struct mirror { /* the caller sets the first part, and zeroes the rest */
	struct kv_client_config config; /* of the standby; what it points to is borrowed */
	struct kv_client *source;	/* borrowed; only mirror_step needs it */
	uint64_t rate;			/* bytes a second; 0: no limit */
	/* Hears of each saved cursor, and must not block. May be NULL. */
	void (*progress)(struct mirror *mi);

	struct kv_client *standby; /* owned; after mirror_connect */
	struct kv_site site;	   /* the record, as last read or written */
	bool is_writer;
	bool went_back;	  /* the record has become older, and is not yet TORN */
	uint64_t session; /* with which it last took over; outlasts mirror_close */
	uint64_t boot;	  /* of meta's leader, when it last took over */
	bool must_redo;	  /* mirror_vouch has found another process there */

	struct mirror_outcome { /* of the last mirror_step */
		char name[KV_SNAP_NAME_MAX + 1];
		/* An older step that now never expires; or "". It is also set after an error. */
		char kept[KV_SNAP_NAME_MAX + 1];
		struct mirror_counts copied, undone;
		bool resumed; /* its moment lies before the call */
		bool compared;
	} step;
};

static inline uint32_t mirror_number(const struct mirror *mi) /* of the standby's cluster */
{
	return KV_CLUSTER_NUMBER(kv_client_layout(mi->standby)->version);
}

/* Opens `standby` if need be, and reads `site`. It finishes a cut rise of the cluster number. */
int mirror_connect(struct mirror *mi, struct msg *m);
/* Connects, reaches the number `site.renumber`, and becomes the only writer. That may replace
 * `standby`. After a rescue the phase is TORN. ERR_INVAL: the store is no standby.
 * ERR_LOCKED: another program has taken over from this one, and its session lives. */
int mirror_take_over(struct mirror *mi, struct msg *m);
/* The same for a promotion, which copies nothing: it needs no new number, and so not all nodes. */
int mirror_take_over_as_is(struct mirror *mi, struct msg *m);
/* Ends the session. Call it after each error of a writer: one of its writes may be under way. */
void mirror_close(struct mirror *mi);

/* For the writer, before a change of the record that relies on its writes. If the store loses one of
 * them, either this call or that change fails with ERR_CONDITION. */
int mirror_vouch(struct mirror *mi, struct msg *m);
/* Do the live keys of @c differ from its snapshot @id? ERR_STALE: that is gone. */
int mirror_has_changed(struct kv_client *c, uint64_t id, bool *changed, struct msg *m);

int mirror_abandon(struct mirror *mi, struct msg *m); /* for the writer: stores `site` as TORN */
/* For the writer: makes the live keys those of `site.latest_id`, and the phase IDLE. It needs no
 * source, and takes no snapshot. ERR_STALE: there is no such snapshot. */
int mirror_undo(struct mirror *mi, struct msg *m);
/* The same for any snapshot @id, but the phase stays TORN. After ERR_NOSPACE, @m has the need. */
int mirror_restore(struct mirror *mi, uint64_t id, struct msg *m);
/* ERR_NOSPACE: mirror_restore might write @free_bytes or more. */
int mirror_check_space(struct mirror *mi, uint64_t id, uint64_t free_bytes, struct msg *m);

/* The inode counter that the standby needs. For one of version 3, it gives the standby level 8. */
int mirror_take_counter(struct mirror *mi, uint64_t *counter, struct msg *m);
/* For a promotion: the step may be older than that counter, so its file system gets version 3. */
int mirror_take_version(struct mirror *mi, const struct fs_backend *standby, struct msg *m);

/* May the connected standby follow `source`? ERR_INVAL if not. */
int mirror_check_source(struct mirror *mi, struct msg *m);
/* For the writer: tells the source of this standby, unless a step under way has done so. */
int mirror_register(struct mirror *mi, struct msg *m);
/* Takes over, and finishes one step: the one under way, or else a new one. After an error, call
 * mirror_fail or mirror_close. ERR_PERM: the state is not STANDBY. */
int mirror_step(struct mirror *mi, struct msg *m);
int mirror_repair(struct mirror *mi, struct msg *m); /* a new step that trusts no common snapshot */
void mirror_fail(struct mirror *mi, const struct msg *why); /* records it if it can, and closes */

/* ERR_STALE: @source lacks the snapshot of @step. */
int mirror_find_step(struct kv_client *source, struct kv_site_step step, struct msg *m);
uint32_t mirror_percent(struct slice cursor); /* of all places */

/* ---- verifying; it changes neither store, and a follower may run beside it ---- */

struct mirror_verify { /* the caller sets the first part, and zeroes the rest */
	struct kv_client *source, *standby; /* borrowed */
	uint64_t rate;			    /* as in struct mirror */
	void (*progress)(struct mirror_verify *v, struct slice cursor); /* may be NULL */

	uint64_t keys, bytes; /* that the source has */
	uint64_t wrong;	      /* keys that the standby lacks, or has with another value */
	uint64_t surplus;     /* keys that only the standby has */
};

/* Compares the latest step with its snapshot of the source. ERR_STALE: one of them is gone. */
int mirror_verify(struct mirror_verify *v, struct msg *m);

#endif
