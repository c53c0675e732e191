/* KV_RESCUE: what `paxfs rescue` asks of survivors (rescue-protocol.md). Every request may be repeated.
 * ERR_BUSY means: ask again. Decoded slices point into the input. */
#ifndef PAXFS_KV_RESCUE_WIRE_H
#define PAXFS_KV_RESCUE_WIRE_H

#include "kv/roster/roster.h"

#define KV_RESCUE_NUMBER_MAX 9000u /* of the cluster number: client ids have 63 bits */
#define KV_RESCUE_SLOT_MAX   (1ull << 55)
#define KV_RESCUE_EPOCH_MAX  ((1ull << 24) - 1)
#define KV_RESCUE_INODES_MAX (1ull << 47) /* a higher number in a key is damage */

struct kv_id_set { /* of nodes, or of groups */
	bool has[NODES_MAX];
};
static_assert(GROUPS_MAX <= NODES_MAX, "a set holds any group");

bool kv_id_set_is_empty(const struct kv_id_set *set);
/* A last field: an empty set has no bytes. */
void kv_salvaged_encode(struct buf *out, const struct kv_id_set *groups);
void kv_salvaged_decode(struct dec *d, struct kv_id_set *out);

struct kv_halt { /* one run of a rescue, as a survivor keeps it on disk */
	uint64_t token;	 /* random and odd; even if the node has halted itself; 0: there was none */
	uint32_t number; /* that the cluster is to get */
	struct kv_id_set dead;
};
void kv_halt_encode(struct buf *out, const struct kv_halt *h);
void kv_halt_decode(struct dec *d, struct kv_halt *out);

enum kv_rescue_op {
	KV_RESCUE_LOOK,	   /* halt.dead; flag: call these nodes anew; slot: the caller's
			      KV_LEVEL -> kv_look */
	KV_RESCUE_EXAMINE, /* group; flag: find `inodes`, too; slot: a state must have applied it
			      -> kv_remains */
	KV_RESCUE_HALT,	   /* from here on with halt and boot */
	KV_RESCUE_READ,	   /* group, slot -> a page of kv_relic from there on */
	KV_RESCUE_DICTATE, /* group, slot, bytes: such a page; it counts as chosen */
	KV_RESCUE_FOUND,   /* group, kept, slot, epoch, members, inodes; flag: from an empty state;
			      bytes: the places that it is to own, or empty if shards never changed */
	KV_RESCUE_RELEASE, /* bytes: the new roster */
};

struct kv_rescue_request {
	enum kv_rescue_op op;
	struct kv_halt halt;
	uint64_t boot;
	uint32_t group;
	uint64_t kept, slot, epoch, inodes;
	struct kv_members members;
	bool flag;
	struct slice bytes;
	uint32_t mark; /* all survivors take this one first. 0, and omitted, in the first LOOK */
};
void kv_rescue_request_encode(struct buf *out, const struct kv_rescue_request *q);
int kv_rescue_request_decode(struct slice in, struct kv_rescue_request *out); /* ERR_PROTO */

struct kv_look { /* a node */
	uint32_t node;
	uint64_t boot;
	char address[ADDRESS_SIZE_MAX];
	bool fenced, halted;
	uint32_t hears;	     /* one of the dead that has answered its call, and is not fenced; or 0 */
	bool listens;	     /* one of them is connected, and has not answered yet */
	struct kv_halt halt; /* the last one */
	struct slice roster;
	uint32_t mark; /* of its directory */
	struct kv_id_set salvaged; /* its copies of these groups have given up blocks */
};
void kv_look_encode(struct buf *out, const struct kv_look *l);
int kv_look_decode(struct slice in, struct kv_look *out); /* ERR_PROTO */

struct kv_remains { /* what a node has of a group */
	bool sound;	/* a whole state */
	bool damaged;	/* with `sound`: parts are unreadable, and it serves the rest */
	uint64_t epoch;
	struct kv_members members;
	struct kv_members next; /* of a STOP that it has only accepted; or none */
	uint64_t log_start, commit, last;
	uint64_t chosen;   /* it has heard that slots up to here are */
	uint64_t clock_ns; /* of its last change; 0: there was none */
	uint64_t inodes;   /* the highest inode number in use or reserved */
	struct slice doubts; /* kv_doubt, one after the other */
	struct slice holdings; /* kv_holdings; empty without a state */
};
void kv_remains_encode(struct buf *out, const struct kv_remains *x);
int kv_remains_decode(struct slice in, struct kv_remains *out); /* ERR_PROTO */

#define KV_PLACES_SIZE (KV_PLACES / 8) /* bytes of a set of places */

static inline bool kv_places_have(const uint8_t set[KV_PLACES_SIZE], uint32_t place)
{
	return set[place / 8] >> place % 8 & 1;
}

static inline void kv_places_add(uint8_t set[KV_PLACES_SIZE], uint32_t place)
{
	set[place / 8] |= (uint8_t)(1u << place % 8);
}

/* How far a group has come in its last move, in the order of time. */
enum kv_reached { KV_REACHED_OTHER, KV_REACHED_TAKING, KV_REACHED_GIVEN, KV_REACHED_TAKEN };

struct kv_holdings { /* of a group's state */
	uint64_t move; /* the id of its last one, or the first version of its last rescue; or 0 */
	enum kv_reached reached;
	uint32_t from, to;    /* of that move; GIVEN: it has a complete copy of these places */
	uint32_t group_count; /* its unfinished transactions need no group from here on */
	uint8_t owned[KV_PLACES_SIZE];
};
void kv_holdings_encode(struct buf *out, const struct kv_holdings *h);
int kv_holdings_decode(struct slice in, struct kv_holdings *out); /* ERR_PROTO */

struct kv_doubt { /* a two-phase commit that `group` has not finished with `other` */
	uint64_t client, sequence;
	uint32_t group, other;
	bool committed; /* in `group` */
};
void kv_doubt_encode(struct buf *out, const struct kv_doubt *x);
bool kv_doubt_next(struct dec *d, struct kv_doubt *out); /* false: the end, or d->err */

struct kv_relic { /* a log entry, chosen or only accepted */
	uint64_t ballot;
	bool stop;
	struct slice stored;
};
void kv_relic_encode(struct buf *out, const struct kv_relic *e);
bool kv_relic_next(struct dec *d, struct kv_relic *out); /* false: the end, or d->err */

#endif
