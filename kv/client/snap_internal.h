/* Shared inside kv/client/snap_*.c only. */
#ifndef PAXFS_KV_SNAP_INTERNAL_H
#define PAXFS_KV_SNAP_INTERNAL_H

#include "base/err.h"
#include "base/mem.h"
#include "kv/client/client_internal.h"
#include "kv/snapshots.h"
#include "txn/machine/tsm.h"

#define SNAP_SCHEDULED_MAX 1000u /* of all kinds together */
#define SNAP_RECORDS_MAX   4000u /* with those, and with what a rescue leaves */
#define SNAP_CREATE_NS	   (300 * NS_PER_S) /* a caller waits so long for its snapshot */
#define SNAP_CALL_NS	   (2 * NS_PER_S)

_Static_assert(KV_SNAPS_MAX + SNAP_SCHEDULED_MAX < SNAP_RECORDS_MAX, "the schedule always has space");
_Static_assert(SNAP_RECORDS_MAX < TXN_SCAN_ITEMS_MAX, "one scan reads the catalog");
_Static_assert(SNAP_RECORDS_MAX < TSM_PINS_MAX, "a group takes them all");

/* ---- snap_catalog.c ---- */

struct snap_head { /* each change of the catalog rewrites it */
	uint32_t attempts, records;
	struct kv_snap_schedule schedule;
	uint64_t hour, day, week, month; /* the last ones for which the schedule has asked */
	bool has_annex;			 /* see snap_catalog.c */
};

struct snap_edit {
	struct snap_head head;
	uint64_t version;
	struct kv_snap snap; /* has its name in any case */
	bool exists;
	uint64_t new_backup_ns; /* 0: the recorded time stays */
};

int kv__snaps_read(struct kv_client *c, uint64_t deadline_ns, struct kv_snaps *out,
		   struct snap_head *head);
/* @name: of the record; "": none. */
int kv__snap_get(struct kv_client *c, const char *name, uint64_t deadline_ns, struct snap_edit *e);

/* Changes @e, and returns 0 to have that stored. It runs again after a conflict, and must recognise its
 * own change: the request may have been executed although its answer was lost. */
#define SNAP_UNCHANGED 1
typedef int snap_edit_fn(struct snap_edit *e, void *ctx);
int kv__snap_edit(struct kv_client *c, const char *name, uint64_t deadline_ns, snap_edit_fn *fn,
		  void *ctx);
/* Gives the record the state, id, time and error of @now, if it still has the token, state and id of
 * @was. ERR_CONDITION otherwise. @now NULL: deletes it. */
int kv__snap_move(struct kv_client *c, const struct kv_snap *was, const struct kv_snap *now);

/* ---- snap_groups.c ---- */

struct snap_group {
	uint32_t id;
	int err; /* of the last call */
	struct tsm_pins pins;
};

struct snap_survey { /* of all groups but meta */
	struct kv_client *c;
	struct snap_group *groups;
	uint32_t count;
};

/* Lists the pins of each group. Release @s also after an error. */
int kv__snap_survey(struct kv_client *c, struct snap_survey *s);
void kv__snap_survey_release(struct snap_survey *s);
uint32_t kv__snap_culprit(const struct snap_survey *s); /* the first group with an error */
/* ERR_ABORTED: the survey lacks a group of the newest layout that an answer has named. */
int kv__snap_check_births(const struct snap_survey *s, uint64_t deadline_ns);
/* *stamp: of the reply; may be NULL. */
int kv__pin_call(struct kv_client *c, uint32_t group, struct tsm_pin_command command,
		 uint64_t deadline_ns, uint64_t *stamp);
/* One attempt: pins @id in all groups, which each pause their writes for at most @hold_ms.
 * ERR_WOULD_BLOCK: large commits still run, and new ones stay postponed for the next attempt. */
int kv__snap_cut(struct snap_survey *s, uint64_t id, uint64_t hold_ms, uint64_t *time_ns);

/* ---- snap_schedule.c ---- */

/* Asks for the snapshots that are due, and marks those that have expired. */
void kv__snaps_follow_schedule(struct kv_client *c, const struct kv_snaps *l,
			       const struct snap_head *head);

#endif
