/* Is the store well? The judgement behind `paxfs health` and the console. Pure. No finding has a name
 * of a file or mount, so the role user may see all of them. */
#ifndef PAXFS_OBSERVE_HEALTH_HEALTH_H
#define PAXFS_OBSERVE_HEALTH_HEALTH_H

#include <jansson.h>

#include "observe/health/census_judge.h"

#define HEALTH_FINDINGS_MAX 64u /* the mildest give way */

#define HEALTH_LAG_SLOTS      1000u /* the nodes answer at slightly different times */
#define HEALTH_LAG_SILENCE_NS (3 * NS_PER_S)

enum health_level { HEALTH_OK, HEALTH_WARNING, HEALTH_CRITICAL, HEALTH_UNKNOWN }; /* exit statuses */

enum health_trouble { /* causes stand before their effects */
	HEALTH_UNSEEN,
	HEALTH_LOST_MAJORITY,
	HEALTH_FULL,
	HEALTH_BAD_DISK,
	HEALTH_NODE_DOWN,
	HEALTH_COPIES,
	HEALTH_LOST_CHANGES,
	HEALTH_SHARED_MAPPING,
	HEALTH_FLAPPING,
	HEALTH_BAD_MOUNT,
	HEALTH_STUCK,
	HEALTH_STUCK_MOVE,
	HEALTH_LAGGING,
	HEALTH_SCHEDULE,
	HEALTH_BROKEN_SNAPSHOT,
	HEALTH_CLOCK,
	HEALTH_FILES,
	HEALTH_SLOW,
	HEALTH_VERSIONS,
	HEALTH_PLACEMENT,
	HEALTH_SCRUB,
	HEALTH_OLD_MOUNT,
	HEALTH_QUOTA,
};

struct health_facts { /* all borrowed */
	const struct reach *reach;   /* statuses; the console's are of KV_STATUS_SPACE */
	const struct census *census; /* may be NULL */
	const json_t *vitals;	     /* an array of the nodes' answers to the topic "vitals"; or NULL */
	uint64_t asking_ms;	     /* how long it took to get these: clocks seem so far apart */
	int census_err;		     /* why there is no census */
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
	struct msg note;     /* a risk that no move can lessen; "": none. It raises no level */
	struct health_finding findings[HEALTH_FINDINGS_MAX]; /* the worst first */
	uint32_t count, left_out;
	struct census_backlog backlog;
};

/* Adds a node's @answer to the array @all, unless the call gave @err. Returns that node's vitals_err. */
int health_take_vitals(json_t *all, int err, struct slice answer);
void health_judge(const struct health_facts *facts, struct health *out);
/* {"running", "unchecked", "age_seconds"}: groups under a scrub, groups that no scrub has checked yet,
 * and the time since all the others were last checked, or null. The caller's. */
json_t *health_scrub_json(const json_t *vitals);
void health_unknown(const char *why, struct health *out); /* there are no facts */

/* {"ready", "broken", "bytes", "age_seconds"}, the caller's; NULL: meta's leader has sent none. */
json_t *health_snapshots_json(const json_t *vitals);

/* Adds "disk_full_percent", "disk_writable_bytes" and "disk_exhausted", as far as they are known. */
void health_put_space(json_t *node, const struct kv_report *r);

json_t *health_backlog_json(struct census_backlog b); /* {"bytes", "seconds"}; the caller's */

const char *health_level_name(enum health_level level); /* "ok", "warning", ... */
/* {"status", "summary", "findings": [{"level", "trouble", "node", "text", "manual"}], "left_out",
 * "notes": [text], "backlog"}; the caller's. */
json_t *health_json(const struct health *h);

#endif
