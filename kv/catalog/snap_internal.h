/* Shared inside kv/catalog/snap_*.c only. */
#ifndef PAXFS_KV_SNAP_INTERNAL_H
#define PAXFS_KV_SNAP_INTERNAL_H

#include "base/err.h"
#include "base/mem.h"
#include "kv/client/client_internal.h"
#include "kv/reserve.h"
#include "kv/site.h"
#include "txn/machine/tsm.h"

#define SNAP_SCHEDULED_MAX 1000u /* of all kinds together */
#define SNAP_RECORDS_MAX   4000u /* with those, and with what a rescue leaves */
#define SNAP_CREATE_NS	   (300 * NS_PER_S) /* a caller waits so long for its snapshot */
#define SNAP_CALL_NS	   (2 * NS_PER_S)
#define SNAP_TRY_NS	   (10 * NS_PER_S)  /* a cut fails after several tries, and so long */
#define SNAP_LARGE_WAIT_NS (120 * NS_PER_S) /* or when large commits have kept it waiting so long */

static_assert(KV_SNAPS_MAX + SNAP_SCHEDULED_MAX < SNAP_RECORDS_MAX,
	      "the schedule always has space");
static_assert(SNAP_RECORDS_MAX < TXN_SCAN_ITEMS_MAX, "one scan reads the catalog");
static_assert(SNAP_RECORDS_MAX < TSM_PINS_MAX, "a group takes them all");

/* ---- snap_calls.c ---- */

bool kv__snap_name_is_valid(const char *name);
int kv__snap_check_name(const char *name, struct msg *m); /* ERR_INVAL */
int kv__snap_explain(struct msg *m, int err, const char *name);
/* As kv_snap_create, for @s with its name, kind and owner. */
int kv__snap_take(struct kv_client *c, struct kv_snap *s, const struct kv_snap_request *q,
		  struct msg *m);
/* Has the keeper drop @s, unless it is gone or has another kind now. Does not wait for that. */
int kv__snap_discard(struct kv_client *c, const struct kv_snap *s);

/* ---- snap_catalog.c ---- */

struct snap_request {
	struct txn_mini m;
	struct txn_result r;
	struct buf key, other;
};

void kv__snap_request_init(struct snap_request *q);
int kv__snap_request_end(struct snap_request *q, int err); /* releases @q, and returns @err */

struct snap_head { /* each change of the catalog rewrites it */
	uint32_t attempts, records;
	struct kv_snap_schedule schedule;
	uint64_t hour, day, week, month; /* the last ones for which the schedule has asked */
};

struct snap_edit {
	struct snap_head head;
	uint64_t version;
	struct kv_snap snap; /* has its name in any case; an edit may give it a free one */
	bool exists;
	uint64_t new_backup_ns; /* 0: the recorded time stays */
	const struct kv_site *site; /* not NULL: the same request stores it */
};

/* @sites may be NULL. After a success the caller releases its followers. */
int kv__snaps_read(struct kv_client *c, uint64_t deadline_ns, struct kv_snaps *out,
		   struct snap_head *head, struct kv_sites *sites);
/* @name: of the record; "": none. */
int kv__snap_get(struct kv_client *c, const char *name, uint64_t deadline_ns, struct snap_edit *e);

/* Changes @e, and returns 0 to have that stored. It runs again after a conflict, and must recognise its
 * own change: the request may have been executed although its answer was lost. */
#define SNAP_UNCHANGED 1
typedef int snap_edit_fn(struct snap_edit *e, void *ctx);
int kv__snap_edit(struct kv_client *c, const char *name, uint64_t deadline_ns, snap_edit_fn *fn,
		  void *ctx);
/* What @m requires, and what it stores. False: it is no edit, or changes more than one record, the
 * number of records, and the time of the last backup. */
bool kv__snap_edit_decode(const struct txn_mini *m, struct snap_edit *was, struct snap_edit *now);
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
	bool patient; /* its cut makes no claim wanted */
	bool has_claims;
};

void kv__snap_survey_init(struct kv_client *c, struct snap_survey *s); /* without the pins */
/* Lists the pins of each group. Release @s also after an error. */
int kv__snap_survey(struct kv_client *c, struct snap_survey *s);
void kv__snap_survey_release(struct snap_survey *s);
uint32_t kv__snap_culprit(const struct snap_survey *s); /* the first group with an error */
const struct snap_group *kv__snap_group_without(const struct snap_survey *s, uint64_t pin);
/* ERR_ABORTED: the survey lacks a group of the newest layout that an answer has named. */
int kv__snap_check_births(const struct snap_survey *s, uint64_t deadline_ns);
/* *stamp: of the reply; may be NULL. */
int kv__pin_call(struct kv_client *c, uint32_t group, struct tsm_pin_command command,
		 uint64_t deadline_ns, uint64_t *stamp);
/* Bars new claims for some seconds, and asks for the others. ERR_WOULD_BLOCK: some remain. */
int kv__snap_drain_claims(struct snap_survey *s);
/* One attempt: pins @id in all groups, which each pause their writes for at most @hold_ms.
 * ERR_WOULD_BLOCK: large commits still run, and new ones stay postponed for the next attempt.
 * Unless @claimed is NULL, claims stay, and it gets their places. */
int kv__snap_cut(struct snap_survey *s, uint64_t id, uint64_t hold_ms, struct buf *claimed,
		 uint64_t *time_ns);

/* ---- snap_keeper.c ---- */

bool kv__snap_owner_is_gone(struct kv_client *c, uint64_t session); /* false in doubt */
uint64_t kv__snap_hold_ms(uint32_t failures);

/* ---- site_keeper.c ---- */

bool kv__space_is_short(const struct kv_space *s);
bool kv__space_is_lacking(const struct kv_space *s, uint64_t held); /* if it is short: must pins go? */

/* ---- unnamed_keeper.c ---- */

#define UNNAMED_RENEW_NS NS_PER_S
/* Why a pin is gone. A client would take ERR_NOSPACE and ERR_TIMEOUT for the failure of its call. */
#define UNNAMED_NO_SPACE ERR_TOO_BIG
#define UNNAMED_TOO_OLD	 ERR_CANCELED

void kv__unnamed_keep(struct kv_client *c, struct kv_snap_keeper *k, const struct kv_site *site);
/* Must @p stay, which has no record? */
bool kv__unnamed_needs(struct kv_client *c, struct kv_snap_keeper *k, const struct tsm_pin *p);
bool kv__unnamed_is_asked(const struct kv_snap_keeper *k);
/* One attempt for all who ask. @number: of the cluster. @err: of the survey. */
void kv__unnamed_take(struct kv_snap_keeper *k, struct snap_survey *s, uint32_t number, int err);

/* ---- snap_schedule.c ---- */

/* Asks for the snapshots that are due, and marks those that have expired. */
void kv__snaps_follow_schedule(struct kv_client *c, const struct kv_snaps *l,
			       const struct snap_head *head, const struct kv_sites *sites);
/* The longest period that is due, which is then noted in @head; else KV_SNAP_STEP. */
enum kv_snap_kind kv__snap_kind_of_step(struct kv_client *c, struct snap_head *head);

#endif
