/* A node's part in changes of members (docs/internals/membership.md).
 * Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_MEMBERSHIP_H
#define PAXFS_KV_NODE_MEMBERSHIP_H

#include "base/env.h"
#include "base/fiber.h"
#include "consensus/paxos.h"
#include "kv/engine/engine.h"
#include "kv/roster/steward.h"
#include "kv/wire.h"

struct kv_caller;
struct kv_node;
struct node_group;

struct node_membership {
	/* node_roster.c */
	uint64_t roster_saved, roster_saving; /* versions */
	uint32_t groups_saved, groups_saving; /* that these have */

	/* node_tend.c, node_steward.c, node_report.c */
	struct env_timer tend_timer;
	struct kv_steward *steward;
	paxos_ballot steward_reign;
	struct kv_heir heirs[NODES_MAX];
	void (*on_decision)(void *ctx, const char *line); /* may be NULL */
	void *decision_ctx;
	uint64_t polled_ns, measured_ns;
	struct engine_stats engine_stats; /* at measured_ns */

	/* node_join.c */
	bool joining, searching, has_met, told_gone;
};

struct group_membership {
	uint32_t source_turn;
	bool has_rubbish;	 /* it has no state, but the engine may hold parts of one */
	bool retiring, deleting; /* until it has its tombstone; while the job for that runs */
	bool predates_move;	 /* it had this state while the roster did not tell it to learn */
	bool no_room;
};

/* ---- node_roster.c ---- */
int kv__layout_adopt(struct kv_node *n, struct slice bytes); /* the file `cluster`; ERR_PROTO */
int kv__roster_load(struct kv_node *n, struct msg *m);
int kv__roster_load_meta(struct kv_node *n, struct msg *m); /* before any job runs */
int kv__roster_write_first(struct kv_node *n, struct slice bytes, struct msg *m);
void kv__roster_save(struct kv_node *n);
void kv__roster_offer(struct kv_node *n, struct slice bytes); /* taken if it is newer */
/* Raises the directory's mark to @level and KV_LEVEL_FLOOR, and passes that on to all peers. */
int kv__roster_mark(struct kv_node *n, uint32_t level, struct msg *m);
bool kv__lacks_mark(const struct kv_node *n, uint32_t mark); /* @n may have entries above that level */
bool kv__is_marked(const struct kv_node *n);
void kv__roster_free(struct kv_node *n);
void kv__roster_without_passes(const struct kv_node *n, struct buf *out);
void kv__answer_papers(struct kv_node *n, const struct kv_caller *c);

/* ---- node_address.c ---- */
void kv__address_to_listen(const struct kv_node *n, char out[ADDRESS_SIZE_MAX]);
int kv__address_choose(struct kv_node *n, struct msg *m); /* n->address, once it listens */
/* Would the others of @l find this node? ERR_IDENTITY. */
int kv__address_check(const struct kv_node *n, const struct kv_layout *l, struct msg *m);

/* ---- node_tend.c ---- */
void kv__tend_soon(struct kv_node *n);
/* It was added again before it had deleted its state, which the operator may want to be rid of. */
bool kv__returns_with_old_state(const struct node_group *g);

/* ---- node_report.c ---- */
void kv__report_measure(struct kv_node *n);
void kv__report_encode(struct kv_node *n, struct buf *out);
void kv__estimate_size(struct node_group *g);
uint64_t kv__group_bytes(const struct node_group *g); /* by the last estimates of all groups */
uint64_t kv__size_bytes(const struct kv_node *n, const struct engine_size *size); /* likewise */
bool kv__is_settled(const struct node_group *g, const struct paxos_status *s);

/* ---- node_steward.c ---- */
uint64_t kv__steward_tick(struct kv_node *n); /* returns when to tick again */
int kv__steward_frame(struct kv_node *n, uint32_t from, uint8_t type, struct slice body);
/* As kv_steward_amend(); or ERR_NOT_LEADER, which kv__steward_redirect() answers. */
int kv__steer_check_join(struct kv_node *n, struct slice body, struct msg *m); /* changes nothing */
int kv__steward_amend(struct kv_node *n, kv_amend_fn *amend, void *ctx, struct msg *m);
void kv__steward_redirect(struct kv_node *n, const struct kv_caller *c);
void kv__steer(struct kv_node *n, const struct kv_caller *c, struct slice body);

/* ---- node_join.c ---- */
void kv__join_start(struct kv_node *n);

#endif
