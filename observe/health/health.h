/* Is the store well? The judgement behind `paxfs health` and the console. Pure. No finding has a name
 * of a file or mount, so the role user may see all of them. */
#ifndef PAXFS_OBSERVE_HEALTH_HEALTH_H
#define PAXFS_OBSERVE_HEALTH_HEALTH_H

#include <jansson.h>

#include "observe/health/census_judge.h"

#define HEALTH_FINDINGS_MAX 64u /* the mildest give way */
#define HEALTH_NOTES_MAX    8u	/* each rule adds at most one */

#define HEALTH_LAG_SLOTS      1000u /* the nodes answer at slightly different times */
#define HEALTH_LAG_SILENCE_NS (3 * NS_PER_S)
#define HEALTH_ELECTION_NS    (3 * NS_PER_S) /* a group may lack a leader for this long */

enum health_level { HEALTH_OK, HEALTH_WARNING, HEALTH_CRITICAL, HEALTH_UNKNOWN }; /* exit statuses */

enum health_trouble { /* causes stand before their effects */
	HEALTH_UNSEEN,
	HEALTH_FORKED,
	HEALTH_LOST_MAJORITY,
	HEALTH_FULL,
	HEALTH_CLONE,
	HEALTH_BAD_DISK,
	HEALTH_NODE_DOWN,
	HEALTH_KEPT_COPY,
	HEALTH_COPIES,
	HEALTH_LOST_CHANGES,
	HEALTH_SHARED_MAPPING,
	HEALTH_FLAPPING,
	HEALTH_BAD_MOUNT,
	HEALTH_STUCK,
	HEALTH_STUCK_MOVE,
	HEALTH_LAGGING,
	HEALTH_SWITCH,
	HEALTH_MIRROR,
	HEALTH_SCHEDULE,
	HEALTH_BROKEN_SNAPSHOT,
	HEALTH_BACKUP,
	HEALTH_CLOCK,
	HEALTH_FILES,
	HEALTH_SLOW,
	HEALTH_VERSIONS,
	HEALTH_PLACEMENT,
	HEALTH_LARGE_PLACE,
	HEALTH_SCRUB,
	HEALTH_QUOTA,
	HEALTH_NOTIFY_LIMIT,
};

struct health_facts { /* all borrowed */
	const struct reach *reach;   /* statuses; the console's are of KV_STATUS_SPACE */
	const struct census *census; /* may be NULL */
	const json_t *vitals;	     /* an array of the nodes' answers to the topic "vitals"; or NULL */
	uint64_t asking_ms;	     /* how long it took to get these: clocks seem so far apart */
	int census_err;		     /* why there is no census */
	bool electing;		     /* the result of health_is_electing() */
	uint64_t backup_age_s_max;   /* an older backup is a finding; 0: no limit */
};

struct health_finding {
	enum health_level level;
	enum health_trouble trouble;
	uint32_t node; /* 0: none in particular */
	struct msg what;
};

struct health { /* large: not for a fiber's stack */
	enum health_level level;
	struct msg sentence; /* the worst finding, or that all is well */
	struct msg notes[HEALTH_NOTES_MAX]; /* risks that may be intended: they raise no level */
	struct health_finding findings[HEALTH_FINDINGS_MAX]; /* the worst first */
	uint32_t count, left_out, note_count;
	struct census_backlog backlog;
	bool backup_known;	 /* meta's leader has said whether a backup exists */
	json_int_t backup_age_s; /* negative: there is none, or the age is unknown */
	json_int_t mirror_lag_s; /* of the standby that is furthest behind; negative: none */
	struct msg mirror;	 /* that lag in words */
};

struct health_elections {	       /* zero-initialise; keep it from one look to the next */
	uint64_t since_ns[GROUPS_MAX]; /* the first look that found no leader; 0: it has one */
};

/* A move hands leaders over, and one look cannot tell that from an outage. True: some groups lack a
 * leader, but all have a majority, and none has lacked its leader for HEALTH_ELECTION_NS. */
bool health_is_electing(struct health_elections *e, const struct reach *r, uint64_t now_ns);

/* Adds a node's @answer to the array @all, unless the call gave @err. Returns that node's vitals_err. */
int health_take_vitals(json_t *all, int err, struct slice answer);
/* Fills @f from one look at the nodes, and notes in @r who has sent no vitals. Leaves census_err and
 * backup_age_s_max as they are. Returns f->vitals, which the caller owns. */
json_t *health_fill_facts(struct health_facts *f, struct reach *r, const struct census *c,
			  const struct kv_answers *vitals, struct health_elections *e);
void health_judge(const struct health_facts *facts, struct health *out);
/* {"running", "unchecked", "age_seconds"}: groups under a scrub, groups that no scrub has checked yet,
 * and the time since all the others were last checked, or null. The caller's. */
json_t *health_scrub_json(const json_t *vitals);
void health_unknown(const char *why, struct health *out); /* there are no facts */

/* {"ready", "broken", "bytes", "age_seconds"}, the caller's; NULL: meta's leader has sent none. */
json_t *health_snapshots_json(const json_t *vitals);

/* {"state", "awaited_session", "standbys": [{"id", "lag_seconds", "interval_seconds", "has_step",
 * "base_dropped"}]}; likewise. A standby lists itself. */
json_t *health_site_json(const json_t *vitals);

/* Adds "disk_full_percent", "disk_writable_bytes" and "disk_exhausted", as far as they are known. */
void health_put_space(json_t *node, const struct kv_report *r);
/* Adds "disks": {"data", "blocks"}, each {"total_bytes", "free_bytes", "stall_seconds"}, to those of
 * @nodes that have --blocks. It knows them by their "id". */
void health_put_disks(json_t *nodes, const json_t *vitals);

json_t *health_backlog_json(struct census_backlog b); /* {"bytes", "seconds"}; the caller's */

const char *health_level_name(enum health_level level); /* "ok", "warning", ... */
/* {"status", "summary", "findings": [{"level", "trouble", "node", "text", "manual"}], "left_out",
 * "notes": [text], "backlog", "backup_age_seconds", "mirror_lag_seconds"}; the caller's. */
json_t *health_json(const struct health *h);

#endif
