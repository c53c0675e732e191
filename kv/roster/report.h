/* What a node says about itself and its replicas, and a survey: the reports of all nodes. */
#ifndef PAXFS_KV_REPORT_H
#define PAXFS_KV_REPORT_H

#include "kv/account.h"
#include "kv/roster/roster.h"

enum kv_holding {
	KV_HOLDS_NOTHING,
	KV_HOLDS_PART,	  /* a snapshot is arriving, or the state is being deleted */
	KV_HOLDS_NO_ROOM, /* it should learn the group, but its disk is full */
	KV_HOLDS_DAMAGED, /* the replica neither applies nor serves */
	KV_HOLDS_STATE,
};

enum kv_repair { /* of a damaged replica that can heal by itself */
	KV_REPAIR_NONE,	   /* it is sound, or cannot */
	KV_REPAIR_RUNS,	   /* it copies the state of a sound replica, or is about to */
	KV_REPAIR_NO_ROOM, /* the disk is too full for that */
	KV_REPAIR_WAITS,   /* it finds no sound replica */
	KV_REPAIR_SERVES,  /* the same, and it serves what it can read: with KV_HOLDS_STATE */
};

struct kv_group_report {
	enum kv_holding holds;
	enum kv_repair repair;
	uint64_t bytes;	 /* of the state, rough */
	uint64_t copied; /* bytes of a snapshot so far */
	uint64_t to_copy, copy_rate; /* its remaining bytes, and bytes a second */
	uint32_t kept;	  /* a node whose copy differs and is kept, this one first; or 0 */
	bool forked;	  /* that copy is kept because it has another history */
	bool unconfirmed; /* this copy has yet to compare its tally with a majority */

	/* with KV_HOLDS_STATE */
	uint64_t epoch, commit, applied;
	uint32_t level; /* of the epoch */
	struct kv_members members;
	bool settled; /* the engine has the beginning of the epoch on disk */
	bool serving;
	uint64_t load; /* calls a second, over about the last 10 s */
	uint64_t silent_ns[GROUP_REPLICAS_MAX]; /* of the members; only a leader knows */
	uint64_t imported; /* bytes so far of the shard that moves to this group; likewise */
	bool measured;	   /* it has led these places long enough to know their load */
	bool hot;	   /* for a while, it has KV_LOAD_HOT or more, and calls queue at the node */
	bool stable;	   /* it has neither got nor lost places lately */
};

#define KV_LOAD_HOT 100u /* calls a second */

#define KV_NO_PLACE KV_PLACES

struct kv_median { /* where a split halves a shard best */
	uint32_t place; /* the first of the upper part; KV_NO_PLACE: one place has all */
	uint64_t below; /* what the lower part gets */
};

struct kv_shard_report { /* from the leader of its group; all figures are estimates */
	uint32_t from, to;
	uint64_t load, bytes; /* calls a second, as of a group */
	struct kv_median by_load, by_bytes;
	uint32_t hot; /* this place has most of the load, and is hot by itself; or KV_NO_PLACE */
};

#define KV_REPORT_WHOLE "whole" /* without this body, a node of 0.7.0 omits account and machine */

struct kv_report {
	uint32_t level; /* the highest that its program speaks */
	uint32_t mark;	/* the level that its directory needs */
	uint32_t node;
	uint8_t cluster[KV_CLUSTER_ID_SIZE];
	uint32_t first_nodes; /* that `init` was given */
	uint64_t boot, uptime_ns;
	uint64_t roster_version, roster_saved; /* in memory, on disk */
	uint64_t disk_total, disk_free;	       /* bytes; both 0: not known */
	bool fenced;			       /* it has lost data, and votes no more */
	bool rebuilds;			       /* it is about to go down for a new engine */
	struct kv_group_report *groups;	       /* by id; owned. Read by kv_report_group */
	uint32_t group_count;
	struct kv_shard_report *shards; /* of the groups that it leads, ascending; owned */
	uint32_t shard_count;
	struct kv_account account;   /* unless the size of its disk is unknown */
	char machine[KV_LABEL_SIZE]; /* of --machine, or ""; only with an account */
};
bool kv_is_plain_name(const char *text); /* fit for a machine or a label: visible ASCII, and short */
void kv_report_encode(struct buf *out, const struct kv_report *r);
int kv_report_decode(struct slice in, struct kv_report *out); /* ERR_PROTO */
void kv_report_release(struct kv_report *r);		      /* takes a zeroed one */
/* Is it of that cluster? It may have fewer or more groups than @roster: one of the two lags. */
bool kv_report_fits(const struct kv_report *r, const struct kv_roster *roster);
/* Never NULL: a node holds nothing of a group that it does not know yet. */
const struct kv_group_report *kv_report_group(const struct kv_report *r, uint32_t group);

struct kv_survey {
	const struct kv_report *of[NODES_MAX]; /* by id; borrowed; each fits. NULL: it is silent */
	bool rests[GROUPS_MAX]; /* the last step for this group is young, or has failed: plan none */
	bool heir_waits[NODES_MAX]; /* group 0 does not go to this node yet */
	bool shunned[GROUPS_MAX]; /* a shard's move to this group has just failed: plan none */
};

/* The name of its machine; borrowed from @s or @n. Of a silent node, only the address is known. */
struct slice kv_survey_machine(const struct kv_survey *s, const struct kv_roster_node *n);
/* The report of @node about its whole and sound replica of @group; else NULL. */
const struct kv_group_report *kv_survey_replica(const struct kv_survey *s, uint32_t node,
						uint32_t group);
/* The member that serves @group in the roster's epoch; 0: none. */
uint32_t kv_survey_leader(const struct kv_survey *s, const struct kv_roster *r, uint32_t group);
/* What its group's leader says about shard @index. NULL: nothing, or it has another map. */
const struct kv_shard_report *kv_survey_shard(const struct kv_survey *s, const struct kv_roster *r,
					      uint32_t index);

/* The highest level that a node is marked for, and so the level that the cluster has or heads for. */
uint32_t kv_survey_target(const struct kv_survey *s, const struct kv_roster *r);
/* The level in force: the lowest among the groups. A group without a report counts as @unheard. */
uint32_t kv_survey_level(const struct kv_survey *s, const struct kv_roster *r, uint32_t unheard);

#endif
