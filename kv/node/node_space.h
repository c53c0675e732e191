/* The node's driver of kv/space/. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_SPACE_H
#define PAXFS_KV_NODE_SPACE_H

#include "kv/replica/replica.h"
#include "kv/space/space.h"

struct kv_node;
struct node_group;

struct group_space {
	uint64_t lacks_ns; /* when a state transfer last found too little space; 0: it has not */
	uint64_t lacks_slot; /* of that state, if the log may still bring as much; or 0 */
	uint64_t outruns_ns; /* since when writers wait for a follower; 0: they do not */
	uint64_t left_ns;    /* when it last got entries as a former member */
	bool on_loan;	     /* the reserve pays for its next state */
};

/* ---- node_space.c: this node's disk ---- */
void kv__space_init(struct kv_node *n);
void kv__space_begin(struct kv_node *n); /* the node is up */
/* The account, at most @age_ns old. */
const struct kv_account *kv__space_look(struct kv_node *n, uint64_t age_ns);
void kv__space_encode(struct kv_node *n, struct buf *out); /* answers KV_REPORT_SPACE */
/* A source offers this member a whole copy of @bytes. That decides on a loan, also for a patch. */
void kv__space_offered(struct node_group *g, uint64_t bytes);
/* As space_fits, by a fresh account. */
bool kv__space_fits(struct node_group *g, bool learner, bool begins, uint64_t bytes);
/* On the apply thread, before an entry of another leader: waits while a full disk frees space. */
void kv__space_await(struct kv_node *n);
bool kv__space_for_log(void *ctx, uint64_t bytes); /* of struct wal_config */
bool kv__dir_borrow(struct kv_node *n, size_t bytes); /* space for a small file, from the reserve */
/* datadir_write, at the reserve's expense if the disk is full. Any thread. */
int kv__dir_write(struct kv_node *n, const char *name, struct slice payload, struct msg *m);

/* ---- node_admit.c: the members' disks ---- */
/* The group has moved off this node. The replica still learns entries, but no leader counts its disk. */
bool kv__has_left(const struct node_group *g);
int kv__admit(void *ctx, uint32_t group, enum kv_need need, uint64_t bytes); /* of kv_replica_io */
/* An account of node @id is being made: all that is admitted from now on is not in it. */
void kv__credit_asked(struct kv_node *n, uint32_t id, struct space_credit *c);
void kv__credit_heard(struct kv_node *n, struct space_credit *c, const struct kv_account *a);
uint32_t kv__fit_successor(struct node_group *g); /* another member that is not down; or 0 */

#endif
