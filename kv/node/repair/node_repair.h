/* Damaged replicas and engines (README.md, "Repair"). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_REPAIR_H
#define PAXFS_KV_NODE_REPAIR_H

#include "base/env.h"
#include "kv/node/repair/node_copy.h"
#include "kv/replica/replica.h"
#include "kv/roster/report.h"

struct apply_mend;
struct kv_node;
struct kv_scrub_vote;
struct mend_round;
struct node_group;
struct node_peer;
struct repair_check;

struct node_repair {
	struct env_timer timer;
	bool dirty, writing; /* the file `damaged` */
	uint64_t repairs;    /* that are complete, since the start */
	struct node_copies copies;

	uint32_t rounds;       /* of mends, that run */
	bool has_keys;	       /* the file `bad-keys` may name some */
	uint32_t keys_writing; /* writes of that file */
	uint64_t keys_changes; /* of all groups' notes, at the last one */

	/* node_spill.c */
	bool unspills;		    /* its fiber runs, and counts among the rounds */
	bool unspilled[GROUPS_MAX]; /* the --blocks disk has had space since this group's pass began */
	uint64_t spill_ns;	    /* a repair first lacked space there beside an old engine; or 0 */

	/* node_rebuild.c */
	bool has_aside;		       /* an old engine is kept */
	bool broken;		       /* this one is, and runs without compaction */
	bool rebuild_due;	       /* as soon as the repairs and the other nodes allow it */
	uint64_t ready_ns;	       /* since when it waits only for those nodes; else 0 */
	bool unreadable[GROUPS_MAX];   /* a rebuild has failed for these groups */
	_Atomic uint64_t copied_ns[GROUPS_MAX]; /* when a peer last sent a whole state; 0: never */
};

struct group_mend {
	struct mend_round *round;   /* NULL: none runs */
	struct kv_scrub_vote *vote; /* of the check that found the damage, held back; or NULL */
	uint32_t mended;	    /* values, in this repair */
	uint32_t empty_rounds;	    /* repairs in a row that found no bad key */
	uint32_t checks;	    /* of a scrub, in a row, that needed a mend */
};

struct group_repair {
	struct copy copy; /* kv__copy() refreshes its facts */
	struct group_mend mend;
	enum kv_damage noted;
	uint32_t turn;	    /* among the members */
	struct repair_check *check; /* reads the whole state; NULL: nothing does */
	uint64_t check_ns;	    /* the next one is due */
};

/* ---- node_repair.c ---- */
int kv__repair_start(struct node_group *g, const struct kv_time *t); /* as kv_replica_start */
bool kv__is_only_copy(const struct kv_node *n, uint32_t group);
/* Its state counts as lost, but only a tombstone is left, and the node is no member. */
bool kv__has_only_moved(const struct node_group *g);
int kv__repair_load(struct kv_node *n, struct msg *m);		     /* after all have started */
void kv__repair_soon(struct kv_node *n); /* a replica has changed; from anywhere on the loop */
enum kv_repair kv__repair_stage(const struct node_group *g);
uint32_t kv__repair_count(const struct kv_node *n); /* of replicas that need a repair */
void kv__repair_note(const struct node_group *g, char *out, size_t size); /* if it is damaged */
/* From a fetch for a damaged replica: its source has such a state (0: go on); it has ended. */
int kv__repair_offered(struct node_group *g, uint64_t slot, uint64_t bytes);
void kv__repair_fetched(struct node_group *g, uint64_t slot, int err);

/* ---- node_mend.c ---- */
uint64_t kv__mend_peers(const struct node_group *g); /* for COPY_TICK */
void kv__mend_tend(struct node_group *g, enum copy_action action); /* after that tick */
void kv__mend_forget(struct node_group *g);  /* the state is replaced, or all of it is readable */
/* True: the check has met a bad key, and a copy of @v is sent after the mend. */
bool kv__mend_takes_vote(struct node_group *g, const struct kv_scrub_vote *v);
uint64_t kv__mend_rest(const struct node_group *g); /* bytes, roughly; 0: mends cannot repair it */
void kv__mend_drop_votes(struct kv_node *n);

/* ---- mend_call.c ---- */
int kv__mend_ask(struct node_group *g, uint32_t from, struct apply_mend *m); /* on a fiber */
void kv__mend_request(struct kv_node *n, const struct kv_caller *c, struct slice body);

/* ---- node_bad_blocks.c ---- */
/* Answers a body of kv/bad_blocks_wire.h. False: @body is none. */
bool kv__bad_blocks_request(struct kv_node *n, const struct kv_caller *c, struct slice body);

/* ---- mend_file.c ---- */
void kv__bad_keys_save(struct kv_node *n); /* if they have changed */
void kv__bad_keys_load(struct kv_node *n);

/* ---- node_rebuild.c ---- */
int kv__engine_open(struct kv_node *n, struct msg *m);
void kv__rebuild_tend(struct kv_node *n); /* a repair has begun or ended, or a rebuild is due */
void kv__rebuild_purge(struct kv_node *n); /* a whole copy has repaired a replica */
void kv__rebuild_hear(struct node_peer *p, const struct kv_report *r);

/* ---- node_spill.c ---- */
bool kv__spill_must_wait(struct kv_node *n, uint64_t bytes); /* a repair of this size */
void kv__spill_tend(struct kv_node *n);			     /* every KV_POLL_NS */

/* ---- node_recheck.c ---- */
void kv__recheck_tend(struct node_group *g, bool resumed);

#endif
