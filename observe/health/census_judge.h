/* A census: the roster and each node's report, and what they mean in figures and words. Pure. */
#ifndef PAXFS_OBSERVE_HEALTH_CENSUS_JUDGE_H
#define PAXFS_OBSERVE_HEALTH_CENSUS_JUDGE_H

#include "kv/roster/report.h"
#include "observe/health/reach_judge.h"

/* What users gain by KV_LEVEL. */
#define CENSUS_NEWEST_FEATURES "locks and open files of read-only keys"

struct census_node {
	struct kv_report report;
	char version[32]; /* of its program; "": not known */
	char why[64];	  /* it has no report */
	uint64_t disk_used; /* bytes of its engine and log, by its status */
	bool passed_over, frozen; /* it is known to be silent; its port is open all the same */
};

struct census {
	struct reach_way way;
	struct kv_roster roster;
	bool has_papers; /* else the roster is a guess from the layout */
	struct kv_survey survey;
	struct census_node nodes[NODES_MAX]; /* by id */
	uint64_t log_start[GROUPS_MAX];	     /* some member has dropped the entries before it */
};

/* ---- census_fill.c ---- */
/* @err and @answer: the outcome of KV_REPORT. Returns @err, or why the report is of no use. */
int census_use_report(struct census *c, uint32_t id, int err, struct slice answer);
void census_use_status(struct census *c, const struct kv_node_status *s); /* after its report */
void census_use_logs(struct census *c,
		     const struct kv_node_status *s); /* best before the reports */
uint64_t census_disk_used(const struct kv_node_status *s);
void census_drop_reports(struct census *c);

/* ---- census_space.c ---- */
uint32_t census_full_percent(const struct kv_report *r); /* of its disk, rounded up */
uint64_t census_writable(const struct kv_report *r);	 /* bytes; 0 without an account */
bool census_is_full(const struct census *c, uint32_t id); /* it makes writes to its groups fail */
bool census_counts_as_down(const struct census *c, uint32_t id, uint32_t group); /* for lack of space */
bool census_tell_down(const struct census *c, uint32_t id, struct msg *m); /* adds where it does */

/* ---- census_backlog.c ---- */
struct census_backlog { /* estimates */
	uint64_t bytes, rate;
	uint64_t seconds; /* 0: not known */
};
struct census_backlog census_backlog(const struct census *c, uint32_t node); /* 0: all nodes */
void census_tell_backlog(struct census_backlog b, struct msg *m);	     /* adds it, if any */

/* ---- census_judge.c ---- */
uint32_t census_level(const struct census *c); /* in force */
bool census_is_cut_off(const struct census *c, uint32_t id); /* it answers, but missed an upgrade */
const char *census_state_name(enum kv_node_state state);

struct census_share {
	uint32_t replicas, leaders;
	uint32_t arriving; /* groups that it learns */
	uint32_t settling; /* groups that may still need it as a former member */
	uint64_t bytes, load;
};
struct census_share census_share(const struct census *c, uint32_t node);
uint64_t census_group_bytes(const struct census *c, uint32_t group);
bool census_is_behind(const struct census *c, uint32_t node, uint32_t group); /* the log */
uint32_t census_voters(const struct census *c, uint32_t group); /* sound members that answer */
uint32_t census_copies(const struct census *c, uint32_t group); /* those that can take a write */
/* Would a group lack a majority without the nodes of @leaving (by id)? Then @m says which. Members
 * that are silent, damaged or revoked do not count. The target of a move needs a majority, too. */
bool census_needs_nodes(const struct census *c, const bool leaving[NODES_MAX], struct msg *m);

/* Each adds a sentence to @m, if there is something to say. */
bool census_lacks_copies(const struct census *c, struct msg *m); /* "2 of 3 copies: add a node" */
bool census_lacks_members(const struct census *c, struct msg *m); /* fewer than the roster wants */
bool census_has_one_copy(const struct census *c, struct msg *m);  /* of any group */
bool census_lacks_contact(const struct census *c, struct msg *m); /* of a leader with a member */
void census_tell_upgrade(const struct census *c, struct msg *m); /* that is not finished */
bool census_has(const struct census *c, enum kv_feature f);
bool census_tell_trouble(const struct census *c, uint32_t id, struct msg *m);
void census_tell_node(const struct census *c, const struct kv_roster_node *n, struct msg *m);
void census_tell_move(const struct census *c, uint32_t group, struct msg *m);
/* Of replicas; with @all, of leaders and shards too. Else @m says what is left. */
bool census_at_rest(const struct census *c, bool all, struct msg *m);

#define MEMBERS_TEXT_SIZE 32u
const char *members_text(const struct kv_members *m, char out[MEMBERS_TEXT_SIZE]); /* sorted: "1,2,4" */

#endif
